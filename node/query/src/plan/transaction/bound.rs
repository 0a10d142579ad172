//! A transaction with its values: which partitions it needs, and which of their rows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use starling_catalog::schema::Table;
use starling_cql_lite::protocol::error::CqlError;
use starling_model::model::{ReadTarget, TableId};
use starling_ring::Token;

use super::PARTITIONS_MAX;
use super::overlap::check_written_once;
use super::statement::TransactionPlan;
use crate::plan::errors::invalid;
use crate::plan::explain::counted;
use crate::plan::modification::statement::Modification;
use crate::plan::restrictions::restriction::PartitionRestriction;
use crate::plan::restrictions::{clustering, locate};
use crate::plan::selection::clause::ResultColumn;
use crate::plan::selection::read::ReadOperation;
use crate::plan::values::{BindContext, BoundValue, Entropy, Environment};

/// A partition that a transaction reads or writes.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Participant {
    pub table: Arc<Table>,
    pub token: Token,
    pub key: Bytes,
    pub is_written: bool,
    /// The clustering keys of the rows that one command reads, with the static row. `None` if no such command is needed.
    pub(super) rows: Option<BTreeSet<Bytes>>,
}

/// One INSERT, UPDATE or DELETE with its values.
#[derive(Debug)]
pub(crate) struct Write {
    pub(super) modification: Arc<Modification>,
    /// `None`: it has the values of the transaction.
    pub(super) values: Option<Vec<BoundValue>>,
    pub(super) keys: Vec<Bytes>,
    /// Empty if it is about static columns only, or deletes a range.
    pub(super) rows: Vec<Bytes>,
}

impl Write {
    pub fn new(modification: Arc<Modification>, values: Option<Vec<BoundValue>>) -> Write {
        Write { modification, values, keys: Vec::new(), rows: Vec::new() }
    }
}

/// The part of a LET or SELECT that reads one partition.
#[derive(Debug)]
pub(super) struct Read {
    pub operation: ReadOperation,
    pub participant: usize,
    /// Whether it needs only rows among [`Participant::rows`].
    pub is_by_key: bool,
    /// Which LET it belongs to; `None` for the SELECT.
    pub row: Option<usize>,
}

/// How a transaction uses the masked columns of a table.
#[non_exhaustive]
pub struct MaskedUse<'a> {
    pub table: &'a Table,
    /// The columns in conditions and in WHERE clauses.
    pub tested: Vec<String>,
    /// Whether a write takes a value from such a column.
    pub is_copied: bool,
}

/// A transaction that is ready to run.
#[derive(Debug)]
pub struct BoundTransaction {
    pub(super) plan: Arc<TransactionPlan>,
    /// The values of the references are null.
    pub(super) values: Vec<BoundValue>,
    /// In the order in which they are locked.
    pub(super) participants: Vec<Participant>,
    pub(super) reads: Vec<Read>,
    pub(super) writes: Vec<Write>,
    pub(super) now_us: i64,
    pub(super) entropy: u128,
    /// `None` if all keys come from now() or uuid().
    home: Option<usize>,
}

type Participants = BTreeMap<(TableId, Token, Bytes), Participant>;

fn participant<'a>(
    all: &'a mut Participants,
    table: &Arc<Table>,
    key: &Bytes,
) -> Result<&'a mut Participant, CqlError> {
    let token = Token::from_key(key);
    let place = (table.table.id, token, key.clone());
    if all.len() >= PARTITIONS_MAX && !all.contains_key(&place) {
        return Err(invalid(format!(
            "Transaction too large: it needs more than {PARTITIONS_MAX} partitions. On tables with transactional_mode, \
             each batch and each write is a transaction"
        )));
    }
    if all.values().next().is_some_and(|first| first.table.keyspace != table.keyspace) {
        return Err(invalid(
            "A transaction, or a batch on tables with transactional_mode, cannot span multiple keyspaces",
        ));
    }
    let new = || Participant { table: table.clone(), token, key: key.clone(), is_written: false, rows: None };
    Ok(all.entry(place).or_insert_with(new))
}

fn keys_of(modification: &Modification, environment: &Environment<'_>) -> Result<Vec<Bytes>, CqlError> {
    let PartitionRestriction::Keys(choices) = &modification.restrictions.partition else {
        return Err(invalid("A modification must name its partitions"));
    };
    locate::partition_keys(&modification.info, choices, environment)
}

impl BoundTransaction {
    pub(crate) fn bind(
        plan: Arc<TransactionPlan>,
        values: Vec<BoundValue>,
        mut writes: Vec<Write>,
        context: &BindContext,
    ) -> Result<BoundTransaction, CqlError> {
        // Not the random numbers of the written values: two calls of uuid() must differ.
        let entropy = Entropy::new(!context.entropy);
        let (mut all, mut home) = (Participants::new(), None);
        let operations = bind_reads(&plan, &context.environment(&values, &entropy), context, &mut all)?;
        for write in &mut writes {
            let (modification, values) = (&*write.modification, write.values.as_ref().unwrap_or(&values));
            let (Modification { info, layout, restrictions, .. }, environment) =
                (modification, context.environment(values, &entropy));
            write.keys = keys_of(modification, &environment)?;
            if modification.names_rows() {
                let rows = clustering::clustering_prefixes(info, layout, restrictions, &environment)?;
                write.rows = rows.into_iter().map(Bytes::from).collect();
            }
            // A retry computes other keys with now() or uuid(), and would not find its request id there.
            let later = Environment::new(values, context.now_us.saturating_add(1 << 40), 0, &entropy);
            if home.is_none() && keys_of(modification, &later).is_ok_and(|keys| keys == write.keys) {
                home = write.keys.first().map(|key| (info.table.table.id, key.clone()));
            }
            for key in &write.keys {
                let participant = participant(&mut all, &info.table, key)?;
                participant.is_written = true;
                if modification.reads_lists() {
                    participant.rows.get_or_insert_default().extend(write.rows.iter().cloned());
                }
            }
        }
        let (participants, now_us, entropy) = (all.into_values().collect(), context.now_us, context.entropy);
        let mut bound =
            BoundTransaction { plan, values, participants, reads: Vec::new(), writes, now_us, entropy, home: None };
        for read in operations {
            let key = read.operation.only_key().unwrap_or_default();
            let participant = bound.place_of(read.operation.table().table.id, key)?;
            bound.reads.push(Read { participant, ..read });
        }
        let of_read = bound.reads.first().map(|read| read.participant);
        bound.home = home.map(|(table, key)| bound.place_of(table, &key)).transpose()?.or(of_read);
        if !bound.plan.modifications.is_empty() {
            check_written_once(&bound.writes, &context.environment(&bound.values, &Entropy::new(bound.entropy)))?;
        }
        bound.rehearse(context)?;
        Ok(bound)
    }

    pub(super) fn place_of(&self, table: TableId, key: &[u8]) -> Result<usize, CqlError> {
        let place = self.participants.iter().position(|one| one.table.table.id == table && one.key == key);
        place.ok_or_else(|| invalid("IN on the partition key cannot have now() or uuid() in a transaction"))
    }

    /// The tables whose rows decide the result or the writes. A table may be repeated.
    #[doc(hidden)]
    pub fn read_tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        let of_lists = self.participants.iter().filter(|one| one.rows.is_some());
        of_lists.chain(self.reads.iter().map(|read| &self.participants[read.participant])).map(|one| &one.table)
    }

    /// The partitions, in the order in which all transactions lock them.
    pub fn participants(&self) -> &[Participant] {
        &self.participants
    }

    /// The index of the participant that stores the request id.
    pub fn home(&self) -> usize {
        self.home.unwrap_or(0)
    }

    /// If a retry would have none of this attempt's partitions, adds a partition that stores only the request id.
    pub fn make_home_for(&mut self, request_id: u128) {
        let (None, Some(first)) = (self.home, self.participants.first()) else { return };
        let key = Bytes::copy_from_slice(&request_id.to_be_bytes());
        let home = Participant {
            table: first.table.clone(),
            token: Token::from_key(&key),
            key,
            is_written: false,
            rows: None,
        };
        let order = |one: &Participant| (one.table.table.id, one.token, one.key.clone());
        // No read has to be renumbered, because a read would have been the home.
        let place = self.participants.partition_point(|one| order(one) < order(&home));
        self.participants.insert(place, home);
        self.home = Some(place);
    }

    pub fn is_read_only(&self) -> bool {
        self.participants.iter().all(|participant| !participant.is_written)
    }

    /// The table and the columns of the result; `None` without a SELECT.
    pub fn result_columns(&self) -> Option<(&Arc<Table>, &[ResultColumn])> {
        Some((self.plan.tables().next().filter(|_| !self.plan.columns.is_empty())?, &self.plan.columns))
    }

    /// A hash that differs if the client must not get the result of another transaction in place of this one's.
    pub fn result_shape(&self) -> u64 {
        let columns = self.plan.columns.iter().map(|column| (&column.name, column.cql_type.to_string()));
        let reads = self.reads.iter().map(|read| (read.operation.table().table.id.0, read.operation.is_masked));
        let text = columns.map(|(name, cql_type)| format!("{name} {cql_type},"));
        let text: String = text.chain(reads.map(|(table, is_masked)| format!("{table} {is_masked},"))).collect();
        xxhash_rust::xxh3::xxh3_64(text.as_bytes())
    }

    /// Masks the result. `sees_all` is asked about each read of a table with masked columns.
    ///
    /// # Errors
    /// The first error of `sees_all`.
    pub fn mask(&mut self, mut sees_all: impl FnMut(MaskedUse<'_>) -> Result<bool, CqlError>) -> Result<(), CqlError> {
        let (plan, mut copies) = (&*self.plan, Vec::new());
        for part in &plan.modifications {
            let tested = Vec::from_iter(
                part.checked_sums().filter(|column| column.mask.is_some()).map(|column| column.name.clone()),
            );
            if !tested.is_empty() {
                sees_all(MaskedUse { table: &part.info.table, tested, is_copied: false })?;
            }
        }
        for read in
            self.reads.iter_mut().filter(|read| read.operation.table().columns.iter().any(|one| one.mask.is_some()))
        {
            let select = read.operation.plan.clone();
            let masked = |index: usize| {
                let reference = Some(&plan.references[index]).filter(|reference| Some(reference.row) == read.row)?;
                Some(select.info.column(reference.column?)).filter(|column| column.mask.is_some())
            };
            let tested = plan.tests.iter().filter_map(|test| masked(test.reference)).map(|column| &column.name);
            let tested = tested.chain(&select.masked_restrictions).cloned().collect();
            let is_copied = plan.copied.iter().any(|index| masked(*index).is_some());
            if sees_all(MaskedUse { table: &select.info.table, tested, is_copied })? {
                continue;
            }
            // Conditions need the stored values of a LET, and the result needs the masked values.
            match read.row {
                Some(_) => copies
                    .push(Read { operation: ReadOperation { is_masked: true, ..read.operation.clone() }, ..*read }),
                None => read.operation.mask(),
            }
        }
        self.reads.append(&mut copies);
        Ok(())
    }

    /// A title for EXPLAIN, and one line for each step.
    pub fn explain(&self) -> (String, Vec<String>) {
        let names = BTreeSet::from_iter(
            self.participants.iter().map(|one| format!("{}.{}", one.table.keyspace, one.table.name)),
        );
        let partitions = counted(self.participants.len(), "partition");
        let writes_all = self.participants.iter().all(|participant| participant.is_written);
        let steps: &[&str] = match (self.is_read_only(), self.is_single_round()) {
            (true, _) => &[
                "read: a quorum answers for each partition",
                "check: with several partitions, none may have changed meanwhile",
            ],
            (false, true) => &["Paxos: a quorum reads the partition, and then accepts the write"],
            (false, false) if writes_all && names.len() == 1 && self.participants.len() > 1 => &[
                "lock: one round of Paxos for each partition but the last, at once; the last partition is only read",
                "decide: the last partition stores its writes and the commit; after a conflict, that takes two more rounds",
                "apply: one round for each locked partition at once, which also unlocks it",
            ],
            (false, false) => &[
                "lock: one round of Paxos for each written partition at once, which also reads its rows",
                "check: the partitions that are only read get no lock, and may not have changed meanwhile",
                "decide: one round stores all mutations",
                "apply: one round for each partition at once, which also unlocks it",
            ],
        };
        let steps = steps.iter().filter(|step| !(writes_all && step.starts_with("check")));
        let title = format!("Transaction on {partitions} of {}", Vec::from_iter(names).join(", "));
        (title, steps.map(|step| (*step).to_owned()).collect())
    }

    /// Whether the transaction has one partition, and usually needs at most one command to read it.
    pub fn is_single_round(&self) -> bool {
        let [only] = &self.participants[..] else { return false };
        usize::from(only.rows.is_some()) + self.reads.iter().filter(|read| !read.is_by_key).count() <= 1
    }
}

/// Binds the LETs and the SELECT, and adds their partitions.
fn bind_reads(
    plan: &TransactionPlan,
    environment: &Environment<'_>,
    context: &BindContext,
    all: &mut Participants,
) -> Result<Vec<Read>, CqlError> {
    let (context, mut reads) = (BindContext { page_size: None, paging_state: None, ..*context }, Vec::new());
    for (index, select) in plan.reads().enumerate() {
        let (mut whole, row) =
            (ReadOperation::bind(select, environment, &context)?, (index < plan.rows.len()).then_some(index));
        whole.read_partitions_whole();
        let targets = std::mem::take(&mut whole.targets);
        let keys: Option<Vec<Bytes>> = whole.slices.iter().map(|slice| slice.single_row().cloned()).collect();
        let keys = keys.filter(|keys| keys.is_empty() != whole.table().has_clustering());
        let is_one_row = keys.as_ref().is_some_and(|keys| keys.len() <= 1) || whole.limit == Some(1);
        if row.is_some() && (targets.len() > 1 || !targets.is_empty() && !is_one_row) {
            return Err(invalid(format!(
                "SELECT must specify either all primary key elements or all partition key elements and LIMIT 1. In both \
                 cases partition key elements must be always specified with equality operators; LET assignment {}",
                plan.rows[index].name
            )));
        }
        let keys = keys.filter(|_| !whole.has_search());
        for target in targets {
            let ReadTarget::Partition { key, .. } = &target else { return Err(invalid("A transaction cannot scan")) };
            let participant = participant(all, whole.table(), key)?;
            keys.iter().for_each(|keys| participant.rows.get_or_insert_default().extend(keys.iter().cloned()));
            let operation = ReadOperation { targets: vec![target], ..whole.clone() };
            reads.push(Read { operation, participant: 0, is_by_key: keys.is_some(), row });
        }
    }
    Ok(reads)
}
