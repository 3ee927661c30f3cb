//! Logins, and the tickets that they share.

use std::collections::HashMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use msmq::remote::{SecurityContext, SecurityError};
use parking_lot::Mutex;
use rskrb5::client::AsRepSession as Ticket;

use crate::account::Account;
use crate::config::ConfigFiles;
use crate::context::Context;
use crate::errors::unavailable;
use crate::kdc::Kdc;

/// How long tickets are reused. A change to the account, its groups or a machine's key takes effect after this time.
const REUSE: Duration = Duration::from_secs(5 * 60);

/// Logs in to machines with any number of accounts. It keeps their tickets in memory for five minutes.
pub struct Client {
    config: ConfigFiles,
    clock: Box<dyn Fn() -> SystemTime + Send + Sync>,
    /// By keytab and user.
    tickets: Mutex<HashMap<(PathBuf, String), SharedTickets>>,
}

type SharedTickets = Arc<Mutex<Option<Tickets>>>;

/// The tickets that one login at the KDC has led to.
struct Tickets {
    account: Account,
    obtained: SystemTime,
    granting: Ticket,
    by_host: HashMap<String, Ticket>,
}

impl Client {
    /// Creates a client that reads the files in `KRB5_CONFIG`, or `/etc/krb5.conf`. Without them it asks DNS for KDCs.
    pub fn new() -> Self {
        #[expect(clippy::disallowed_methods, reason = "the default clock, which `with_clock` replaces")]
        let clock = Box::new(SystemTime::now);
        Self { config: ConfigFiles::of_system(), clock, tickets: Mutex::default() }
    }

    /// Reads this file instead of the system's `krb5.conf`.
    #[must_use]
    pub fn with_config_file(self, path: impl Into<PathBuf>) -> Self {
        Self { config: ConfigFiles::named(vec![path.into()]), ..self }
    }

    /// Replaces the clock that ages the tickets and dates the login at the machine. Requests to the KDC always carry
    /// the system's time.
    #[must_use]
    pub fn with_clock(self, clock: impl Fn() -> SystemTime + Send + Sync + 'static) -> Self {
        Self { clock: Box::new(clock), ..self }
    }

    /// Gets a ticket for the service `host/HOST`, and returns the context for one connection.
    ///
    /// `user` is `name@REALM`, `DOMAIN\name` or `name`, in any case, and selects the keys in the keytab. The keytab is
    /// read at every call. A call tries one key at one KDC, so it adds at most one to the count of bad passwords.
    ///
    /// It blocks, and must not be called from an asynchronous task. The context's methods do no I/O.
    pub fn login(&self, user: &str, keytab: &Path, host: &str) -> Result<Box<dyn SecurityContext>, SecurityError> {
        let host = service_host(host)?;
        let account = Account::from_keytab(user, keytab)?;
        let shared = Arc::clone(self.tickets.lock().entry((keytab.to_owned(), account.to_string())).or_default());
        // Simultaneous logins wait here for the first one's tickets.
        let mut tickets = shared.lock();
        let ticket = self.service_ticket(&mut tickets, account, &host)?;
        // Still under the lock: a server takes two logins in the same microsecond for a replay.
        Ok(Box::new(Context::new(&ticket, host, (self.clock)())?))
    }

    fn service_ticket(
        &self,
        kept: &mut Option<Tickets>,
        account: Account,
        host: &str,
    ) -> Result<Ticket, SecurityError> {
        let now = (self.clock)();
        kept.take_if(|tickets| tickets.account != account || !tickets.are_fresh(now));
        if let Some(ticket) = kept.as_ref().and_then(|tickets| tickets.by_host.get(host)) {
            return Ok(ticket.clone());
        }
        let mut kdc = Kdc::new(self.config.read()?)?;
        let tickets = if let Some(tickets) = kept {
            tickets
        } else {
            let granting = kdc.granting_ticket(&account, now)?;
            kept.insert(Tickets { account, obtained: now, granting, by_host: HashMap::new() })
        };
        let ticket = kdc.service_ticket(&tickets.account, &tickets.granting, host, now)?;
        tickets.by_host.insert(host.to_owned(), ticket.clone());
        Ok(ticket)
    }
}

impl Default for Client {
    fn default() -> Self {
        Self::new()
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Client").field("config", &self.config).finish_non_exhaustive()
    }
}

impl Tickets {
    fn are_fresh(&self, now: SystemTime) -> bool {
        now.duration_since(self.obtained).is_ok_and(|age| age < REUSE)
            && self.by_host.values().chain([&self.granting]).all(|ticket| now < ticket.end_time)
    }
}

/// Returns the host as it appears in the service principal name. DNS is not asked, because its answer could be forged.
pub(crate) fn service_host(host: &str) -> Result<String, SecurityError> {
    if host.trim_matches(['[', ']']).split('%').next().is_some_and(|address| address.parse::<IpAddr>().is_ok()) {
        return Err(unavailable(format_args!(
            "Kerberos needs the machine's name, but {host} is an IP address; set `host` to its name in the domain"
        )));
    }
    Ok(host.trim_end_matches('.').to_lowercase())
}
