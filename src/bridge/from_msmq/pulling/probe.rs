//! Looks into queues on Windows without taking a message, for `check --online`, `queue peek --remote` and
//! `route rehearse`.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use msmq::net::{Clock, QueueBrowser, RemoteError, RemoteErrorKind, RemoteLogin, RemoteTrace};
use msmq::remote::{RemoteMessage, SecurityError};
use msmq::wire::Guid;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedMutexGuard};

use super::accounts::account_name;
use super::login::{ContextResult, UnguardedLogin, explain, remote_machine};
use crate::bridge::services::pulled::PulledPacket;
use crate::config::main_file::machines::{MachineConfig, MachineLogin, PullSource};
use crate::text::span;

/// Somebody waits for the result, so a longer `call_timeout` does not apply.
const MAX_CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether a login with an account has failed. It is locked during each login.
type HasFailed = tokio::sync::Mutex<bool>;

/// Peeks into queues. Logins with one account take turns, and end with the first that fails, so that a wrong password
/// counts only once against the account.
pub(crate) struct QueueProbe {
    client: Guid,
    connect_timeout: Duration,
    clock: Clock,
    accounts: Mutex<HashMap<String, Arc<HasFailed>>>,
}

/// Why a queue was not looked into.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProbeError {
    /// MS-MQDMPR 3.1.7.1.5 permits peeking beside an exclusive reader, but MS-MQRR 3.1.4.2 promises it the only handle.
    #[error("another reader, such as a running bridge, has the queue open exclusively, and Windows lets no one peek")]
    InUse,
    #[error("skipped, because a login with the same account has failed, and further attempts could lock it")]
    Skipped,
    /// The machine's other queues would fail too.
    #[error("{0}")]
    Machine(String),
    #[error("{0}")]
    Queue(String),
}

impl QueueProbe {
    /// `client` is the GUID of this queue manager.
    pub(crate) fn new(client: Guid, connect_timeout: Duration, clock: Clock) -> Self {
        Self { client, connect_timeout, clock, accounts: Mutex::default() }
    }

    /// Returns the first message that no reader has locked, or `None` if there is none.
    pub(crate) async fn peek(
        &self,
        source: &PullSource,
        trace: &RemoteTrace,
    ) -> Result<Option<PulledPacket>, ProbeError> {
        let mut queue = self.browse(source, trace).await?;
        let first = queue.browser.first_message().await;
        let first = queue.pulled(first);
        queue.close().await;
        first
    }

    /// Opens a queue to look at all its messages. `trace` records the steps.
    pub(crate) async fn browse<'a>(
        &self,
        source: &'a PullSource,
        trace: &RemoteTrace,
    ) -> Result<BrowsedQueue<'a>, ProbeError> {
        let login = LoginInTurn {
            login: UnguardedLogin { machine: &source.machine, clock: self.clock },
            account: self.account_of(&source.machine),
            turn: tokio::sync::Mutex::default(),
            has_begun: Notify::new(),
        };
        // The protocol allows minutes for opening a queue. The time spent waiting for other logins does not count.
        let call_timeout = source.machine.call_timeout.min(MAX_CALL_TIMEOUT);
        let limit = self.connect_timeout + 2 * call_timeout;
        let overdue = async {
            login.has_begun.notified().await;
            self.clock.sleep(limit).await;
        };
        let machine = remote_machine(&source.machine, self.connect_timeout)
            .with_call_timeout(call_timeout)
            .with_trace(trace.clone());
        let opened = tokio::select! {
            opened = QueueBrowser::open(&machine, &login, &source.queue, self.client) => Some(opened),
            () = overdue => None,
        };
        let may_have_counted = |opened: &Result<_, RemoteError>| {
            let kind = opened.as_ref().err().map(RemoteError::kind);
            matches!(kind, Some(RemoteErrorKind::LoginRefused | RemoteErrorKind::LoginUnanswered))
        };
        if let Some(mut has_failed) = login.turn.into_inner() {
            if *has_failed {
                return Err(ProbeError::Skipped);
            }
            *has_failed = opened.as_ref().is_none_or(may_have_counted);
        }
        let host = &source.machine.host;
        let silent = || ProbeError::Machine(format!("{host} did not open the queue in {}", span(limit.as_secs())));
        let browser = opened.ok_or_else(silent)?.map_err(|error| ProbeError::of(&error, source))?;
        Ok(BrowsedQueue { browser, source })
    }

    fn account_of(&self, machine: &MachineConfig) -> Option<Arc<HasFailed>> {
        let (MachineLogin::Ntlm { account, .. } | MachineLogin::Kerberos { account, .. }) = &machine.login else {
            return None;
        };
        let mut accounts = self.accounts.lock();
        Some(Arc::clone(accounts.entry(account_name(&account.0, &machine.host)).or_default()))
    }
}

/// A queue on Windows that is open for peeking.
pub(crate) struct BrowsedQueue<'a> {
    browser: QueueBrowser,
    source: &'a PullSource,
}

impl BrowsedQueue<'_> {
    /// Returns the next message, or `None` at the end of the queue.
    pub(crate) async fn next(&mut self) -> Result<Option<PulledPacket>, ProbeError> {
        let next = self.browser.next_message().await;
        self.pulled(next)
    }

    pub(crate) async fn close(self) {
        // If this fails, the handle ends with the connection.
        let _ = self.browser.close().await;
    }

    fn pulled(&self, peeked: Result<Option<RemoteMessage>, RemoteError>) -> Result<Option<PulledPacket>, ProbeError> {
        let message = peeked.map_err(|error| ProbeError::of(&error, self.source))?;
        Ok(message.map(|RemoteMessage { packet, lookup_id, arrived, .. }| PulledPacket {
            origin: self.source.origin(),
            lookup_id,
            arrived,
            packet,
        }))
    }
}

impl ProbeError {
    fn of(error: &RemoteError, source: &PullSource) -> Self {
        use RemoteErrorKind as Kind;
        match error.kind() {
            Kind::SharingViolation => Self::InUse,
            Kind::Unreachable | Kind::NotRunning | Kind::LoginUnavailable => {
                Self::Machine(explain(error, source).reveal().reason.clone())
            }
            _ => Self::Queue(explain(error, source).reveal().reason.clone()),
        }
    }
}

/// Takes the account's turn only once the machine has accepted the connection, so that an unreachable machine delays no
/// other.
struct LoginInTurn<'a> {
    login: UnguardedLogin<'a>,
    /// `None` for an anonymous login.
    account: Option<Arc<HasFailed>>,
    turn: tokio::sync::Mutex<Option<OwnedMutexGuard<bool>>>,
    has_begun: Notify,
}

impl RemoteLogin for LoginInTurn<'_> {
    fn context(&self) -> ContextResult<'_> {
        Box::pin(async {
            let mut turn = self.turn.lock().await;
            // The endpoint mapper may have needed a login before.
            if let (None, Some(account)) = (&*turn, &self.account) {
                *turn = Some(Arc::clone(account).lock_owned().await);
            }
            if turn.as_deref() == Some(&true) {
                return Err(SecurityError::Unavailable(ProbeError::Skipped.to_string()));
            }
            self.has_begun.notify_one();
            self.login.context().await
        })
    }
}
