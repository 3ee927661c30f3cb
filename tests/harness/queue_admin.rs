//! Runs the operations of the queue commands on a bridge in the test process.

use futures_util::FutureExt;
use mqbridge::internals::bridge::{
    Bridge, Condition, Move, PeekDetail, PeekedMessage, QueueAdmin, QueueError, Selector,
};

/// The arguments of `queue move`.
#[derive(Clone, Debug, Default)]
pub struct MoveRequest {
    pub from: String,
    pub to: String,
    pub conditions: Vec<Condition>,
    pub limit: Option<u64>,
    pub rate: Option<u32>,
    pub dry_run: bool,
}

impl MoveRequest {
    pub fn begin(self, queues: &QueueAdmin) -> Result<Move, QueueError> {
        let Self { from, to, conditions, limit, rate, dry_run } = self;
        queues.begin_move(&from, &to, Selector { filters: conditions, limit, rate, dry_run })
    }
}

/// Returns all messages of a queue, without their bodies.
pub fn peek(bridge: &Bridge, queue: &str) -> Result<Vec<PeekedMessage>, QueueError> {
    let mut peek = bridge.view().internal().begin_peek(queue, &Selector::default())?;
    let mut messages = Vec::new();
    // Only a body needs the CPU pool.
    while let Some(found) = peek.step(u64::MAX, PeekDetail::default()).now_or_never().unwrap()? {
        messages.extend(found);
    }
    Ok(messages)
}
