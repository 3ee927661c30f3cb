//! Notifies systemd of readiness, status, reloads, shutdown and liveness (`sd_notify(3)`, `Type=notify`). Does nothing
//! without systemd.

use std::ffi::OsString;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{env, io};

use msmq::net::{Clock, Stop};
use rustix::time::{ClockId, clock_gettime};

use crate::bridge::BridgeView;
use crate::store::WriterLiveness;

/// How often the line that `systemctl status` shows is updated.
const STATUS_EVERY: Duration = Duration::from_secs(10);
/// How often the stop timeout is extended, and by how much.
const EXTEND_EVERY: Duration = Duration::from_secs(5);
const EXTENSION: Duration = Duration::from_secs(15);
/// The number of shutdown phases that may each take `shutdown_timeout`. A shutdown that takes longer than all of them
/// is stuck.
const SHUTDOWN_PHASES: u32 = 4;

/// Sends notifications to systemd; a no-op if `NOTIFY_SOCKET` is not set.
#[derive(Clone, Debug, Default)]
pub(super) struct SystemdNotifier(Option<Arc<NotifySocket>>);

#[derive(Debug)]
struct NotifySocket {
    socket: UnixDatagram,
    address: SocketAddr,
    /// Whether a failed notification has been logged, so that it is logged only once.
    failure_logged: AtomicBool,
    is_stopping: AtomicBool,
    /// Whether sending `READY=1` failed and must be retried.
    owes_ready: AtomicBool,
}

impl SystemdNotifier {
    /// Uses the socket in `NOTIFY_SOCKET`. An unusable value is logged, because systemd ends the process if no
    /// notification arrives.
    pub(super) fn of_environment() -> Self {
        let Some(name) = env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty()) else { return Self(None) };
        let told = NotifySocket::at(&name);
        if let Err(error) = &told {
            tracing::warn!(event = "notify_failed", reason = %error, "cannot use NOTIFY_SOCKET; systemd will not be notified");
        }
        Self(told.ok().map(Arc::new))
    }

    /// Reports readiness, then keeps the status line and the watchdog updated until shutdown. Call it once the ports
    /// are open and the routes are started.
    pub(super) async fn attend(self, view: Arc<BridgeView>, clock: Clock, mut shutdown: Stop) {
        self.ready(&format!("\nSTATUS={}", view.headline()));
        let status = async {
            loop {
                clock.sleep(STATUS_EVERY).await;
                let stopping = if self.is_stopping() { "stopping: " } else { "" };
                let status = format!("STATUS={stopping}{}", view.headline());
                let _ = if self.owes_ready() { self.ready(&format!("\n{status}")) } else { self.tell(&status) };
            }
        };
        tokio::select! {
            () = status => {}
            () = self.watch(&view, clock) => {}
            () = shutdown.requested() => {}
        }
    }

    /// Reports that a reload is in progress until the guard is dropped. systemd requires a `CLOCK_MONOTONIC` time stamp
    /// with it.
    pub(super) fn reloading(&self) -> ReloadGuard {
        let now = clock_gettime(ClockId::Monotonic);
        let microseconds = i128::from(now.tv_sec) * 1_000_000 + i128::from(now.tv_nsec) / 1_000;
        self.tell(&format!("RELOADING=1\nMONOTONIC_USEC={microseconds}"));
        ReloadGuard(self.clone())
    }

    /// Reports the shutdown and awaits `stop`, extending systemd's stop timeout a bounded number of times.
    pub(super) async fn stopping<T>(
        &self,
        shutdown_timeout: Duration,
        clock: Clock,
        stop: impl Future<Output = T>,
    ) -> T {
        if let Some(told) = &self.0 {
            told.is_stopping.store(true, Ordering::Relaxed);
        }
        self.tell("STOPPING=1\nSTATUS=stopping; waiting for messages in flight");
        let most = shutdown_timeout * SHUTDOWN_PHASES + EXTENSION;
        let rounds = most.as_secs() / EXTEND_EVERY.as_secs();
        let mut stop = std::pin::pin!(stop);
        for _ in 0..=rounds {
            self.tell(&format!("EXTEND_TIMEOUT_USEC={}", EXTENSION.as_micros()));
            tokio::select! {
                biased;
                result = &mut stop => return result,
                () = clock.sleep(EXTEND_EVERY) => {}
            }
        }
        stop.await
    }

    /// Pings the watchdog twice per `WATCHDOG_USEC`, but only while the event loop runs, `/livez` passes, and the
    /// store's writer is making progress or waiting for the disk.
    ///
    /// A stuck disk does not stop the pings: a restarted process would wait for the same disk, while this one still
    /// serves sessions, status and the log.
    async fn watch(&self, view: &BridgeView, clock: Clock) {
        let Some(every) = self.0.as_ref().and_then(|_| watchdog()).map(|limit| limit / 2) else {
            return std::future::pending().await;
        };
        self.ping_while_alive(every, clock, || (view.pulse(), view.liveness())).await;
    }

    /// `sample` returns the state of the store's writer and the result of the liveness check.
    async fn ping_while_alive(
        &self,
        every: Duration,
        clock: Clock,
        mut sample: impl FnMut() -> (WriterLiveness, Result<(), String>),
    ) {
        let mut before = None;
        let mut was_slow = false;
        loop {
            let (pulse, liveness) = sample();
            match WatchdogState::of(before, pulse, liveness) {
                WatchdogState::Healthy => {
                    if std::mem::take(&mut was_slow) {
                        tracing::info!(event = "store_answers", "the disk is responding again");
                    }
                    self.tell("WATCHDOG=1");
                }
                WatchdogState::WaitsForDisk => {
                    if !std::mem::replace(&mut was_slow, true) {
                        tracing::error!(
                            event = "store_stalled",
                            wait_s = every.as_secs(),
                            "the disk is not responding; nothing is acknowledged until it does, and a restart \
                             would not help -> check the disk of state_dir, and the kernel's log"
                        );
                    }
                    self.tell("WATCHDOG=1");
                }
                WatchdogState::Stuck(reason) => tracing::error!(
                    event = "bridge_stuck", reason = %reason,
                    "the bridge is stuck; this is a bug, please report it; systemd will restart it"
                ),
            }
            before = Some(pulse);
            clock.sleep(every).await;
        }
    }

    fn is_stopping(&self) -> bool {
        self.0.as_ref().is_some_and(|told| told.is_stopping.load(Ordering::Relaxed))
    }

    fn owes_ready(&self) -> bool {
        self.0.as_ref().is_some_and(|told| told.owes_ready.load(Ordering::Relaxed)) && !self.is_stopping()
    }

    /// Sends `READY=1` followed by `more`. A failure is remembered for a retry, because systemd ends a process that
    /// never reports readiness.
    fn ready(&self, more: &str) -> bool {
        let is_taken = self.tell(&format!("READY=1{more}"));
        if let Some(told) = &self.0 {
            told.owes_ready.store(!is_taken, Ordering::Relaxed);
        }
        is_taken
    }

    /// Sends a notification, and returns whether that succeeded.
    fn tell(&self, state: &str) -> bool {
        let Some(told) = &self.0 else { return true };
        let sent = told.socket.send_to_addr(state.as_bytes(), &told.address);
        if let Err(error) = &sent
            && !told.failure_logged.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(event = "notify_failed", reason = %error, "cannot notify systemd");
        }
        sent.is_ok()
    }
}

/// The watchdog's assessment, from two samples of the store's writer thread and the liveness check.
#[derive(Clone, Debug, PartialEq, Eq)]
enum WatchdogState {
    Healthy,
    WaitsForDisk,
    /// The bridge is stuck, for the given reason.
    Stuck(String),
}

impl WatchdogState {
    fn of(before: Option<WriterLiveness>, now: WriterLiveness, liveness: Result<(), String>) -> Self {
        let stands = before.is_some_and(|before| before.turns == now.turns);
        match liveness {
            Err(reason) => Self::Stuck(reason),
            Ok(()) if stands && now.is_at_disk => Self::WaitsForDisk,
            Ok(()) if stands => Self::Stuck("the store's writer thread is making no progress".to_owned()),
            Ok(()) => Self::Healthy,
        }
    }
}

impl NotifySocket {
    fn at(name: &OsString) -> io::Result<Self> {
        let address = match name.as_bytes() {
            [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
            [b'/', ..] => SocketAddr::from_pathname(name)?,
            _ => {
                return Err(io::Error::new(
                    io::ErrorKind::Unsupported,
                    "it is neither an absolute path nor an abstract socket name",
                ));
            }
        };
        let socket = UnixDatagram::unbound()?;
        // Never block if systemd does not read the socket.
        socket.set_nonblocking(true)?;
        Ok(Self {
            socket,
            address,
            failure_logged: AtomicBool::new(false),
            is_stopping: AtomicBool::new(false),
            owes_ready: AtomicBool::new(false),
        })
    }
}

/// Returns the watchdog timeout; `None` if the watchdog is disabled or is meant for another process.
fn watchdog() -> Option<Duration> {
    let number = |name| env::var(name).ok().and_then(|value| value.parse::<u64>().ok());
    if number("WATCHDOG_PID").is_some_and(|pid| pid != u64::from(std::process::id())) {
        return None;
    }
    number("WATCHDOG_USEC").filter(|limit| *limit > 0).map(Duration::from_micros)
}

/// A guard that reports the end of a reload to systemd when it is dropped.
#[derive(Debug)]
pub(super) struct ReloadGuard(SystemdNotifier);

impl Drop for ReloadGuard {
    fn drop(&mut self) {
        // Do not report readiness once the shutdown has been reported.
        if !self.0.is_stopping() {
            self.0.ready("");
        }
    }
}

#[cfg(test)]
mod tests {
    use test_support::event_log::{EventLog, assert_reason};

    use super::*;

    /// Runs the watchdog on samples of the writer's turns and disk waits, and returns the number of pings.
    async fn pings_for(samples: &[(u64, bool)]) -> usize {
        const EVERY: Duration = Duration::from_secs(30);
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notify");
        let systemd = UnixDatagram::bind(&path).unwrap();
        systemd.set_nonblocking(true).unwrap();
        let service = SystemdNotifier(Some(Arc::new(NotifySocket::at(&path.into_os_string()).unwrap())));
        let time = EVERY * samples.len() as u32 - EVERY / 2;
        let mut samples = samples.iter().map(|&(turns, is_at_disk)| (WriterLiveness { turns, is_at_disk }, Ok(())));
        let watching = service.ping_while_alive(EVERY, Clock::start(), || samples.next().unwrap());
        tokio::time::timeout(time, watching).await.unwrap_err();
        std::iter::from_fn(|| systemd.recv(&mut [0; 16]).ok()).count()
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_disk_is_logged_once_and_does_not_stop_the_pings() {
        let log = EventLog::capture();
        assert_eq!(pings_for(&[(1, true), (1, true), (1, true), (2, false), (3, false)]).await, 5);
        assert_eq!(log.only("store_stalled")["wait_s"], 30);
        log.only("store_answers");
        assert!(log.lines("bridge_stuck").is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_stuck_writer_is_logged_and_stops_the_pings() {
        let log = EventLog::capture();
        assert_eq!(pings_for(&[(1, false), (1, false)]).await, 1);
        assert_reason(&log.only("bridge_stuck"), "no progress");
    }

    #[tokio::test(start_paused = true)]
    async fn the_end_of_a_stall_is_logged_even_if_the_bridge_seemed_stuck_meanwhile() {
        let log = EventLog::capture();
        pings_for(&[(1, true), (1, true), (1, false), (2, false)]).await;
        log.only("store_answers");
    }

    #[test]
    fn a_failed_ready_notification_stays_pending() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notify");
        let service = SystemdNotifier(Some(Arc::new(NotifySocket::at(&path.clone().into_os_string()).unwrap())));
        assert!(!service.ready("") && service.owes_ready(), "nobody is there");
        let systemd = UnixDatagram::bind(path).unwrap();
        assert!(service.ready("") && !service.owes_ready());
        let mut word = [0; 16];
        let length = systemd.recv(&mut word).unwrap();
        assert_eq!(&word[..length], b"READY=1");
        assert!(SystemdNotifier(None).ready(""));
    }

    #[test]
    fn the_writer_is_stuck_only_without_progress_or_pending_disk_io() {
        let pulse = |turns, is_at_disk| WriterLiveness { turns, is_at_disk };
        let of = |before, now| WatchdogState::of(before, now, Ok(()));
        let is_stuck = |heart| matches!(heart, WatchdogState::Stuck(_));
        assert_eq!(of(None, pulse(0, false)), WatchdogState::Healthy, "one look says nothing");
        assert_eq!(of(Some(pulse(3, false)), pulse(4, false)), WatchdogState::Healthy);
        assert_eq!(of(Some(pulse(3, true)), pulse(4, true)), WatchdogState::Healthy, "a busy disk");
        assert_eq!(of(Some(pulse(3, true)), pulse(3, true)), WatchdogState::WaitsForDisk);
        assert_eq!(of(Some(pulse(3, false)), pulse(3, true)), WatchdogState::WaitsForDisk);
        assert!(is_stuck(of(Some(pulse(3, true)), pulse(3, false))));
        assert!(is_stuck(WatchdogState::of(Some(pulse(3, true)), pulse(4, true), Err("a lock is stuck".to_owned()))));
    }
}
