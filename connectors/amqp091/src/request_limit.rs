//! The time limit of requests to the broker.
//!
//! Heartbeats show only that the connection lives. A channel can still wait for a queue without end.

use std::io;
use std::time::Duration;

use lapin::ConnectionStatus;
use tokio::time::sleep;

use crate::backlog::Backlog;
use crate::error::Unanswered;

const CHECKS: u32 = 8;
/// If this many bytes arrive between two checks, the answer may be behind them.
const BUSY_BYTES: u64 = 32 << 10;
/// How many times longer a request may take on a busy connection.
const BUSY_FACTOR: u32 = 10;

#[derive(Clone, Debug)]
pub(crate) struct RequestLimit {
    pub(crate) limit: Duration,
    pub(crate) connection: ConnectionStatus,
    pub(crate) backlog: Backlog,
}

impl RequestLimit {
    /// Waits for the answer to `request`, which is the name of a method.
    pub(crate) async fn apply<T>(
        &self,
        channel: u16,
        request: &'static str,
        answer: impl Future<Output = lapin::Result<T>>,
    ) -> lapin::Result<T> {
        tokio::select! {
            biased;
            answer = answer => answer,
            () = self.elapsed(channel) => Err(io::Error::other(Unanswered { request, limit: self.limit }).into()),
        }
    }

    async fn elapsed(&self, channel: u16) {
        let (interval, mut waited) = (self.limit / CHECKS, Duration::ZERO);
        while waited < self.limit {
            let before = self.backlog.traffic(channel);
            sleep(interval).await;
            let after = self.backlog.traffic(channel);
            // A request waits behind a blocked publish, and an answer behind the channel's deliveries.
            if self.connection.blocked() || after.deliveries != before.deliveries {
                waited = Duration::ZERO;
            } else if after.is_paused || after.bytes - before.bytes >= BUSY_BYTES {
                waited += interval / BUSY_FACTOR;
            } else {
                waited += interval;
            }
        }
    }
}
