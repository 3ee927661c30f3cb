//! Queues, handles and locks (MS-MQRR 3.1, MS-MQDMPR 3.1.7.1). Times are spans since the Unix epoch.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

const DEFAULT_PRIORITY: u8 = 3;

/// A failure code of MSMQ (MS-MQMQ 2.4).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status(pub u32);

impl Status {
    pub const QUEUE_NOT_FOUND: Self = Self(0xC00E_0003);
    pub const INVALID_PARAMETER: Self = Self(0xC00E_0006);
    pub const INVALID_HANDLE: Self = Self(0xC00E_0007);
    pub const SHARING_VIOLATION: Self = Self(0xC00E_0009);
    pub const IO_TIMEOUT: Self = Self(0xC00E_001B);
    pub const ILLEGAL_CURSOR_ACTION: Self = Self(0xC00E_001C);
    pub const ACCESS_DENIED: Self = Self(0xC00E_0025);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Peek,
    Receive,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Share {
    Shared,
    Exclusive,
}

/// How a receive ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ack {
    Delete,
    GiveBack,
}

/// An open queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Handle(pub(super) u64);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    pub packet: Bytes,
    /// Counts the arrivals in its queue, from 1.
    pub lookup_id: u64,
    /// Unix seconds.
    pub arrived: u32,
}

/// Messages with consecutive lookup ids, whose packets are made when they are read.
#[derive(Clone)]
struct Run {
    priority: u8,
    first: u64,
    count: u64,
    arrived: u32,
    packet_of: Arc<dyn Fn(u64) -> Bytes + Send + Sync>,
}

/// Orders messages by priority, then by arrival.
pub(super) type Position = (Reverse<u8>, u64);

impl Run {
    const fn position(&self) -> Position {
        (Reverse(self.priority), self.first)
    }

    fn message(&self, lookup_id: u64) -> Message {
        Message { packet: (self.packet_of)(lookup_id), lookup_id, arrived: self.arrived }
    }

    fn messages(&self) -> impl Iterator<Item = Message> {
        (self.first..self.first + self.count).map(|lookup_id| self.message(lookup_id))
    }
}

struct Lock {
    message: Run,
    since: Duration,
}

#[derive(Default)]
struct Queue {
    free: BTreeMap<Position, Run>,
    /// By handle and request id (MS-MQRR 3.1.1.3).
    locks: BTreeMap<(Handle, u32), Lock>,
    deleted: Vec<Run>,
    arrivals: u64,
}

impl Queue {
    fn make_free(&mut self, run: Run) {
        if run.count > 0 {
            self.free.insert(run.position(), run);
        }
    }

    fn unlock(&mut self, is_due: impl Fn(Handle, &Lock) -> bool) {
        for (_, lock) in self.locks.extract_if(.., |(handle, _), lock| is_due(*handle, lock)) {
            self.free.insert(lock.message.position(), lock.message);
        }
    }

    fn delete(&mut self, run: Run) {
        match self.deleted.last_mut() {
            Some(last) if Arc::ptr_eq(&last.packet_of, &run.packet_of) && last.first + last.count == run.first => {
                last.count += run.count;
            }
            _ => self.deleted.push(run),
        }
    }
}

struct Opened {
    queue: String,
    access: Access,
    share: Share,
}

/// The queues of one machine. A queue's name is its path, such as `private$\orders`, in any case.
///
/// The methods that a reader calls return a [`Status`]. The others panic if the queue does not exist.
pub struct Queues {
    queues: BTreeMap<String, Queue>,
    handles: BTreeMap<Handle, Opened>,
    opens: u64,
    lock_timeout: Duration,
}

impl Queues {
    /// Creates a machine without queues, whose locks expire after 5 minutes (MS-MQRR note 11).
    pub const fn new() -> Self {
        Self { queues: BTreeMap::new(), handles: BTreeMap::new(), opens: 0, lock_timeout: Duration::from_secs(300) }
    }

    pub const fn set_lock_timeout(&mut self, timeout: Duration) {
        self.lock_timeout = timeout;
    }

    /// Creates a queue, unless it exists.
    pub fn create(&mut self, queue: &str) {
        self.queues.entry(queue.to_lowercase()).or_default();
    }

    /// Adds a message and returns its lookup id. Bytes that do not begin with a `BaseHeader` get priority 3.
    pub fn push(&mut self, queue: &str, packet: impl Into<Bytes>, now: Duration) -> u64 {
        let packet = packet.into();
        self.push_backlog(queue, 1, move |_| packet.clone(), now)
    }

    /// Adds `count` messages in constant memory, and returns the first lookup id. `make` gets a number from 0 whenever that
    /// message is read, and must return the same packet each time. All have the priority of the first.
    pub fn push_backlog(
        &mut self,
        queue: &str,
        count: u64,
        make: impl Fn(u64) -> Bytes + Send + Sync + 'static,
        now: Duration,
    ) -> u64 {
        let queue = self.queues.get_mut(&queue.to_lowercase()).expect("no such queue");
        let (first, priority) = (queue.arrivals + 1, priority(&make(0)));
        queue.arrivals += count;
        let packet_of = Arc::new(move |lookup_id| make(lookup_id - first));
        queue.make_free(Run { priority, first, count, arrived: now.as_secs() as u32, packet_of });
        first
    }

    /// Opens a queue under the sharing rules of MS-MQDMPR 3.1.7.1.5.
    pub fn open(&mut self, queue: &str, access: Access, share: Share) -> Result<Handle, Status> {
        let queue = queue.to_lowercase();
        if !self.queues.contains_key(&queue) {
            return Err(Status::QUEUE_NOT_FOUND);
        }
        let conflicts = |other: &Opened| match (other.share, other.access) {
            (Share::Exclusive, Access::Receive) => share == Share::Exclusive || access == Access::Receive,
            (Share::Exclusive, Access::Peek) => access == Access::Receive,
            (Share::Shared, Access::Receive) => share == Share::Exclusive,
            (Share::Shared, Access::Peek) => false,
        };
        if self.handles.values().any(|other| other.queue == queue && conflicts(other)) {
            return Err(Status::SHARING_VIOLATION);
        }
        self.opens += 1;
        self.handles.insert(Handle(self.opens), Opened { queue, access, share });
        Ok(Handle(self.opens))
    }

    /// Locks the first free message and returns it.
    pub fn start_receive(&mut self, handle: Handle, request_id: u32, now: Duration) -> Result<Option<Message>, Status> {
        let (queue, access) = self.opened(handle, now)?;
        if access != Access::Receive {
            return Err(Status::ACCESS_DENIED);
        }
        if queue.locks.contains_key(&(handle, request_id)) {
            return Err(Status::INVALID_PARAMETER);
        }
        let Some((_, run)) = queue.free.pop_first() else { return Ok(None) };
        queue.make_free(Run { first: run.first + 1, count: run.count - 1, ..run.clone() });
        let message = run.message(run.first);
        queue.locks.insert((handle, request_id), Lock { message: Run { count: 1, ..run }, since: now });
        Ok(Some(message))
    }

    /// Returns the first free message.
    pub fn peek(&mut self, handle: Handle, now: Duration) -> Result<Option<Message>, Status> {
        let (queue, _) = self.opened(handle, now)?;
        Ok(queue.free.values().next().map(|run| run.message(run.first)))
    }

    /// Returns the free message after `cursor`, or the first one for a new cursor, and moves the cursor to it
    /// (MS-MQDMPR 3.2.7.3).
    pub(super) fn peek_after(
        &mut self,
        handle: Handle,
        cursor: &mut Option<Position>,
        now: Duration,
    ) -> Result<Option<Message>, Status> {
        let (queue, _) = self.opened(handle, now)?;
        let (priority, lookup_id) = cursor.map_or((Reverse(u8::MAX), 0), |(priority, last)| (priority, last + 1));
        let around = queue.free.range(..(priority, lookup_id)).next_back().map(|(_, run)| (run, lookup_id));
        let around = around.filter(|(run, _)| run.position().0 == priority && lookup_id < run.first + run.count);
        let next = around.or_else(|| queue.free.range((priority, lookup_id)..).next().map(|(_, run)| (run, run.first)));
        Ok(next.map(|(run, lookup_id)| {
            *cursor = Some((Reverse(run.priority), lookup_id));
            run.message(lookup_id)
        }))
    }

    pub(super) fn has_locks(&self, handle: Handle) -> bool {
        self.queues.values().any(|queue| queue.locks.keys().any(|(owner, _)| *owner == handle))
    }

    /// Ends a receive (MS-MQRR 3.1.4.9). It fails if the lock has expired.
    pub fn end_receive(&mut self, handle: Handle, request_id: u32, ack: Ack, now: Duration) -> Result<(), Status> {
        let (queue, _) = self.opened(handle, now)?;
        let Some(lock) = queue.locks.remove(&(handle, request_id)) else {
            let has_others = queue.locks.keys().any(|(owner, _)| *owner == handle);
            return Err(if has_others { Status::INVALID_PARAMETER } else { Status::INVALID_HANDLE });
        };
        match ack {
            Ack::Delete => queue.delete(lock.message),
            Ack::GiveBack => queue.make_free(lock.message),
        }
        Ok(())
    }

    /// Closes a handle. Its locks stay until they expire, because MS-MQRR 3.1.4.3 does not promise to free them.
    pub fn close(&mut self, handle: Handle) -> Result<(), Status> {
        self.handles.remove(&handle).map(drop).ok_or(Status::INVALID_HANDLE)
    }

    /// Closes the handle of a lost connection, if it is open, and frees its locks (MS-MQRR 3.1.6.2).
    pub fn run_down(&mut self, handle: Handle) {
        if let Some(opened) = self.handles.remove(&handle) {
            self.queues.get_mut(&opened.queue).unwrap().unlock(|owner, _| owner == handle);
        }
    }

    /// Frees the locks that have expired (MS-MQRR 3.1.5.1). Each call of a reader does this for its own queue.
    pub fn expire_locks(&mut self, now: Duration) {
        for queue in self.queues.values_mut() {
            queue.unlock(|_, lock| now.saturating_sub(lock.since) >= self.lock_timeout);
        }
    }

    pub fn expire_all_locks(&mut self) {
        self.expire_locks(Duration::MAX);
    }

    /// Returns the messages that have not been deleted, locked ones included, in the queue's order.
    pub fn remaining(&self, queue: &str) -> Vec<Message> {
        let queue = self.queue(queue);
        in_order(queue.free.values().chain(queue.locks.values().map(|lock| &lock.message)))
    }

    /// Counts the [`remaining`](Self::remaining) messages without making their packets.
    pub fn remaining_count(&self, queue: &str) -> u64 {
        let queue = self.queue(queue);
        queue.free.values().map(|run| run.count).sum::<u64>() + queue.locks.len() as u64
    }

    /// Returns the locked messages in the queue's order.
    pub fn locked(&self, queue: &str) -> Vec<Message> {
        in_order(self.queue(queue).locks.values().map(|lock| &lock.message))
    }

    /// Returns the deleted messages in the order of their deletion.
    pub fn deleted(&self, queue: &str) -> Vec<Message> {
        self.queue(queue).deleted.iter().flat_map(Run::messages).collect()
    }

    pub fn open_handles(&self, queue: &str) -> usize {
        let queue = queue.to_lowercase();
        self.handles.values().filter(|opened| opened.queue == queue).count()
    }

    fn queue(&self, queue: &str) -> &Queue {
        self.queues.get(&queue.to_lowercase()).expect("no such queue")
    }

    fn opened(&mut self, handle: Handle, now: Duration) -> Result<(&mut Queue, Access), Status> {
        let opened = self.handles.get(&handle).ok_or(Status::INVALID_HANDLE)?;
        let queue = self.queues.get_mut(&opened.queue).unwrap();
        queue.unlock(|_, lock| now.saturating_sub(lock.since) >= self.lock_timeout);
        Ok((queue, opened.access))
    }
}

fn in_order<'a>(runs: impl Iterator<Item = &'a Run>) -> Vec<Message> {
    let mut runs: Vec<_> = runs.collect();
    runs.sort_by_key(|run| run.position());
    runs.into_iter().flat_map(Run::messages).collect()
}

/// Reads the priority from a `BaseHeader` (MS-MQMQ 2.2.19.1).
fn priority(packet: &[u8]) -> u8 {
    match packet {
        [0x10, _, flags, _, b'L', b'I', b'O', b'R', ..] => flags & 7,
        _ => DEFAULT_PRIORITY,
    }
}
