//! The errors of consumers, and the retries after temporary errors.

use std::time::Duration;

use tokio::time::Instant;

use crate::{CqlError, DriverError};

const FIRST_PAUSE: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// The error of a consumer. No error skips a change.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// A request has failed, or a row does not fit the consumer's row type.
    #[error("{0}")]
    Driver(DriverError),
    /// Changes after the consumer's position are gone: they have expired, or capture was off for a while. The copy has to be built
    /// again, by a new group with an initial scan.
    #[error(
        "{0}. Empty your copy, which may have rows that are deleted now. Build the copy again, with a new consumer group and an initial scan"
    )]
    CursorLost(String),
    /// The stream has not started, because a node has not learned of it yet.
    #[error(
        "the change stream of {0} has not started. It starts once all nodes have been up since capture was enabled"
    )]
    NotStarted(String),
    /// The table does not exist, the role cannot see its keys, or the group was deleted.
    #[error("{0}")]
    Refused(String),
    #[doc(hidden)]
    #[error(
        "a key column of {0} was renamed, or its type was altered, so new events would not match the keys of earlier events"
    )]
    KeysChanged(String),
}

impl From<DriverError> for ChangeError {
    fn from(error: DriverError) -> Self {
        match error.server() {
            Some(CqlError::Invalid(message)) if message.contains("the cursor is older than the stream's ttl") => {
                ChangeError::CursorLost(message.split(". Read the").next().unwrap_or(message).to_owned())
            }
            _ => ChangeError::Driver(error),
        }
    }
}

impl ChangeError {
    /// Whether the same call may succeed later.
    pub fn is_temporary(&self) -> bool {
        match self {
            ChangeError::Driver(DriverError::Server(
                CqlError::Unavailable { .. } | CqlError::Overloaded(_) | CqlError::IsBootstrapping(_),
            ))
            | ChangeError::Driver(DriverError::NoHostAvailable { .. })
            | ChangeError::NotStarted(_) => true,
            ChangeError::Driver(error) => error.is_outcome_unknown(),
            ChangeError::CursorLost(_) | ChangeError::Refused(_) | ChangeError::KeysChanged(_) => false,
        }
    }
}

/// The attempts of one call.
pub(super) struct Retries {
    duration: Duration,
    /// When the first attempt failed.
    since: Option<Instant>,
    pause: Duration,
}

impl Retries {
    pub fn new(duration: Duration) -> Self {
        Retries { duration, since: None, pause: FIRST_PAUSE }
    }

    /// Waits before the next attempt, or returns the error if there is to be none.
    pub async fn after(&mut self, error: ChangeError) -> Result<(), ChangeError> {
        if !error.is_temporary() || self.since.get_or_insert_with(Instant::now).elapsed() >= self.duration {
            return Err(error);
        }
        tracing::debug!("a consumer tries again: {error}");
        tokio::time::sleep(self.pause).await;
        self.pause = (2 * self.pause).min(PAUSE_MAX);
        Ok(())
    }
}
