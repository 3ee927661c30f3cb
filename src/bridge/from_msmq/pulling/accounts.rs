//! Keeps wrong credentials from locking an account.
//!
//! Windows counts failed logins, and many routes may share an account. Therefore they log in one at a time, and after a
//! refusal none of them tries the same password or key again for a long time.
//!
//! A single machine can also refuse correct credentials, for example if it has lost its trust in the domain. Once another
//! machine has accepted them, such refusals stop only the machine that gave them.

mod login_queue;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use connector_api::Fault;
use msmq::Moment;
use msmq::net::Clock;
use parking_lot::Mutex;

use self::login_queue::{LoginQueue, Turn};

/// The waits after consecutive refusals. They grow because Windows resets its count only after a time without failures,
/// which is often 30 minutes.
const WAITS: [Duration; 3] = [Duration::from_mins(15), Duration::from_hours(1), Duration::from_hours(4)];
/// Other machines may try this much earlier than the one that refused, so that their result decides.
const HEAD_START: Duration = Duration::from_secs(30);
/// A server may close the connection instead of refusing. This many unanswered logins in a row count as a refusal, and one
/// more if the credentials have worked, because the network is then the likely cause.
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
    histories: HashMap<(String, SecretDigest), History>,
}

type SecretDigest = [u8; 32];

/// An account with one password or keytab, for one host.
#[derive(Clone, Debug)]
pub(super) struct Credential {
    account: String,
    secret: SecretDigest,
    host: String,
}

/// A refused login, which stops further attempts for a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Refusal {
    pub(super) fault: Fault,
    pub(super) wait: Duration,
    until: Moment,
}

/// The logins with one account and secret.
#[derive(Debug, Default)]
struct History {
    hosts: HashMap<String, HostHistory>,
    /// Stops the logins to all hosts.
    refusal: Option<Refusal>,
    /// Whether a host that has accepted the credentials before may try them once in spite of `refusal`.
    may_recheck: bool,
    unanswered: u32,
}

#[derive(Debug, Default)]
struct HostHistory {
    has_accepted: bool,
    refusal: Option<Refusal>,
    /// Whether another host has accepted the credentials after this one refused them.
    is_at_fault: bool,
}

/// What a machine made of a login.
pub(super) enum LoginOutcome {
    Accepted,
    Refused(Fault),
    Unanswered(Fault),
}

/// The right to log in. Dropping it admits the next login.
pub(super) struct LoginPermit(#[expect(dead_code, reason = "held until dropped")] [Turn; 2]);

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
}

impl Accounts {
    /// Fails while logins with this credential must wait.
    pub(super) fn check(&self, credential: &Credential, now: Moment) -> Result<(), Refusal> {
        self.with_history(credential, |history| history.check(&credential.host, now))
    }

    /// Waits for the logins that came earlier. Those to one machine queue up first, so that a machine that hangs delays
    /// the others by one lease at most.
    pub(super) async fn permit(&self, credential: &Credential, clock: Clock) -> Result<LoginPermit, Refusal> {
        let [of_machine, of_account] = [Some(credential.host.clone()), None]
            .map(|host| Arc::clone(self.0.lock().queues.entry((credential.account.clone(), host)).or_default()));
        // Until the credentials have worked, slow refusals could add up, so only two logins may be open.
        let leases = || {
            let leases: &[_] = &[ACCOUNT_LEASE, MACHINE_LEASE];
            if self.with_history(credential, |history| history.has_worked()) { &leases[..1] } else { leases }
        };
        let turns = [of_machine.enter(clock, || &[MACHINE_LEASE]).await, of_account.enter(clock, leases).await];
        self.check(credential, clock.now())?;
        Ok(LoginPermit(turns))
    }

    pub(super) fn record(&self, credential: &Credential, outcome: LoginOutcome, now: Moment) {
        self.with_history(credential, |history| match outcome {
            LoginOutcome::Accepted => history.accepted(&credential.host),
            LoginOutcome::Refused(fault) => history.refused(&credential.host, fault, now),
            LoginOutcome::Unanswered(fault) => {
                history.unanswered += 1;
                if history.unanswered >= MAX_UNANSWERED + u32::from(history.has_worked()) {
                    history.refused(&credential.host, fault, now);
                }
            }
        });
    }

    /// Permits one more attempt for each refused credential.
    pub(crate) fn forget_refusals(&self) {
        for history in self.0.lock().histories.values_mut() {
            history.refusal = None;
            for host in history.hosts.values_mut() {
                host.refusal = None;
            }
        }
    }

    fn with_history<T>(&self, credential: &Credential, work: impl FnOnce(&mut History) -> T) -> T {
        work(self.0.lock().histories.entry((credential.account.clone(), credential.secret)).or_default())
    }
}

impl History {
    fn has_worked(&self) -> bool {
        self.hosts.values().any(|host| host.has_accepted)
    }

    fn check(&self, host: &str, now: Moment) -> Result<(), Refusal> {
        let host = self.hosts.get(host);
        let is_exempt = self.may_recheck && host.is_some_and(|host| host.has_accepted);
        let refusals = [host.and_then(|host| host.refusal.as_ref()), self.refusal.as_ref().filter(|_| !is_exempt)];
        refusals.into_iter().flatten().find(|refusal| now < refusal.until).cloned().map_or(Ok(()), Err)
    }

    fn accepted(&mut self, host: &str) {
        (self.refusal, self.unanswered) = (None, 0);
        for other in self.hosts.values_mut() {
            other.is_at_fault |= other.refusal.is_some();
        }
        self.hosts.insert(host.to_owned(), HostHistory { has_accepted: true, ..HostHistory::default() });
    }

    fn refused(&mut self, host: &str, fault: Fault, now: Moment) {
        let host = self.hosts.entry(host.to_owned()).or_default();
        host.has_accepted = false;
        if host.is_at_fault {
            host.refusal = Some(Refusal::after(host.refusal.as_ref(), fault, now));
            return;
        }
        self.may_recheck = self.refusal.is_none();
        // A login that was open during an earlier refusal does not prolong the wait.
        let running = self.refusal.take_if(|refusal| now < refusal.until);
        let refusal = running.unwrap_or_else(|| {
            let refusal = Refusal::after(self.refusal.as_ref(), fault, now);
            Refusal { until: now + refusal.wait.saturating_sub(HEAD_START), ..refusal }
        });
        host.refusal = Some(Refusal { until: refusal.until + HEAD_START, ..refusal.clone() });
        self.refusal = Some(refusal);
    }
}

impl Refusal {
    fn after(earlier: Option<&Self>, fault: Fault, now: Moment) -> Self {
        let last = earlier.map_or(Duration::ZERO, |earlier| earlier.wait);
        let wait = WAITS.into_iter().find(|wait| *wait > last).unwrap_or(last);
        Self { fault, wait, until: now + wait }
    }
}
