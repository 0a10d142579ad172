//! Prepares BEGIN TRANSACTION. Its errors are worded as in Apache Cassandra 6.

use std::collections::BTreeSet;
use std::sync::Arc;

use starling_catalog::schema::{Schema, Table};
use starling_cql_lite::ast::transaction::Transaction;
use starling_cql_lite::ast::{
    AliasedSelector, BatchStatement, BatchStatementKind, Identifier, Position, Select, Selection, SelectorKind,
};
use starling_cql_lite::protocol::error::CqlError;

use super::reference::{Reference, Test};
use crate::plan::errors::invalid;
use crate::plan::expressions::term::Terms;
use crate::plan::modification::batch;
use crate::plan::modification::statement::Modification;
use crate::plan::names::{self, TableInfo};
use crate::plan::selection::clause::{ResultColumn, SelectClause};
use crate::plan::selection::select::{self, SelectPlan};
use crate::plan::variables::Variables;

/// Maximum number of LETs. Each has a plan for all columns of its table.
const LETS_MAX: usize = 256;

/// A row that LET has named.
#[derive(Debug)]
pub(super) struct NamedRow {
    pub name: String,
    /// Selects all columns.
    pub plan: Arc<SelectPlan>,
    /// The indices of the columns that references may name.
    pub selected: Vec<usize>,
}

/// A prepared BEGIN TRANSACTION. The default stands for plain writes, which have neither reads nor conditions.
#[derive(Debug, Default)]
pub(crate) struct TransactionPlan {
    pub(super) rows: Vec<NamedRow>,
    pub(super) select: Option<Arc<SelectPlan>>,
    pub(super) references: Vec<Reference>,
    /// Indices into `references`: `selected` for the columns of the result, and `copied` for the values of writes.
    pub(super) selected: Vec<usize>,
    pub(super) copied: Vec<usize>,
    pub(super) tests: Vec<Test>,
    /// The number of the first reference's value. It follows those of the bind markers.
    pub(super) first_slot: usize,
    pub modifications: Vec<Arc<Modification>>,
    /// For each modification, whether it has references.
    pub has_references: Vec<bool>,
    /// Empty if the transaction has no SELECT.
    pub columns: Vec<ResultColumn>,
}

impl TransactionPlan {
    pub fn prepare(
        schema: &Schema,
        session: Option<&str>,
        variables: &mut Variables,
        given: &Transaction,
    ) -> Result<TransactionPlan, CqlError> {
        check_parts(given)?;
        let mut plan = TransactionPlan { first_slot: variables.reserve(given.references.len()), ..Self::default() };
        for (name, select) in &given.lets {
            plan.rows.push(named_row(
                Arc::new(names::table(schema, session, &select.table)?),
                variables,
                name,
                select,
            )?);
        }
        if let Some(select) = &given.select {
            let select = prepare_select(&Arc::new(names::table(schema, session, &select.table)?), variables, select)?;
            plan.columns.clone_from(&select.clause.columns);
            plan.select = Some(Arc::new(select));
        }
        for reference in &given.references {
            plan.references.push(Reference::prepare(&plan.rows, variables, reference)?);
        }
        for (index, alias) in &given.selected {
            let Reference { column: Some(_), value, title, .. } = &plan.references[*index] else {
                return Err(invalid("SELECT references must specify a column."));
            };
            let name = alias.as_ref().map_or(title, |alias| &alias.name).clone();
            plan.columns.push(ResultColumn { name, cql_type: value.cql_type.clone() });
            plan.selected.push(*index);
        }
        for test in &given.conditions {
            let reference = &plan.references[test.reference];
            let mut terms = Terms { info: &plan.rows[reference.row].plan.info, variables };
            plan.tests.push(Test::prepare(&mut terms, reference, test)?);
        }
        let types = plan.references.iter().map(|reference| reference.value.cql_type.clone());
        variables.references = Some((plan.first_slot..).zip(types).collect());
        for write in &given.writes {
            let used = variables.used_references.len();
            plan.modifications.push(prepare_write(schema, session, variables, write)?);
            plan.has_references.push(variables.used_references.len() > used);
        }
        plan.copied = std::mem::take(&mut variables.used_references);
        Ok(plan)
    }

    /// The plans of the LETs, and then that of the SELECT.
    pub fn reads(&self) -> impl Iterator<Item = &Arc<SelectPlan>> {
        self.rows.iter().map(|row| &row.plan).chain(&self.select)
    }

    /// The tables of all statements. The first is the table of the result.
    pub fn tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        let shown = self.selected.first().map(|first| &self.rows[self.references[*first].row].plan);
        let read = self.select.iter().chain(shown).chain(self.reads()).map(|plan| &plan.info.table);
        read.chain(self.modifications.iter().map(|modification| &modification.info.table))
    }

    pub fn reference_count(&self) -> usize {
        self.references.len()
    }

    /// The number of columns that the plans of the LETs select.
    pub fn read_column_count(&self) -> usize {
        self.rows.iter().map(|row| row.plan.clause.columns.len()).sum()
    }
}

fn check_parts(given: &Transaction) -> Result<(), CqlError> {
    let mut names = BTreeSet::new();
    if let Some((name, _)) = given.lets.iter().find(|(name, _)| !names.insert(&name.name)) {
        return Err(invalid(format!("The name '{name}' has already been used by a LET assignment.")));
    }
    if given.lets.len() > LETS_MAX {
        return Err(invalid(format!("Transaction too large: it has more than {LETS_MAX} LET assignments")));
    }
    if given.writes.is_empty() && given.select.is_none() && given.selected.is_empty() {
        return Err(invalid("Transaction contains no reads or writes"));
    }
    if given.writes.is_empty() && !given.conditions.is_empty() {
        return Err(invalid("The IF of a transaction needs at least one write"));
    }
    Ok(())
}

fn refusal(cause: &str, statement: &str, position: Position) -> CqlError {
    invalid(format!("{cause}; {statement} statement at [{}:{}]", position.line, position.column + 1))
}

fn check_table(table: &Table, statement: &str, position: Position) -> Result<(), CqlError> {
    let name = format!("{}.{}", table.keyspace, table.name);
    let cause = if !table.is_transactional() {
        format!("Transactions are disabled on table {name} (See transactional_mode in table options)")
    } else if table.migrating_since_epoch().is_some() {
        format!(
            "Transactions cannot use {name} until repair has brought its earlier writes to all replicas. Try again in half a minute"
        )
    } else {
        return Ok(());
    };
    Err(refusal(&cause, statement, position))
}

fn prepare_select(info: &Arc<TableInfo>, variables: &mut Variables, select: &Select) -> Result<SelectPlan, CqlError> {
    let position = select.table.name.position;
    check_table(&info.table, "SELECT", position)?;
    let plan = select::prepare(info, variables, select)?;
    let cause = if !select.order_by.is_empty() {
        "No ORDER BY clause allowed within a transaction"
    } else if !select.group_by.is_empty() {
        "No GROUP BY clause allowed within a transaction"
    } else if plan.aggregates() {
        "No aggregation functions allowed within a transaction"
    } else if !plan.restrictions.names_partitions() {
        "SELECT must specify all partition key elements with equality operators within a transaction"
    } else if plan.restrictions.has_partition_in() && plan.limit.is_some() {
        "Partition key is present in IN clause and there is a LIMIT, which is not supported within a transaction"
    } else {
        return Ok(plan);
    };
    Err(refusal(cause, "SELECT", position))
}

fn named_row(
    info: Arc<TableInfo>,
    variables: &mut Variables,
    name: &Identifier,
    select: &Select,
) -> Result<NamedRow, CqlError> {
    let clause = SelectClause::prepare(&mut Terms { info: &info, variables }, &select.selection)?;
    let is_column = |one: &AliasedSelector| one.alias.is_none() && matches!(one.selector.kind, SelectorKind::Column(_));
    if select.json
        || select.distinct
        || matches!(&select.selection, Selection::Selectors(all) if !all.iter().all(is_column))
    {
        let cause = "LET selects plain columns, without JSON, DISTINCT, AS, functions or operators";
        return Err(refusal(cause, "LET", name.position));
    }
    let plan = prepare_select(&info, variables, &Select { selection: Selection::All, ..select.clone() })?;
    Ok(NamedRow { name: name.name.clone(), plan: Arc::new(plan), selected: clause.read_columns() })
}

fn prepare_write(
    schema: &Schema,
    session: Option<&str>,
    variables: &mut Variables,
    write: &BatchStatement,
) -> Result<Arc<Modification>, CqlError> {
    let statement = match write.kind {
        BatchStatementKind::Insert(_) => "INSERT",
        BatchStatementKind::Update(_) => "UPDATE",
        BatchStatementKind::Delete(_) => "DELETE",
    };
    let modification = batch::prepare_part(schema, session, variables, &write.kind)?;
    check_table(&modification.info.table, statement, write.position)?;
    let cause = if modification.precondition.is_some() {
        "Updates within transactions may not specify their own conditions"
    } else if modification.attributes.ttl.is_some() {
        "Updates within transactions may not specify custom ttls"
    } else {
        return Ok(modification);
    };
    Err(refusal(cause, statement, write.position))
}
