//! `ORDER BY v ANN OF ...`: checks and binds the ordering of a vector search.

use bytes::Bytes;
use starling_catalog::schema::VectorSearch;
use starling_cql_lite::ast::{self, OrderingKind};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;
use starling_storage::index::{IndexId, IndexLookup, Lookup, Similarity, rank};

use super::select::SelectPlan;
use crate::plan::errors::invalid;
use crate::plan::expressions::term::{Term, Terms};
use crate::plan::restrictions::locate::{Use, required};
use crate::plan::values::Environment;
use crate::plan::variables::Receiver;

/// Maximum LIMIT of a vector search, as in Cassandra.
const LIMIT_MAX: u32 = 1_000;

/// A prepared `ORDER BY ... ANN OF`.
#[derive(Clone, Debug)]
pub(crate) struct NearestOrder {
    /// Index of the vector column in the table.
    pub column: usize,
    vector: Term,
    index: IndexId,
    similarity: Similarity,
    /// The option `search` of the index.
    pub search: VectorSearch,
}

/// A vector search with its values bound.
#[derive(Clone, Debug)]
pub(crate) struct NearestQuery {
    /// Index of the vector column in the table.
    pub column: usize,
    /// LIMIT.
    pub limit: u32,
    /// Asks the replicas for their nearest rows.
    pub lookup: IndexLookup,
    vector: Bytes,
    similarity: Similarity,
}

impl NearestOrder {
    /// Prepares the ORDER BY clause if it has ANN OF.
    pub fn prepare(terms: &mut Terms<'_>, select: &ast::Select) -> Result<Option<NearestOrder>, CqlError> {
        let is_plain =
            |ordering: &&ast::Ordering| matches!(ordering.kind, OrderingKind::Ascending | OrderingKind::Descending);
        let mut by_vector = select.order_by.iter().filter(|ordering| !is_plain(ordering));
        let Some(ordering) = by_vector.next() else { return Ok(None) };
        if by_vector.next().is_some() {
            return Err(invalid("Cannot specify more than one ANN ordering"));
        }
        if select.order_by.len() > 1 {
            return Err(invalid("ANN ordering does not support any other ordering"));
        }
        let OrderingKind::NearestTo(vector) = &ordering.kind else {
            return Err(invalid("Descending ANN ordering is not supported"));
        };
        if select.distinct {
            return Err(invalid("ORDER BY is not supported with SELECT DISTINCT"));
        }
        let info = terms.info;
        let column = info.find(&ordering.column)?;
        if !matches!(info.column(column).cql_type.unfrozen(), CqlType::Vector(element, _) if **element == CqlType::Float)
        {
            return Err(invalid("ANN ordering is only supported on float vector indexes"));
        }
        let mut indexes = info.table.indexes_on(info.column(column).id);
        let Some((index, similarity, search)) =
            indexes.find_map(|index| Some((index.id, index.similarity()?, index.vector_search()?)))
        else {
            return Err(invalid("ANN ordering by vector requires the column to be indexed"));
        };
        let vector = terms.prepare(vector, &Receiver::column(info, column))?;
        Ok(Some(NearestOrder { column, vector, index, similarity, search }))
    }

    /// Binds the vector. Like Cassandra, it checks the rest of the statement only now, not at PREPARE.
    pub fn bind(
        &self,
        plan: &SelectPlan,
        environment: &Environment<'_>,
        limit: Option<u32>,
    ) -> Result<NearestQuery, CqlError> {
        if plan.aggregates() {
            return Err(invalid("Top-K queries can not be run with aggregation"));
        }
        if plan.per_partition_limit.is_some() {
            return Err(invalid("Top-K queries do not support per-partition limits"));
        }
        let limit = limit.ok_or_else(|| invalid("Top-K queries must have a limit specified"))?;
        if limit > LIMIT_MAX {
            return Err(invalid(format!(
                "Use of ANN OF in an ORDER BY clause requires a LIMIT that is not greater than {LIMIT_MAX}. LIMIT was {limit}"
            )));
        }
        let vector = required(&self.vector, environment, &plan.info.column(self.column).name, Use::Filter)?;
        let mut floats = vector.as_chunks().0.iter().map(|bytes| f32::from_be_bytes(*bytes));
        if vector.is_empty() || !floats.clone().all(f32::is_finite) {
            return Err(invalid("The vector of ANN OF must consist of finite numbers"));
        }
        let NearestOrder { column, index, similarity, .. } = *self;
        if similarity == Similarity::Cosine && floats.all(|float| float == 0.0) {
            return Err(invalid("Zero vectors cannot be indexed or queried with cosine similarity"));
        }
        let lookup = IndexLookup { index, lookup: Lookup::Nearest { vector: vector.clone(), similarity } };
        Ok(NearestQuery { column, limit, lookup, vector, similarity })
    }
}

impl NearestQuery {
    /// The rank of a row's vector; higher is nearer. `None` if the vector has no score, like an empty value, a vector with an
    /// infinite component, or a zero vector under cosine similarity.
    pub fn rank_of(&self, vector: &[u8]) -> Option<i64> {
        let score = (vector.len() == self.vector.len()).then(|| self.similarity.search_score(&self.vector, vector))?;
        (!score.is_nan()).then(|| rank(score))
    }
}
