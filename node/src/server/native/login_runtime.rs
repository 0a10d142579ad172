//! A separate runtime for connection setup and teardown, so that established connections do not wait behind hundreds of
//! clients that connect or disconnect.

use std::io;

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use crate::server::machine::process::time_slices;

/// A thread that accepts connections, runs TLS handshakes, STARTUP and logins, and closes connections. The
/// thread ends soon after this value is dropped.
pub(super) struct LoginRuntime {
    pub(super) handle: Handle,
    _stop: oneshot::Sender<()>,
}

impl LoginRuntime {
    pub(super) fn start() -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_time().build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel::<()>();
        // The thread is never joined: a connection on this very thread may drop the last reference to the server.
        std::thread::Builder::new().name("logins".into()).spawn(move || {
            // A raised nice value would make requests wait for the locks that this thread takes.
            time_slices::wait_for_turns();
            let _ = runtime.block_on(stopped);
        })?;
        Ok(LoginRuntime { handle, _stop: stop })
    }
}
