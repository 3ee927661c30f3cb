//! Learns the queue manager GUIDs of the machines that routes pull from.
//!
//! A remote read does not tell the GUID, but a session on port 1801 does. The bridge opens one only when a message
//! depends on the answer.

use std::collections::HashMap;
use std::future::ready;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use msmq::Moment;
use msmq::net::PeerLocation;
use msmq::wire::{FormatName, Guid};
use parking_lot::Mutex;

use super::connections::Connections;

/// How long an answer is used. A machine gets a new GUID when Message Queuing is installed again.
const LIFETIME: Duration = Duration::from_mins(10);
/// How many machines are asked at once.
const MACHINES_AT_ONCE: usize = 16;

/// What each machine answered, and when, by its session key. `None` means that it was unreachable.
#[derive(Debug, Default)]
pub(crate) struct PulledGuids(Mutex<HashMap<String, (Option<Guid>, Moment)>>);

impl PulledGuids {}

impl Connections {
    /// Returns the GUID of the pulled machine with this section name, if it is configured and answers quickly.
    pub(crate) async fn identify_pulled(&self, section: &str) -> Option<Guid> {
        let name = self.locator.pulled_machine(&section.to_lowercase()).await?;
        match self.recent_answer(&name) {
            Some((guid, _)) => guid,
            None => self.remember(&name, self.identify(&name).await),
        }
    }

    /// Returns the addresses of the pulled machine that has this GUID, if there is one.
    pub(super) async fn locate_pulled(&self, machine: Guid) -> Option<PeerLocation> {
        let asked = stream::iter(self.locator.pulled_machines()).map(|section| self.name_if(section, machine));
        let name = asked.buffer_unordered(MACHINES_AT_ONCE).filter_map(ready).next().await?;
        Some(PeerLocation { server: machine, ..self.locator.locate(name).await.ok()? })
    }

    /// Asks a machine that was unreachable again: a message waits for it, and the pool spaces the attempts.
    async fn name_if(&self, section: String, wanted: Guid) -> Option<FormatName> {
        let name = self.locator.pulled_machine(&section).await?;
        let guid = if let Some((known @ Some(_), _)) = self.recent_answer(&name) {
            known
        } else {
            self.remember(&name, self.call_back(&name).await)
        };
        (guid == Some(wanted)).then_some(name)
    }

    fn recent_answer(&self, name: &FormatName) -> Option<(Option<Guid>, Moment)> {
        let answer = self.pulled_guids.0.lock().get(&self.locator.session_key(name)).copied();
        answer.filter(|(_, at)| self.clock.now() < *at + LIFETIME)
    }

    fn remember(&self, name: &FormatName, guid: Option<Guid>) -> Option<Guid> {
        let (key, now, mut answers) = (self.locator.session_key(name), self.clock.now(), self.pulled_guids.0.lock());
        // A reload changes the keys.
        if answers.insert(key, (guid, now)).is_none() {
            answers.retain(|_, (_, at)| now < *at + LIFETIME);
        }
        guid
    }
}
