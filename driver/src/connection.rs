//! One TCP connection to a node: requests are multiplexed by stream id, and frames that wait are written together.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::BytesMut;
use starling_cql_lite::protocol::client::{Response, ResponseFrame};
use starling_cql_lite::protocol::payload::Payload;
use starling_cql_lite::protocol::request::QueryParameters;
use starling_cql_lite::protocol::{CqlError, Request};
use starling_ring::ConsistencyLevel;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Notify, Semaphore, mpsc};
use tokio::task::JoinHandle;

use crate::host::ConnectionSettings;
use crate::options::Credentials;
use crate::request_id::{RequestId, takes_request_ids};
use crate::stamp::{HighestStamp, is_stamped, takes_stamps};
use crate::streams::Streams;
use crate::wire;

/// Write buffers larger than this are freed after use, in bytes.
const BUFFER_KEPT_BYTES: usize = 1 << 20;

/// Why a request got no answer.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The request was not sent, so it can safely go to another node.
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

struct Shared {
    streams: Mutex<Streams>,
    permits: Arc<Semaphore>,
    /// Encoded frames that the writer task has yet to write.
    outgoing: Mutex<BytesMut>,
    wake_writer: Notify,
    /// A request timed out, and nothing has been received since.
    silent: AtomicBool,
}

/// An open connection after the handshake (OPTIONS, STARTUP).
pub(crate) struct Connection {
    shared: Arc<Shared>,
    tasks: [JoinHandle<()>; 2],
    /// The connection's default keyspace. Never changes once set: requests under way rely on it.
    keyspace: OnceLock<String>,
    /// Whether the server supports stamps (clock values for causal consistency), as it says in SUPPORTED.
    takes_stamps: AtomicBool,
    /// Whether the server supports request ids, as it says in SUPPORTED.
    takes_request_ids: AtomicBool,
}

/// The statement that makes a keyspace the default one.
pub(crate) fn use_statement(keyspace: &str) -> String {
    format!("USE \"{}\"", keyspace.replace('"', "\"\""))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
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
            let socket = TcpStream::connect(host).await.map_err(|error| error.to_string())?;
            socket.set_nodelay(true).map_err(|error| error.to_string())?;
            let max_in_flight = settings.max_in_flight;
            let connection = match &settings.tls {
                Some(tls) => {
                    let (read, write) = tokio::io::split(tls.connect(socket).await.map_err(|error| error.to_string())?);
                    Connection::over(read, write, max_in_flight, events)
                }
                None => {
                    let (read, write) = socket.into_split();
                    Connection::over(read, write, max_in_flight, events)
                }
            };
            connection.start_protocol(settings.credentials.as_ref()).await?;
            if let Some(keyspace) = keyspace {
                connection.use_keyspace(keyspace).await?;
            }
            Ok(connection)
        };
        let late = || Err(format!("not connected within {} ms", settings.timeout.as_millis()).into());
        tokio::time::timeout(settings.timeout, opening).await.unwrap_or_else(|_| late())
    }

    fn over<R, W>(read: R, write: W, max_in_flight: usize, events: Option<mpsc::Sender<()>>) -> Connection
    where
        R: AsyncRead + Unpin + Send + 'static,
        W: AsyncWrite + Unpin + Send + 'static,
    {
        let shared = Arc::new(Shared {
            streams: Mutex::default(),
            permits: Arc::new(Semaphore::new(max_in_flight.clamp(1, 32_768))),
            outgoing: Mutex::default(),
            wake_writer: Notify::new(),
            silent: AtomicBool::new(false),
        });
        let reader = tokio::spawn(read_answers(read, shared.clone(), events));
        let writer = tokio::spawn(write_frames(write, shared.clone()));
        Connection {
            shared,
            tasks: [reader, writer],
            keyspace: OnceLock::new(),
            takes_stamps: AtomicBool::new(false),
            takes_request_ids: AtomicBool::new(false),
        }
    }

    async fn start_protocol(&self, credentials: Option<&Credentials>) -> Result<(), String> {
        for request in [Request::Options, wire::startup()] {
            match self.request(&request).await.map(|frame| frame.response) {
                Ok(Response::Supported(options)) => {
                    self.takes_stamps.store(takes_stamps(&options), Ordering::Relaxed);
                    self.takes_request_ids.store(takes_request_ids(&options), Ordering::Relaxed);
                }
                Ok(Response::Ready) => {}
                Ok(Response::Error(error)) => return Err(error.to_string()),
                Ok(Response::Authenticate(_)) => {
                    let credentials = credentials.ok_or("the server wants a user name and a password")?;
                    self.log_in(credentials).await?;
                }
                Ok(_) => return Err("the server did not start the protocol".to_owned()),
                Err(Failure::NotSent(reason) | Failure::Broken(reason)) => return Err(reason),
            }
        }
        Ok(())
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
    pub async fn request(&self, request: &Request<'_>) -> Result<ResponseFrame, Failure> {
        self.exchange(request, None, None).await
    }

    /// As [`Connection::request`], for causal consistency: sends the session's highest stamp along, if the server
    /// supports stamps, and raises it to the stamp in the answer. The request also carries `id`, if there is one.
    pub async fn request_after(
        &self,
        request: &Request<'_>,
        highest: &HighestStamp,
        id: Option<RequestId>,
    ) -> Result<ResponseFrame, Failure> {
        let carries = self.takes_stamps.load(Ordering::Relaxed) && is_stamped(request);
        let frame = self.exchange(request, Some(highest).filter(|_| carries), id).await?;
        highest.follow(&frame);
        Ok(frame)
    }

    async fn exchange(
        &self,
        request: &Request<'_>,
        highest: Option<&HighestStamp>,
        id: Option<RequestId>,
    ) -> Result<ResponseFrame, Failure> {
        let permit = self.shared.permits.clone().acquire_owned().await;
        let permit = permit.map_err(|_| Failure::NotSent("the connection is closed".to_owned()))?;
        let (stream, answer) = lock(&self.shared.streams).take(permit).map_err(Failure::NotSent)?;
        let payload = Payload { stamp: highest.map(HighestStamp::get), request_id: id.map(|id| id.0) };
        let encoded = wire::encode(request, stream, payload, &mut lock(&self.shared.outgoing));
        if let Err(reason) = encoded {
            lock(&self.shared.streams).give_back(stream);
            return Err(Failure::NotSent(reason));
        }
        self.shared.wake_writer.notify_one();
        match answer.await {
            Ok(Ok(reply)) => reply.decode().map_err(Failure::Broken),
            Ok(Err(reason)) => Err(Failure::Broken(reason)),
            Err(_) => Err(Failure::Broken("the connection was dropped".to_owned())),
        }
    }

    /// Whether the server executes a conditional write or counter update at most once for each request id.
    pub fn takes_request_ids(&self) -> bool {
        self.takes_request_ids.load(Ordering::Relaxed)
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
        !lock(&self.shared.streams).is_closed()
    }

    /// Records that a request timed out.
    pub fn note_silence(&self) {
        self.shared.silent.store(true, Ordering::Relaxed);
    }

    /// Whether a request timed out and nothing has been received since.
    pub fn is_silent(&self) -> bool {
        self.shared.silent.load(Ordering::Relaxed)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
        self.shared.close("the session was closed");
    }
}

impl Shared {
    fn close(&self, reason: &str) {
        lock(&self.streams).close(reason);
        self.permits.close();
        self.wake_writer.notify_one();
    }
}

async fn write_frames<W: AsyncWrite + Unpin>(mut socket: W, shared: Arc<Shared>) {
    let mut writing = BytesMut::new();
    loop {
        shared.wake_writer.notified().await;
        loop {
            std::mem::swap(&mut writing, &mut *lock(&shared.outgoing));
            if writing.is_empty() {
                break;
            }
            // An encrypted connection may keep some of it back.
            let written = async {
                socket.write_all(&writing).await?;
                socket.flush().await
            };
            if let Err(error) = written.await {
                return shared.close(&error.to_string());
            }
            if writing.capacity() > BUFFER_KEPT_BYTES {
                writing = BytesMut::new();
            }
            writing.clear();
        }
        if lock(&shared.streams).is_closed() {
            return;
        }
    }
}

async fn read_answers<R: AsyncRead + Unpin>(mut socket: R, shared: Arc<Shared>, events: Option<mpsc::Sender<()>>) {
    let mut read = BytesMut::with_capacity(64 * 1024);
    let reason = loop {
        match socket.read_buf(&mut read).await {
            Ok(0) => break "the server closed the connection".to_owned(),
            Ok(_) => shared.silent.store(false, Ordering::Relaxed),
            Err(error) => break error.to_string(),
        }
        if let Err(reason) = take_frames(&mut read, &shared, events.as_ref()) {
            break reason;
        }
    };
    shared.close(&reason);
}

/// Takes all complete frames from the buffer and passes each to the request that waits for it.
fn take_frames(read: &mut BytesMut, shared: &Shared, events: Option<&mpsc::Sender<()>>) -> Result<(), String> {
    while let Some(reply) = wire::take_reply(read)? {
        let stream = reply.header.stream;
        if stream < 0 {
            // If the channel is full, the receiver will look for changes anyway.
            let _ = events.map(|events| events.try_send(()));
        } else if !lock(&shared.streams).complete(stream, reply) {
            return Err(format!("the server answered on stream {stream}, where nothing was asked"));
        }
    }
    Ok(())
}
