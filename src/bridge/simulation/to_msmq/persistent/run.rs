//! Plays episodes, and judges:
//!
//! * **Safety:** no message is lost or reaches the delivery limit. One may be repeated or overtaken only if it has met an
//!   event that the route's printed promise names for that.
//! * **Quota:** unless something fails, no message goes back, and no queue exceeds its quota by more than the prefetch.
//! * **Progress:** after the repair, each route finishes a message at least every [`MAX_DELAY`]. The time on a slow link
//!   does not count, and neither does a pause that a route reports after failures, unless an operator has ended it.
//! * **Truth:** a route reports a full queue only while that is at its quota.

use std::ops::Range;
use std::time::Duration;

use msmq::Moment;
use rand::RngExt;
use rand::rngs::StdRng;

use super::{Condition, Episode, Incident, SLOW_LINK, SLOWEST_READ, pick};
use crate::bridge::simulation::to_msmq::bridge::{self, Bridge};
use crate::bridge::simulation::to_msmq::disk::{MESSAGE_BYTES, queue_of_gone_client};
use crate::bridge::simulation::to_msmq::{Fault, Ids, QUEUES, Scenario, World, audit};
use crate::store::QueueId;

/// Twice the delivery limit.
const REPETITIONS: u32 = 40;
const STEP: Duration = Duration::from_millis(250);
const MAX_DELAY: Duration = Duration::from_secs(45);
/// Includes the longest pause, and a long backlog on a slow link.
const MAX_RECOVERY: Duration = Duration::from_hours(3);
/// How long a route may take to notice that its report no longer holds.
const REPORT_DELAY: Duration = Duration::from_secs(12);

pub(super) struct Run {
    world: World,
    bridges: Vec<Bridge>,
    ids: Ids,
    published: u32,
    has_failed: bool,
    has_other_program: bool,
    /// What slows down, and at which number of arrivals.
    slow_from: Option<(Condition, usize)>,
    link_speed: f64,
    /// For each queue, when all reports were last true.
    true_at: [Moment; QUEUES],
}

impl Run {
    pub(super) fn new(scenario: Scenario, mut rng: StdRng) -> Self {
        let ids = pick(&mut rng, &[Ids::Missing, Ids::Reused, Ids::Reused]);
        let mut world = World::new(scenario, rng);
        let routes = bridge::routes(scenario);
        let bridges = (0..scenario.bridges).map(|address| Bridge::new(address, routes.clone(), &mut world)).collect();
        Self {
            world,
            bridges,
            ids,
            published: 0,
            has_failed: false,
            has_other_program: false,
            slow_from: None,
            link_speed: scenario.link_speed,
            true_at: [Moment::ZERO; QUEUES],
        }
    }

    /// Returns whether the promise has excused neither a repeat nor a reordering of most of the messages.
    pub(super) fn endure(&mut self, episode: Episode) -> bool {
        println!("{:?}: {episode:?}", self.world.now);
        self.has_failed =
            matches!(episode.condition, Condition::WindowsOff | Condition::WindowsSilent | Condition::KeyMissing);
        // When the link without credit ends, the other bridge gets a window, and returns it because it is stopped too.
        let stops_second_bridge = self.world.scenario.has_credit
            && self.bridges.len() > 1
            && matches!(episode.condition, Condition::Unread(_) | Condition::ClientGone);
        let is_calm = !self.has_failed
            && !stops_second_bridge
            && episode.failure.is_none()
            && episode.incident.is_none()
            && !matches!(episode.condition, Condition::DiskFull | Condition::SmallDisk);
        let returns = self.world.audit.returns;
        self.bridges.iter_mut().for_each(|bridge| bridge.disk.excess.clear());
        self.set(episode.condition, true);
        let messages = self.published..self.published + episode.messages;
        messages.clone().for_each(|number| self.world.publish(number, self.ids));
        self.published = messages.end;
        if episode.condition == Condition::ClientGone {
            self.world.for_gone_client = messages.start..messages.start + episode.messages / 2;
        }
        let incident_at = self.world.rng.random_range(0..REPETITIONS);
        for repetition in 0..REPETITIONS {
            let jitter = Duration::from_millis(self.world.rng.random_range(0..1000));
            self.pass(Duration::from_secs(episode.seconds_per_period) + jitter);
            if let Some(incident) = episode.incident.filter(|_| repetition == incident_at) {
                self.cause(incident);
            }
            if let Some(failure) = episode.failure {
                self.inject(failure);
            }
        }
        match episode.condition {
            // Slow reading alone lasts until the last message. A long backlog does so only if it shows anything new.
            Condition::SlowReader(_) | Condition::LinkSlowsDown if episode.failure.is_none() => {
                self.wait_for_slow_reader();
            }
            Condition::SlowsDown if episode.failure.is_none() && self.world.audit.timeouts > 0 => {
                self.wait_for_slow_reader();
            }
            Condition::Unread(repair) => (0..5).for_each(|_| self.raise_quota(repair)),
            Condition::ClientGone => self.purge_replies(),
            _ => {}
        }
        self.set(episode.condition, false);
        self.demand_progress(episode.ends_with_reload, Self::is_done);
        let returns = self.world.audit.returns - returns;
        assert!(!is_calm || returns == 0 || self.world.audit.timeouts > 0, "{returns} deliveries have gone back");
        self.expose_to_failures();
        audit::check_outcome(&self.world, &self.bridges, self.ids);
        ["duplicates", "reordering"]
            .iter()
            .all(|part| 2 * self.excused(messages.clone(), part) < QUEUES * messages.len())
    }

    fn set(&mut self, condition: Condition, is_on: bool) {
        let until = if is_on { self.world.now + Duration::from_hours(24) } else { self.world.now };
        let windows = &mut self.world.windows;
        windows.read_time = Duration::ZERO;
        match condition {
            Condition::DiskFull => self.bridges.iter_mut().for_each(|bridge| bridge.full_until = until),
            Condition::SmallDisk => {
                windows.read_time = Duration::from_secs(SLOWEST_READ) * is_on.into();
                let capacity = is_on.then_some(3 * MESSAGE_BYTES * self.world.scenario.growth);
                self.bridges.iter_mut().for_each(|bridge| bridge.disk.capacity = capacity);
            }
            Condition::WindowsOff => windows.off_until = until,
            Condition::WindowsSilent => windows.reads_at = [until; QUEUES],
            Condition::SlowReader(seconds) => windows.read_time = Duration::from_secs(seconds) * is_on.into(),
            Condition::SlowsDown | Condition::LinkSlowsDown => {
                self.slow_from = is_on.then(|| (condition, windows.queues[0].len() + 30));
                self.world.scenario.link_speed = self.link_speed;
            }
            Condition::ClientGone => {}
            Condition::Unread(_) => {
                windows.keeps_messages = is_on;
                for disk in self.bridges.iter_mut().map(|bridge| &mut bridge.disk) {
                    // Earlier messages have left room for ten.
                    disk.unread = [disk.quota.saturating_sub(10 * MESSAGE_BYTES) * u64::from(is_on); QUEUES];
                }
            }
            Condition::KeyMissing => self.world.is_key_missing = is_on,
            Condition::ConsumersRefused => self.world.broker.refuses_consumers = is_on,
        }
    }

    fn cause(&mut self, incident: Incident) {
        match incident {
            Incident::NameMoves => {
                // The new machine does not know what the former one has received.
                self.expose_sent("destination-moved");
                self.world.windows.replace_machine();
                self.bridges.iter_mut().for_each(|bridge| bridge.inject(Fault::SessionCut, &mut self.world));
            }
            Incident::Restore => {
                self.expose_stored("disk-lost");
                self.inject(Fault::Restore);
                self.expose_stored("disk-lost");
                self.expose_sent("disk-lost");
            }
            Incident::OtherProgram(times) => {
                self.has_other_program = true;
                for _ in 0..times {
                    let prefetch = pick(&mut self.world.rng, &[1, 5, 100]);
                    let channel = self.world.broker.open(0, prefetch);
                    self.inject(Fault::BrokerCut);
                    for _ in 0..pick(&mut self.world.rng, &[2, 20]) {
                        self.world.broker.serve(channel, 0, &mut self.world.audit);
                        self.pass(Duration::from_secs(1));
                    }
                    self.world.broker.cut(channel, &mut self.world.audit);
                }
            }
        }
    }

    fn inject(&mut self, fault: Fault) {
        self.has_failed = true;
        let consuming =
            self.bridges.iter().position(|it| (0..QUEUES).any(|queue| it.holds_deliveries(queue, &self.world)));
        let index = consuming.unwrap_or_else(|| self.world.rng.random_range(0..self.bridges.len()));
        self.bridges[index].inject(fault, &mut self.world);
    }

    /// Demands that the routes use the new room. Two reloads or restarts before that must cost nothing.
    fn raise_quota(&mut self, repair: Fault) {
        self.has_failed = true;
        for _ in 0..2 {
            self.wait_for_stop();
            self.bridges.iter_mut().for_each(|bridge| bridge.inject(repair, &mut self.world));
        }
        for bridge in &mut self.bridges {
            bridge.disk.quota += 5 * MESSAGE_BYTES;
        }
        self.demand_progress(repair == Fault::Reload, Self::is_done_or_full);
    }

    /// Demands that the other replies arrive.
    fn purge_replies(&mut self) {
        self.has_failed = true;
        loop {
            self.wait_for_stop();
            for bridge in &mut self.bridges {
                bridge.purge_replies(&mut self.world);
                bridge.inject(Fault::Restart, &mut self.world);
            }
            self.pass(Duration::from_secs(1));
            if (0..QUEUES).all(|queue| self.is_done(queue)) {
                return;
            }
        }
    }

    /// Waits until each route is done or has stopped at its quota, and holds no delivery.
    fn wait_for_stop(&mut self) {
        let has_stopped = |run: &Self, queue| {
            run.is_done_or_full(queue) && !run.bridges.iter().any(|bridge| bridge.holds_deliveries(queue, &run.world))
        };
        self.demand_progress(false, has_stopped);
        // One route may have resumed while the other was awaited.
        while !(0..QUEUES).all(|queue| has_stopped(self, queue)) {
            self.demand_progress(false, has_stopped);
        }
    }

    /// A link without credit stays the queue's single active consumer, so the room of another bridge does not help.
    fn is_done_or_full(&self, queue: usize) -> bool {
        let mut full = self.bridges.iter().filter(|it| Self::lacks_room(it, queue));
        self.world.broker.bodies(queue).next().is_none()
            || full.clone().count() == self.bridges.len()
            || self.world.scenario.has_credit && full.any(|it| it.consumes(queue, &self.world))
    }

    fn is_done(&self, queue: usize) -> bool {
        self.world.broker.bodies(queue).next().is_none()
            && self.bridges.iter().all(|bridge| bridge.disk.owned(queue).next().is_none())
    }

    fn lacks_room(bridge: &Bridge, queue: usize) -> bool {
        [QueueId(queue as u32), queue_of_gone_client(queue)].into_iter().any(|queue| bridge.disk.is_at_quota(queue))
    }

    fn wait_for_slow_reader(&mut self) {
        let deadline = self.world.now + Duration::from_hours(24);
        while !(0..QUEUES).all(|queue| self.is_done(queue)) {
            self.pass(Duration::from_secs(2));
            assert!(self.world.now < deadline, "messages are stuck");
        }
    }

    /// Lets time pass until `is_over` has held for each queue.
    fn demand_progress(&mut self, reloads: bool, is_over: impl Fn(&Self, usize) -> bool) {
        if reloads {
            // By then the last failure is over, and its bridge runs again.
            self.pass(Duration::from_secs(10));
            self.world.reloads += 1;
        }
        let timeouts = if reloads { self.world.audit.timeouts } else { 0 };
        let deadline = self.world.now + MAX_RECOVERY;
        let finished =
            |world: &World, queue: usize| world.windows.queues[queue].len() + world.audit.settled[queue].len();
        let mut waiting: Vec<_> =
            (0..QUEUES).map(|queue| (queue, finished(&self.world, queue), self.world.now)).collect();
        while !waiting.is_empty() {
            self.pass(Duration::from_secs(1));
            waiting.retain(|(queue, ..)| !is_over(self, *queue));
            let now = self.world.now;
            let may_pause = !reloads && self.has_failed || self.world.audit.timeouts > timeouts;
            for (queue, count, since) in &mut waiting {
                let is_pausing = may_pause && self.bridges.iter().any(|it| it.reports(*queue, "has lasted"));
                let waits_for_link = self.world.scenario.link_speed < 0.5 && self.world.broker.is_sending(*queue);
                let before = std::mem::replace(count, finished(&self.world, *queue));
                if *count > before || is_pausing || waits_for_link {
                    *since = now;
                }
                assert!(now < deadline.min(*since + MAX_DELAY), "queue {queue} has made no progress since {since:?}");
            }
        }
    }

    fn pass(&mut self, time: Duration) {
        let end: Moment = self.world.now + time;
        while self.world.now < end {
            match self.slow_from.filter(|(_, count)| self.world.windows.queues[0].len() >= *count) {
                Some((Condition::LinkSlowsDown, _)) => self.world.scenario.link_speed = SLOW_LINK,
                Some(_) => self.world.windows.read_time = Duration::from_secs(SLOWEST_READ),
                None => {}
            }
            self.expose_to_second_bridge();
            self.world.step(STEP, &mut self.bridges);
            self.check_reports();
            let Scenario { prefetch, has_replies, .. } = self.world.scenario;
            // A failure can keep a route from noting which queue its replies have filled.
            let mut excess = self.bridges.iter().flat_map(|bridge| bridge.disk.excess.values());
            assert!(has_replies && self.has_failed || excess.all(|it| *it <= prefetch), "a queue exceeds its quota");
        }
    }

    fn check_reports(&mut self) {
        let now = self.world.now;
        // Such a route reports its destination instead, and does not consult its gate.
        let is_unreachable = self.world.scenario.settle_after.is_none() && now < self.world.windows.off_until;
        for queue in 0..QUEUES {
            let is_true = |bridge: &Bridge| !bridge.reports(queue, "is full") || Self::lacks_room(bridge, queue);
            if is_unreachable || self.bridges.iter().all(is_true) {
                self.true_at[queue] = now;
            }
            assert!(now < self.true_at[queue] + REPORT_DELAY, "route {queue} reports a full queue at {now:?}");
        }
    }

    /// Notes an event for the messages that Windows has read, and that a bridge may send again.
    fn expose_sent(&mut self, event: &'static str) {
        for queue in 0..QUEUES {
            let on_bridges = self.bridges.iter_mut().flat_map(|bridge| bridge.bodies(queue));
            let in_transit = self.world.broker.bodies(queue).chain(on_bridges);
            let sent = in_transit.filter(|body| self.world.windows.has_read(queue, *body));
            self.world.audit.exposed[queue].extend(sent.map(|body| (body, event)));
        }
    }

    fn expose_stored(&mut self, event: &'static str) {
        for (queue, exposed) in self.world.audit.exposed.iter_mut().enumerate() {
            let rows = self.bridges.iter().flat_map(|bridge| bridge.disk.bodies(queue));
            exposed.extend(rows.map(|body| (body, event)));
        }
    }

    /// Notes the messages that wait on a bridge which does not consume. The other one can overtake them, or get them too.
    fn expose_to_second_bridge(&mut self) {
        if self.world.scenario.has_shared_ledger || self.bridges.len() == 1 {
            return;
        }
        for (queue, index) in (0..QUEUES).flat_map(|queue| [(queue, 0), (queue, 1)]) {
            let is_consuming = self.bridges[index].consumes(queue, &self.world);
            let other = &self.bridges[1 - index];
            let other_sends =
                other.consumes(queue, &self.world) || !is_consuming && other.disk.bodies(queue).next().is_some();
            // A cancelled consumer may still be storing its window.
            let unsettled = self.bridges[index].deliveries(queue, &self.world);
            let unsettled: Vec<_> = unsettled.filter(|_| other.consumes(queue, &self.world)).collect();
            let World { audit, broker, .. } = &mut self.world;
            audit.exposed[queue].extend(unsettled.into_iter().map(|body| (body, "second-bridge")));
            for body in self.bridges[index].disk.bodies(queue) {
                audit.exposed[queue].extend(other_sends.then_some((body, "second-bridge")));
                audit.in_doubt[queue].extend((!is_consuming && broker.has(queue, body)).then_some(body));
            }
        }
    }

    /// Notes the events that meet a message only if a channel ends while it is open.
    fn expose_to_failures(&mut self) {
        let audit = &mut self.world.audit;
        let has_failed = self.has_failed || std::mem::take(&mut audit.timeouts) > 0;
        for (queue, exposed) in audit.exposed.iter_mut().enumerate() {
            let reported = std::mem::take(&mut audit.reported[queue]).into_iter().collect();
            let in_doubt = std::mem::take(&mut audit.in_doubt[queue]);
            let displaced = std::mem::take(&mut audit.displaced[queue]);
            for (event, has_happened, bodies) in [
                ("missing-id", self.ids == Ids::Missing, &reported),
                ("missing-id", self.ids == Ids::Missing && self.bridges.len() > 1, &in_doubt),
                ("failover", has_failed && self.bridges.len() > 1, &in_doubt),
                ("second-bridge", self.bridges.len() > 1, &displaced),
                ("other-consumer", self.has_other_program && queue == 0, &displaced),
            ] {
                exposed.extend(bodies.iter().filter(|_| has_happened).map(|body| (*body, event)));
            }
        }
        self.has_other_program = false;
    }

    fn excused(&self, bodies: Range<u32>, part: &str) -> usize {
        let messages = (0..QUEUES).flat_map(|queue| bodies.clone().map(move |body| (queue, body)));
        messages.filter(|(queue, body)| self.world.audit.excuses(&self.bridges[0], *queue, *body, part)).count()
    }
}
