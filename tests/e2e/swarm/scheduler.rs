//! Tells a process that has no work from one that waits for a core. Neither uses CPU time.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(1);
const MAX_POLLS: usize = 25;

pub(super) fn cpu_time(pid: u32) -> Duration {
    threads(pid).filter_map(|thread| time_of(&thread)).sum()
}

/// Waits briefly for a moment at which no thread wants a core. An idle process also wakes up to poll.
pub(super) fn falls_asleep(pid: u32) -> bool {
    soon(|| !threads(pid).any(|thread| is_runnable(&thread)))
}

/// Waits briefly until each thread that wants a core has had one. This suits a process that also has unrelated work.
pub(super) fn gets_a_turn(pid: u32) -> bool {
    let runnable = threads(pid).filter(|thread| is_runnable(thread));
    let mut waiting: Vec<_> = runnable.map(|thread| (time_of(&thread), thread)).collect();
    soon(|| {
        waiting.retain(|(time, thread)| is_runnable(thread) && time_of(thread) == *time);
        waiting.is_empty()
    })
}

fn soon(mut is_so: impl FnMut() -> bool) -> bool {
    for _ in 0..MAX_POLLS {
        if is_so() {
            return true;
        }
        sleep(POLL);
    }
    false
}

fn threads(pid: u32) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten().map(|thread| thread.path())
}

fn is_runnable(thread: &Path) -> bool {
    let line = fs::read_to_string(thread.join("stat")).unwrap_or_default();
    line.rsplit_once(") ").is_some_and(|(_, state)| state.starts_with('R'))
}

fn time_of(thread: &Path) -> Option<Duration> {
    let line = fs::read_to_string(thread.join("schedstat")).ok()?;
    line.split(' ').next()?.parse().ok().map(Duration::from_nanos)
}
