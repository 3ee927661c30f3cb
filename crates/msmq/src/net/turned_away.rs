//! The queue managers whose latest attempts to send have all failed.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use parking_lot::Mutex;

use crate::Moment;
use crate::wire::Guid;

/// A peer can claim any GUID, so no address may fill the table. Beyond these limits new peers are ignored, which lets
/// the listed ones keep their history.
const MAX_PEERS: usize = 1024;
const MAX_PEERS_PER_ADDRESS: usize = 64;

/// What a peer says of itself in its first packet. A machine that fails for one `server` can succeed for another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Caller {
    pub(super) address: IpAddr,
    pub(super) machine: Guid,
    pub(super) server: Guid,
}

impl Caller {
    /// Stands for all peers whose connections could not be accepted.
    pub(super) const UNKNOWN: Self =
        Self { address: IpAddr::V4(Ipv4Addr::UNSPECIFIED), machine: Guid::NULL, server: Guid::NULL };
}

/// Why a queue manager was turned away. The failures of one class have the same remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TurnAwayCause {
    /// The system has not passed the connection on, so address and GUID are unknown.
    NotAccepted,
    /// No more sessions are permitted.
    SessionLimit,
    /// This side has closed the session, because it could not take a message.
    Held,
    /// The peer has asked for another queue manager.
    OtherQueueManager,
    /// The connection broke or timed out.
    Network,
    /// The peer's packets break the protocol.
    Protocol,
}

/// A queue manager that was refused a session, or whose sessions have failed before a message was settled.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TurnedAway {
    /// The address that it connects from.
    pub address: IpAddr,
    /// The GUID that it claims.
    pub machine: Guid,
    /// The cause of the last failure.
    pub cause: TurnAwayCause,
    /// The last failure as a sentence, which may quote a packet.
    pub reason: String,
    /// The [dependencies](super::MessageHandler::dependencies) of the messages in the last attempt.
    pub dependencies: Vec<u32>,
    /// The number of failures in a row.
    pub attempts: u32,
    /// When the first of them occurred.
    pub first: Moment,
    /// When the last of them occurred.
    pub last: Moment,
}

impl TurnedAway {
    /// Attempts that are further apart begin a new row. A queue manager retries at least once a minute, and the attempt
    /// itself can take minutes on a slow line.
    pub const MAX_PAUSE: Duration = Duration::from_mins(10);
}

#[derive(Debug, Default)]
pub(super) struct TurnedAwayTable(Mutex<BTreeMap<Caller, TurnedAway>>);

impl TurnedAwayTable {
    pub(super) fn note(
        &self,
        caller: Caller,
        cause: TurnAwayCause,
        reason: String,
        dependencies: Vec<u32>,
        now: Moment,
    ) {
        let Caller { address, machine, .. } = caller;
        let mut table = self.0.lock();
        let first_of_address = Caller { address, machine: Guid::NULL, server: Guid::NULL };
        let of_address = table.range(first_of_address..).take_while(|(other, _)| other.address == address);
        let is_full = table.len() >= MAX_PEERS || of_address.count() >= MAX_PEERS_PER_ADDRESS;
        let (attempts, first) = match table.get(&caller) {
            Some(known) if now.saturating_since(known.last) <= TurnedAway::MAX_PAUSE => (known.attempts, known.first),
            None if is_full => return,
            _ => (0, now),
        };
        let attempts = attempts.saturating_add(1);
        table.insert(caller, TurnedAway { address, machine, cause, reason, dependencies, attempts, first, last: now });
    }

    pub(super) fn forget(&self, caller: Caller) {
        self.0.lock().remove(&caller);
    }

    pub(super) fn retain(&self, mut keep: impl FnMut(&TurnedAway) -> bool) {
        self.0.lock().retain(|_, peer| keep(peer));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn caller(address: u32, machine: u128) -> Caller {
        let machine = Guid::from_wire(machine.to_le_bytes());
        Caller { address: IpAddr::from(address.to_be_bytes()), machine, server: Guid::NULL }
    }

    fn attempts(table: &TurnedAwayTable) -> Vec<u32> {
        table.0.lock().values().map(|peer| peer.attempts).collect()
    }

    #[test]
    fn no_flood_displaces_a_listed_machine_or_exceeds_the_limits() {
        let table = TurnedAwayTable::default();
        let note = |caller| table.note(caller, TurnAwayCause::Network, String::new(), Vec::new(), Moment::default());
        (1..=5000).for_each(|machine| note(caller(2, machine)));
        note(caller(1, 1));
        assert_eq!(attempts(&table).len(), MAX_PEERS_PER_ADDRESS + 1);
        (3..=5000).for_each(|address| note(caller(address, 1)));
        note(caller(1, 1));
        assert_eq!((attempts(&table).len(), attempts(&table)[0]), (MAX_PEERS, 2));
    }

    #[test]
    fn a_long_pause_begins_a_new_row() {
        let table = TurnedAwayTable::default();
        for (minutes, expected) in [(0, 1), (10, 2), (21, 1)] {
            let now = Moment::from_start(Duration::from_mins(minutes));
            table.note(caller(1, 1), TurnAwayCause::Network, String::new(), Vec::new(), now);
            assert_eq!(attempts(&table), [expected]);
        }
    }
}
