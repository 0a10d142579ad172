//! One connection to a node, on which many requests can be in flight.

mod channel;
mod handshake;
mod streams;
mod wire;

use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use starling_cql_lite::protocol::client::Response;
use starling_cql_lite::protocol::payload::Payload;
use starling_cql_lite::protocol::request::QueryParameters;
use starling_cql_lite::protocol::{CqlError, Request};
use starling_ring::ConsistencyLevel;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::host::ConnectionSettings;
use crate::options::Credentials;
use crate::request_id::RequestId;
use crate::stamp::{HighestStamp, is_stamped};
use channel::Channel;
use handshake::{Agreement, handshake};
pub(crate) use wire::Reply;
use wire::{Decoder, Extras};

/// Why a request got no answer.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The request was not sent, or the close notice has refused it, so it can safely go to another node.
    NotSent(String),
    /// The connection broke after the request was handed to it: the node may have executed it.
    Broken(String),
}

/// Why a connection was not opened.
#[derive(Debug)]
pub(crate) enum OpenError {
    /// The node cannot be reached or does not take clients.
    Unavailable(String),
    /// The node refuses the keyspace.
    Refused(CqlError),
}

impl From<String> for OpenError {
    fn from(reason: String) -> Self {
        OpenError::Unavailable(reason)
    }
}

impl From<OpenError> for String {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Unavailable(reason) => reason,
            OpenError::Refused(error) => error.to_string(),
        }
    }
}

/// An open connection after the handshake and the login.
pub(crate) struct Connection {
    channel: Arc<Channel>,
    tasks: [JoinHandle<()>; 2],
    /// The connection's default keyspace. Never changes once set: requests in flight rely on it.
    keyspace: OnceLock<String>,
    agreement: Agreement,
}

/// The statement that makes a keyspace the default one.
pub(crate) fn use_statement(keyspace: &str) -> String {
    format!("USE \"{}\"", keyspace.replace('"', "\"\""))
}

impl Connection {
    /// Connects, performs the handshake and sets the default keyspace, if there is one. Each event that the server
    /// pushes sends a message to `events`.
    pub async fn open(
        host: SocketAddr,
        settings: &ConnectionSettings,
        keyspace: Option<&str>,
        events: Option<mpsc::Sender<()>>,
    ) -> Result<Connection, OpenError> {
        let opening = async {
            let connection = Connection::connect(host, settings, events).await?;
            if connection.agreement.needs_login {
                let missing = || "the server wants a user name and a password".to_owned();
                connection.log_in(settings.credentials.as_ref().ok_or_else(missing)?).await?;
            }
            if let Some(keyspace) = keyspace {
                connection.use_keyspace(keyspace).await?;
            }
            Ok(connection)
        };
        let hint =
            if settings.tuning.uses_quic { "; check native_transport_quic, and that UDP gets through" } else { "" };
        let late = || Err(format!("not connected within {} ms{hint}", settings.timeout.as_millis()).into());
        // Boxed, because a TLS handshake would make the future of every request several kilobytes larger.
        tokio::time::timeout(settings.timeout, Box::pin(opening)).await.unwrap_or_else(|_| late())
    }

    async fn connect(
        host: SocketAddr,
        settings: &ConnectionSettings,
        events: Option<mpsc::Sender<()>>,
    ) -> Result<Connection, String> {
        #[cfg(feature = "quic")]
        if settings.tuning.uses_quic {
            let tls = settings.tls.as_ref().ok_or("QUIC needs TLS; call SessionBuilder::tls")?;
            let (read, write) = tls.connect_quic(host).await.map_err(|error| format!("QUIC: {error}"))?;
            return Connection::over(read, write, settings, events).await;
        }
        let socket = TcpStream::connect(host).await.map_err(|error| error.to_string())?;
        socket.set_nodelay(true).map_err(|error| error.to_string())?;
        match &settings.tls {
            Some(tls) => {
                let (read, write) = tokio::io::split(tls.connect(socket).await.map_err(|error| error.to_string())?);
                Connection::over(read, write, settings, events).await
            }
            None => {
                let (read, write) = socket.into_split();
                Connection::over(read, write, settings, events).await
            }
        }
    }

    async fn over(
        mut read: impl AsyncRead + Unpin + Send + 'static,
        mut write: impl AsyncWrite + Unpin + Send + 'static,
        settings: &ConnectionSettings,
        events: Option<mpsc::Sender<()>>,
    ) -> Result<Connection, String> {
        let mut decoder = Decoder::new();
        let agreement = handshake(&mut read, &mut write, &mut decoder, &settings.tuning).await?;
        let channel = Arc::new(Channel::new(agreement.framing, settings.max_in_flight));
        let reader = tokio::spawn(channel.clone().read_answers(read, decoder, events, settings.tuning.heartbeat));
        let writer = tokio::spawn(channel.clone().write_requests(write));
        Ok(Connection { channel, tasks: [reader, writer], keyspace: OnceLock::new(), agreement })
    }

    /// Sends user name and password (SASL PLAIN).
    async fn log_in(&self, credentials: &Credentials) -> Result<(), String> {
        let token = format!("\0{}\0{}", credentials.user, credentials.password).into_bytes();
        match self.request(&Request::AuthResponse(Some(&token))).await.map(|frame| frame.response) {
            Ok(Response::AuthSuccess(_)) => Ok(()),
            Ok(Response::Error(error)) => Err(error.to_string()),
            Ok(_) => Err("the server did not answer the login".to_owned()),
            Err(Failure::NotSent(reason) | Failure::Broken(reason)) => Err(reason),
        }
    }

    async fn use_keyspace(&self, keyspace: &str) -> Result<(), OpenError> {
        let query = use_statement(keyspace);
        let request = Request::Query { query: &query, parameters: QueryParameters::new(ConsistencyLevel::One) };
        match self.request(&request).await.map(|frame| frame.response) {
            Ok(Response::SetKeyspace(_)) => {
                self.note_keyspace(keyspace);
                Ok(())
            }
            // The node is joining, or its clock is wrong: another may take the request.
            Ok(Response::Error(CqlError::IsBootstrapping(reason))) => Err(reason.into()),
            Ok(Response::Error(error)) => Err(OpenError::Refused(error)),
            Ok(_) => Err("USE was not answered by SetKeyspace".to_owned().into()),
            Err(Failure::NotSent(reason) | Failure::Broken(reason)) => Err(reason.into()),
        }
    }

    /// Sends a request and waits for the answer, without a time limit.
    pub async fn request(&self, request: &Request<'_>) -> Result<Reply, Failure> {
        self.exchange(request, None, None, false).await
    }

    /// As [`Connection::request`], for causal consistency: sends the session's highest stamp along, if the server
    /// supports stamps, and raises it to the stamp in the answer. The request also carries `id`, if there is one.
    pub async fn request_after(
        &self,
        request: &Request<'_>,
        highest: &HighestStamp,
        id: Option<RequestId>,
        is_traced: bool,
    ) -> Result<Reply, Failure> {
        let stamp = (self.agreement.takes_stamps && is_stamped(request)).then_some(highest);
        let sent = highest.get();
        let frame = self.exchange(request, stamp, id, is_traced && is_stamped(request)).await?;
        highest.forget_if_rejected(sent, &frame);
        highest.follow(&frame);
        Ok(frame)
    }

    async fn exchange(
        &self,
        request: &Request<'_>,
        highest: Option<&HighestStamp>,
        id: Option<RequestId>,
        is_traced: bool,
    ) -> Result<Reply, Failure> {
        let permit = self.channel.permits.clone().acquire_owned().await;
        let permit = permit.map_err(|_| Failure::NotSent("the connection is closed".to_owned()))?;
        let payload =
            Payload { stamp: highest.map(HighestStamp::get), request_id: id.map(|id| id.0), trace_parent: None };
        let answer = self.channel.submit(request, Extras { payload, is_traced }, Some(permit));
        let answer = answer.map_err(Failure::NotSent)?;
        match answer.await {
            Ok(Ok(reply)) => reply.decode().map_err(Failure::Broken),
            Ok(Err(reason)) if self.is_drained() => Err(Failure::NotSent(reason)),
            Ok(Err(reason)) => Err(Failure::Broken(reason)),
            Err(_) => Err(Failure::Broken("the connection was dropped".to_owned())),
        }
    }

    /// Whether the server executes a conditional write or counter update at most once for each request id.
    pub fn takes_request_ids(&self) -> bool {
        self.agreement.takes_request_ids
    }

    /// Whether the server has announced an extension of Starling.
    pub fn is_to_starling(&self) -> bool {
        self.agreement.takes_stamps || self.agreement.takes_request_ids
    }

    /// The version of the native protocol.
    pub fn version(&self) -> u8 {
        self.channel.framing.version
    }

    /// The number of requests that have not been answered.
    pub fn in_flight(&self) -> usize {
        self.channel.in_flight()
    }

    /// The connection's default keyspace.
    pub fn keyspace(&self) -> Option<&str> {
        self.keyspace.get().map(String::as_str)
    }

    /// Records the keyspace that the server has confirmed.
    pub fn note_keyspace(&self, keyspace: &str) {
        self.keyspace.get_or_init(|| keyspace.to_owned());
    }

    /// Whether requests can still be sent.
    pub fn is_open(&self) -> bool {
        !self.channel.permits.is_closed()
    }

    /// Whether the node has closed the connection because it stops or leaves.
    pub fn is_drained(&self) -> bool {
        self.channel.is_drained.load(Ordering::Acquire)
    }

    /// Records that a request timed out.
    pub fn note_silence(&self) {
        self.channel.silent.store(true, Ordering::Relaxed);
    }

    /// Whether a request timed out and nothing has been received since.
    pub fn is_silent(&self) -> bool {
        self.channel.silent.load(Ordering::Relaxed)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
        self.channel.close("the session was closed");
    }
}
