use std::net::IpAddr;

use super::{OutgoingQueue, Shared, is_order_queue};
use crate::bridge::acks::ordered::acknowledging_computer;
use crate::bridge::peers::locator::{known_machine, unknown};
use crate::mqqb::wire::{FormatName, Guid};
use crate::net::{Lane, Located, Unreachable, Way};

/// The ways to other machines. Anybody may call himself any queue manager when he opens a session, so that it matters what goes
/// over which:
///
/// * Messages for a machine that the directory has go to the addresses that it has there, and over sessions from those.
/// * Acknowledgments of transactional messages go back to whoever has sent those (MS-MQQB 3.1.7.17), and so does what is for a
///   machine that is in no directory: over a session with it, else to where it was last. Of several sessions one from an
///   address of the directory counts first, then the one that the machine has sent something on last.
impl Shared {
    /// A session for what is in the queue `name`, which shares its failures with all that have this key.
    pub(super) async fn open(&self, key: &str, name: &FormatName) -> Result<Lane, Unreachable> {
        match name {
            FormatName::Private { machine, .. } => {
                self.lanes.open_as(self.local(name), key, *machine, || self.way(name)).await
            }
            name => self.lanes.open(key, Guid::NULL, || self.locator.locate(name.clone())).await,
        }
    }

    /// Where the machine of a queue was when it sent something last; only for names that say which it is.
    pub(super) fn last_ip(&self, name: &FormatName) -> Option<IpAddr> {
        let machine = known_machine(name);
        if machine.is_null() { None } else { self.locator.last_ip(machine) }
    }

    /// Whether there is a better session for a queue than the one that it is sent on, now that its machine has sent something
    /// from elsewhere.
    pub(super) async fn has_better(&self, queue: &OutgoingQueue, lane: &Lane) -> bool {
        let last = self.last_ip(&queue.name);
        if !queue.lane().is_in_doubt(last) {
            return false;
        }
        let way = self.way(&queue.name).await;
        let has_better = matches!(way, Ok(Way::Open(other)) if other.peer() != lane.peer());
        if !has_better {
            queue.lane().set(lane.clone(), last);
        }
        has_better
    }

    /// The queue manager as which the bridge sends this queue.
    fn local(&self, name: &FormatName) -> Guid {
        acknowledging_computer(name).unwrap_or_else(|| self.admission.own_guid())
    }

    async fn way(&self, name: &FormatName) -> Result<Way, String> {
        let (machine, is_answer) = (known_machine(name), is_order_queue(name));
        let sessions = self.lanes.sessions_between(self.local(name), machine);
        // A directory that does not answer does not keep its sender waiting.
        if is_answer
            && let [first, others @ ..] = &sessions[..]
            && others.iter().all(|other| other.ip() == first.ip())
        {
            return Ok(Way::Open(first.clone()));
        }
        let (known, reason) = match self.locator.addresses_of(machine).await {
            Ok(known) => (known, None),
            Err(reason) => (None, Some(reason)),
        };
        let is_listed = known.is_some();
        let mut located = Located { addresses: known.unwrap_or_default(), server: machine };
        let last = self.locator.last_address(machine).filter(|_| is_answer || !is_listed);
        // A directory that can't be asked makes no machine one that is in none.
        let anywhere = is_answer || !is_listed && reason.is_none();
        let rank = |lane: &Lane| match lane.ip() {
            ip if located.is_at(ip) => 0,
            ip if last.is_some_and(|last| last.ip() == ip) => 1,
            _ => 2,
        };
        let best = sessions.iter().min_by_key(|lane| rank(lane)).filter(|lane| anywhere || rank(lane) < 2);
        if let Some(lane) = best {
            return Ok(Way::Open(lane.clone()));
        }
        // The directory may have another port for it.
        if let Some(last) = last.filter(|last| !located.is_at(last.ip())) {
            located.addresses.insert(0, last);
        }
        if located.addresses.is_empty() {
            return Err(reason.unwrap_or_else(|| unknown(machine)));
        }
        Ok(Way::Call(located))
    }
}
