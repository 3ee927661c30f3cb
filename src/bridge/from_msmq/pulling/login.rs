//! Opens a queue on Windows with its machine's credentials.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use connector_api::{Fault, FaultKind};
use futures_util::future::BoxFuture;
use msmq::net::{Anonymous, Clock, RemoteError, RemoteErrorKind, RemoteLogin, RemoteMachine, RemoteQueue};
use msmq::remote::{Access, Ntlm, SecurityContext, SecurityError};
use msmq::wire::{Guid, QueuePath, QueueSuffix};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

use super::accounts::{Accounts, Credential, LoginOutcome, LoginPermit, Refusal};
use crate::config::Password;
use crate::config::main_file::machines::{MAPPER_PORT, MachineConfig, MachineLogin, PullSource};
use crate::config::names::queue_name::is_journal;
use crate::config::reading::files::{MAX_FILE_SIZE, read_any};
use crate::features::kerberos;
use crate::text::span;

/// The computer name that Windows logs for the bridge's NTLM logins.
const WORKSTATION: &str = "MQBRIDGE";

/// The fault with which Windows refuses a wrong password, but also a client that it does not admit.
const ERROR_ACCESS_DENIED: u32 = 5;

/// How many routes read their password file or keytab at once. Each takes a thread.
const FILE_READERS: usize = 2;

/// Opens queues for the routes of one bridge. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct QueueOpener {
    pub(crate) accounts: Accounts,
    file_readers: Arc<Semaphore>,
    /// The GUID of this queue manager.
    client: Guid,
    connect_timeout: Duration,
    clock: Clock,
}

/// Why a queue was not opened.
#[derive(Debug)]
pub(super) enum OpenError {
    Remote(RemoteError),
    /// The password file or keytab cannot be read.
    Secret(SecurityError),
    /// This or an earlier login was refused.
    Refused(Refusal),
}

impl QueueOpener {
    pub(crate) fn new(client: Guid, connect_timeout: Duration, clock: Clock) -> Self {
        Self {
            accounts: Accounts::default(),
            file_readers: Arc::new(Semaphore::new(FILE_READERS)),
            client,
            connect_timeout,
            clock,
        }
    }

    /// Opens the queue for receiving, unless the login could lock the account.
    pub(super) async fn open(&self, source: &PullSource) -> Result<RemoteQueue, OpenError> {
        let access = if source.exclusive { Access::ReceiveExclusive } else { Access::Receive };
        let machine = remote_machine(&source.machine, self.connect_timeout);
        let login = {
            let _permit = self.file_readers.acquire().await;
            Login::read(&source.machine, self.clock).await
        };
        let Some(login) = login.map_err(OpenError::Secret)? else {
            let opened = RemoteQueue::open(&machine, &Anonymous, &source.queue, access, self.client).await;
            return opened.map_err(OpenError::Remote);
        };
        let credential = &login.credential;
        self.accounts.check(credential, self.clock.now()).map_err(OpenError::Refused)?;
        let guarded = GuardedLogin {
            login: &login,
            accounts: &self.accounts,
            permit: Mutex::default(),
            has_ticket: false.into(),
        };
        let opened = RemoteQueue::open(&machine, &guarded, &source.queue, access, self.client).await;
        // Recorded before the permit is dropped, so that the next login sees it.
        let error = opened.as_ref().err().filter(|_| !guarded.has_ticket.load(Ordering::Relaxed));
        if let Some(outcome) = outcome_of(error, source) {
            self.accounts.record(credential, outcome, self.clock.now());
        }
        opened.map_err(|error| match self.accounts.check(credential, self.clock.now()) {
            Ok(()) => OpenError::Remote(error),
            Err(refusal) => OpenError::Refused(refusal),
        })
    }
}

pub(super) fn remote_machine(machine: &MachineConfig, connect_timeout: Duration) -> RemoteMachine {
    RemoteMachine::new(&machine.host)
        .with_port(machine.port)
        .with_mapper_port(machine.mapper_port)
        .with_connect_timeout(connect_timeout)
        .with_call_timeout(machine.call_timeout)
}

/// Returns what an attempt shows about the credentials, if anything.
fn outcome_of(error: Option<&RemoteError>, source: &PullSource) -> Option<LoginOutcome> {
    let Some(error) = error else { return Some(LoginOutcome::Accepted) };
    match error.kind() {
        RemoteErrorKind::LoginRefused => Some(LoginOutcome::Refused(explain(error, source))),
        RemoteErrorKind::LoginUnanswered => Some(LoginOutcome::Unanswered(explain(error, source))),
        RemoteErrorKind::AccessDenied | RemoteErrorKind::QueueNotFound | RemoteErrorKind::SharingViolation => {
            Some(LoginOutcome::Accepted)
        }
        _ => None,
    }
}

/// Returns the fault behind an error.
pub(super) fn explain(error: &RemoteError, source: &PullSource) -> Fault {
    let MachineConfig { name, host, port, mapper_port, .. } = &source.machine;
    let (cause, remedy) = match error.kind() {
        RemoteErrorKind::LoginRefused => {
            ("refuses the login", format!("correct the user and password in [machines.{name}]"))
        }
        RemoteErrorKind::LoginUnanswered => {
            ("does not answer the login", format!("check the login and the ports in [machines.{name}]"))
        }
        RemoteErrorKind::AccessDenied => {
            ("denies access to the queue", "grant the account Receive Message and Peek Message".to_owned())
        }
        RemoteErrorKind::NotRunning => ("does not run Message Queuing", "start that service".to_owned()),
        RemoteErrorKind::Unreachable => {
            let ports = port.map_or_else(
                || format!("{mapper_port} and the RPC port of Message Queuing, usually 2103 or 2105"),
                |it| it.to_string(),
            );
            ("can't be reached", format!("check the machine and its firewall, for TCP port {ports}"))
        }
        RemoteErrorKind::QueueNotFound => ("does not have the queue", "create it, or correct from.queue".to_owned()),
        kind => {
            let remedy = match kind {
                RemoteErrorKind::LoginUnavailable => format!("correct the login in [machines.{name}]"),
                _ => "check the machine and its Message Queuing service".to_owned(),
            };
            return Fault::new(FaultKind::Other, error.to_string(), remedy).because(in_detail(error, source));
        }
    };
    Fault::new(FaultKind::Other, format!("{host} {cause}"), remedy).because(in_detail(error, source))
}

/// Describes an error with all that is worth checking.
fn in_detail(error: &RemoteError, source: &PullSource) -> String {
    let PullSource { machine, queue, .. } = source;
    let user = match &machine.login {
        MachineLogin::None => "ANONYMOUS LOGON",
        MachineLogin::Ntlm { account, .. } | MachineLogin::Kerberos { account, .. } => &account.0,
    };
    let name = &machine.name;
    let has_other_ports = machine.port.is_some() || machine.mapper_port != MAPPER_PORT;
    let ports = if has_other_ports { format!("; check the ports in [machines.{name}]") } else { String::new() };
    match error.kind() {
        RemoteErrorKind::LoginRefused if error.status().is_some_and(|status| status.code() == ERROR_ACCESS_DENIED) => {
            format!("{error}; the account is {user}, in [machines.{name}]; {}", other_logins(&machine.login))
        }
        RemoteErrorKind::LoginRefused => format!("{error}; the account is {user}, in [machines.{name}]"),
        RemoteErrorKind::LoginUnanswered => format!("{error}; check the credentials of {user}{ports}"),
        RemoteErrorKind::Unreachable => format!("{error}; check the machine and its firewall{ports}"),
        RemoteErrorKind::NotRunning | RemoteErrorKind::LoginUnavailable | RemoteErrorKind::Protocol => {
            format!("{error}{ports}")
        }
        RemoteErrorKind::AccessDenied => {
            let of_journal = if is_journal(&queue.queue) { ", which needs Receive Journal Message" } else { "" };
            format!(
                "{error}; check the rights of {user} on {}{of_journal}; {}",
                queue.queue,
                other_logins(&machine.login)
            )
        }
        RemoteErrorKind::QueueNotFound => format!(
            "{error}; check the name {0}\\{1}{2}; if {0} is an alias or a translated address, Windows may not know itself by \
             it, so write the whole name with its computer name in from.queue: 'DIRECT=OS:COMPUTER\\{1}'",
            queue.address,
            queue.queue,
            match &queue.queue {
                QueuePath::Private { suffix: Some(QueueSuffix::SubQueue(_)), .. } =>
                    ", which is a sub-queue and not ;journal",
                QueuePath::Public { .. } => ", which is a public queue because it does not begin with private$\\",
                _ => "",
            }
        ),
        _ => error.to_string(),
    }
}

/// Returns what to try if Windows denies access although account and rights are correct.
const fn other_logins(login: &MachineLogin) -> &'static str {
    match login {
        MachineLogin::None => {
            "Windows admits anonymous readers mainly in workgroup mode, so otherwise try login = \"ntlm\" or \"kerberos\""
        }
        MachineLogin::Ntlm { .. } => {
            "Message Queuing in workgroup mode may treat every reader as ANONYMOUS LOGON, so also try login = \"none\", or \
             \"kerberos\" in a domain"
        }
        MachineLogin::Kerberos { .. } => {
            "Message Queuing in workgroup mode may treat every reader as ANONYMOUS LOGON, so also try login = \"ntlm\" or \
             \"none\""
        }
    }
}

impl OpenError {
    pub(super) fn explain(&self, source: &PullSource) -> Fault {
        match self {
            Self::Remote(error) => explain(error, source),
            Self::Secret(error) => Fault::new(FaultKind::Other, error.to_string(), "correct the file").because(error),
            Self::Refused(Refusal { fault, wait, .. }) => fault.clone().edit(|it| {
                it.reason = format!(
                    "{}; to keep the account from being locked, the next attempt is after {}, a reload or a change of \
                     the password file or keytab",
                    it.reason,
                    span(wait.as_secs())
                );
            }),
        }
    }
}

/// A machine's credentials as they are on disk now.
struct Login {
    user: String,
    host: String,
    secret: Secret,
    credential: Credential,
    clock: Clock,
}

enum Secret {
    Password(Password),
    Keytab(PathBuf),
}

impl Login {
    /// Returns `None` for an anonymous login.
    async fn read(machine: &MachineConfig, clock: Clock) -> Result<Option<Self>, SecurityError> {
        let (login, host) = (machine.login.clone(), machine.host.clone());
        blocking(move || {
            let (account, digest, secret) = match login {
                MachineLogin::None => return Ok(None),
                MachineLogin::Ntlm { account, password } => {
                    let password = password.read().map_err(SecurityError::Unavailable)?;
                    (account, Sha256::digest(password.expose()), Secret::Password(password))
                }
                MachineLogin::Kerberos { account, keytab } => {
                    let unreadable = |error| SecurityError::Unavailable(format!("{}: {error}", keytab.display()));
                    let keys = Zeroizing::new(read_any(&keytab, MAX_FILE_SIZE).map_err(unreadable)?);
                    (account, Sha256::digest(&*keys), Secret::Keytab(keytab))
                }
            };
            let credential = Credential::new(&account.0, digest.into(), &host);
            Ok(Some(Self { user: account.0, host, secret, credential, clock }))
        })
        .await
    }

    async fn context(&self) -> Result<Box<dyn SecurityContext>, SecurityError> {
        match &self.secret {
            Secret::Password(password) => {
                let now = self.clock.since_epoch();
                Ok(Box::new(Ntlm::new(&self.user, password.expose(), WORKSTATION, &self.host, rand::random(), now)))
            }
            Secret::Keytab(keytab) => {
                let (user, keytab, host) = (self.user.clone(), keytab.clone(), self.host.clone());
                blocking(move || kerberos::login(&user, &keytab, &host)).await
            }
        }
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, SecurityError> + Send + 'static,
) -> Result<T, SecurityError> {
    tokio::task::spawn_blocking(work).await.map_err(|error| SecurityError::Unavailable(error.to_string()))?
}

pub(super) type ContextResult<'a> = BoxFuture<'a, Result<Option<Box<dyn SecurityContext>>, SecurityError>>;

pub(super) struct UnguardedLogin<'a> {
    pub(super) machine: &'a MachineConfig,
    pub(super) clock: Clock,
}

impl RemoteLogin for UnguardedLogin<'_> {
    fn context(&self) -> ContextResult<'_> {
        Box::pin(async {
            let Some(login) = Login::read(self.machine, self.clock).await? else { return Ok(None) };
            login.context().await.map(Some)
        })
    }
}

/// Takes its permit only once the machine has accepted the connection, so that an unreachable machine delays no other.
struct GuardedLogin<'a> {
    login: &'a Login,
    accounts: &'a Accounts,
    permit: Mutex<Option<LoginPermit>>,
    /// Whether a KDC has accepted the key. Nothing that the machine then says counts against the account.
    has_ticket: AtomicBool,
}

impl GuardedLogin<'_> {
    fn keep(&self, permit: Option<LoginPermit>) {
        *self.permit.lock() = permit;
    }
}

impl RemoteLogin for GuardedLogin<'_> {
    fn context(&self) -> ContextResult<'_> {
        Box::pin(async {
            // The endpoint mapper may have needed a login before.
            self.keep(None);
            let permit = self.accounts.permit(&self.login.credential, self.login.clock).await;
            self.keep(Some(
                permit.map_err(|refusal| SecurityError::Unavailable(refusal.fault.redacted().reason.clone()))?,
            ));
            let context = self.login.context().await;
            self.has_ticket.store(context.is_ok() && matches!(self.login.secret, Secret::Keytab(_)), Ordering::Relaxed);
            context.map(Some)
        })
    }
}
