//! Passes a request on to the node that it names.
//!
//! Behind a load balancer, each request may reach another node. So a request can name the node that it is meant for in the
//! header `Starling-Node`, and any member passes it on. The member that receives the HTTP request checks the login.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use starling_assembly::Node;
use starling_ring::HostId;

use crate::server::admin::{from_web_page, refused};
use crate::server::platform::refused::Refused;
use crate::server::platform::relay::{Relay, Reply};

/// In a request: the host id of the node that is to answer. In a response: the host id of the node that has answered.
const NODE_HEADER: HeaderName = HeaderName::from_static("starling-node");
/// In a response: identifies the process that has answered. The value changes when the node restarts.
const RUN_HEADER: HeaderName = HeaderName::from_static("starling-run");
/// Routes under this prefix are for other nodes only. They are never passed on for an HTTP client.
const INTERNAL_PREFIX: &str = "/internal";
/// Time limit for a request that is passed on. A change of the epoch log can take 40 s, and the client waits for 60 s.
const PASS_ON_TIMEOUT: Duration = Duration::from_secs(50);

/// Passes on the requests that name another node, and says in each response which node has answered.
pub(super) async fn pass_on(
    State((relay, node)): State<(Arc<Relay>, Arc<Node>)>,
    request: Request,
    next: Next,
) -> Response {
    let named = request.headers().get(NODE_HEADER).map(|value| value.to_str().ok()?.parse().ok().map(HostId));
    let to = match named {
        None => node.host_id(),
        Some(Some(to)) => to,
        Some(None) => return refused(&Refused::new(StatusCode::BAD_REQUEST, "Starling-Node has to be a host id")),
    };
    if to == node.host_id() {
        return signed(next.run(request).await, to, relay.run);
    }
    let (head, _) = request.into_parts();
    if let Some(refusal) = from_web_page(&head.headers) {
        return refused(&refusal);
    }
    let path = head.uri.path_and_query().map_or("/", |path| path.as_str());
    if path.starts_with(INTERNAL_PREFIX) || ![Method::GET, Method::POST].contains(&head.method) {
        return StatusCode::NOT_FOUND.into_response();
    }
    match relay.call(&node, to, &head.method, path, PASS_ON_TIMEOUT).await {
        Ok(Reply { status, body, content_type, run }) => {
            signed((status, [(header::CONTENT_TYPE, content_type)], body).into_response(), to, run)
        }
        Err(refusal) => refused(&refusal),
    }
}

fn signed(mut response: Response, host: HostId, run: u64) -> Response {
    for (name, value) in [(NODE_HEADER, host.to_string()), (RUN_HEADER, format!("{run:016x}"))] {
        response.headers_mut().extend(HeaderValue::try_from(value).map(|value| (name, value)));
    }
    response
}
