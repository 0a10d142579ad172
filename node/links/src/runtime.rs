//! How QUIC runs on Tokio. It differs from Quinn's own runtime in three ways, which each save wake-ups or system calls:
//!
//! - A connection's task is a [writer](crate::writers), so the thread that queues a message can send it.
//! - The socket is registered only for reading. Linux reports a UDP socket as writable again after each packet that was sent.
//! - After a receive that has emptied the socket, no further receive is tried until the next packet arrives.

use std::io::{self, IoSliceMut};
use std::net::{SocketAddr, UdpSocket};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use quinn::udp::{BATCH_SIZE, RecvMeta, Transmit, UdpSocketState};
use quinn::{AsyncTimer, AsyncUdpSocket, TokioRuntime, UdpPoller};
use tokio::net::unix::pipe;
use tokio::runtime::Handle;
use tokio::time::Sleep;

/// How long connections pause when the socket's send buffer is full.
const FULL_PAUSE: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(super) struct Runtime;

impl quinn::Runtime for Runtime {
    fn new_timer(&self, at: Instant) -> Pin<Box<dyn AsyncTimer>> {
        TokioRuntime.new_timer(at)
    }

    fn spawn(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        crate::writers::spawn(&Handle::current(), task);
    }

    fn wrap_udp_socket(&self, socket: UdpSocket) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        Ok(Arc::new(Socket::new(socket)?))
    }

    fn now(&self) -> Instant {
        TokioRuntime.now()
    }
}

#[derive(Debug)]
struct Socket {
    socket: UdpSocket,
    state: UdpSocketState,
    /// A second descriptor of the socket, which is never read. Tokio has no other safe way to watch a descriptor only for reading.
    readiness: pipe::Receiver,
    /// Whether a send has found the buffer full, and no connection has paused since.
    is_full: AtomicBool,
}

impl Socket {
    fn new(socket: UdpSocket) -> io::Result<Self> {
        // This also makes the socket non-blocking.
        let state = UdpSocketState::new((&socket).into())?;
        let readiness = pipe::Receiver::from_owned_fd_unchecked(socket.try_clone()?.into())?;
        Ok(Socket { socket, state, readiness, is_full: AtomicBool::new(false) })
    }
}

impl AsyncUdpSocket for Socket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(RoomPoller { socket: self, pause: None })
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        // All errors but `WouldBlock` count as lost packets, and are not returned.
        self.state.send((&self.socket).into(), transmit).inspect_err(|_| self.is_full.store(true, Ordering::Relaxed))
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        packets: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let (room, mut count) = (buffers.len().min(BATCH_SIZE), 0);
        while count == 0 {
            ready!(self.readiness.poll_read_ready(context))?;
            // `WouldBlock` makes Tokio forget the readiness, unless a packet has arrived meanwhile. Quinn ignores other errors too.
            let _ = self.readiness.try_io(|| {
                count = self.state.recv((&self.socket).into(), buffers, packets)?;
                if count < room { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
            });
        }
        Poll::Ready(Ok(count))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.state.max_gso_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.state.gro_segments()
    }

    fn may_fragment(&self) -> bool {
        self.state.may_fragment()
    }
}

/// Tells one connection when it may try to send.
#[derive(Debug)]
struct RoomPoller {
    socket: Arc<Socket>,
    pause: Option<Pin<Box<Sleep>>>,
}

impl UdpPoller for RoomPoller {
    fn poll_writable(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.socket.is_full.load(Ordering::Relaxed) {
            let pause = self.pause.get_or_insert_with(|| Box::pin(tokio::time::sleep(FULL_PAUSE)));
            ready!(Future::poll(pause.as_mut(), context));
            self.socket.is_full.store(false, Ordering::Relaxed);
        }
        self.pause = None;
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Waker;

    use super::*;

    fn socket() -> Arc<Socket> {
        Arc::new(Socket::new(UdpSocket::bind("127.0.0.1:0").unwrap()).unwrap())
    }

    async fn receive(socket: &Socket) -> usize {
        let (mut memory, mut packets) = ([[0; 16]; BATCH_SIZE], [RecvMeta::default(); BATCH_SIZE]);
        let mut buffers = memory.each_mut().map(|buffer| IoSliceMut::new(buffer));
        poll_fn(|context| socket.poll_recv(context, &mut buffers, &mut packets)).await.unwrap()
    }

    #[tokio::test]
    async fn no_packet_is_left_in_the_socket_after_a_short_or_a_full_batch() {
        let (socket, sender) = (socket(), UdpSocket::bind("127.0.0.1:0").unwrap());
        for sent in [1, BATCH_SIZE, 2, 2 * BATCH_SIZE + 1, 1] {
            (0..sent).for_each(|_| _ = sender.send_to(b"packet", socket.local_addr().unwrap()).unwrap());
            let mut received = 0;
            while received < sent {
                received += tokio::time::timeout(Duration::from_secs(60), receive(&socket)).await.unwrap();
            }
            assert_eq!(received, sent);
        }
    }

    #[tokio::test]
    async fn a_connection_pauses_while_the_send_buffer_is_full() {
        let socket = socket();
        let mut poller = socket.clone().create_io_poller();
        let mut is_ready = || poller.as_mut().poll_writable(&mut Context::from_waker(Waker::noop())).is_ready();
        for _ in 0..2 {
            assert!(is_ready());
            socket.is_full.store(true, Ordering::Relaxed);
            assert!(!is_ready());
            tokio::time::sleep(2 * FULL_PAUSE).await;
        }
    }
}
