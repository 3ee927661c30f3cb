//! What the examples in Rust share.

use lapin::Connection;
use lapin::options::QueueDeclareOptions;
use lapin::types::FieldTable;

/// Declares a durable queue unless it exists. A route with `declare = true` gives its queue other arguments, which only a
/// passive declaration accepts.
pub(crate) async fn declare_if_missing(connection: &Connection, queue: &str) -> lapin::Result<()> {
    let declare = async |options| {
        // A declaration that fails closes its channel.
        let channel = connection.create_channel().await?;
        channel.queue_declare(queue.into(), options, FieldTable::default()).await.map(drop)
    };
    match declare(QueueDeclareOptions { passive: true, ..Default::default() }).await {
        Ok(()) => Ok(()),
        Err(_) => declare(QueueDeclareOptions { durable: true, ..Default::default() }).await,
    }
}
