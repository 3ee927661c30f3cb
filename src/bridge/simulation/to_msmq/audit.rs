//! Checks the result of a simulation run, using only message bodies.

use std::collections::BTreeSet;

use super::{Bridge, MESSAGES, QUEUES, World};

#[derive(Default)]
pub(super) struct Audit {
    pub(super) published: Vec<u32>,
    pub(super) dead_letters: [Vec<u32>; QUEUES],
    /// Messages that any bridge has passed to a session.
    pub(super) sent: [BTreeSet<u32>; QUEUES],
    /// Messages that were sent but unsettled when their channel ended.
    pub(super) in_doubt: [BTreeSet<u32>; QUEUES],
}

/// Asserts that every message is delivered, dead-lettered or still queued.
pub(super) fn check_nothing_is_lost(world: &World, bridges: &[Bridge]) {
    for queue in 0..QUEUES {
        let mut copies = [0_u32; MESSAGES as usize];
        let finished = world.windows.queues[queue].iter().chain(&world.audit.dead_letters[queue]).copied();
        let queued = world.broker.bodies(queue).chain(bridges.iter().flat_map(|bridge| bridge.disk.owned(queue)));
        finished.chain(queued).for_each(|body| copies[body as usize] += 1);
        for &body in &world.audit.published {
            assert!(copies[body as usize] > 0, "message {body} of queue {queue} is lost at {:?}", world.now);
            copies[body as usize] -= 1;
        }
    }
}

pub(super) fn check_outcome(world: &World, bridges: &[Bridge]) {
    check_nothing_is_lost(world, bridges);
    if world.scenario.distinct_bodies < MESSAGES {
        return;
    }
    for (queue, arrivals) in world.windows.queues.iter().enumerate() {
        let mut seen = BTreeSet::new();
        for body in arrivals {
            if seen.insert(body) {
                assert_eq!(seen.last(), Some(&body), "message {body} of queue {queue} was overtaken");
            } else {
                let may_repeat = world.scenario.allows_repeats && world.audit.in_doubt[queue].contains(body);
                assert!(may_repeat, "message {body} of queue {queue} arrived twice");
            }
        }
    }
}
