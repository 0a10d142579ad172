//! A consumer's events as an asynchronous stream.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_core::Stream;

use super::{ChangeError, ChangeEvent, Consumer};
use crate::{FromRow, Row};

type Events<T> = Pin<Box<dyn Stream<Item = Result<ChangeEvent<T>, ChangeError>> + Send>>;

/// The events of a consumer, one by one; from [`Consumer::into_stream`]. It is a [`Stream`].
///
/// Asking for an event tells the consumer that all earlier events are safe in your copy. The stream ends only after an error that is not
/// [temporary](ChangeError::is_temporary).
#[must_use = "events are read only when they are asked for"]
pub struct ChangeStream<T = Row>(Events<T>);

impl<T> std::fmt::Debug for ChangeStream<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ChangeStream").finish_non_exhaustive()
    }
}

impl<T: FromRow + Send + 'static> ChangeStream<T> {
    pub(super) fn new(consumer: Consumer<T>) -> Self {
        let next = |state: Option<(Consumer<T>, std::vec::IntoIter<ChangeEvent<T>>)>| async move {
            let (mut consumer, mut batch) = state?;
            loop {
                if let Some(event) = batch.next() {
                    return Some((Ok(event), Some((consumer, batch))));
                }
                match consumer.next_batch().await {
                    Ok(events) => batch = events.into_iter(),
                    Err(error) if error.is_temporary() => return Some((Err(error), Some((consumer, batch)))),
                    Err(error) => return Some((Err(error), None)),
                }
            }
        };
        let events = futures_util::stream::unfold(Some((consumer, Vec::new().into_iter())), next);
        ChangeStream(Box::pin(futures_util::StreamExt::fuse(events)))
    }
}

impl<T> ChangeStream<T> {
    /// Waits for the next event; `None` after the stream's end.
    ///
    /// # Errors
    /// See [`ChangeError`].
    pub async fn next_event(&mut self) -> Result<Option<ChangeEvent<T>>, ChangeError> {
        poll_fn(|context| self.0.as_mut().poll_next(context)).await.transpose()
    }
}

impl<T> Stream for ChangeStream<T> {
    type Item = Result<ChangeEvent<T>, ChangeError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.as_mut().poll_next(context)
    }
}
