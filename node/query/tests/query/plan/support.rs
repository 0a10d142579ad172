//! A single-node database around the planner: memory store, one clock, scans cut in two.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use starling_catalog::schema::Schema;
use starling_catalog::schema::change::ChangeContext;
use starling_cql_lite::parser::parse_statement;
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;
use starling_cql_lite::value::Value;
use starling_query::ddl::apply;
use starling_query::plan::{
    BindContext, BoundValue, BoundValues, ConditionalWrite, NewEntries, Operation, Page, Prepared, ReadOperation,
    ReadProgress, ResultColumn, TableMutation, Verdict, ViewPlan, prepare,
};
use starling_ring::Token;
use starling_storage::engine::Durability;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::model::ReadTarget;
use starling_storage::store::{ReadMode, Store, StoreSettings};
use uuid::Uuid;

pub const START_S: i64 = 1_700_000_000;

pub struct Db {
    pub schema: Schema,
    pub store: Store,
    pub now_s: i64,
    writes: i64,
    /// Replicas stop after every row or tombstone, as if each were large.
    tiny_answers: Cell<bool>,
}

/// The columns and rows of a SELECT, over all its pages.
pub struct Rows {
    pub columns: Vec<ResultColumn>,
    pub rows: Vec<Vec<Option<Bytes>>>,
    pub pages: usize,
}

impl Rows {
    /// Rows as text: values as CQL literals joined by '|'.
    pub fn text(&self) -> Vec<String> {
        self.rows.iter().map(|row| self.row_text(row)).collect()
    }

    fn row_text(&self, row: &[Option<Bytes>]) -> String {
        let literal = |(cell, column): (&Option<Bytes>, &ResultColumn)| {
            Value::decode_shown(&column.cql_type, cell.as_deref()).unwrap().to_literal()
        };
        row.iter().zip(&self.columns).map(literal).collect::<Vec<_>>().join("|")
    }

    pub fn names(&self) -> Vec<&str> {
        self.columns.iter().map(|column| column.name.as_str()).collect()
    }
}

impl Db {
    pub fn new(ddl: &[&str]) -> Db {
        let engine = Arc::new(MemoryEngine::new(MemorySettings::default()));
        let store = Store::open(engine, StoreSettings::default()).unwrap();
        let mut db = Db { schema: Schema::empty(), store, now_s: START_S, writes: 0, tiny_answers: Cell::new(false) };
        db.ddl("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}");
        for statement in ddl {
            db.ddl(statement);
        }
        db
    }

    pub fn ddl(&mut self, cql: &str) {
        let parsed = parse_statement(cql).unwrap();
        let datacenters = BTreeMap::from([("dc1".to_owned(), 1)]);
        let context =
            ChangeContext { new_uuid: Uuid::from_u128(self.schema.next_table_id.into()), datacenters: &datacenters };
        self.schema = apply(&self.schema, Some("ks"), &parsed.statement, &context).unwrap().schema;
    }

    pub fn prepare(&self, cql: &str) -> Result<Prepared, CqlError> {
        let parsed = parse_statement(cql).map_err(|error| CqlError::Syntax(error.to_string()))?;
        prepare(&self.schema, Some("ks"), parsed)
    }

    pub fn context(&self) -> BindContext {
        BindContext {
            now_us: self.now_s.saturating_mul(1_000_000).saturating_add(self.writes),
            now_s: self.now_s,
            client_timestamp_us: None,
            stamp: (START_S * 1_000_000 + self.writes) as u64,
            entropy: self.writes as u128,
            page_size: None,
            paging_state: None,
        }
    }

    /// The entries that a mutation needs in the views of its table.
    pub fn entries_of(&self, TableMutation { table, mutation }: &TableMutation) -> Vec<TableMutation> {
        let of_view = |view| {
            let (plan, mut entries) =
                (ViewPlan::new(table, view, &self.schema.keyspaces["ks"].types).unwrap(), NewEntries::default());
            plan.add_entries(&mutation.partition, mutation.issue_stamp, &mut entries);
            plan.mutations(entries.rows, mutation.table.incarnation, mutation.issue_stamp)
        };
        table.views.iter().flat_map(of_view).collect()
    }

    pub fn commit(&self, operation: &Operation) {
        let (Operation::Write(write) | Operation::Count(write)) = operation else {
            panic!("not a write: {operation:?}")
        };
        let entries = write.mutations.iter().flat_map(|mutation| self.entries_of(mutation));
        let mutations: Vec<_> =
            entries.chain(write.mutations.iter().cloned()).map(|mutation| mutation.mutation).collect();
        let committed = self.store.commit(&mutations, Durability::NoSync).unwrap();
        assert!(committed.refused.is_empty());
    }

    pub fn bind(&self, cql: &str, values: &[BoundValue]) -> Result<Operation, CqlError> {
        self.prepare(cql)?.bind(BoundValues::Positional(values.to_vec()), &self.context())
    }

    pub fn bind_conditional(&self, cql: &str, values: &[BoundValue]) -> Result<ConditionalWrite, CqlError> {
        match self.bind(cql, values)? {
            Operation::Conditional(write) => Ok(*write),
            other => panic!("not conditional: {other:?}"),
        }
    }

    /// Runs a conditional write as a coordinator does.
    pub fn decide(&mut self, write: &ConditionalWrite) -> Result<Rows, CqlError> {
        self.writes += 1;
        let current = self.store.read(&write.read_command(self.now_s)).unwrap();
        let verdict = write.evaluate(&current, self.context().stamp, self.now_s)?;
        let (columns, page) = write.result((verdict == Verdict::Reject).then_some(&current), self.now_s)?;
        if let Verdict::Apply(Some(mutation)) = verdict {
            assert!(self.store.commit(&[mutation], Durability::NoSync).unwrap().refused.is_empty());
        }
        Ok(Rows { columns, rows: page.rows().map(<[_]>::to_vec).collect(), pages: 1 })
    }

    /// The result of a conditional write as text: the columns after `[applied]`, then the rows.
    pub fn attempt(&mut self, cql: &str, values: &[BoundValue]) -> Result<String, CqlError> {
        let result = self.decide(&self.bind_conditional(cql, values)?)?;
        let names = result.names();
        assert_eq!(names[0], "[applied]");
        Ok(format!("{} {}", names[1..].join("|"), result.text().join(" ")).trim_start().to_owned())
    }

    pub fn write(&mut self, cql: &str, values: &[BoundValue]) -> Result<(), CqlError> {
        self.writes += 1;
        let operation = self.bind(cql, values)?;
        let operation = self.read_lists(operation)?;
        self.commit(&operation);
        Ok(())
    }

    /// Reads what a write depends on.
    pub fn read_lists(&self, operation: Operation) -> Result<Operation, CqlError> {
        let Operation::ReadThenWrite(mut pending) = operation else { return Ok(operation) };
        while let Some(command) = pending.next_command() {
            pending.feed(&self.store.read(&command).unwrap())?;
        }
        pending.finish(self.context().stamp).map(Operation::Write)
    }

    pub fn run(&mut self, cql: &str) {
        self.write(cql, &[]).unwrap_or_else(|error| panic!("{cql}: {error}"));
    }

    /// The page, which is the same whether the rows of the answers are packed or decoded.
    pub fn page(&self, read: ReadOperation) -> Result<Page, CqlError> {
        let page = self.page_of(read.clone(), true);
        assert_eq!(page, self.page_of(read, false), "from packed and from decoded rows");
        page
    }

    fn page_of(&self, read: ReadOperation, is_packed: bool) -> Result<Page, CqlError> {
        let mut progress = ReadProgress::new(read);
        let mut commands = 0;
        while let Some(mut command) = progress.next_command() {
            commands += 1;
            assert!(commands < 10_000, "no progress");
            if self.tiny_answers.get() {
                command.size_limit_bytes = 1;
            }
            // Ranges are cut at token 0, as an owner of half the ring would.
            let mut covered = None;
            if let ReadTarget::TokenRange { start, end } = &mut command.target
                && *start < Token(0)
                && Token(0) < *end
            {
                *end = Token(0);
                covered = Some(Token(0));
            }
            let answer = self.store.read_packed(&command, ReadMode::default()).unwrap().unwrap();
            if is_packed {
                progress.feed_packed(answer, covered)?
            } else {
                progress.feed(answer.into_result(), covered)?
            }
        }
        progress.finish()
    }

    pub fn select_paged(&self, cql: &str, values: &[BoundValue], page_size: Option<u32>) -> Result<Rows, CqlError> {
        let prepared = self.prepare(cql)?;
        let mut context = BindContext { page_size, ..self.context() };
        let mut all = Rows { columns: prepared.columns.clone(), rows: Vec::new(), pages: 0 };
        loop {
            let operation = prepared.bind(BoundValues::Positional(values.to_vec()), &context)?;
            let Operation::Read(read) = operation else { panic!("not a read: {cql}") };
            let page = self.page(*read)?;
            all.pages += 1;
            all.rows.extend(page.rows().map(<[_]>::to_vec));
            match page.paging_state {
                Some(state) => context.paging_state = Some(state),
                None => return Ok(all),
            }
            assert!(all.pages < 10_000, "no progress");
        }
    }

    pub fn select(&self, cql: &str) -> Result<Rows, CqlError> {
        self.select_paged(cql, &[], None)
    }

    /// The rows as text; the same whatever the page size.
    pub fn rows(&self, cql: &str) -> Vec<String> {
        let whole = self.select(cql).unwrap_or_else(|error| panic!("{cql}: {error}")).text();
        self.tiny_answers.set(true);
        let tiny = self.select(cql).unwrap_or_else(|error| panic!("{cql}: {error}"));
        assert_eq!(tiny.text(), whole, "{cql} in tiny answers");
        for (page_size, tiny) in [(1, false), (2, false), (3, false), (1, true), (2, true)] {
            self.tiny_answers.set(tiny);
            let paged = self.select_paged(cql, &[], Some(page_size));
            self.tiny_answers.set(false);
            match paged {
                Ok(paged) => assert_eq!(paged.text(), whole, "{cql} in pages of {page_size}"),
                Err(error) => assert!(error.to_string().starts_with("Cannot page queries"), "{cql}: {error}"),
            }
        }
        whole
    }

    pub fn error(&mut self, cql: &str) -> String {
        let prepared = match self.prepare(cql) {
            Ok(prepared) => prepared,
            Err(error) => return error.to_string(),
        };
        let values = prepared.variables.iter().map(|_| BoundValue::Null).collect();
        let bound = prepared.bind(BoundValues::Positional(values), &self.context());
        match bound.and_then(|operation| self.read_lists(operation)) {
            Ok(_) => panic!("no error: {cql}"),
            Err(error) => error.to_string(),
        }
    }
}

pub fn int(value: i32) -> BoundValue {
    BoundValue::Value(Bytes::copy_from_slice(&value.to_be_bytes()))
}

pub fn text(value: &str) -> BoundValue {
    BoundValue::Value(Bytes::copy_from_slice(value.as_bytes()))
}

pub fn list_of_ints(values: &[i32]) -> BoundValue {
    let list = Value::List(values.iter().map(|&value| Value::Int(value)).collect());
    let cql_type = CqlType::List(Box::new(CqlType::Int));
    BoundValue::Value(list.encode(&cql_type).unwrap().unwrap())
}
