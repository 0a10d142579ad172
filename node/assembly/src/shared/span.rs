//! A span for OpenTelemetry, as a node hands it to its platform.

use starling_query::system::Fact;

/// A finished span.
#[derive(Clone, Debug, PartialEq)]
pub struct Span {
    /// The trace's id.
    pub trace_id: u128,
    /// The span's id.
    pub id: u64,
    /// The id of the parent span.
    pub parent_id: Option<u64>,
    /// The statement's verb, or a replica's task.
    pub name: String,
    /// When the work began, in microseconds since 1970.
    pub began_us: i64,
    /// How long it took, in microseconds.
    pub duration_us: u64,
    /// Attributes, by OpenTelemetry's names where it has some.
    pub attributes: Vec<(&'static str, Fact)>,
    /// The kind of the error, if the request has failed. An error's message could contain values.
    pub error: Option<&'static str>,
}
