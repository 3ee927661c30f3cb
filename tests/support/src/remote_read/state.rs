//! What the server's threads and its handle share.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use super::{Access, Call, CallKind, Dialect, Fault, LoginRefusal, Queues, Rights, Violation};

/// `ERROR_ACCESS_DENIED`, as the code of a fault.
pub(super) const ACCESS_DENIED: u32 = 5;

pub(super) struct Shared {
    state: Mutex<State>,
    /// Wakes the calls that wait for a message.
    pub(super) changed: Condvar,
    pub(super) rpc_port: u16,
}

pub(super) struct State {
    pub(super) queues: Queues,
    /// By queue and account, in lower case. Without an entry an account has all rights.
    pub(super) rights: BTreeMap<(String, String), Rights>,
    /// By account, in lower case.
    pub(super) passwords: BTreeMap<String, String>,
    pub(super) allows_anonymous: bool,
    pub(super) dialect: Dialect,
    pub(super) mapper: Mapper,
    pub(super) delay: Duration,
    pub(super) faults: Vec<(CallKind, Fault)>,
    pub(super) logins: Logins,
    pub(super) log: VecDeque<Call>,
    pub(super) log_limit: usize,
    pub(super) violations: Vec<Violation>,
    pub(super) connections: u64,
    pub(super) open_connections: usize,
}

pub(super) struct Mapper {
    pub(super) is_registered: bool,
    pub(super) demands_login: bool,
}

pub(super) struct Logins {
    pub(super) refusal: LoginRefusal,
    pub(super) scripted_refusals: VecDeque<LoginRefusal>,
    pub(super) succeeded: u64,
    pub(super) failed: u64,
    pub(super) in_progress: usize,
    pub(super) most_at_once: usize,
}

impl Shared {
    pub(super) fn new(rpc_port: u16) -> Self {
        let logins = Logins {
            refusal: LoginRefusal::Fault(ACCESS_DENIED),
            scripted_refusals: VecDeque::new(),
            succeeded: 0,
            failed: 0,
            in_progress: 0,
            most_at_once: 0,
        };
        let state = State {
            queues: Queues::new(),
            rights: BTreeMap::new(),
            passwords: BTreeMap::new(),
            allows_anonymous: false,
            dialect: Dialect::default(),
            mapper: Mapper { is_registered: true, demands_login: false },
            delay: Duration::ZERO,
            faults: Vec::new(),
            logins,
            log: VecDeque::new(),
            log_limit: 100_000,
            violations: Vec::new(),
            connections: 0,
            open_connections: 0,
        };
        Self { state: Mutex::new(state), changed: Condvar::new(), rpc_port }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes a change after which a waiting call may find a message.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut self.lock());
        self.changed.notify_all();
        result
    }
}

impl State {
    /// Finds the account and its password. A name without a domain, on either side, matches any domain.
    pub(super) fn account(&self, user: &str, domain: &str) -> Option<(String, String)> {
        let (user, domain) = (user.to_lowercase(), domain.to_lowercase());
        let names = [format!("{domain}\\{user}"), format!("{user}@{domain}"), user.clone()];
        let in_any_domain = |account: &str| domain.is_empty() && account.split('\\').nth(1) == Some(&user);
        let found = self.passwords.iter().find(|(account, _)| names.contains(account) || in_any_domain(account));
        found.map(|(account, password)| (account.clone(), password.clone()))
    }

    pub(super) fn permits(&self, queue: &str, account: &str, access: Access) -> bool {
        match self.rights.get(&(queue.to_lowercase(), account.to_owned())) {
            None | Some(Rights::PeekAndReceive) => true,
            Some(Rights::Peek) => access == Access::Peek,
            Some(Rights::None) => false,
        }
    }

    /// Removes the next fault for this kind of call, if it is one that `applies`.
    pub(super) fn take_fault(&mut self, kind: CallKind, applies: impl Fn(Fault) -> bool) -> Option<Fault> {
        let index = self.faults.iter().position(|(scripted, _)| *scripted == kind)?;
        applies(self.faults[index].1).then(|| self.faults.remove(index).1)
    }

    pub(super) fn record(&mut self, call: Call) {
        self.log.push_back(call);
        self.log.drain(..self.log.len().saturating_sub(self.log_limit));
    }
}

pub(super) fn now() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap()
}
