//! Binds the filters of a SELECT, and chooses the index that finds its rows.

use std::sync::Arc;

use starling_cql_lite::protocol::error::CqlError;
use starling_planted::{Bug, is_planted};
use starling_storage::index::Narrowing;

use super::nearest::NearestQuery;
use super::select::SelectPlan;
use crate::plan::restrictions::filter::Filter;
use crate::plan::restrictions::indexes;
use crate::plan::restrictions::predicate::Predicate;
use crate::plan::values::Environment;

/// The index lookups of a read. At least one field is set.
#[derive(Clone, Debug)]
pub(crate) struct Search {
    /// Asks for the rows that match one of the filters.
    pub matching: Option<Arc<Narrowing>>,
    /// `ORDER BY ... ANN OF`.
    pub nearest: Option<NearestQuery>,
}

/// Returns the filters, and the search if the read needs one.
///
/// All replicas are asked about the same single predicate. A row may match several predicates only after its cells from several
/// replicas are merged, but the replica that holds the winning cell always matches the predicate on that cell.
pub(crate) fn bind(
    plan: &SelectPlan,
    environment: &Environment<'_>,
    limit: Option<u32>,
) -> Result<(Vec<Filter>, Option<Box<Search>>), CqlError> {
    let (info, restrictions) = (&*plan.info, &plan.restrictions);
    let mut filters = Vec::with_capacity(restrictions.filters.len());
    let mut choices = Vec::new();
    for (place, restriction) in restrictions.filters.iter().enumerate() {
        let predicate = Predicate::bind(info, restriction, environment)?;
        // A read that names its partitions filters them.
        if !restrictions.names_partitions() {
            choices.extend(indexes::candidates(info, restriction, &predicate).map(|choice| (choice, place)));
        }
        filters.push(Filter::new(info, restriction, predicate)?);
    }
    let matching = choices.into_iter().min_by_key(|((breadth, _), _)| *breadth).map(|((_, narrowing), place)| {
        if is_planted(Bug::StaleMatch) {
            filters.remove(place);
        }
        Arc::new(narrowing)
    });
    let nearest = plan.nearest.as_ref().map(|nearest| nearest.bind(plan, environment, limit)).transpose()?;
    Ok((filters, (matching.is_some() || nearest.is_some()).then(|| Box::new(Search { matching, nearest }))))
}
