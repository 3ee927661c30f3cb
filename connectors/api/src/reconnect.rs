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

/// A failed connection attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedAttempt {
    /// The attempt's number, counted from 1 since the last connection.
    pub number: u32,
    /// Why the attempt failed.
    pub reason: String,
    /// Whether this is the first attempt at this address, or the previous one failed for another reason.
    pub is_news: bool,
}

/// Tries the addresses in turn until one connects, with a [`delay`] before each round that follows a failure. Reports
/// each failed attempt to `tell`.
///
/// `failures` counts consecutive failed rounds; the caller resets it once a connection has lasted for [`STEADY`]. Never
/// resolves if there are no addresses. Cancel safe.
pub async fn in_turn<'a, A, C, E, F>(
    addresses: &'a [A],
    failures: &mut u32,
    open: impl Fn(&'a A) -> F,
    mut tell: impl FnMut(FailedAttempt),
) -> C
where
    E: ToString,
    F: Future<Output = Result<C, E>>,
{
    let mut told = vec![None; addresses.len()];
    let mut number = 0;
    loop {
        if *failures > 0 {
            sleep(delay(*failures)).await;
        }
        for (address, told) in addresses.iter().zip(&mut told) {
            let reason = match open(address).await {
                Ok(connection) => return connection,
                Err(error) => error.to_string(),
            };
            number += 1;
            let is_news = told.as_ref() != Some(&reason);
            *told = Some(reason.clone());
            tell(FailedAttempt { number, reason, is_news });
        }
        *failures = failures.saturating_add(1);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::time::Instant;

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

    #[tokio::test(start_paused = true)]
    #[allow(clippy::disallowed_methods, reason = "the clock of this test is virtual")]
    async fn addresses_are_tried_in_turn_with_a_pause_between_rounds() {
        let (began, tries, mut told, mut failures) = (Instant::now(), Cell::new(0), Vec::new(), 0);
        let open = |address: &'static &'static str| {
            tries.set(tries.get() + 1);
            std::future::ready(if tries.get() == 6 { Ok(*address) } else { Err(format!("{address} is down")) })
        };
        let found = in_turn(&["a", "b"], &mut failures, open, |attempt| told.push(attempt)).await;
        assert_eq!((found, failures), ("b", 2));
        let news: Vec<_> = told.iter().map(|attempt| (attempt.number, attempt.is_news)).collect();
        assert_eq!(news, [(1, true), (2, true), (3, false), (4, false), (5, false)]);
        let waited = began.elapsed();
        assert!((Duration::from_millis(150)..=Duration::from_millis(310)).contains(&waited), "{waited:?}");
    }
}
