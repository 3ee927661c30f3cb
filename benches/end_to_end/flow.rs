//! Paces senders and publishers.

use std::time::{Duration, Instant};

use super::{BODY, BURST, WINDOW, WINDOW_BYTES};

#[derive(Clone, Copy)]
pub(super) struct Flow {
    /// Messages that may be unacknowledged.
    pub(super) window: usize,
    /// Messages a second; `None` for full speed.
    pub(super) rate: Option<usize>,
    /// Messages that are due together.
    pub(super) burst: usize,
}

impl Flow {
    /// With the default window of MSMQ.
    pub(super) const MSMQ: Self = Self::window(64);

    pub(super) const fn window(window: usize) -> Self {
        Self { window, rate: None, burst: if window < BURST { window } else { BURST } }
    }

    /// With the window of a route to AMQP, in messages and in bytes.
    pub(super) fn like_route() -> Self {
        let window = WINDOW.min(WINDOW_BYTES / BODY.len().max(1));
        Self { burst: window.div_ceil(WINDOW / BURST), ..Self::window(window) }
    }

    pub(super) const fn at(self, rate: usize, burst: usize) -> Self {
        Self { rate: Some(rate), burst, ..self }
    }

    /// Returns when the message with this index is due.
    pub(super) fn due(self, began: Instant, index: usize) -> Instant {
        let first = index - index % self.burst;
        began + self.rate.map_or(Duration::ZERO, |rate| Duration::from_secs_f64(first as f64 / rate as f64))
    }
}

/// When each message was handed to its connection, and when it was acknowledged or confirmed.
#[derive(Default)]
pub(super) struct Times {
    pub(super) sent: Vec<Instant>,
    pub(super) acknowledged: Vec<Instant>,
}
