//! Waits until no delivery is on its way to a consumer, so that it can be cancelled.
//!
//! A quorum queue takes back each delivery that reaches the channel after `basic.cancel`, and counts that as a return
//! (`rabbit_fifo_client:handle_delivery`). A full prefetch window proves that none can come. If the queue has too few
//! messages for that, only one that is published at the moment of the cancellation can.

use std::time::Duration;

use tokio::time::sleep;

use super::{ChannelDeliveries, barrier};

/// A queue that is empty, and has sent nothing for this long, has no busy publisher.
const QUIET: Duration = Duration::from_secs(1);
/// How many such periods a publisher gets to fill the window. The settlements wait meanwhile, and the broker's consumer
/// timeout runs.
const MAX_PERIODS: u32 = 15;

/// The caller must settle nothing meanwhile. Fails if the channel is closed.
pub(crate) async fn wait(deliveries: &ChannelDeliveries) -> lapin::Result<()> {
    deliveries.flush();
    for _ in 0..MAX_PERIODS {
        let delivered = deliveries.account.delivered();
        sleep(QUIET).await;
        let may_be_empty = ask_behind_deliveries(deliveries).await?;
        if deliveries.is_refilled() || may_be_empty && deliveries.account.delivered() == delivered {
            break;
        }
    }
    Ok(())
}

/// Returns whether the queue may be empty. However slow the link is, the answer follows all that the broker has sent.
async fn ask_behind_deliveries(deliveries: &ChannelDeliveries) -> lapin::Result<bool> {
    if deliveries.source.may_inspect {
        return barrier::is_empty(deliveries).await;
    }
    deliveries.round_trip().await.map(|()| true)
}
