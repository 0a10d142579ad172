//! Calls to a backup directory. A call to a network disk that hangs cannot be cancelled, and keeps its thread. So no new call
//! to a directory starts until its abandoned calls have returned.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use object_store::Error;
use parking_lot::Mutex;
use tokio::runtime::Handle;

/// Interval between checks whether the abandoned calls have returned.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The directory of each call that nobody waits for any more. The call's thread keeps its entry alive.
static ABANDONED: Mutex<Vec<Weak<PathBuf>>> = Mutex::new(Vec::new());

/// Lists a call as abandoned if it is still running when its caller stops waiting.
struct Caller(Weak<PathBuf>);

impl Drop for Caller {
    fn drop(&mut self) {
        if self.0.strong_count() > 0 {
            ABANDONED.lock().push(self.0.clone());
        }
    }
}

fn has_abandoned_call(directory: &Path) -> bool {
    let mut abandoned = ABANDONED.lock();
    abandoned.retain(|call| call.strong_count() > 0);
    abandoned.iter().filter_map(Weak::upgrade).any(|of| *of == directory)
}

/// Runs a call on a thread that may block, once `directory` has no abandoned calls.
pub async fn run<T: Send + 'static>(
    directory: &Path,
    call: impl Future<Output = Result<T, Error>> + Send + 'static,
) -> Result<T, Error> {
    while has_abandoned_call(directory) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let (running, runtime) = (Arc::new(directory.to_owned()), Handle::current());
    let _caller = Caller(Arc::downgrade(&running));
    let ended = tokio::task::spawn_blocking(move || {
        let _running = running;
        runtime.block_on(call)
    });
    ended.await?
}
