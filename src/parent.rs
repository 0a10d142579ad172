//! Notices that the process which started this one has ended, however it ended.
//!
//! Linux gives an orphan a new parent, so the parent's id changes. `PR_SET_PDEATHSIG` does not serve here: it fires when the
//! parent's *thread* ends, and test runners start programs from short-lived threads.

use std::os::unix::process::parent_id;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The process that started this one.
#[derive(Clone, Copy)]
pub struct Parent {
    id: u32,
    had_ended: bool,
}

impl Parent {
    /// Call this early, so that the parent has little time to end unnoticed.
    pub fn of_this_process() -> Parent {
        let id = parent_id();
        Parent { id, had_ended: has_adopted_this_process(id) }
    }

    /// Returns when the parent has ended.
    pub async fn ended(self) {
        while !self.had_ended && parent_id() == self.id {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

/// A process is in the session of the process that started it, unless it has begun a session of its own.
fn has_adopted_this_process(parent: u32) -> bool {
    // A sandbox may have process ids of its own, and the machine's /proc.
    if !std::fs::read_link("/proc/self").is_ok_and(|own| own.as_os_str() == std::process::id().to_string().as_str()) {
        return false;
    }
    match (session_of(std::process::id()), session_of(parent)) {
        (Some(own), Some(parents)) => own != parents && own != std::process::id(),
        _ => false,
    }
}

fn session_of(process: u32) -> Option<u32> {
    let status = std::fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    // The fields after the program's name are the state, the parent, the process group and the session.
    status.rsplit_once(')')?.1.split_whitespace().nth(3)?.parse().ok()
}
