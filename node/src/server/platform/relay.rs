//! Calls the admin API of other nodes over the internode links, and serves their calls.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::{Method, StatusCode, header};
use axum::response::IntoResponse;
use bytes::Bytes;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use serde_json::Value;
use starling_assembly::Node;
use starling_message::{AdminMessage, Payload};
use starling_ring::HostId;
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::refused::Refused;
use crate::server::machine::process::clock;

/// Maximum number of calls that wait for a response, and of calls from other nodes that are being served.
pub const CALLS_MAX: usize = 64;
/// Maximum size of the body of a response, in bytes.
pub const BODY_BYTES_MAX: usize = 16 << 20;
/// Interval at which a waiting call checks whether the other node is still up.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(500);
/// The first format version that has calls between nodes.
const SINCE_VERSION: u8 = 6;

/// Another node's response.
#[derive(Clone, Debug)]
pub struct Reply {
    pub status: StatusCode,
    pub body: Bytes,
    pub content_type: String,
    /// Identifies the process of the node. It changes with each restart.
    pub run: u64,
}

impl Reply {
    /// The body as JSON.
    ///
    /// # Errors
    /// If the other node has refused the request.
    pub fn json(&self) -> Result<Value, Refused> {
        let body = serde_json::from_slice::<Value>(&self.body).ok();
        if let Some(error) = body.as_ref().filter(|_| !self.status.is_success()).and_then(|body| body["error"].as_str())
        {
            return Err(Refused::new(self.status, error));
        }
        let unexpected = || Refused::new(StatusCode::BAD_GATEWAY, format!("the other node answered {}", self.status));
        body.filter(|_| self.status.is_success()).ok_or_else(unexpected)
    }
}

/// A request from another node.
struct IncomingCall {
    from: HostId,
    number: u64,
    method: Method,
    path: String,
}

/// This node's end of the calls between nodes.
pub struct Relay {
    /// Identifies the process of the node. It changes with each restart.
    pub run: u64,
    /// The calls that wait for a response, by the called node and the call's number.
    waiting: Mutex<HashMap<(HostId, u64), oneshot::Sender<Reply>>>,
    incoming: mpsc::Sender<IncomingCall>,
    /// Taken by [`serve_calls`].
    incoming_queue: Mutex<Option<mpsc::Receiver<IncomingCall>>>,
}

impl Relay {
    pub fn new() -> Arc<Self> {
        let (incoming, queue) = mpsc::channel(CALLS_MAX);
        let (waiting, incoming_queue) = (Mutex::default(), Mutex::new(Some(queue)));
        Arc::new(Relay { run: clock::random(), waiting, incoming, incoming_queue })
    }

    /// Number of calls that wait for a response.
    pub fn calls_waiting(&self) -> usize {
        self.waiting.lock().len()
    }

    /// Takes a message from another node.
    pub fn on_message(&self, from: HostId, message: AdminMessage) {
        match message {
            AdminMessage::Request { number, is_post, path } => {
                let method = if is_post { Method::POST } else { Method::GET };
                // If the queue is full, the call times out.
                let _ = self.incoming.try_send(IncomingCall { from, number, method, path });
            }
            AdminMessage::Response { number, run, status, content_type, body } => {
                let status = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
                if let Some(caller) = self.waiting.lock().remove(&(from, number)) {
                    let _ = caller.send(Reply { status, body: body.0, content_type, run });
                }
            }
        }
    }

    /// Calls the admin API of another node. `path` includes the query string. The request is sent once.
    ///
    /// # Errors
    /// 421 if this node cannot call the other one, 502 if that node is down, and 504 if it does not answer in time. Only
    /// after a 504 may the request have been carried out.
    pub async fn call(
        &self,
        node: &Node,
        to: HostId,
        method: &Method,
        path: &str,
        timeout: Duration,
    ) -> Result<Reply, Refused> {
        check_reachable(node, to)?;
        // A random number cannot match a late response to an earlier run of this node.
        let number = clock::random();
        let (sender, mut response) = oneshot::channel();
        let _registration = self.register((to, number), sender)?;
        node.send_admin_message(
            to,
            AdminMessage::Request { number, is_post: method == Method::POST, path: path.into() },
        );
        let deadline = Instant::now() + timeout;
        loop {
            match tokio::time::timeout(LIVENESS_INTERVAL, &mut response).await {
                Ok(Ok(reply)) => return Ok(reply),
                Err(_) if Instant::now() < deadline && check_reachable(node, to).is_ok() => {}
                _ => {
                    let error =
                        format!("node {to} did not answer, so it is not known whether it carried out the request");
                    return Err(Refused::new(StatusCode::GATEWAY_TIMEOUT, error));
                }
            }
        }
    }

    fn register(&self, key: (HostId, u64), sender: oneshot::Sender<Reply>) -> Result<Registration<'_>, Refused> {
        let mut waiting = self.waiting.lock();
        if waiting.len() >= CALLS_MAX {
            return Err(Refused::new(StatusCode::BAD_GATEWAY, "too many requests wait for other nodes: try again"));
        }
        waiting.insert(key, sender);
        Ok(Registration { relay: self, key })
    }
}

/// Removes a call from the waiting calls when its caller gives up.
struct Registration<'a> {
    relay: &'a Relay,
    key: (HostId, u64),
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.relay.waiting.lock().remove(&self.key);
    }
}

fn check_reachable(node: &Node, to: HostId) -> Result<(), Refused> {
    let misdirected = |reason: &str| {
        let error = format!("the request is for node {to}, and node {} cannot pass it on: {reason}", node.host_id());
        Refused::new(StatusCode::MISDIRECTED_REQUEST, error)
    };
    let log = node.epoch_log.status().ok_or_else(|| misdirected("it belongs to no cluster yet"))?;
    if log.metadata.format_version.number() < SINCE_VERSION {
        return Err(misdirected("the cluster is not fully upgraded"));
    }
    match log.nodes.iter().find(|other| other.host_id == to && other.standing.is_admitted()) {
        None => Err(misdirected("there is no such member")),
        Some(other) if !other.alive => {
            Err(Refused::new(StatusCode::BAD_GATEWAY, format!("node {to} at {} is down", other.address)))
        }
        Some(_) => Ok(()),
    }
}

/// Serves the calls of other nodes with `router`, until the runtime ends.
pub(crate) async fn serve_calls(relay: Arc<Relay>, node: Arc<Node>, router: Router) {
    let Some(mut queue) = relay.incoming_queue.lock().take() else { return };
    let permits = Arc::new(Semaphore::new(CALLS_MAX));
    while let Some(call) = queue.recv().await {
        // A node that was removed, or was never let in, may still hold a valid certificate.
        if node.epoch_log.internode_address(call.from).is_none() {
            continue;
        }
        let Ok(permit) = permits.clone().acquire_owned().await else { return };
        let (node, router, run) = (node.clone(), router.clone(), relay.run);
        if call.method == Method::POST {
            tracing::info!(from = %call.from, "another node passes on POST {}", call.path);
        }
        tokio::spawn(async move {
            let (head, body) = respond(router, &call.method, &call.path).await;
            let content_type = head.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
            let (status, content_type) = (head.status.as_u16(), content_type.unwrap_or_default().to_owned());
            let response =
                AdminMessage::Response { number: call.number, run, status, content_type, body: Payload(body) };
            node.send_admin_message(call.from, response);
            drop(permit);
        });
    }
}

/// Answers a GET with this node's own routes.
pub(crate) async fn call_own(router: Router, path: &str) -> Reply {
    let (head, body) = respond(router, &Method::GET, path).await;
    Reply { status: head.status, body, content_type: String::new(), run: 0 }
}

async fn respond(router: Router, method: &Method, path: &str) -> (axum::http::response::Parts, Bytes) {
    let response = match Request::builder().method(method).uri(path).body(Body::empty()) {
        Ok(request) => TowerToHyperService::new(router).call(request).await.into_response(),
        Err(_) => StatusCode::BAD_REQUEST.into_response(),
    };
    let (mut head, body) = response.into_parts();
    let body = to_bytes(body, BODY_BYTES_MAX).await.unwrap_or_else(|_| {
        head.status = StatusCode::INSUFFICIENT_STORAGE;
        Bytes::from_static(br#"{"error":"the response is too large to be passed on: ask the node directly"}"#)
    });
    (head, body)
}
