//! The handle through which a test controls and observes the server.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;

use super::connection::Service;
use super::listener::{Listener, Port};
use super::state::{Shared, now};
use super::{Access, Call, CallKind, Dialect, Fault, Handle, LoginRefusal, Message, Queues, Rights, Share, Status};

/// A Windows machine with MSMQ and an endpoint mapper on 127.0.0.1. It answers to any machine name in a queue's name.
///
/// It has its own threads, so it works in synchronous and asynchronous tests. Dropping it ends them.
pub struct RemoteReadServer {
    listeners: Mutex<Vec<Listener>>,
    shared: Arc<Shared>,
    mapper_port: Port,
    rpc_port: Port,
}

impl RemoteReadServer {
    /// Starts a server without queues or accounts, which refuses anonymous readers.
    pub fn running() -> Self {
        let (mapper_port, rpc_port) = (Port::reserve(), Port::reserve());
        let shared = Arc::new(Shared::new(rpc_port.number()));
        let server = Self { listeners: Mutex::default(), shared, mapper_port, rpc_port };
        server.start();
        server
    }

    pub fn mapper_port(&self) -> u16 {
        self.mapper_port.number()
    }

    pub fn rpc_port(&self) -> u16 {
        self.shared.rpc_port
    }

    /// Closes both ports and all connections. Queues, accounts and settings are kept.
    pub fn stop(&self) {
        self.listeners.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    /// Listens again on the same ports.
    pub fn start(&self) {
        let mut listeners = self.listeners.lock().unwrap_or_else(PoisonError::into_inner);
        assert!(listeners.is_empty(), "the server is running");
        listeners.push(Listener::start(&self.mapper_port, Service::Mapper, &self.shared));
        listeners.push(Listener::start(&self.rpc_port, Service::RemoteRead, &self.shared));
    }

    /// Adds an account such as `CORP\bridge` or `bridge@corp.example`, or changes its password.
    pub fn add_account(&self, account: &str, password: &str) {
        self.shared.lock().passwords.insert(account.to_lowercase(), password.to_owned());
    }

    /// Without this, a call on a connection that has no login gets fault 5.
    pub fn allow_anonymous(&self, allowed: bool) {
        self.shared.lock().allows_anonymous = allowed;
    }

    pub fn set_dialect(&self, dialect: Dialect) {
        self.shared.lock().dialect = dialect;
    }

    /// Creates a queue such as `private$\orders`, on which everyone has all rights. A journal, sub-queue or
    /// system queue is a queue of its own, such as `private$\orders;journal`.
    pub fn create_queue(&self, queue: &str) {
        self.queues(|queues| queues.create(queue));
    }

    /// Sets the rights of an account, or of [`ANONYMOUS`](super::ANONYMOUS). They are checked at each open.
    pub fn set_rights(&self, queue: &str, account: &str, rights: Rights) {
        self.shared.lock().rights.insert((queue.to_lowercase(), account.to_lowercase()), rights);
    }

    /// See [`Queues::push`]. A reader gets exactly these bytes.
    pub fn push(&self, queue: &str, packet: impl Into<Bytes>) -> u64 {
        self.queues(|queues| queues.push(queue, packet, now()))
    }

    /// See [`Queues::push_backlog`].
    pub fn push_backlog(&self, queue: &str, count: u64, make: impl Fn(u64) -> Bytes + Send + Sync + 'static) -> u64 {
        self.queues(|queues| queues.push_backlog(queue, count, make, now()))
    }

    /// See [`Queues::remaining`].
    pub fn remaining(&self, queue: &str) -> Vec<Message> {
        self.shared.lock().queues.remaining(queue)
    }

    pub fn remaining_count(&self, queue: &str) -> u64 {
        self.shared.lock().queues.remaining_count(queue)
    }

    pub fn locked(&self, queue: &str) -> Vec<Message> {
        self.shared.lock().queues.locked(queue)
    }

    /// See [`Queues::deleted`].
    pub fn deleted(&self, queue: &str) -> Vec<Message> {
        self.shared.lock().queues.deleted(queue)
    }

    pub fn open_handles(&self, queue: &str) -> usize {
        self.shared.lock().queues.open_handles(queue)
    }

    pub fn expire_all_locks(&self) {
        self.queues(Queues::expire_all_locks);
    }

    /// Opens a queue exclusively, as another program would, until [`release`](Self::release).
    pub fn hold_exclusively(&self, queue: &str) -> Result<Handle, Status> {
        self.queues(|queues| queues.open(queue, Access::Receive, Share::Exclusive))
    }

    pub fn release(&self, handle: Handle) {
        self.queues(|queues| queues.run_down(handle));
    }

    /// Gives access to the queues, as a program on the machine has.
    pub fn queues<T>(&self, work: impl FnOnce(&mut Queues) -> T) -> T {
        self.shared.change(|state| work(&mut state.queues))
    }

    /// Makes each answer leave this long after its request has arrived. The time that a call waits is added.
    pub fn set_round_trip(&self, delay: Duration) {
        self.shared.lock().delay = delay;
    }

    /// With `false` the mapper does not know the interface, as when MSMQ is stopped. The RPC port stays open.
    pub fn set_registered(&self, is_registered: bool) {
        self.shared.lock().mapper.is_registered = is_registered;
    }

    /// With `true` the mapper answers anonymous callers with fault 5.
    pub fn set_mapper_demands_login(&self, demands_login: bool) {
        self.shared.lock().mapper.demands_login = demands_login;
    }

    /// Scripts a fault for the next call of this kind that arrives. Several for one kind apply in turn.
    pub fn fail_next(&self, kind: CallKind, fault: Fault) {
        self.shared.lock().faults.push((kind, fault));
    }

    /// Counts the scripted faults that no call has met yet.
    pub fn pending_faults(&self) -> usize {
        self.shared.lock().faults.len()
    }

    /// Sets how a wrong password or an unknown account is refused. The default is fault 5.
    pub fn set_login_refusal(&self, refusal: LoginRefusal) {
        self.shared.lock().logins.refusal = refusal;
    }

    /// Refuses the next login even if its password is right.
    pub fn refuse_next_login(&self, refusal: LoginRefusal) {
        self.shared.lock().logins.scripted_refusals.push_back(refusal);
    }

    pub fn successful_logins(&self) -> u64 {
        self.shared.lock().logins.succeeded
    }

    /// Counts the logins that Windows would count towards locking an account.
    pub fn failed_logins(&self) -> u64 {
        self.shared.lock().logins.failed
    }

    /// Returns the most logins that were in progress at once. A login lasts from its bind until its first call arrives;
    /// [`set_round_trip`](Self::set_round_trip) makes that longer.
    pub fn most_logins_at_once(&self) -> usize {
        self.shared.lock().logins.most_at_once
    }

    /// Counts the connections that both ports have accepted.
    pub fn connections(&self) -> u64 {
        self.shared.lock().connections
    }

    pub fn open_connections(&self) -> usize {
        self.shared.lock().open_connections
    }

    /// Returns the latest calls, oldest first.
    pub fn calls(&self) -> Vec<Call> {
        self.shared.lock().log.iter().cloned().collect()
    }

    /// Sets how many calls the log keeps. The default is 100,000.
    pub fn set_log_limit(&self, limit: usize) {
        self.shared.lock().log_limit = limit;
    }

    /// Returns how clients have broken the protocol. Each violation has closed its connection.
    pub fn violations(&self) -> Vec<String> {
        self.shared.lock().violations.clone()
    }
}
