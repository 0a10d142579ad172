//! Analyses a WHERE clause: which partitions and clustering ranges it selects, and which conditions remain as filters.

use starling_catalog::schema::ColumnKind;
use starling_cql_lite::protocol::error::CqlError;

use super::indexes::{analyzer_of, is_indexed};
use super::operand::AcceptedValues;
use super::relation::{Condition, Relations, Restriction};
use crate::plan::errors::{invalid, requires_filtering};
use crate::plan::names::TableInfo;

/// The kind of statement that a WHERE clause belongs to, which determines the allowed restrictions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// SELECT, with whether filtering is allowed.
    Select {
        /// Whether filtering is allowed: by ALLOW FILTERING, or because the table is virtual.
        filtering: bool,
    },
    /// UPDATE, which needs the full primary key.
    Update,
    /// DELETE of rows, ranges or partitions.
    Delete,
    /// DELETE of columns, which needs the full primary key.
    DeleteColumns,
}

impl Purpose {
    fn name(self) -> &'static str {
        match self {
            Purpose::Select { .. } => "SELECT",
            Purpose::Update => "UPDATE",
            Purpose::Delete | Purpose::DeleteColumns => "DELETE",
        }
    }
}

/// The partitions that a statement selects.
#[derive(Clone, Debug)]
pub(crate) enum PartitionRestriction {
    /// All combinations of these values, one choice per component of the partition key.
    Keys(Vec<AcceptedValues>),
    /// The partitions whose token is in a range.
    Token(Box<Condition>),
    /// All partitions of the table.
    All,
}

/// An analysed WHERE clause.
#[derive(Clone, Debug)]
pub(crate) struct Restrictions {
    /// The selected partitions.
    pub partition: PartitionRestriction,
    /// Of partitions that are given by their keys, only those are read whose token meets this.
    pub token: Option<Condition>,
    /// Accepted values for the first clustering columns: number of columns, and values.
    pub prefix: Vec<(usize, AcceptedValues)>,
    /// A range of the clustering columns after these.
    pub range: Option<Condition>,
    /// `!=` and NOT IN on clustering columns that begin within `prefix` or right after it. They cut holes into the slices.
    pub exclusions: Vec<Restriction>,
    /// Number of clustering columns in `prefix`, `range` and `exclusions`.
    pub clustering_depth: usize,
    /// Conditions that have to be checked on each row.
    pub filters: Vec<Restriction>,
    /// Columns that are restricted to a single value.
    pub equal_columns: Vec<usize>,
}

impl Restrictions {
    /// Analyses the restrictions of a statement.
    pub fn new(info: &TableInfo, relations: Relations, purpose: Purpose) -> Result<Restrictions, CqlError> {
        let equal_columns = relations
            .columns
            .iter()
            .filter(|restriction| restriction.is_equality())
            .flat_map(|restriction| restriction.columns.iter().copied())
            .collect();
        if !matches!(purpose, Purpose::Select { .. }) && relations.columns.iter().any(Restriction::stands_alone) {
            let has_words =
                relations.columns.iter().any(|restriction| matches!(restriction.demand, Condition::Words(_)));
            let operators = if has_words { "The operator :" } else { "!=, NOT and LIKE" };
            return Err(invalid(format!("{operators} cannot be used in {} statements", purpose.name())));
        }
        let mut sorted = Sorted::new(info, relations.columns);
        let mut filters = Vec::new();
        let (partition, token) = partition(info, &mut sorted.partition, relations.token, purpose, &mut filters)?;
        let scans = !matches!(partition, PartitionRestriction::Keys(_));
        // A scan checks each clustering condition in every partition, unless an index finds the rows.
        let mut scanned = Vec::new();
        if scans {
            scanned.extend(sorted.clustering.iter().chain(&sorted.exclusions).cloned());
            // A slice compares exact values, so analysed text can only be filtered.
            sorted.clustering.retain(|restriction| analyzer_of(info, restriction).is_none());
            filters.extend(sorted.exclusions.extract_if(.., |restriction| analyzer_of(info, restriction).is_some()));
        }
        let mut clustering = clustering(info, sorted.clustering, purpose, &mut filters)?;
        let exclusions = clustering.take_exclusions(info, sorted.exclusions, &mut filters);
        let names: Vec<usize> = sorted.other.iter().flat_map(|other| other.columns.iter().copied()).collect();
        if !names.is_empty() && !matches!(purpose, Purpose::Select { .. }) {
            return Err(invalid(format!("Non PRIMARY KEY columns found in where clause: {} ", info.names(&names))));
        }
        filters.append(&mut sorted.other);
        let lacks_index = |restriction: &Restriction| !is_indexed(info, restriction);
        // As in Cassandra, a query by index within a token range may select slices of its partitions.
        let may_slice = matches!(partition, PartitionRestriction::Token(_)) && !filters.is_empty();
        let needs_filtering = filters.iter().any(lacks_index) || (!may_slice && scanned.iter().any(lacks_index));
        if needs_filtering && purpose == (Purpose::Select { filtering: false }) {
            return Err(requires_filtering());
        }
        // The index of a read is chosen among its filters.
        scanned.retain(|restriction| is_indexed(info, restriction) && !filters.contains(restriction));
        filters.append(&mut scanned);
        Ok(Restrictions {
            partition,
            token,
            clustering_depth: clustering.depth,
            prefix: clustering.prefix,
            range: clustering.range,
            exclusions,
            filters,
            equal_columns,
        })
    }

    /// Whether the partition key is restricted by an IN that can have several values.
    pub fn has_partition_in(&self) -> bool {
        match &self.partition {
            PartitionRestriction::Keys(choices) => choices.iter().any(|choice| !choice.is_single()),
            _ => false,
        }
    }

    /// Whether a clustering column is restricted by an IN that can have several values.
    pub fn has_clustering_in(&self) -> bool {
        self.prefix.iter().any(|(_, choice)| !choice.is_single())
    }

    /// Whether the partitions are given by their keys.
    pub fn names_partitions(&self) -> bool {
        matches!(self.partition, PartitionRestriction::Keys(_))
    }
}

#[derive(Default)]
struct Sorted {
    partition: Vec<Restriction>,
    clustering: Vec<Restriction>,
    /// `!=` and NOT IN on clustering columns.
    exclusions: Vec<Restriction>,
    other: Vec<Restriction>,
}

impl Sorted {
    fn new(info: &TableInfo, restrictions: Vec<Restriction>) -> Sorted {
        let mut sorted = Sorted::default();
        for restriction in restrictions {
            let kind = restriction.columns.first().map(|&index| info.column(index).kind);
            match kind {
                Some(ColumnKind::Clustering { .. }) if restriction.excluded_values().is_some() => {
                    sorted.exclusions.push(restriction);
                }
                _ if restriction.looks_inside() || restriction.stands_alone() => sorted.other.push(restriction),
                Some(ColumnKind::PartitionKey(_)) => sorted.partition.push(restriction),
                Some(ColumnKind::Clustering { .. }) => sorted.clustering.push(restriction),
                _ => sorted.other.push(restriction),
            }
        }
        sorted
    }
}

fn partition(
    info: &TableInfo,
    restrictions: &mut Vec<Restriction>,
    token: Option<Condition>,
    purpose: Purpose,
    filters: &mut Vec<Restriction>,
) -> Result<(PartitionRestriction, Option<Condition>), CqlError> {
    let selects = matches!(purpose, Purpose::Select { .. });
    if token.is_some() && !selects {
        return Err(invalid(format!(
            "The token function cannot be used in WHERE clauses for {} statements",
            purpose.name()
        )));
    }
    let mut choices = Vec::with_capacity(info.partition_key.len());
    let mut missing = Vec::new();
    for &column in &info.partition_key {
        match restrictions.iter().find(|restriction| restriction.columns.contains(&column)) {
            Some(Restriction { demand: Condition::AcceptedValues(choice), .. }) => choices.push(choice.clone()),
            Some(_) => {}
            None => missing.push(column),
        }
    }
    if choices.len() == info.partition_key.len() {
        return Ok((PartitionRestriction::Keys(choices), token));
    }
    if !selects {
        if !missing.is_empty() {
            return Err(invalid(format!("Some partition key parts are missing: {}", info.names(&missing))));
        }
        return Err(invalid(format!(
            "Only EQ and IN relation are supported on the partition key (unless you use the token() function) for {} \
             statements",
            purpose.name()
        )));
    }
    filters.append(restrictions);
    Ok((token.map_or(PartitionRestriction::All, |token| PartitionRestriction::Token(Box::new(token))), None))
}

struct Clustering {
    prefix: Vec<(usize, AcceptedValues)>,
    range: Option<Condition>,
    depth: usize,
}

impl Clustering {
    /// Returns the exclusions that slices can express, and adds the remaining exclusions to `filters`.
    fn take_exclusions(
        &mut self,
        info: &TableInfo,
        exclusions: Vec<Restriction>,
        filters: &mut Vec<Restriction>,
    ) -> Vec<Restriction> {
        let prefix_depth: usize = self.prefix.iter().map(|(width, _)| width).sum();
        let mut taken = Vec::new();
        for exclusion in exclusions {
            match exclusion.clustering_position(info).filter(|position| *position <= prefix_depth) {
                Some(position) => {
                    self.depth = self.depth.max(position + exclusion.columns.len());
                    taken.push(exclusion);
                }
                None => filters.push(exclusion),
            }
        }
        taken
    }
}

fn clustering(
    info: &TableInfo,
    mut restrictions: Vec<Restriction>,
    purpose: Purpose,
    filters: &mut Vec<Restriction>,
) -> Result<Clustering, CqlError> {
    let mut found = Clustering { prefix: Vec::new(), range: None, depth: 0 };
    while let Some(column) = info.clustering.get(found.depth) {
        let next = restrictions.iter().position(|restriction| restriction.columns.first() == Some(column));
        let Some(restriction) = next.map(|next| restrictions.swap_remove(next)) else {
            break;
        };
        let width = restriction.columns.len();
        found.depth += width;
        match restriction.demand {
            Condition::AcceptedValues(choice) => found.prefix.push((width, choice)),
            range => {
                found.range = Some(range);
                break;
            }
        }
    }
    check_clustering_use(info, &found, &restrictions, purpose)?;
    filters.append(&mut restrictions);
    Ok(found)
}

fn check_clustering_use(
    info: &TableInfo,
    found: &Clustering,
    left: &[Restriction],
    purpose: Purpose,
) -> Result<(), CqlError> {
    let whole_keys = matches!(purpose, Purpose::Update | Purpose::DeleteColumns);
    if whole_keys && (found.range.is_some() || left.iter().any(Restriction::is_range)) {
        return Err(invalid(format!(
            "Slice restrictions are not supported on the clustering columns in {} statements",
            purpose.name()
        )));
    }
    if whole_keys {
        let restricted = |column: &usize| left.iter().any(|restriction| restriction.columns.contains(column));
        let missing: Vec<usize> =
            info.clustering.iter().skip(found.depth).filter(|column| !restricted(column)).copied().collect();
        // Statements on static columns only need no clustering key; the caller checks that.
        let may_be_short = found.depth == 0 || (info.table.is_compact && purpose == Purpose::Update);
        if !missing.is_empty() && (!may_be_short || !left.is_empty()) {
            return Err(invalid(format!("Some clustering keys are missing: {}", info.names(&missing))));
        }
    }
    if purpose == (Purpose::Select { filtering: true }) {
        return Ok(());
    }
    let selects = matches!(purpose, Purpose::Select { .. });
    let refused = left.iter().filter(|restriction| !selects || !is_indexed(info, restriction));
    // The first remaining column in the order of the clustering key.
    let first = info
        .clustering
        .iter()
        .find(|column| refused.clone().any(|restriction| restriction.columns.first() == Some(*column)));
    let Some(&column) = first else { return Ok(()) };
    let name = &info.column(column).name;
    let previous =
        |depth: usize| info.clustering.get(depth).map(|&index| info.column(index).name.clone()).unwrap_or_default();
    Err(match found.range {
        Some(_) => invalid(format!(
            "Clustering column \"{name}\" cannot be restricted (preceding column \"{}\" is restricted by a non-EQ \
             relation)",
            previous(found.depth - 1)
        )),
        None => invalid(format!(
            "PRIMARY KEY column \"{name}\" cannot be restricted as preceding column \"{}\" is not restricted",
            previous(found.depth)
        )),
    })
}
