//! Chooses or opens the session for a destination.

use std::collections::HashMap;
use std::io::ErrorKind;

use connector_api::{Fault, FaultKind};
use futures_util::TryFutureExt;
use msmq::Moment;
use msmq::net::{Clock, PeerLocation, SessionChoice, SessionHandle, SessionPool, Unreachable};
use msmq::wire::{FormatName, Guid};
use parking_lot::Mutex;

use super::locator::{LocateError, Locator, known_machine};
use super::moves::SessionWatches;
use super::order_queue::{acknowledging_computer, is_order_queue};
use super::pulled_machines::PulledGuids;

/// Sessions to other machines. A peer can claim any queue manager GUID when it opens a session, so the choice matters:
///
/// * Messages for a machine in the directory go to its directory addresses, or over sessions from those addresses.
/// * Acknowledgments of transactional messages go back to their sender (MS-MQQB 3.1.7.17). They, and messages for a
///   machine that is in no directory, use an open session with the machine, or else its last known address. Among
///   several sessions, one from a directory address is preferred, then the one that the machine last sent on.
/// * A machine that is known in neither way may be one that a route pulls from.
pub(crate) struct Connections {
    pub(crate) pool: SessionPool,
    pub(crate) locator: Locator,
    pub(crate) clock: Clock,
    /// The GUID of this queue manager.
    pub(crate) own: Guid,
    pub(crate) pulled_guids: PulledGuids,
    pub(crate) watches: SessionWatches,
    /// The last failure to locate each machine, by session key. The pool keeps only its text.
    pub(crate) unlocated: Mutex<HashMap<String, Fault>>,
}

/// Why there is no session with a machine.
#[derive(Debug)]
pub(crate) struct NoSession {
    pub(crate) fault: Fault,
    /// The number of failures since the last success.
    pub(crate) attempt: u32,
    pub(crate) again_at: Moment,
}

impl Connections {
    /// Returns a session for the queue `name`. Queues with the same `key` share connection failures.
    pub(crate) async fn open(&self, key: &str, name: &FormatName) -> Result<SessionHandle, NoSession> {
        let note = |error: LocateError| {
            let reason = error.to_string();
            self.unlocated.lock().insert(key.to_owned(), error.into());
            reason
        };
        let reloads = self.locator.reloads();
        let opened = match name {
            FormatName::Private { machine, .. } => {
                self.pool.open_as(self.local(name), key, *machine, || self.way(name).map_err(note)).await
            }
            name => self.pool.open(key, Guid::NULL, || self.locator.locate(name.clone()).map_err(note)).await,
        };
        let session = match opened {
            Ok(session) => session,
            // Boxed, because few callers get here.
            Err(error) => return Err(Box::pin(self.explain_address(key, name, error)).await),
        };
        // Acknowledgments go back to their sender, wherever its name leads.
        if !is_order_queue(name) {
            self.watches.add(&self.locator, key, name, &session, reloads);
        }
        Ok(session)
    }

    /// Like [`Self::explain`], and casts doubt on an address that the bridge knows only from the machine's sessions.
    async fn explain_address(&self, key: &str, name: &FormatName, error: Unreachable) -> NoSession {
        let (failure, machine) = (self.explain(key, error), known_machine(name));
        let Some(ip) = self.locator.last_ip(name) else { return failure };
        if !matches!(self.locator.machine_by_guid(machine).await, Ok(None)) {
            return failure;
        }
        let (first, last) = if self.locator.has_directory() {
            ("", "reload")
        } else {
            ("add [directory] with kind = \"file\" to the main file, ", "restart the bridge")
        };
        let remedy = format!(
            "the bridge tries {ip} only because the machine has last sent from there; if that is the address of a proxy, \
             {first}list the machine in the directory, as with mqbridge directory add-machine {machine} --name NAME \
             --address ADDRESS, and {last}; otherwise "
        );
        let fault = failure.fault.edit(|it| it.remedy.iter_mut().for_each(|usual| usual.insert_str(0, &remedy)));
        NoSession { fault, ..failure }
    }

    /// Finds the fault behind an error of the pool.
    pub(crate) fn explain(&self, key: &str, Unreachable { reason, attempt, again_at }: Unreachable) -> NoSession {
        let unlocated = self.unlocated.lock().get(key).filter(|fault| fault.reveal().reason == reason).cloned();
        let fault = unlocated.unwrap_or_else(|| {
            let Some((address, error)) = self.pool.connect_error(key) else {
                let remedy = "check the machine, its Message Queuing service and TCP port 1801";
                return Fault::new(FaultKind::Destination, &reason, remedy);
            };
            let remedy = match (error, address.port()) {
                (ErrorKind::ConnectionRefused, 1801) => "start the machine and its Message Queuing service".to_owned(),
                (ErrorKind::ConnectionRefused, _) => {
                    "start the machine and its Message Queuing service, or correct its port in [addresses]".to_owned()
                }
                (_, port) => format!("check that the machine runs and allows TCP port {port}"),
            };
            Fault::new(FaultKind::Machine, format!("cannot connect to {address}"), remedy)
        });
        NoSession { fault: fault.because(reason), attempt, again_at }
    }

    /// Returns the GUID of the queue manager that answers at the addresses of the queue `name`. A session that it has
    /// opened from another address does not count.
    pub(crate) async fn call_back(&self, name: &FormatName) -> Option<Guid> {
        let locate = || self.locator.locate(name.clone()).map_err(|error| error.to_string());
        let key = self.locator.session_key(name);
        let reloads = self.locator.reloads();
        let session = self.pool.open(&key, Guid::NULL, locate).await.ok()?;
        self.watches.add(&self.locator, &key, name, &session, reloads);
        Some(session.peer().queue_manager)
    }

    /// Returns connections of their own, on which the bridge presents another queue manager. Dropping them ends their
    /// sessions.
    pub(crate) fn for_queue_manager(&self, own: Guid) -> Self {
        Self {
            pool: self.pool.for_queue_manager(own),
            locator: self.locator.clone(),
            clock: self.clock,
            own,
            pulled_guids: PulledGuids::default(),
            watches: SessionWatches::default(),
            unlocated: Mutex::default(),
        }
    }

    /// Returns the queue manager GUID that the bridge presents when it sends this queue.
    fn local(&self, name: &FormatName) -> Guid {
        acknowledging_computer(name).unwrap_or(self.own)
    }

    /// Returns the best open session for the queue `name`, or else the addresses to connect to.
    pub(crate) async fn way(&self, name: &FormatName) -> Result<SessionChoice, LocateError> {
        let (machine, is_answer) = (known_machine(name), is_order_queue(name));
        let sessions = self.pool.sessions_between(self.local(name), machine);
        // Skip the directory when there is no choice, so that an unresponsive one does not delay acknowledgments.
        if is_answer
            && let [first, others @ ..] = &sessions[..]
            && others.iter().all(|other| other.ip() == first.ip())
        {
            return Ok(SessionChoice::Open(first.clone()));
        }
        let (known, reason) = match self.locator.addresses_of(machine).await {
            Ok(known) => (known, None),
            Err(reason) => (None, Some(reason)),
        };
        let is_listed = known.is_some();
        let mut located = PeerLocation { addresses: known.unwrap_or_default(), server: machine };
        let last = self.locator.last_address(machine).filter(|_| is_answer || !is_listed);
        // A failed directory lookup does not prove that the machine is unlisted.
        let anywhere = is_answer || !is_listed && reason.is_none();
        let rank = |session_handle: &SessionHandle| match session_handle.ip() {
            ip if located.is_at(ip) => 0,
            ip if last.is_some_and(|last| last.ip() == ip) => 1,
            _ => 2,
        };
        let best = sessions
            .iter()
            .min_by_key(|session_handle| rank(session_handle))
            .filter(|session_handle| anywhere || rank(session_handle) < 2);
        if let Some(session_handle) = best {
            return Ok(SessionChoice::Open(session_handle.clone()));
        }
        // If the directory lists the same IP address, its entry wins, because it may have another port.
        if let Some(last) = last.filter(|last| !located.is_at(last.ip())) {
            located.addresses.insert(0, last);
        }
        if located.addresses.is_empty() {
            // Boxed, because few callers get here.
            let pulled = if is_answer { None } else { Box::pin(self.locate_pulled(machine)).await };
            located = pulled.ok_or(reason.unwrap_or(LocateError::UnknownMachine(machine)))?;
        }
        Ok(SessionChoice::Call(located))
    }
}
