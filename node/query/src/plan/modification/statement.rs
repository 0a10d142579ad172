//! Prepared INSERT, UPDATE and DELETE statements.

use std::sync::Arc;

use starling_catalog::schema::ColumnKind;
use starling_cql_lite::ast::{self, DeleteTarget, InsertSource};
use starling_cql_lite::protocol::error::CqlError;

use super::assignment::{Assignment, Change};
use super::attributes::Attributes;
use super::condition::Precondition;
use super::constraints;
use super::json_insert::JsonInsert;
use crate::plan::errors::invalid;
use crate::plan::expressions::term::{Term, Terms};
use crate::plan::keys::ClusteringLayout;
use crate::plan::names::TableInfo;
use crate::plan::restrictions::operand::{AcceptedValues, Operand};
use crate::plan::restrictions::relation::{Condition, Relations, Restriction};
use crate::plan::restrictions::restriction::{Purpose, Restrictions};
use crate::plan::variables::{Receiver, Variables};

pub(super) const CUSTOM_TIMESTAMP: &str = "Cannot provide custom timestamp for a table with transactional_mode";

/// What a modification does to the rows that it selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// INSERT: sets columns, and writes the row marker that lets a row exist without them.
    Insert,
    /// UPDATE, and DELETE of single columns.
    Set,
    /// DELETE of rows, ranges or partitions.
    Delete,
}

/// A prepared INSERT, UPDATE or DELETE.
#[derive(Clone, Debug)]
pub(crate) struct Modification {
    /// The table to write to.
    pub info: Arc<TableInfo>,
    /// Encoding of its clustering columns.
    pub layout: ClusteringLayout,
    /// The rows that the statement selects.
    pub restrictions: Restrictions,
    /// What happens to the rows.
    pub action: Action,
    /// Changes of regular columns, in ascending order of column ids.
    pub regular: Vec<Assignment>,
    /// Changes of static columns, in ascending order of column ids.
    pub statics: Vec<Assignment>,
    /// The USING clause.
    pub attributes: Attributes,
    /// The document of INSERT JSON.
    pub json: Option<JsonInsert>,
    /// The IF clause.
    pub precondition: Option<Precondition>,
    /// Whether the statement is a DELETE, of rows or of columns.
    pub(super) is_deletion: bool,
    /// Whether the written values must be tested against column constraints.
    pub(super) checks_constraints: bool,
}

/// The clauses of a statement, each prepared by itself.
struct Clauses {
    relations: Relations,
    assignments: Vec<Assignment>,
    attributes: Attributes,
    precondition: Option<Precondition>,
}

impl Clauses {
    fn writes_only_statics(&self, info: &TableInfo) -> bool {
        let is_static = |assignment: &Assignment| info.column(assignment.column).kind == ColumnKind::Static;
        !self.assignments.is_empty() && self.assignments.iter().all(is_static)
    }

    /// Whether the statement writes and tests only static columns.
    fn has_only_statics(&self, info: &TableInfo) -> bool {
        let mut conditions = self.precondition.iter().flat_map(Precondition::conditions);
        self.writes_only_statics(info) && conditions.all(|condition| condition.is_static(info))
    }
}

/// Prepares an INSERT.
pub(crate) fn insert(
    info: &Arc<TableInfo>,
    variables: &mut Variables,
    insert: &ast::Insert,
) -> Result<Modification, CqlError> {
    check_writable(info)?;
    if info.table.is_counter() {
        return Err(invalid("INSERT statements are not allowed on counter tables, use UPDATE instead"));
    }
    let mut terms = Terms { info, variables };
    let (json, values) = match &insert.source {
        InsertSource::Values { columns, values } => (None, inserted_values(&mut terms, columns, values)?),
        InsertSource::Json { document, default } => {
            let (json, values) = JsonInsert::prepare(&mut terms, document, *default)?;
            (Some(json), values)
        }
    };
    let mut relations = Relations::default();
    let mut assignments = Vec::new();
    for (index, term) in values {
        match info.column(index).kind {
            ColumnKind::PartitionKey(_) | ColumnKind::Clustering { .. } => {
                let demand = Condition::AcceptedValues(AcceptedValues::One(Operand::Terms(vec![term])));
                relations.columns.push(Restriction { columns: vec![index], demand });
            }
            ColumnKind::Static | ColumnKind::Regular => assignments.push(Assignment::set(index, term)),
        }
    }
    let attributes = Attributes::prepare(&mut terms, insert.using.timestamp.as_ref(), insert.using.ttl.as_ref())?;
    let precondition = insert.if_not_exists.then_some(Precondition::NotExists);
    let clauses = Clauses { relations, assignments, attributes, precondition };
    let modification = build(info, Action::Insert, Purpose::Update, clauses)?;
    Ok(Modification { json, ..modification })
}

/// The columns of an INSERT with their values, in the given order.
fn inserted_values(
    terms: &mut Terms<'_>,
    columns: &[ast::Identifier],
    values: &[ast::Term],
) -> Result<Vec<(usize, Term)>, CqlError> {
    if columns.len() != values.len() {
        return Err(invalid("Unmatched column names/values"));
    }
    let mut inserted: Vec<(usize, Term)> = Vec::with_capacity(columns.len());
    for (name, value) in columns.iter().zip(values) {
        let (index, used) = (terms.info.find(name)?, terms.variables.used_references.len());
        if inserted.iter().any(|(other, _)| *other == index) {
            return Err(invalid("The column names contains duplicates"));
        }
        let receiver = Receiver::column(terms.info, index);
        inserted.push((index, terms.prepare(value, &receiver)?));
        if terms.variables.used_references.len() > used && is_key(terms.info, index) {
            return Err(invalid(format!("Value reference {value} cannot be used to insert PRIMARY KEY column {name}")));
        }
    }
    Ok(inserted)
}

/// Prepares an UPDATE.
pub(crate) fn update(
    info: &Arc<TableInfo>,
    variables: &mut Variables,
    update: &ast::Update,
) -> Result<Modification, CqlError> {
    check_writable(info)?;
    let mut terms = Terms { info, variables };
    let precondition = update.condition.as_ref().map(|clause| Precondition::prepare(&mut terms, clause)).transpose()?;
    let attributes = Attributes::prepare(&mut terms, update.using.timestamp.as_ref(), update.using.ttl.as_ref())?;
    let mut assignments: Vec<Assignment> = Vec::with_capacity(update.assignments.len());
    for assignment in &update.assignments {
        let index = info.find(&assignment.column)?;
        if is_key(info, index) {
            return Err(invalid(format!("PRIMARY KEY part {} found in SET part", assignment.column)));
        }
        // The parser has refused contradictory assignments to one column.
        let prepare = match (&terms.variables.references, &precondition) {
            (Some(_), _) => Assignment::prepare_transactional,
            (None, Some(_)) => Assignment::prepare_conditional,
            (None, None) => Assignment::prepare,
        };
        assignments.push(prepare(&mut terms, index, &assignment.operation)?);
    }
    let relations = Relations::prepare(&mut terms, &update.relations)?;
    build(info, Action::Set, Purpose::Update, Clauses { relations, assignments, attributes, precondition })
}

/// Prepares a DELETE.
pub(crate) fn delete(
    info: &Arc<TableInfo>,
    variables: &mut Variables,
    delete: &ast::Delete,
) -> Result<Modification, CqlError> {
    check_writable(info)?;
    let mut terms = Terms { info, variables };
    let precondition = delete.condition.as_ref().map(|clause| Precondition::prepare(&mut terms, clause)).transpose()?;
    let mut assignments: Vec<Assignment> = Vec::with_capacity(delete.targets.len());
    for target in &delete.targets {
        let (DeleteTarget::Column(name)
        | DeleteTarget::Element { column: name, .. }
        | DeleteTarget::Field { column: name, .. }) = target;
        let index = info.find(name)?;
        if is_key(info, index) {
            return Err(invalid(format!("Invalid identifier {name} for deletion (should not be a PRIMARY KEY part)")));
        }
        match target {
            DeleteTarget::Column(_) => assignments.push(Assignment { column: index, change: Change::Clear }),
            DeleteTarget::Element { key, .. } => {
                assignments.push(Assignment::prepare_deletion(&mut terms, index, key)?);
            }
            DeleteTarget::Field { field, .. } => {
                assignments.push(Assignment::prepare_field_deletion(info, index, field)?)
            }
        }
    }
    let attributes = Attributes::prepare(&mut terms, delete.timestamp.as_ref(), None)?;
    let relations = Relations::prepare(&mut terms, &delete.relations)?;
    let (action, purpose) = match assignments.is_empty() {
        true => (Action::Delete, Purpose::Delete),
        false => (Action::Set, Purpose::DeleteColumns),
    };
    let clauses = Clauses { relations, assignments, attributes, precondition };
    if clauses.precondition.is_some() {
        check_attributes(info, &clauses)?;
        check_conditional_deletion(info, &clauses)?;
    }
    build(info, action, purpose, clauses)
}

/// Refuses a conditional DELETE that is about rows but lacks a part of their clustering key.
fn check_conditional_deletion(info: &TableInfo, clauses: &Clauses) -> Result<(), CqlError> {
    let exact = clauses.relations.columns.iter().filter(|own| matches!(own.demand, Condition::AcceptedValues(_)));
    let is_given = |column| exact.clone().any(|restriction| restriction.columns.contains(column));
    if info.clustering.iter().all(is_given) || clauses.has_only_statics(info) {
        return Ok(());
    }
    let purpose = if clauses.writes_only_statics(info) { "use IF condition on" } else { "delete" };
    Err(invalid(format!(
        "DELETE statements must restrict all PRIMARY KEY columns with equality relations in order to {purpose} non static \
         columns"
    )))
}

fn build(info: &Arc<TableInfo>, action: Action, purpose: Purpose, clauses: Clauses) -> Result<Modification, CqlError> {
    check_attributes(info, &clauses)?;
    let only_static = clauses.has_only_statics(info);
    let Clauses { relations, assignments, attributes, precondition } = clauses;
    if action == Action::Set && only_static {
        check_static_relations(info, purpose, &relations)?;
    }
    let restrictions = Restrictions::new(info, relations, purpose)?;
    let (mut statics, mut regular): (Vec<_>, Vec<_>) =
        assignments.into_iter().partition(|assignment| info.column(assignment.column).kind == ColumnKind::Static);
    statics.sort_by_key(|assignment: &Assignment| info.column(assignment.column).id);
    regular.sort_by_key(|assignment: &Assignment| info.column(assignment.column).id);
    if action != Action::Delete {
        let depth = restrictions.clustering_depth;
        let skipped = if depth == 0 { only_static } else { info.table.is_compact };
        let missing = info.clustering.get(depth..).unwrap_or_default();
        if !skipped && !missing.is_empty() {
            return Err(invalid(format!("Some clustering keys are missing: {}", info.names(missing))));
        }
    }
    if action == Action::Insert && regular.is_empty() && !info.table.has_row_markers() {
        let names: Vec<&str> = info.table.regular_columns().map(|column| column.name.as_str()).collect();
        return Err(invalid(format!("Column {} is mandatory for this COMPACT STORAGE table", names.join(" or "))));
    }
    let layout = ClusteringLayout::new(info);
    let (info, is_deletion) = (Arc::clone(info), matches!(purpose, Purpose::Delete | Purpose::DeleteColumns));
    let modification = Modification {
        info,
        layout,
        restrictions,
        action,
        regular,
        statics,
        attributes,
        json: None,
        precondition,
        is_deletion,
        checks_constraints: false,
    };
    Ok(Modification { checks_constraints: constraints::prepare(&modification)?, ..modification })
}

/// Refuses USING and IF clauses that do not go with each other or with counters.
fn check_attributes(info: &TableInfo, clauses: &Clauses) -> Result<(), CqlError> {
    let (is_counter, is_conditional) = (info.table.is_counter(), clauses.precondition.is_some());
    let Attributes { timestamp, ttl } = &clauses.attributes;
    Err(invalid(if is_counter && is_conditional {
        "Conditional updates are not supported on counter tables"
    } else if is_conditional && timestamp.is_some() {
        "Cannot provide custom timestamp for conditional updates"
    } else if timestamp.is_some() && info.table.is_transactional() {
        CUSTOM_TIMESTAMP
    } else if is_counter && timestamp.is_some() {
        "Cannot provide custom timestamp for counter updates"
    } else if is_counter && ttl.is_some() {
        "Cannot provide custom TTL for counter updates"
    } else {
        return Ok(());
    }))
}

/// Refuses restrictions on clustering columns, for a statement that writes and tests only static columns.
fn check_static_relations(info: &TableInfo, purpose: Purpose, relations: &Relations) -> Result<(), CqlError> {
    let mut restricted = relations.columns.iter().flat_map(|restriction| &restriction.columns);
    if restricted.any(|column| info.clustering.contains(column)) {
        let statement = if purpose == Purpose::DeleteColumns { "DELETE" } else { "UPDATE" };
        return Err(invalid(format!(
            "Invalid restrictions on clustering columns since the {statement} statement modifies only static columns"
        )));
    }
    Ok(())
}

fn is_key(info: &TableInfo, index: usize) -> bool {
    matches!(info.column(index).kind, ColumnKind::PartitionKey(_) | ColumnKind::Clustering { .. })
}

/// Refuses writes to system tables, views and change logs.
pub(crate) fn check_writable(info: &TableInfo) -> Result<(), CqlError> {
    if info.is_virtual {
        return Err(CqlError::Unauthorized(format!("{} keyspace is not user-modifiable.", info.table.keyspace)));
    }
    if info.view.is_some() {
        return Err(invalid(format!(
            "Cannot directly modify a materialized view; write to its base table {}",
            info.table.owner_name()
        )));
    }
    if info.captured.is_some() {
        return Err(invalid(format!(
            "{} shows the changes of {}, and is read-only",
            info.table.name,
            info.table.owner_name()
        )));
    }
    Ok(())
}

impl Modification {
    /// Whether the statement writes static columns but no rows.
    pub fn is_static_only(&self) -> bool {
        self.action != Action::Delete && self.restrictions.clustering_depth == 0 && self.layout.len() > 0
    }

    /// Whether the statement is about rows that it names by their keys, instead of ranges, partitions or static columns.
    pub fn names_rows(&self) -> bool {
        match self.action {
            Action::Delete => {
                self.restrictions.clustering_depth == self.layout.len() && self.restrictions.range.is_none()
            }
            Action::Insert | Action::Set => !self.is_static_only(),
        }
    }

    /// What error messages call statements of this kind.
    pub fn plural(&self) -> &'static str {
        if self.is_deletion { "deletions" } else { "updates" }
    }

    /// Indices of the columns that the statement adds to, as in `v = v + 1`. Counters and collections are not among them.
    pub fn increased_columns(&self) -> impl Iterator<Item = usize> {
        let assignments = self.regular.iter().chain(&self.statics);
        assignments.filter(|own| matches!(own.change, Change::Increase(..))).map(|own| own.column)
    }

    /// The increased columns that have constraints. A refusal of their sum tells about the stored value, as a condition does.
    pub fn checked_sums(&self) -> impl Iterator<Item = &starling_catalog::schema::Column> {
        self.increased_columns().map(|column| self.info.column(column)).filter(|column| !column.constraints.is_empty())
    }

    /// Whether the statement depends on the contents of lists in regular columns.
    pub fn reads_lists_of_rows(&self) -> bool {
        self.regular.iter().any(|assignment| assignment.reads_list(&self.info))
    }

    /// Whether the statement depends on the contents of lists, which must then be read first.
    pub fn reads_lists(&self) -> bool {
        self.regular.iter().chain(&self.statics).any(|assignment| assignment.reads_list(&self.info))
    }
}
