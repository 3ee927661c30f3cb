//! Measures how long a channel waits for its destination because its prefetch is used up.

use std::time::Duration;

use super::{Action, ChannelId, DeliveryTracker, SendOutcome};
use crate::mqqb::Moment;

/// A time in which every delivery of a full window was sent, and none acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stall {
    /// How long it took before that to send the window.
    pub(crate) sending: Duration,
    pub(crate) waiting: Duration,
}

#[derive(Debug, Default)]
pub(super) struct StallMeter {
    /// When the current stall began, and its [`Stall::sending`].
    current: Option<(Moment, Duration)>,
    ended: Option<Stall>,
}

impl DeliveryTracker {
    /// Returns a channel's last stall, once.
    pub(crate) fn take_stall(&mut self, id: ChannelId) -> Option<Stall> {
        self.channels.get_mut(&id)?.stall.ended.take()
    }

    pub(crate) fn open_deliveries(&self, id: ChannelId) -> usize {
        self.channels.get(&id).map_or(0, |channel| channel.open.len())
    }

    /// Handles the sending of a first delivery. Redeliveries do not count: the broker may have more of them, and closing
    /// the channel for a larger prefetch would then change their order.
    pub(super) fn begin_stall(&mut self, id: ChannelId, order: u64, now: Moment) {
        let Some(channel) = self.channels.get_mut(&id) else { return };
        let is_last = || channel.open.last_key_value().is_some_and(|(last, _)| *last == order);
        if channel.open.len() >= channel.options.prefetch.into()
            && is_last()
            && let Some(oldest) = channel.open.values().next().and_then(|number| self.entries.get(number))
        {
            channel.stall.current = Some((now, now.saturating_since(oldest.changed_at)));
        }
    }

    pub(super) fn end_stall(&mut self, id: ChannelId, outcome: SendOutcome, now: Moment) {
        if let Some(channel) = self.channels.get_mut(&id)
            && let Some((began, sending)) = channel.stall.current.take()
            && outcome == SendOutcome::Delivered
        {
            channel.stall.ended = Some(Stall { sending, waiting: now.saturating_since(began) });
            self.actions.push_back(Action::WakeConsumer(id));
        }
    }
}
