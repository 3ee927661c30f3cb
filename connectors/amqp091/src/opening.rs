//! Makes the opening of an inlet cancel safe.
//!
//! lapin's `basic_consume` is not: if it is dropped before the reply, the consumer and its channel stay open for as long as
//! the connection, and hold their prefetched messages.

use connector_api::Inlet;
use futures_util::future::BoxFuture;
use tokio::runtime::Handle;

use crate::closing_inlets::ClosingInlets;
use crate::error::OpenError;

type OpenResult = Result<Box<dyn Inlet>, OpenError>;

/// Runs `opening`. If the caller cancels, a background task completes it and closes the inlet, and the next inlet of the
/// queue waits for that.
pub(crate) async fn cancel_safe(
    opening: BoxFuture<'static, OpenResult>,
    queue: &str,
    closing_inlets: &ClosingInlets,
) -> OpenResult {
    let mut guard = OpeningGuard { unfinished: None, queue, closing_inlets, runtime: Handle::current() };
    let result = guard.unfinished.insert(opening).await;
    guard.unfinished = None;
    result
}

struct OpeningGuard<'a> {
    unfinished: Option<BoxFuture<'static, OpenResult>>,
    queue: &'a str,
    closing_inlets: &'a ClosingInlets,
    /// Kept because the guard may be dropped on any thread.
    runtime: Handle,
}

impl Drop for OpeningGuard<'_> {
    fn drop(&mut self) {
        let Some(opening) = self.unfinished.take() else { return };
        let registration = self.closing_inlets.register(self.queue);
        self.runtime.spawn(async move {
            // After an error there is no consumer to close.
            if let Ok(inlet) = opening.await {
                inlet.close().await;
            }
            drop(registration);
        });
    }
}
