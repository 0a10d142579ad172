//! Calls of the admin API that one node passes on to another.

use serde::{Deserialize, Serialize};

use crate::Payload;

/// A call of the receiver's admin API, or the response to one. The calling node has checked the operator's permissions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AdminMessage {
    /// An HTTP request without a body.
    Request {
        /// Identifies the call at the sender; comes back in the response.
        number: u64,
        /// Whether the method is POST. Otherwise it is GET.
        is_post: bool,
        /// The path with its query string.
        path: String,
    },
    /// The HTTP response.
    Response {
        /// The number of the request.
        number: u64,
        /// Identifies the process that responds. It changes when the node restarts.
        run: u64,
        /// The HTTP status code.
        status: u16,
        /// The media type of the body.
        content_type: String,
        /// The body.
        body: Payload,
    },
}
