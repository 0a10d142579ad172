//! The error of a request to the admin API.

use axum::http::StatusCode;

/// Why a request failed, or is not known to have succeeded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    /// The HTTP status.
    pub status: StatusCode,
    /// The cause, and the remedy for the operator.
    pub error: String,
}

impl Refused {
    /// An error with this status and message.
    pub fn new(status: StatusCode, error: impl Into<String>) -> Self {
        Refused { status, error: error.into() }
    }
}
