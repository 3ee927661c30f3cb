//! Waits until a queue has applied a channel's settlements, before the channel is closed or its consumer cancelled.
//!
//! A RabbitMQ channel with more than 32 commands pending at a quorum queue keeps further settlements in its own memory
//! (`rabbit_fifo_client`, `unsent_commands`), and `channel.close` discards them. `basic.cancel` would wait for the queue, but it
//! lets the next consumer overtake the unsettled messages.

use std::time::Duration;

use lapin::Consumer;
use lapin::types::{AMQPValue, FieldTable};
use tokio::time::{sleep, timeout};

use super::ChannelDeliveries;

/// RabbitMQ's default for `quorum_commands_soft_limit`.
pub(crate) const SOFT_LIMIT: u64 = 32;
pub(crate) const TIMEOUT: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(25);
/// Sorts after the inlet's tag: RabbitMQ 3 requeues the messages of a channel's consumers in that order.
const PROBE_TAG: &str = "mqbridge-closing";

/// Waits until the queue has applied the channel's settlements. Keep the returned consumer until the channel is closed,
/// because lapin cancels a consumer that is dropped.
pub(crate) async fn wait(deliveries: &ChannelDeliveries) -> Option<Consumer> {
    let mut probe = None;
    // An inner error means that the channel is closed already; the broker redelivers.
    if timeout(TIMEOUT, observe(deliveries, &mut probe)).await.is_err() {
        let queue = deliveries.source.queue.as_str();
        tracing::info!(event = "settlements_unconfirmed", queue, "the last acknowledgments could not be verified");
    }
    probe
}

/// Waits until the queue has sent the replacement for each settled delivery, or has none to send. RabbitMQ requeues a
/// delivery that arrives after `basic.cancel` at once, ahead of the prefetched ones.
pub(crate) async fn wait_for_replacements(deliveries: &ChannelDeliveries) {
    let replaced = async {
        while deliveries.source.may_inspect && !deliveries.is_refilled() && is_empty(deliveries).await == Ok(false) {
            sleep(POLL).await;
        }
    };
    deliveries.flush();
    // A consumer that the broker has cancelled or deactivated gets no replacements.
    let _ = timeout(TIMEOUT, replaced).await;
}

pub(super) async fn is_empty(deliveries: &ChannelDeliveries) -> lapin::Result<bool> {
    let counts = deliveries.counts().await?;
    // A quorum queue that is too busy to answer reports no messages and no consumers.
    Ok(counts.ready == 0 && counts.consumers > 0)
}

async fn observe(deliveries: &ChannelDeliveries, probe: &mut Option<Consumer>) -> lapin::Result<()> {
    let ChannelDeliveries { channel, source, .. } = deliveries;
    let mut was_empty = false;
    // While the queue has messages, it sends one for each settlement that it has applied.
    while channel.is_open() && !deliveries.is_refilled() {
        let is_empty = source.may_inspect && is_empty(deliveries).await?;
        if is_empty && was_empty {
            // Adding a consumer goes through the queue's log, behind the pending commands. Its priority leaves new messages
            // to the inlet's consumer.
            let mut arguments = FieldTable::default();
            arguments.insert("x-priority".into(), AMQPValue::LongInt(-1));
            channel.qos(1).await?;
            *probe = Some(channel.consume(&source.queue, PROBE_TAG.into(), arguments).await?);
            // `consume-ok` is sent before the queue has answered.
            return deliveries.counts().await.map(drop);
        }
        was_empty = is_empty;
        sleep(POLL).await;
    }
    Ok(())
}
