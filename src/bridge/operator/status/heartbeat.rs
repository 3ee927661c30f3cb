//! The heartbeat behind `/livez` and the systemd watchdog.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use msmq::Moment;
use msmq::net::{Clock, Stop};

use crate::telemetry::millis;

/// A liveness heartbeat that beats every second, after taking the locks that all messages need. It stops if the event
/// loop or its timers stall, or a lock is never released. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Heartbeat(Arc<AtomicU64>);

const EVERY: Duration = Duration::from_secs(1);
/// The bridge counts as dead after this long without a beat. It allows for a machine that is overloaded or was
/// suspended.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(30);

impl Heartbeat {
    /// Creates a heartbeat whose first beat is at `now`.
    pub(crate) fn new(now: Moment) -> Self {
        let heartbeat = Self(Arc::default());
        heartbeat.beat(now);
        heartbeat
    }

    /// Calls `look` and then beats, once a second until `stop`.
    pub(crate) async fn run(self, clock: Clock, look: impl Fn(), mut stop: Stop) {
        loop {
            tokio::select! {
                () = clock.sleep(EVERY) => {}
                () = stop.requested() => return,
            }
            look();
            self.beat(clock.now());
        }
    }

    /// Returns the time since the last beat if it exceeds the limit.
    pub(crate) fn missed_for(&self, now: Moment) -> Option<Duration> {
        let last = Moment::from_start(Duration::from_millis(self.0.load(Ordering::Relaxed)));
        let since = now.saturating_since(last);
        (since > LIVENESS_TIMEOUT).then_some(since)
    }

    fn beat(&self, now: Moment) {
        self.0.store(millis(now.since_start()), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;

    use msmq::net::StopSwitch;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_heartbeat_is_missed_only_when_the_message_path_is_stuck() {
        let clock = Clock::start();
        let heartbeat = Heartbeat::new(clock.now());
        let (_running, stop) = StopSwitch::new();
        let looks = Arc::new(AtomicBool::new(false));
        let seen = Arc::clone(&looks);
        let beating = tokio::spawn(heartbeat.clone().run(clock, move || seen.store(true, Ordering::Relaxed), stop));
        clock.sleep(Duration::from_secs(120)).await;
        assert!(looks.load(Ordering::Relaxed));
        assert_eq!(heartbeat.missed_for(clock.now()), None);
        beating.abort();
        clock.sleep(Duration::from_secs(29)).await;
        assert_eq!(heartbeat.missed_for(clock.now()), None);
        clock.sleep(Duration::from_secs(3)).await;
        assert!(heartbeat.missed_for(clock.now()).is_some());
    }
}
