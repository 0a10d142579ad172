//! Tells a backup location that hangs from one that is slow. The object store's client does not report how far it has sent a
//! request, so a small second request checks whether the location still responds.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::Archive;
use super::manifest::MANIFEST_FILE;

/// Pause before each probe.
const INTERVAL: Duration = Duration::from_secs(2);
/// A location that has not answered a probe for this long is reported as silent.
pub const SILENT_AFTER: Duration = Duration::from_secs(3);
/// The longest wait for a probe. It is below the time limit of the request itself, whose error would count as a response.
pub const LIMIT_MAX: Duration = Duration::from_secs(25);

/// Probes a location until it does not respond within `limit`, and returns that error. Tells `on_probe` whether it is silent.
pub async fn until_hanging(archive: &Archive, limit: Duration, on_probe: impl Fn(bool)) -> String {
    loop {
        sleep(INTERVAL).await;
        // The file does not exist. Any response will do.
        let mut probe = std::pin::pin!(archive.find("probe", MANIFEST_FILE));
        if timeout(SILENT_AFTER, &mut probe).await.is_err() {
            on_probe(true);
            if timeout(limit.saturating_sub(SILENT_AFTER), probe).await.is_err() {
                return no_response(archive.place());
            }
        }
        on_probe(false);
    }
}

pub fn no_response(location: &str) -> String {
    format!("the backup location {location} does not respond")
}
