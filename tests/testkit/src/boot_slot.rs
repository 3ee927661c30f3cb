//! Limits the brokers that boot at once, across all test processes of this user. A boot keeps a core busy for about
//! seven seconds, so a dozen at once starve each other and the tests.

use std::fs::{self, File, TryLockError};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use crate::TestkitError;
use crate::scratch::user_root;

/// A process that is suspended keeps its slot, so the wait needs a limit.
const TIMEOUT: Duration = Duration::from_mins(15);
const POLL: Duration = Duration::from_millis(50);

/// Each kind has its own slots: a test that restarts its broker has timeouts running, and must not wait behind tests
/// that have not begun.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Boot {
    First,
    Restart,
}

/// The permission to boot a broker. A lock file reserves it until it is dropped or the process ends.
#[derive(Debug)]
pub(crate) struct BootSlot {
    _claim: File,
}

impl BootSlot {
    /// Waits for a free slot. Both kinds together have one for each core.
    pub(crate) fn claim(boot: Boot) -> Result<Self, TestkitError> {
        let locks = user_root()?.join(match boot {
            Boot::First => "first-boots",
            Boot::Restart => "restarts",
        });
        let slots = thread::available_parallelism().map_or(1, usize::from).div_ceil(2);
        Self::claim_in(&locks, slots, TIMEOUT)
    }

    fn claim_in(locks: &Path, slots: usize, timeout: Duration) -> Result<Self, TestkitError> {
        fs::create_dir_all(locks).map_err(TestkitError::file("creating", locks))?;
        let deadline = Instant::now() + timeout;
        loop {
            for slot in 0..slots {
                let path = locks.join(slot.to_string());
                let claim = File::create(&path).map_err(TestkitError::file("creating", &path))?;
                match claim.try_lock() {
                    Ok(()) => return Ok(Self { _claim: claim }),
                    Err(TryLockError::WouldBlock) => {}
                    Err(TryLockError::Error(error)) => return Err(TestkitError::file("locking", &path)(error)),
                }
            }
            if Instant::now() >= deadline {
                let what = "waiting for other brokers to boot".to_owned();
                return Err(TestkitError::Io { what, source: std::io::ErrorKind::TimedOut.into() });
            }
            thread::sleep(POLL);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ScratchDir;

    #[test]
    fn a_claim_waits_while_all_slots_are_taken() {
        let locks = ScratchDir::new("slots").unwrap();
        let claim = |timeout| BootSlot::claim_in(locks.path(), 2, timeout);
        let [first, _second] = [(); 2].map(|()| claim(Duration::ZERO).unwrap());
        claim(POLL).unwrap_err();
        thread::scope(|scope| {
            let waiting = scope.spawn(|| claim(TIMEOUT));
            drop(first);
            waiting.join().unwrap().unwrap();
        });
    }
}
