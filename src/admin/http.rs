//! One HTTP request to an admin port. The admin API needs so little of HTTP that a client library is not worth it.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use starling_driver::{Credentials, TlsOptions};
use starling_shell::LoginArgs;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio::time::timeout;
use uuid::Uuid;

/// Time limit for connecting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for the response. It is longer than the node waits for a change of the epoch log.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum size of a response, in bytes.
const RESPONSE_BYTES_MAX: u64 = 64 << 20;
/// What to do if nothing listens at the address.
const UNANSWERED_ADVICE: &str = "If the node is running, pass its admin_address with --host, or pass --profile FILE. With \
                                 admin_on_loopback: true, a node also listens on 127.0.0.1. See admin.md in the manual.";
const TLS_ADVICE: &str = "Nothing was done. Check that the node is running with TLS, and that --tls-authority names the CA \
                          that has signed its certificate. See security.md#the-admin-api in the manual.";
const INTERRUPTED_ADVICE: &str = "Check that the node is running, and see in its log what it has done.";

/// A complete response.
pub struct Response {
    pub status: u16,
    pub body: String,
    /// The node that has answered. Releases 1 and 2 do not say it.
    pub node: Option<Uuid>,
    /// Identifies the process that has answered.
    pub run: Option<String>,
}

/// Sends requests to one address, each on a new connection.
pub struct Client {
    host: String,
    port: u16,
    credentials: Option<Credentials>,
    tls: Option<TlsOptions>,
    runtime: Runtime,
}

/// Splits `host:port` or `[address]:port`, as the line `ready` of a node prints them.
fn with_port(host: &str) -> Option<(&str, u16)> {
    let (host, port) = host.rsplit_once(':').filter(|(host, _)| host.ends_with(']') || !host.contains(':'))?;
    Some((host, port.parse().ok()?))
}

impl Client {
    /// # Errors
    /// If the certificates cannot be read, or a password would be sent to another machine unencrypted.
    pub fn new(host: &str, port: u16, login: &LoginArgs) -> Result<Self> {
        let (host, port) = with_port(host).unwrap_or((host, port));
        let host = host.trim_matches(['[', ']']);
        let mut tls = login.tls()?;
        let address: Option<IpAddr> = host.parse().ok();
        if address.is_none() && login.tls_name.is_none() {
            tls = tls.map(|tls| tls.server_name(host)).transpose()?;
        }
        let is_local = host == "localhost" || address.is_some_and(|address| address.is_loopback());
        let credentials = login.credentials();
        if credentials.is_some() && tls.is_none() && !is_local {
            bail!(
                "a password is only sent over TLS: name the authority of the node's certificate with --tls-authority"
            );
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        Ok(Client { host: host.to_owned(), port, credentials, tls, runtime })
    }

    /// Host and port, as in a URL.
    pub fn address(&self) -> String {
        let Client { host, port, .. } = self;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }

    /// Sends a request without a body. If it names a node, the node that receives it passes it on to that node.
    pub fn request(&self, method: &str, path: &str, node: Option<Uuid>) -> Result<Response> {
        let address = self.address();
        let login = self.credentials.as_ref().map_or_else(String::new, |Credentials { user, password, .. }| {
            format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("{user}:{password}")))
        });
        let node = node.map_or_else(String::new, |node| format!("Starling-Node: {node}\r\n"));
        let request = format!(
            "{method} {path} HTTP/1.0\r\nHost: {address}\r\n{login}{node}Content-Length: 0\r\nConnection: close\r\n\r\n"
        );
        self.runtime.block_on(async {
            let socket = timeout(CONNECT_TIMEOUT, TcpStream::connect((self.host.as_str(), self.port))).await;
            let socket = socket.map_err(std::io::Error::from).flatten();
            let socket =
                socket.map_err(|error| anyhow!("no node answers at {address}: {error}\n{UNANSWERED_ADVICE}"))?;
            let response = match &self.tls {
                Some(tls) => {
                    let stream = timeout(RESPONSE_TIMEOUT, tls.connect(socket)).await;
                    let stream = stream.map_err(anyhow::Error::from).and_then(|stream| Ok(stream?));
                    let stream =
                        stream.map_err(|error| anyhow!("TLS with {address} has failed: {error}\n{TLS_ADVICE}"))?;
                    timeout(RESPONSE_TIMEOUT, exchange(stream, &request)).await
                }
                None => timeout(RESPONSE_TIMEOUT, exchange(socket, &request)).await,
            };
            response.map_err(anyhow::Error::from).flatten().map_err(|error| {
                anyhow!("{address} did not answer: whether it was done is not known: {error:#}\n{INTERRUPTED_ADVICE}")
            })
        })
    }
}

async fn exchange(mut stream: impl AsyncRead + AsyncWrite + Unpin, request: &str) -> Result<Response> {
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;
    let mut text = String::new();
    stream.take(RESPONSE_BYTES_MAX).read_to_string(&mut text).await?;
    ensure!(!text.is_empty(), "the connection was closed");
    let (head, body) = text.split_once("\r\n\r\n").context("not an HTTP response (does the node want TLS?)")?;
    let status =
        head.split(' ').nth(1).and_then(|status| status.get(..3)?.parse().ok()).context("not an HTTP response")?;
    let header = |name: &str| {
        let mut headers = head.lines().filter_map(|line| line.split_once(':'));
        headers.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    };
    let length: Option<usize> = header("content-length").and_then(|length| length.parse().ok());
    ensure!(length.is_none_or(|length| length == body.len()), "the response was cut short");
    let (node, run) = (header("starling-node").and_then(|node| node.parse().ok()), header("starling-run"));
    Ok(Response { status, body: body.to_owned(), node, run: run.map(str::to_owned) })
}

#[test]
fn a_host_may_have_a_port() {
    assert_eq!(["db:1", "[::1]:2", "::1", "[::1]"].map(with_port), [Some(("db", 1)), Some(("[::1]", 2)), None, None]);
}
