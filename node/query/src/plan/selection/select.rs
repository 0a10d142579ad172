//! Prepared SELECT statements.

use std::sync::Arc;

use starling_catalog::schema::ColumnKind;
use starling_cql_lite::ast::{self, OrderingKind};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;

use super::clause::SelectClause;
use super::column_mask::masks;
use super::dropped_columns::DroppedColumns;
use super::grouping::{Grouping, grouping};
use super::needed_cells::NeededCells;
use super::projection::Projection;
use super::ranking::RankingOrder;
use super::row::RowShape;
use super::selector::Selector;
use crate::plan::errors::invalid;
use crate::plan::expressions::term::{Term, Terms};
use crate::plan::keys::ClusteringLayout;
use crate::plan::names::TableInfo;
use crate::plan::restrictions::indexes::equals_warning;
use crate::plan::restrictions::relation::Relations;
use crate::plan::restrictions::restriction::{Purpose, Restrictions};
use crate::plan::variables::{Receiver, Variables};

/// An ORDER BY column by which rows of several partitions are sorted after reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SortColumn {
    /// Index of the column in the table.
    pub column: usize,
    /// Whether the order is descending.
    pub descending: bool,
}

/// A prepared SELECT.
#[derive(Clone, Debug)]
pub(crate) struct SelectPlan {
    /// The table that is read.
    pub info: Arc<TableInfo>,
    /// Encoding of its clustering columns.
    pub layout: ClusteringLayout,
    /// The selected expressions.
    pub clause: SelectClause,
    /// The WHERE clause.
    pub restrictions: Restrictions,
    /// Whether to read rows in the reverse of their storage order.
    pub reversed: bool,
    /// ORDER BY columns, if rows of several partitions have to be sorted.
    pub sort: Vec<SortColumn>,
    /// `ORDER BY ... ANN OF` or `BM25 OF`.
    pub ranking: Option<RankingOrder>,
    /// Whether a row that passes the filters is aggregated or ranked, instead of becoming a result row at once.
    pub combines_rows: bool,
    /// ALLOW FILTERING.
    pub allows_filtering: bool,
    /// SELECT DISTINCT.
    pub distinct: bool,
    /// GROUP BY.
    pub grouping: Option<Grouping>,
    /// LIMIT.
    pub limit: Option<Term>,
    /// PER PARTITION LIMIT.
    pub per_partition_limit: Option<Term>,
    /// The columns that selection, filters and sorting need.
    pub shape: RowShape,
    /// The cells of a packed row that `shape` needs.
    pub needed_cells: NeededCells,
    /// How to copy the selected values from a packed row to the page; `None` if the rows need more work than that.
    pub projection: Option<Projection>,
    /// The columns whose cells are ignored.
    pub dropped_columns: DroppedColumns,
    /// The masks of the columns that are shown, by index of the column.
    pub masks: Vec<(usize, Selector)>,
    /// Names of the masked columns in the WHERE clause and in a ranking.
    pub masked_restrictions: Vec<String>,
}

impl SelectPlan {
    /// Whether rows are aggregated, by GROUP BY or into a single row.
    pub fn aggregates(&self) -> bool {
        !self.clause.aggregates.is_empty() || self.grouping.is_some()
    }

    /// Warnings for the client.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.aggregates() && !self.restrictions.names_partitions() {
            warnings.push("Aggregation query used without partition key".to_owned());
        } else if self.aggregates() && self.restrictions.has_partition_in() {
            warnings.push("Aggregation query used on multiple partition keys (IN restriction)".to_owned());
        }
        for filter in &self.restrictions.filters {
            warnings.extend(equals_warning(&self.info, filter).filter(|warning| !warnings.contains(warning)));
        }
        warnings
    }
}

/// Prepares a SELECT.
pub(crate) fn prepare(
    info: &Arc<TableInfo>,
    variables: &mut Variables,
    select: &ast::Select,
) -> Result<SelectPlan, CqlError> {
    let mut terms = Terms { info, variables };
    for &column in &info.clustering {
        terms.variables.count_type_memory(&info.column(column).cql_type)?;
    }
    let mut clause = SelectClause::prepare(&mut terms, &select.selection)?;
    if select.json {
        clause = clause.into_json();
    }
    let relations = Relations::prepare(&mut terms, &select.relations)?;
    if select.distinct {
        check_distinct_relations(info, &relations)?;
    }
    let ranking = RankingOrder::prepare(&mut terms, select)?;
    let masked_restrictions = masked_restrictions(info, &relations, ranking.as_ref());
    let filtering = select.allow_filtering || filters_freely(info);
    let restrictions = Restrictions::new(info, relations, Purpose::Select { filtering })?;
    check_static_selection(info, select, &clause, &restrictions)?;
    if select.distinct {
        check_distinct(info, &clause, &restrictions)?;
    }
    let (reversed, sort) = if ranking.is_some() { (false, Vec::new()) } else { ordering(info, select, &restrictions)? };
    if reversed && info.captured.is_some() {
        return Err(invalid(
            "Changes can be read only in ascending order. For the latest ones, start from last_sequence",
        ));
    }
    let grouping = grouping(&mut terms, &mut clause, select, &restrictions)?;
    check_score(&clause, ranking.is_some())?;
    let limit = limit_term(&mut terms, select.limit.as_ref(), "[limit]")?;
    let per_partition_limit = limit_term(&mut terms, select.per_partition_limit.as_ref(), "[per_partition_limit]")?;
    check_per_partition_limit(select, grouping.is_none() && !clause.aggregates.is_empty())?;
    let masks = masks(&mut terms, &mut clause)?;
    let mut columns: Vec<usize> =
        restrictions.filters.iter().flat_map(|filter| filter.columns.iter().copied()).collect();
    columns.extend(sort.iter().map(|sort| sort.column).chain(ranking.iter().flat_map(RankingOrder::columns)));
    if let Some(grouping) = &grouping {
        columns.extend(info.clustering.iter().take(grouping.clustering_columns));
    }
    let needed_cells = NeededCells::new(info, &clause, columns.iter().copied().chain(masks.iter().map(|mask| mask.0)));
    columns.extend(clause.read_columns());
    let combines_rows = !clause.aggregates.is_empty() || grouping.is_some() || ranking.is_some();
    let is_plain = !combines_rows && sort.is_empty() && restrictions.filters.is_empty();
    Ok(SelectPlan {
        info: Arc::clone(info),
        layout: ClusteringLayout::new(info),
        shape: RowShape::new(info, &columns, clause.reads_metadata),
        dropped_columns: DroppedColumns::of(&info.table),
        needed_cells,
        projection: Projection::new(info, &clause.selectors).filter(|_| is_plain),
        combines_rows,
        clause,
        restrictions,
        reversed,
        sort,
        ranking,
        allows_filtering: select.allow_filtering,
        distinct: select.distinct,
        grouping,
        limit,
        per_partition_limit,
        masks,
        masked_restrictions,
    })
}

fn check_score(clause: &SelectClause, is_ranked: bool) -> Result<(), CqlError> {
    if !is_ranked && !clause.score_slots.is_empty() {
        return Err(invalid("score() needs an ORDER BY with BM25 OF or ANN OF"));
    }
    Ok(())
}

fn check_per_partition_limit(select: &ast::Select, aggregates_all_rows: bool) -> Result<(), CqlError> {
    match select.per_partition_limit {
        Some(_) if select.distinct => Err(invalid("PER PARTITION LIMIT is not allowed with SELECT DISTINCT queries")),
        Some(_) if aggregates_all_rows => Err(invalid("PER PARTITION LIMIT is not allowed with aggregate queries.")),
        _ => Ok(()),
    }
}

/// The order of a ranking tells about a column's values, as a restriction does.
fn masked_restrictions(info: &TableInfo, relations: &Relations, ranking: Option<&RankingOrder>) -> Vec<String> {
    let restricted = relations.columns.iter().flat_map(|restriction| &restriction.columns);
    let by_token = info.partition_key.iter().filter(|_| relations.token.is_some());
    let columns = restricted
        .chain(by_token)
        .copied()
        .chain(ranking.into_iter().flat_map(RankingOrder::columns))
        .map(|column| info.column(column));
    let mut names: Vec<String> =
        columns.filter(|column| column.mask.is_some()).map(|column| column.name.clone()).collect();
    names.dedup();
    names
}

/// Whether the table can be filtered without ALLOW FILTERING, like Cassandra's virtual tables.
fn filters_freely(info: &TableInfo) -> bool {
    info.is_virtual && matches!(info.table.keyspace.as_str(), "system_views" | "system_virtual_schema")
}

fn check_static_selection(
    info: &TableInfo,
    select: &ast::Select,
    clause: &SelectClause,
    restrictions: &Restrictions,
) -> Result<(), CqlError> {
    if select.selection == ast::Selection::All || restrictions.clustering_depth == 0 {
        return Ok(());
    }
    let columns = clause.read_columns();
    let kind_of = |&column: &usize| info.column(column).kind;
    let only_static =
        columns.iter().map(kind_of).all(|kind| matches!(kind, ColumnKind::Static | ColumnKind::PartitionKey(_)));
    if only_static && columns.iter().map(kind_of).any(|kind| kind == ColumnKind::Static) {
        return Err(invalid("Cannot restrict clustering columns when selecting only static columns"));
    }
    Ok(())
}

fn check_distinct_relations(info: &TableInfo, relations: &Relations) -> Result<(), CqlError> {
    let mut columns = relations.columns.iter().flat_map(|restriction| &restriction.columns);
    let row_wise =
        |&column: &usize| matches!(info.column(column).kind, ColumnKind::Clustering { .. } | ColumnKind::Regular);
    if columns.any(row_wise) {
        return Err(invalid(
            "SELECT DISTINCT with WHERE clause only supports restriction by partition key and/or static columns.",
        ));
    }
    Ok(())
}

fn check_distinct(info: &TableInfo, clause: &SelectClause, restrictions: &Restrictions) -> Result<(), CqlError> {
    let requested = clause.read_columns();
    for &column in &requested {
        // To Cassandra, the columns of a compact table without clustering columns are static.
        let counts_as_static = info.table.is_compact && info.clustering.is_empty();
        if matches!(info.column(column).kind, ColumnKind::Clustering { .. } | ColumnKind::Regular) && !counts_as_static
        {
            return Err(invalid(format!(
                "SELECT DISTINCT queries must only request partition key columns and/or static columns (not {})",
                info.column(column).name
            )));
        }
    }
    if restrictions.names_partitions() {
        return Ok(());
    }
    match info.partition_key.iter().find(|column| !requested.contains(column)) {
        Some(&column) => Err(invalid(format!(
            "SELECT DISTINCT queries must request all the partition key columns (missing {})",
            info.column(column).name
        ))),
        None => Ok(()),
    }
}

fn ordering(
    info: &TableInfo,
    select: &ast::Select,
    restrictions: &Restrictions,
) -> Result<(bool, Vec<SortColumn>), CqlError> {
    if select.order_by.is_empty() {
        return Ok((false, Vec::new()));
    }
    if select.distinct {
        return Err(invalid("ORDER BY is not supported with SELECT DISTINCT"));
    }
    if !restrictions.names_partitions() {
        return Err(invalid("ORDER BY is only supported when the partition key is restricted by an EQ or an IN."));
    }
    let mut direction = None;
    let mut next = 0;
    let mut sort = Vec::with_capacity(select.order_by.len());
    for ordering in &select.order_by {
        let descending = ordering.kind == OrderingKind::Descending;
        let column = info.find(&ordering.column)?;
        let ColumnKind::Clustering { position, reversed } = info.column(column).kind else {
            return Err(invalid(format!(
                "Order by is currently only supported on the clustered columns of the PRIMARY KEY, got {}",
                ordering.column
            )));
        };
        // Columns that are restricted to one value may be left out of ORDER BY.
        while next < position && info.clustering.get(next).is_some_and(|c| restrictions.equal_columns.contains(c)) {
            next += 1;
        }
        if next != position {
            return Err(invalid(
                "Order by currently only supports the ordering of columns following their declared order in the \
                 PRIMARY KEY",
            ));
        }
        next += 1;
        let against = descending != reversed;
        if direction.is_some_and(|earlier| earlier != against) {
            return Err(invalid("Unsupported order by relation"));
        }
        direction = Some(against);
        sort.push(SortColumn { column, descending });
    }
    if !restrictions.has_partition_in() {
        sort.clear();
    }
    Ok((direction.unwrap_or(false), sort))
}

fn limit_term(terms: &mut Terms<'_>, term: Option<&ast::Term>, name: &str) -> Result<Option<Term>, CqlError> {
    let Some(term) = term else { return Ok(None) };
    Ok(Some(terms.prepare(term, &Receiver::new(name, CqlType::Int))?))
}
