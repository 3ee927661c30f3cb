//! Checks the result of a simulation run, using only message bodies.

use std::collections::BTreeSet;

use super::{Bridge, Duplicates, Fault, Ids, MESSAGES, QUEUES, World};
use crate::bridge::simulation::balance::{Place, check_balance};

#[derive(Default)]
pub(super) struct Audit {
    pub(super) published: Vec<u32>,
    /// Messages that the broker has deleted, because a bridge acknowledged or rejected them.
    pub(super) settled: [Vec<u32>; QUEUES],
    /// Also the failed messages that an operator has taken from a bridge.
    pub(super) dead_letters: [Vec<u32>; QUEUES],
    /// Messages whose refusal a bridge has logged, without having a copy to keep.
    pub(super) refused_without_copy: [Vec<u32>; QUEUES],
    /// Messages that any bridge has passed to a session.
    pub(super) sent: [BTreeSet<u32>; QUEUES],
    /// Transactional messages that have had a session acknowledgment, which Windows also gives for one that it refuses.
    pub(super) received: [BTreeSet<u32>; QUEUES],
    /// Those of them that a bridge had taken over when it lost its disk.
    pub(super) lost_with_disk: [Vec<u32>; QUEUES],
    /// Messages that were sent but unsettled when their channel ended.
    pub(super) in_doubt: [BTreeSet<u32>; QUEUES],
    /// Messages that the broker has deleted by itself.
    pub(super) vanished: [Vec<u32>; QUEUES],
    /// The queue positions of the deliveries that a bridge has taken for new messages.
    pub(super) taken_as_new: [BTreeSet<u32>; QUEUES],
    /// Messages that a bridge has reported as possible duplicates.
    pub(super) reported: [Vec<u32>; QUEUES],
    pub(super) ended_channels: [usize; QUEUES],
    /// The number of messages that were resent for another bridge.
    pub(super) taken_over: usize,
    /// The events of the promise that have happened while a message was in transit.
    pub(super) exposed: [BTreeSet<(u32, &'static str)>; QUEUES],
    /// Messages that have gone back behind others which had gone back before.
    pub(super) displaced: [BTreeSet<u32>; QUEUES],
    /// Whether a cancelled consumer has returned deliveries, which is one of the rare cases in docs/guarantees.md.
    pub(super) has_failed_at_quota: [bool; QUEUES],
    /// How many channels the consumer timeout has closed.
    pub(super) timeouts: usize,
    /// How many deliveries have gone back.
    pub(super) returns: usize,
}

impl Audit {
    /// Whether a message has met an event that this part of its route's promise names.
    pub(super) fn excuses(&self, bridge: &Bridge, queue: usize, body: u32, part: &str) -> bool {
        let events = bridge.routes[queue].promise[part].as_array().unwrap();
        let mut met = self.exposed[queue].range((body, "")..(body + 1, ""));
        met.any(|(_, event)| events.iter().any(|other| other == event))
    }
}

/// Asserts the balance of each route, and that every other message is still in the broker.
pub(super) fn check_accounts(world: &World, bridges: &[Bridge]) {
    let audit = &world.audit;
    // A bridge that keeps its identity on an older disk still gets the refusals of what it has forgotten.
    let forgets = world.scenario.has_shared_ledger && world.scenario.faults.contains(&Fault::Snapshot);
    for queue in 0..QUEUES {
        let may_be_forgotten = |body: &&u32| forgets || audit.excuses(&bridges[0], queue, **body, "loss_of_kept");
        let discarded =
            audit.refused_without_copy[queue].iter().filter(may_be_forgotten).chain(&audit.lost_with_disk[queue]);
        let disks = || bridges.iter().map(|bridge| &bridge.disk);
        let kept = disks().flat_map(|disk| disk.kept(queue)).chain(audit.dead_letters[queue].iter().copied());
        let found = (world.windows.queues[queue].iter().map(|body| (*body, Place::Delivered)))
            .chain(disks().flat_map(|disk| disk.owned(queue)).map(|body| (body, Place::Waiting)))
            .chain(kept.map(|body| (body, Place::Kept)))
            .chain(discarded.map(|body| (*body, Place::Discarded)));
        let mut places = vec![None; audit.published.len()];
        let mut copies = vec![0_u32; audit.published.len()];
        for (body, place) in found {
            places[body as usize].get_or_insert(place);
            copies[body as usize] += 1;
        }
        check_balance(audit.settled[queue].iter().copied(), |body| places[body as usize]);
        // Bodies may repeat, so each published message needs a copy of its own.
        world
            .broker
            .bodies(queue)
            .chain(audit.vanished[queue].iter().copied())
            .for_each(|body| copies[body as usize] += 1);
        for &body in &audit.published {
            assert!(copies[body as usize] > 0, "message {body} of queue {queue} is lost at {:?}", world.now);
            copies[body as usize] -= 1;
        }
    }
}

pub(super) fn check_outcome(world: &World, bridges: &[Bridge], ids: Ids) {
    check_accounts(world, bridges);
    let (scenario, audit) = (world.scenario, &world.audit);
    if scenario.distinct_bodies < MESSAGES {
        return;
    }
    for (queue, arrivals) in world.windows.queues.iter().enumerate() {
        let is_excused = |body, part| audit.excuses(&bridges[0], queue, body, part);
        let mut seen_by_priority = [BTreeSet::new(), BTreeSet::new()];
        let mut repeated = BTreeSet::new();
        for body in arrivals {
            let seen = &mut seen_by_priority[usize::from(scenario.is_urgent(*body))];
            if seen.insert(body) {
                let is_in_order = seen.last() == Some(&body)
                    || is_excused(*body, "reordering")
                    || scenario.has_competing_consumers
                    || audit.has_failed_at_quota[queue] && audit.displaced[queue].contains(body)
                    || audit.vanished[queue].contains(body);
                assert!(is_in_order, "message {body} of queue {queue} was overtaken");
                continue;
            }
            repeated.insert(body);
            let is_reported = audit.reported[queue].contains(body);
            let may_repeat = match scenario.duplicates {
                Duplicates::ReportedWithoutId | Duplicates::OnePerChannelWithoutId => {
                    is_reported && ids == Ids::Missing
                }
                Duplicates::Reported => is_reported,
                Duplicates::InDoubt => is_reported || audit.in_doubt[queue].contains(body),
                Duplicates::AsPromised => is_excused(*body, "duplicates"),
            };
            assert!(may_repeat, "message {body} of queue {queue} arrived twice, with {ids:?} ids");
        }
        let (duplicates, channels) = (repeated.len(), audit.ended_channels[queue]);
        let is_bounded = scenario.duplicates != Duplicates::OnePerChannelWithoutId || duplicates <= channels;
        assert!(is_bounded, "queue {queue} has {duplicates} duplicates from {channels} channels");
    }
}
