//! Keeps wrong credentials from locking an account.
//!
//! Windows counts failed logins, and many routes may share an account. Therefore they log in one at a time, and after a
//! refusal none of them tries the same password or key again for a long time.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::mqqb::Moment;
use crate::net::Clock;

/// The waits after consecutive refusals. They grow because Windows resets its count only after a time without failures,
/// which is often 30 minutes.
const WAITS: [Duration; 3] = [Duration::from_mins(15), Duration::from_hours(1), Duration::from_hours(4)];
/// This many consecutive unanswered logins count as a refusal: a server may close the connection instead of answering.
const MAX_UNANSWERED: u32 = 2;
/// How long a login to one machine can delay logins to other machines.
const ACCOUNT_LEASE: Duration = Duration::from_secs(3);
/// How long a login can delay other logins to the same machine.
const MACHINE_LEASE: Duration = Duration::from_secs(30);

/// The login history of all accounts. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Accounts(Arc<Mutex<Tables>>);

#[derive(Debug, Default)]
struct Tables {
    /// By account, and by account and host.
    queues: HashMap<(String, Option<String>), Arc<LoginQueue>>,
    refusals: HashMap<(String, SecretDigest), Refusal>,
    hosts: HashMap<Credential, HostRecord>,
}

type SecretDigest = [u8; 32];

/// An account with one password or keytab, for one host.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Credential {
    account: String,
    secret: SecretDigest,
    host: String,
}

/// A refused login, which stops further attempts for a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Refusal {
    pub(super) reason: String,
    pub(super) wait: Duration,
    until: Moment,
}

#[derive(Debug, Default)]
struct HostRecord {
    was_accepted: bool,
    unanswered: u32,
    refusal: Option<Refusal>,
}

/// What a machine made of a login.
pub(super) enum LoginOutcome {
    Accepted,
    Refused(String),
    Unanswered(String),
}

/// The right to log in. Dropping it admits the next login.
pub(super) struct LoginPermit(#[expect(dead_code, reason = "held until dropped")] [oneshot::Sender<()>; 2]);

/// `CORP\name` and `name@corp.example` count as one account, and a name without a domain as local to the host.
pub(super) fn account_name(user: &str, host: &str) -> String {
    let (user, host) = (user.to_lowercase(), host.to_lowercase());
    match (user.split_once('\\'), user.rsplit_once('@')) {
        (Some((".", name)), _) => format!("{host}\\{name}"),
        (Some((domain, name)), _) | (None, Some((name, domain))) => {
            format!("{}\\{name}", domain.split('.').next().unwrap_or(domain))
        }
        (None, None) => format!("{host}\\{user}"),
    }
}

impl Credential {
    pub(super) fn new(user: &str, secret: SecretDigest, host: &str) -> Self {
        Self { account: account_name(user, host), secret, host: host.to_lowercase() }
    }

    fn on_any_host(&self) -> (String, SecretDigest) {
        (self.account.clone(), self.secret)
    }
}

impl Accounts {
    /// Fails while logins with this credential must wait.
    pub(super) fn check(&self, credential: &Credential, now: Moment) -> Result<(), Refusal> {
        let tables = self.tables();
        let of_host = tables.hosts.get(credential).and_then(|record| record.refusal.as_ref());
        let mut refusals = tables.refusals.get(&credential.on_any_host()).into_iter().chain(of_host);
        refusals.find(|refusal| now < refusal.until).cloned().map_or(Ok(()), Err)
    }

    /// Waits for the logins that came earlier. Those to one machine queue up first, so that a machine that hangs delays
    /// the others by one lease at most.
    pub(super) async fn permit(&self, credential: &Credential, clock: Clock) -> Result<LoginPermit, Refusal> {
        let [of_machine, of_account] = [Some(credential.host.clone()), None]
            .map(|host| Arc::clone(self.tables().queues.entry((credential.account.clone(), host)).or_default()));
        let turns = [of_machine.enter(clock, MACHINE_LEASE).await, of_account.enter(clock, ACCOUNT_LEASE).await];
        self.check(credential, clock.now())?;
        Ok(LoginPermit(turns))
    }

    pub(super) fn record(&self, credential: &Credential, outcome: LoginOutcome, now: Moment) {
        let Tables { refusals, hosts, .. } = &mut *self.tables();
        let record = hosts.entry(credential.clone()).or_default();
        match outcome {
            LoginOutcome::Accepted => {
                *record = HostRecord { was_accepted: true, ..HostRecord::default() };
                refusals.remove(&credential.on_any_host());
            }
            LoginOutcome::Refused(reason) => {
                record.was_accepted = false;
                let refusal = Refusal::after(refusals.get(&credential.on_any_host()), reason, now);
                refusals.insert(credential.on_any_host(), refusal);
            }
            // The network is the likely cause if the same credential has worked there.
            LoginOutcome::Unanswered(_) if record.was_accepted => {}
            LoginOutcome::Unanswered(reason) => {
                record.unanswered += 1;
                if record.unanswered >= MAX_UNANSWERED {
                    record.refusal = Some(Refusal::after(record.refusal.as_ref(), reason, now));
                }
            }
        }
    }

    /// Permits one more attempt for each refused credential.
    pub(crate) fn forget_refusals(&self) {
        let Tables { refusals, hosts, .. } = &mut *self.tables();
        refusals.clear();
        hosts.values_mut().for_each(|record| record.refusal = None);
    }

    fn tables(&self) -> MutexGuard<'_, Tables> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Refusal {
    fn after(earlier: Option<&Self>, reason: String, now: Moment) -> Self {
        let last = earlier.map_or(Duration::ZERO, |earlier| earlier.wait);
        let wait = WAITS.into_iter().find(|wait| *wait > last).unwrap_or(last);
        Self { reason, wait, until: now + wait }
    }
}

/// Admits one caller at a time, in order of arrival. Holds the end signal and the lease of the latest caller.
#[derive(Debug, Default)]
struct LoginQueue(tokio::sync::Mutex<Option<(oneshot::Receiver<()>, Moment)>>);

impl LoginQueue {
    /// The next caller enters when the result is dropped, or after `lease`. Cancel safe.
    async fn enter(&self, clock: Clock, lease: Duration) -> oneshot::Sender<()> {
        let mut last = self.0.lock().await;
        if let Some((ended, until)) = &mut *last {
            tokio::select! {
                _ = ended => {}
                () = clock.sleep_until(*until) => {}
            }
        }
        let (turn, ended) = oneshot::channel();
        *last = Some((ended, clock.now() + lease));
        turn
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn credential(user: &str, secret: u8, host: &str) -> Credential {
        Credential::new(user, [secret; 32], host)
    }

    fn minute(number: u64) -> Moment {
        Moment::from_start(Duration::from_mins(number))
    }

    #[test]
    fn a_refusal_stops_one_account_with_one_secret_on_all_machines() {
        let accounts = Accounts::default();
        for user in [r"CORP\bridge", "local"] {
            accounts.record(&credential(user, 1, "win01"), LoginOutcome::Refused(String::new()), minute(0));
        }
        for (user, secret, host, waits) in [
            ("Bridge@corp.example", 1, "win02", true),
            (r".\local", 1, "WIN01", true),
            (r"CORP\bridge", 2, "win01", false),
            (r"SHOP\bridge", 1, "win01", false),
            ("local", 1, "win02", false),
        ] {
            assert_eq!(accounts.check(&credential(user, secret, host), minute(14)).is_err(), waits, "{user} {host}");
        }
        accounts.forget_refusals();
        assert_eq!(accounts.check(&credential("local", 1, "win01"), minute(14)), Ok(()));
    }

    /// With a constant wait of 15 minutes, a policy of 5 failures and a reset after 30 minutes locks the account.
    #[test]
    fn the_wait_grows_beyond_the_reset_time_of_a_lockout_policy() {
        let (accounts, credential) = (Accounts::default(), credential("a", 1, "win01"));
        let is_attempt = |now: &u64| {
            let is_permitted = accounts.check(&credential, minute(*now)).is_ok();
            is_permitted
                .then(|| accounts.record(&credential, LoginOutcome::Refused(String::new()), minute(*now)))
                .is_some()
        };
        assert_eq!((0..600).filter(is_attempt).collect::<Vec<_>>(), [0, 15, 75, 315, 555]);
    }

    #[test]
    fn unanswered_logins_stop_one_machine_unless_it_has_accepted_the_credential() {
        let accounts = Accounts::default();
        let [new, known] = ["win01", "win02"].map(|host| credential(r"CORP\a", 1, host));
        accounts.record(&known, LoginOutcome::Accepted, minute(0));
        for is_waiting in [false, true] {
            for credential in [&new, &known] {
                accounts.record(credential, LoginOutcome::Unanswered(String::new()), minute(0));
            }
            assert_eq!([&new, &known].map(|it| accounts.check(it, minute(1)).is_err()), [is_waiting, false]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_login_waits_for_the_result_of_the_one_before() {
        let (accounts, clock, credential) = (Accounts::default(), Clock::start(), credential("a", 1, "win01"));
        let first = accounts.permit(&credential, clock).await.unwrap();
        let mut second = Box::pin(accounts.permit(&credential, clock));
        assert!(second.as_mut().now_or_never().is_none());
        accounts.record(&credential, LoginOutcome::Refused(String::new()), clock.now());
        drop(first);
        assert!(second.await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_machine_that_hangs_delays_other_machines_by_one_lease() {
        let (accounts, clock) = (Accounts::default(), Clock::start());
        for _ in 0..100 {
            let accounts = accounts.clone();
            tokio::spawn(async move {
                let _permit = accounts.permit(&credential(r"CORP\a", 1, "hangs"), clock).await;
                std::future::pending::<()>().await;
            });
        }
        clock.sleep(Duration::from_secs(1)).await;
        accounts.permit(&credential(r"CORP\a", 1, "works"), clock).await.unwrap();
        assert_eq!(clock.now().since_start(), ACCOUNT_LEASE);
    }
}
