//! Decides when to ask for a new token. Times are milliseconds since 1970.

use std::ops::Range;
use std::time::Duration;

use connector_amqp10::AccessToken;
use connector_api::Fault;

/// The least time between requests. Connections that waited for a request share its result, even a failure.
const LEAST_PAUSE: Duration = Duration::from_secs(1);
/// The longest `Retry-After` that is honoured.
const LONGEST_PAUSE: Duration = Duration::from_mins(2);

#[derive(Default)]
pub(crate) struct TokenCache {
    token: Option<AccessToken>,
    failure: Option<Fault>,
    /// No request is made in this period. It has a start, so that setting the clock back does not extend it.
    pause: Range<i64>,
}

impl TokenCache {
    /// Returns `None` if a request is due.
    pub(crate) fn answer(&self, now: i64) -> Option<Result<AccessToken, Fault>> {
        self.pause.contains(&now).then(|| self.valid(now).map(Ok).or_else(|| self.failure.clone().map(Err)))?
    }

    /// Keeps a token for a third of its lifetime, so that a connection that asks after half of it gets a new one.
    pub(crate) fn store(&mut self, token: AccessToken, now: i64) {
        let pause = (token.expires_at().saturating_sub(now) / 3).max(milliseconds(LEAST_PAUSE));
        *self = Self { token: Some(token), failure: None, pause: now..now.saturating_add(pause) };
    }

    /// Returns the previous token if it is still valid.
    pub(crate) fn store_failure(&mut self, why: Fault, retry_after: Option<Duration>, now: i64) -> Option<AccessToken> {
        let pause = retry_after.unwrap_or_default().clamp(LEAST_PAUSE, LONGEST_PAUSE);
        self.failure = Some(why);
        self.pause = now..now.saturating_add(milliseconds(pause));
        self.valid(now)
    }

    fn valid(&self, now: i64) -> Option<AccessToken> {
        self.token.clone().filter(|token| now < token.expires_at())
    }
}

const fn milliseconds(time: Duration) -> i64 {
    time.as_millis() as i64
}

#[cfg(test)]
mod tests {
    use connector_api::Secret;

    use super::*;

    const MINUTE: i64 = 60_000;

    fn with_token_for_an_hour() -> (TokenCache, AccessToken) {
        let (mut cache, token) = (TokenCache::default(), AccessToken::jwt(Secret::new("t"), 60 * MINUTE));
        assert_eq!(cache.answer(0), None);
        cache.store(token.clone(), 0);
        (cache, token)
    }

    #[test]
    fn a_token_is_reused_for_a_third_of_its_lifetime_unless_the_clock_is_set_back() {
        let (cache, token) = with_token_for_an_hour();
        assert_eq!([20 * MINUTE - 1, 20 * MINUTE, -1].map(|now| cache.answer(now)), [Some(Ok(token)), None, None]);
    }

    #[test]
    fn a_failure_shows_only_when_the_previous_token_has_expired() {
        let (mut cache, token) = with_token_for_an_hour();
        let end = token.expires_at();
        assert_eq!(cache.store_failure(Fault::unclassified("down"), None, end - 500), Some(token.clone()));
        let expected = [Some(Ok(token)), Some(Err(Fault::unclassified("down"))), None];
        assert_eq!([end - 1, end, end + 500].map(|now| cache.answer(now)), expected);
    }

    #[test]
    fn retry_after_is_honoured_up_to_a_limit() {
        for (seconds, pause) in [(0, 1000), (30, 30_000), (u64::MAX, 2 * MINUTE)] {
            let mut cache = TokenCache::default();
            cache.store_failure(Fault::unclassified("throttled"), Some(Duration::from_secs(seconds)), 0);
            assert!(cache.answer(pause - 1).is_some() && cache.answer(pause).is_none(), "{seconds}");
        }
    }
}
