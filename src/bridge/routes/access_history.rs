//! Records since when each route has had its access lists, so that a replay can tell whether a message has passed them.

use super::{RouteEntry, RouteTable};
use crate::store::{RouteNote, Store};

impl RouteTable {
    /// Records the lists that have changed. Call it once the routes of `before` admit no more messages.
    pub(in crate::bridge) fn record_access_lists(&self, before: &Self, store: &Store, now: u64) {
        for route in self.entries().iter().filter(|route| route.has_lists_since(store).is_none()) {
            let has_no_past = before.by_queue(route.queue).is_none() && store.occupied_queues().is_empty();
            let since = if has_no_past { 0 } else { now };
            let note = [&since.to_be_bytes(), route.lists_as_text().as_bytes()].concat();
            // Without the note, a replay checks the lists again.
            drop(store.note_route(RouteNote::AccessLists, &route.path, note));
        }
    }
}

impl RouteEntry {
    /// Returns whether the queue has had today's access lists since before `received_at`.
    pub(in crate::bridge) fn has_same_lists_as_at(&self, received_at: u64, store: &Store) -> bool {
        self.has_lists_since(store).is_some_and(|since| since < received_at)
    }

    fn has_lists_since(&self, store: &Store) -> Option<u64> {
        let note = store.route_note(RouteNote::AccessLists, &self.path).ok()??;
        let (since, lists) = note.split_first_chunk()?;
        (lists == self.lists_as_text().as_bytes()).then_some(u64::from_be_bytes(*since))
    }

    /// The list in Active Directory counts by the name of its object. Like a group, it can change without the route.
    fn lists_as_text(&self) -> String {
        let access = self.access.now();
        let lists = access.iter().map(|(_, list)| list.to_string());
        lists.chain(self.object.iter().map(|object| object.path.identity())).collect::<Vec<_>>().join("\n")
    }
}
