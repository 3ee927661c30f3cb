//! Passive declarations, which ask about an exchange or a queue on an open channel.

use connector_api::BrokerEntity;
use lapin::options::{ExchangeDeclareOptions, QueueDeclareOptions};
use lapin::types::{FieldTable, ShortString};
use lapin::{Channel, ExchangeKind, Queue};

/// Checks that the exchange or queue exists. A passive declaration changes nothing, and most releases do not require
/// the configure permission for it.
pub(crate) async fn look(channel: &Channel, entity: &BrokerEntity, name: ShortString) -> lapin::Result<()> {
    match entity {
        BrokerEntity::Exchange(_) => {
            let passive = ExchangeDeclareOptions { passive: true, ..ExchangeDeclareOptions::default() };
            // A passive declaration ignores the exchange type.
            channel.exchange_declare(name, ExchangeKind::Direct, passive, FieldTable::default()).await
        }
        BrokerEntity::Queue(_) => inspect(channel, &name).await.map(drop),
    }
}

/// Counts the ready messages and the consumers of a queue.
pub(crate) async fn inspect(channel: &Channel, queue: &ShortString) -> lapin::Result<Queue> {
    let passive = QueueDeclareOptions { passive: true, ..QueueDeclareOptions::default() };
    channel.queue_declare(queue.clone(), passive, FieldTable::default()).await
}
