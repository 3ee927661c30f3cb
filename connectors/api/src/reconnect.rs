//! The reconnect policy of connectors: backoff and failover between addresses.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use mqbridge_backoff::Exponential;
use tokio::time::sleep;

/// A connection that lasts this long counts as successful and resets the backoff.
pub const STEADY: Duration = Exponential::BROKER.longest;

/// Returns the delay after this many consecutive failures. It doubles from 100 ms to 10 s, minus random jitter of up to
/// half, so that the clients of a restarted broker do not all reconnect at once.
pub fn delay(failures: u32) -> Duration {
    // Each `RandomState` has different keys, so the hash is random.
    let random = RandomState::new().hash_one(failures) as u32;
    Exponential::BROKER.jittered(failures, f64::from(random) / f64::from(u32::MAX))
}

/// How long a server may take before the next one is tried beside it.
pub const HEAD_START: Duration = Duration::from_secs(2);

/// Starts the attempts in order, each when another has failed or after a [`HEAD_START`], so that a silent server does not
/// hold up the rest. Returns the first connection with its index, and cancels the other attempts.
pub async fn first_to_connect<C, E>(
    attempts: Vec<impl Future<Output = Result<C, E>>>,
    mut on_failure: impl FnMut(usize, E),
) -> Option<(usize, C)> {
    let (mut waiting, mut running) = (attempts.into_iter().enumerate(), FuturesUnordered::new());
    loop {
        if let Some((index, attempt)) = waiting.next() {
            running.push(attempt.map(move |outcome| (index, outcome)));
        }
        tokio::select! {
            biased;
            ended = running.next() => match ended? {
                (index, Ok(connection)) => return Some((index, connection)),
                (index, Err(error)) => on_failure(index, error),
            },
            () = sleep(HEAD_START), if waiting.len() > 0 => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_grow_to_a_limit_with_jitter() {
        for failures in 1..40 {
            let whole = Exponential::BROKER.delay(failures);
            let drawn: Vec<_> = (0..50).map(|_| delay(failures)).collect();
            assert!(drawn.iter().all(|delay| (whole / 2..=whole).contains(delay)), "{failures}: {drawn:?}");
            assert!(drawn.iter().any(|delay| *delay != drawn[0]), "{failures}: {drawn:?}");
        }
    }
}
