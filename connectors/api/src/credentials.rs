//! Credentials that can be rotated while a connector runs.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{Mutex, watch};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::{BrokerUri, Fault, FaultKind, Secret, reconnect};

/// Timeout for reading the credentials; a file on a network volume may block indefinitely.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// A broker's addresses and the secrets to log in with.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Credentials {
    /// Tried in turn. Each may contain a login.
    pub uris: Vec<BrokerUri>,
    /// The password of a user that is configured outside the URIs.
    pub password: Option<Secret>,
}

impl Credentials {
    /// Creates credentials from URIs and an optional separate password.
    pub const fn new(uris: Vec<BrokerUri>, password: Option<Secret>) -> Self {
        Self { uris, password }
    }

    /// Returns the current URI for the same node and virtual host as `uri`, whose login may be outdated.
    pub fn uri_for(&self, uri: &BrokerUri) -> Option<&BrokerUri> {
        let peer = uri.to_string();
        self.uris.iter().find(|own| *own == uri).or_else(|| self.uris.iter().find(|own| own.to_string() == peer))
    }
}

/// Reads the latest credentials. May block. The error is logged, so it must not contain a secret.
pub type CredentialSource = Box<dyn Fn() -> Result<Credentials, String> + Send + Sync>;

const KEPT: &str = "the previous credentials stay in use";

/// Why the credentials could not be reloaded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReloadError {
    /// The [`CredentialSource`] reported this error.
    #[error("{KEPT}: {0}")]
    Source(String),
    /// The source returned no URI.
    #[error("{KEPT}: there is no URI")]
    NoUri,
    /// The source did not return in time.
    #[error("{KEPT}: reading took more than {READ_TIMEOUT:?}")]
    TimedOut,
    /// The source panicked, or the runtime is shutting down.
    #[error("{KEPT}: {0}")]
    Aborted(#[from] tokio::task::JoinError),
}

impl ReloadError {
    /// Adds this error to the fault of an attempt that has used the previous credentials.
    pub fn added_to(&self, fault: Fault) -> Fault {
        let is_refused = fault.kind() == FaultKind::Login;
        fault.edit(|it| {
            it.reason = format!("{}; {self}", it.reason);
            if is_refused {
                it.remedy = Some(format!("correct the file that holds the login, which the bridge cannot use; {self}"));
            }
        })
    }
}

/// The credentials that all connections of one connector share.
pub struct SharedCredentials {
    current: watch::Sender<Arc<Credentials>>,
    reloader: OnceLock<Arc<Mutex<CredentialReloader>>>,
}

struct CredentialReloader {
    source: CredentialSource,
    on_change: Box<dyn Fn() + Send + Sync>,
}

impl SharedCredentials {
    /// Creates credentials that stay fixed until a [source](Self::set_source) is set.
    pub fn new(initial: Credentials) -> Self {
        Self { current: watch::Sender::new(Arc::new(initial)), reloader: OnceLock::new() }
    }

    /// Sets where [`reload`](Self::reload) reads, and what it calls after a change. Only the first call has an effect.
    pub fn set_source(&self, source: CredentialSource, on_change: impl Fn() + Send + Sync + 'static) {
        self.reloader
            .get_or_init(|| Arc::new(Mutex::new(CredentialReloader { source, on_change: Box::new(on_change) })));
    }

    /// Returns the credentials for the next connection attempt.
    pub fn current(&self) -> Arc<Credentials> {
        Arc::clone(&self.current.borrow())
    }

    /// Reads the source again. After an error the credentials are unchanged. Cancel safe.
    pub async fn reload(&self) -> Result<(), ReloadError> {
        let Some(reloader) = self.reloader.get() else { return Ok(()) };
        let read = async {
            // The thread keeps the lock, so a blocked read occupies one thread however often it is retried.
            let (reloader, current) = (Arc::clone(reloader).lock_owned().await, self.current.clone());
            spawn_blocking(move || reloader.update(&current)).await?
        };
        timeout(READ_TIMEOUT, read).await.unwrap_or(Err(ReloadError::TimedOut))
    }

    /// Waits until a reload has removed the node of `uri`.
    pub async fn removed(&self, uri: &BrokerUri) {
        let mut changes = self.current.subscribe();
        // Waiting can't fail while `self` holds the sender.
        while changes.borrow_and_update().uri_for(uri).is_some() && changes.changed().await.is_ok() {}
    }

    /// A reload adds no attempt and shortens no delay, because brokers may lock an account after failed logins.
    /// `report` gets the number of each failed attempt, its fault, and whether that differs from the node's last one.
    ///
    /// From the second connection in a row that has not lasted, `failures` also selects another node to begin with.
    pub(crate) async fn connect<C, F: Future<Output = Result<C, Fault>>>(
        &self,
        failures: &mut u32,
        open: impl Fn(BrokerUri, Arc<Credentials>) -> F,
        mut report: impl FnMut(u32, Fault, bool),
    ) -> C {
        let (mut reported, mut number) = (Vec::new(), 0_u32);
        let first = failures.saturating_sub(1) as usize;
        loop {
            if *failures > 0 {
                sleep(reconnect::delay(*failures)).await;
            }
            let mut reload_error = if number > 0 { self.reload().await.err() } else { None };
            let credentials = self.current();
            let mut uris = credentials.uris.clone();
            uris.rotate_left(first.checked_rem(credentials.uris.len()).unwrap_or(0));
            reported.resize(uris.len(), None);
            let mut attempts = Vec::new();
            for (index, uri) in uris.iter().enumerate() {
                let (mut reload_error, credentials, open) = (reload_error.take(), &credentials, &open);
                attempts.push(async move {
                    if index > 0 {
                        reload_error = self.reload().await.err();
                        // Don't try an outdated password on the remaining nodes.
                        if self.current() != *credentials {
                            return Err(None);
                        }
                    }
                    open(uri.clone(), Arc::clone(credentials)).await.map_err(|fault| match reload_error {
                        Some(error) => Some(error.added_to(fault)),
                        None => Some(fault),
                    })
                });
            }
            let mut note = |index: usize, fault: Fault| {
                number = number.saturating_add(1);
                let last = reported.get_mut(index).and_then(|last| last.replace(fault.clone()));
                let is_news = last.as_ref() != Some(&fault);
                report(number, fault, is_news);
            };
            let mut ended = Vec::new();
            let on_failure = |index, fault: Option<Fault>| {
                ended.push(index);
                if let Some(fault) = fault {
                    note(index, fault);
                }
            };
            if let Some((connected, connection)) = reconnect::first_to_connect(attempts, on_failure).await {
                for (index, uri) in uris.iter().enumerate().take(connected).filter(|it| !ended.contains(&it.0)) {
                    note(index, too_slow(uri));
                }
                return connection;
            }
            *failures = failures.saturating_add(1);
        }
    }
}

fn too_slow(uri: &BrokerUri) -> Fault {
    let cause = format!("{} has not answered within {} s", uri.endpoint(), reconnect::HEAD_START.as_secs());
    Fault::new(FaultKind::Connection, cause, "check that server and the network; the bridge uses another server")
}

impl CredentialReloader {
    fn update(&self, current: &watch::Sender<Arc<Credentials>>) -> Result<(), ReloadError> {
        let latest = (self.source)().map_err(ReloadError::Source)?;
        if latest.uris.is_empty() {
            return Err(ReloadError::NoUri);
        }
        if **current.borrow() != latest {
            (self.on_change)();
            current.send_replace(Arc::new(latest));
        }
        Ok(())
    }
}

impl fmt::Debug for SharedCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedCredentials").field("current", &self.current()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::future::ready;

    use super::*;

    fn cluster(password: &str) -> Credentials {
        let uris = ["a", "b"].map(|node| format!("amqp://user:{password}@{node}").parse().unwrap());
        Credentials::new(uris.to_vec(), None)
    }

    /// Connects, starting with the password "old", to a broker that accepts "new". Each reload yields the next of `reads`.
    /// Returns the logins, and the failures that were news.
    async fn connect(reads: Vec<Result<Credentials, String>>) -> (Vec<String>, Vec<String>) {
        let shared = SharedCredentials::new(cluster("old"));
        let reads = std::sync::Mutex::new(reads.into_iter());
        shared.set_source(Box::new(move || reads.lock().unwrap().next().unwrap_or(Ok(cluster("new")))), || ());
        let (logins, mut news) = (RefCell::new(Vec::new()), Vec::new());
        let open = |uri: BrokerUri, _| {
            let password = uri.password().unwrap().expose();
            logins.borrow_mut().push(format!("{password}@{}", uri.host()));
            ready(if password == "new" { Ok(()) } else { Err(Fault::unclassified("refused")) })
        };
        let mut failures = 0;
        let report = |_, fault: Fault, is_news: bool| news.extend(is_news.then(|| fault.reveal().reason.clone()));
        let connecting = shared.connect(&mut failures, open, report);
        timeout(Duration::from_mins(1), connecting).await.unwrap();
        (logins.into_inner(), news)
    }

    #[tokio::test(start_paused = true)]
    async fn an_outdated_password_fails_once() {
        assert_eq!(connect(Vec::new()).await.0, ["old@a", "new@a"]);
    }

    #[tokio::test(start_paused = true)]
    #[allow(clippy::disallowed_methods, reason = "the clock of this test is virtual")]
    async fn there_is_no_delay_between_the_nodes_of_one_round() {
        let (shared, began) = (SharedCredentials::new(cluster("new")), tokio::time::Instant::now());
        let open =
            |uri: BrokerUri, _| ready(if uri.host() == "b" { Ok(()) } else { Err(Fault::unclassified("refused")) });
        shared.connect(&mut 0, open, |_, _, _| ()).await;
        assert_eq!(began.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    #[allow(clippy::disallowed_methods, reason = "the clock of this test is virtual")]
    async fn a_silent_node_costs_its_head_start_and_is_reported() {
        let (shared, began) = (SharedCredentials::new(cluster("new")), tokio::time::Instant::now());
        let open = |uri: BrokerUri, _| async move {
            sleep(Duration::from_secs(if uri.host() == "a" { 10 } else { 0 })).await;
            if uri.host() == "a" { Err(Fault::unclassified("silent")) } else { Ok(()) }
        };
        let mut reasons = Vec::new();
        shared.connect(&mut 0, open, |_, fault, _| reasons.push(fault.reveal().reason.clone())).await;
        assert_eq!(began.elapsed(), reconnect::HEAD_START);
        assert!(matches!(&reasons[..], [reason] if reason.starts_with("a:5672 has not answered")), "{reasons:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_whose_connections_do_not_last_is_passed_over() {
        let shared = SharedCredentials::new(cluster("new"));
        let open = |uri: BrokerUri, _| ready(Ok(uri.host().to_owned()));
        for (mut failures, expected) in [(0, "a"), (1, "a"), (2, "b"), (3, "a")] {
            assert_eq!(shared.connect(&mut failures, open, |_, _, _| ()).await, expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_reload_keeps_the_credentials_and_is_reported_once_for_each_node() {
        let missing = || Err("no file".to_owned());
        let empty = Ok(Credentials::new(Vec::new(), None));
        let (logins, news) = connect(vec![missing(), missing(), missing(), empty]).await;
        assert_eq!(logins, ["old@a", "old@b", "old@a", "old@b", "old@a", "new@a"]);
        let kept = |why| format!("refused; the previous credentials stay in use: {why}");
        assert_eq!(news, ["refused", &kept("no file"), &kept("no file"), &kept("there is no URI")]);
    }
}
