//! Records since when each route has had its access lists, so that a replay can tell whether a message has passed them.

use super::RouteEntry;
use crate::store::Store;

impl RouteEntry {
    /// Records the lists if they have changed. Call it once no more messages are admitted with the former ones.
    pub(in crate::bridge) fn record_access_lists(&self, store: &Store, now: u64) {
        let Some(lists) = self.lists_as_text().filter(|_| self.has_lists_since(store).is_none()) else { return };
        let is_new = store.access_lists_of(&self.path) == Ok(None);
        let since = if is_new && store.occupied_queues().is_empty() { 0 } else { now };
        // Without the note, a replay checks the lists again.
        drop(store.note_access_lists(&self.path, [&since.to_be_bytes(), lists.as_bytes()].concat()));
    }

    /// Returns whether the queue has had today's access lists since before `received_at`.
    pub(in crate::bridge) fn has_same_lists_as_at(&self, received_at: u64, store: &Store) -> bool {
        self.has_lists_since(store).is_some_and(|since| since < received_at)
    }

    fn has_lists_since(&self, store: &Store) -> Option<u64> {
        let note = store.access_lists_of(&self.path).ok()??;
        let (since, lists) = note.split_first_chunk()?;
        (lists == self.lists_as_text()?.as_bytes()).then_some(u64::from_be_bytes(*since))
    }

    /// Includes what the queue's object demands. Returns `None` until the directory has answered for that.
    fn lists_as_text(&self) -> Option<String> {
        let mut lines: Vec<_> = self.access.now().iter().map(|(_, list)| list.to_string()).collect();
        if let Some(object) = &self.object {
            lines.push(object.demands()?);
        }
        Some(lines.join("\n"))
    }
}
