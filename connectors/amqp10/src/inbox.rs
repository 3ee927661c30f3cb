//! Ends the channel through which a handle reaches its task.

use tokio::sync::mpsc::UnboundedReceiver;

/// Drops every request, so that those who wait for an answer learn that none comes.
///
/// Dropping the receiver is not enough: a request that is being sent at that moment stays in tokio's channel until the
/// last sender is dropped, and a handle that waits for the answer keeps its sender.
pub(crate) async fn close<T>(mut inbox: UnboundedReceiver<T>) {
    inbox.close();
    while inbox.recv().await.is_some() {}
}
