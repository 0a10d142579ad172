//! Connections to the admin API, with TLS or without.

use std::sync::Arc;
use std::time::Duration;

use axum::{Extension, Router};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

use super::access::{Access, Requester};
use crate::server::native::encryption::{TLS_HANDSHAKE, identities};

/// Maximum number of connections; further ones are closed at once. Enough for a few per metrics scraper and health
/// check, and far below the limit of file descriptors.
const CONNECTIONS_MAX: usize = 64;
/// Time within which a request's header must arrive, for each request of a connection, and within which TLS must begin.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a request's header and of the connection's write buffer, in bytes.
const BUFFER_BYTES_MAX: usize = 16 << 10;
/// Time after which a connection is closed even if it is in use; scrapers and health checks reconnect.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(300);
/// Pause after a connection could not be accepted, as when there are no file descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Serves connections until the runtime ends.
pub async fn accept(listener: TcpListener, access: Arc<Access>, router: Router) {
    let room = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                let Ok(permit) = room.clone().try_acquire_owned() else { continue };
                let (access, router) = (access.clone(), router.clone());
                tokio::spawn(async move {
                    let _permit = permit;
                    // Errors concern only the client.
                    let _ = tokio::time::timeout(CONNECTION_TIMEOUT, serve(stream, &access, router)).await;
                });
            }
            Err(error) => {
                tracing::warn!("a connection to the admin API cannot be accepted: {error}");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn serve(stream: TcpStream, access: &Access, router: Router) -> anyhow::Result<()> {
    let address = stream.peer_addr()?.ip().to_canonical();
    let node_address = stream.local_addr()?.ip().to_canonical();
    let mut requester = Requester { address, node_address, identities: Vec::new(), is_encrypted: false };
    let Some(tls) = access.tls() else { return serve_requests(stream, requester, router).await };
    let mut first = [0];
    let received = tokio::time::timeout(HEADER_TIMEOUT, stream.peek(&mut first)).await??;
    if received == 0 || first != [TLS_HANDSHAKE] {
        return serve_requests(stream, requester, router).await;
    }
    let stream = tokio::time::timeout(HEADER_TIMEOUT, tls.accept(stream)).await??;
    let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    requester.identities = certificate.map(identities).unwrap_or_default();
    requester.is_encrypted = true;
    serve_requests(stream, requester, router).await
}

async fn serve_requests<S>(stream: S, requester: Requester, router: Router) -> anyhow::Result<()>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let service = TowerToHyperService::new(router.layer(Extension(Arc::new(requester))));
    let serving = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(BUFFER_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), service);
    Ok(serving.await?)
}
