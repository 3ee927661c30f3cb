//! Lets RabbitMQ judge the bridge's findings. Each seed creates a topology, asks `check --online` about it, and then
//! tries to lose messages in each queue that they can reach. Nothing here knows how RabbitMQ combines its settings.
//!
//! `MQBRIDGE_TOPOLOGY_SEED` is the first seed, and `MQBRIDGE_TOPOLOGIES` their number.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use lapin::{Connection, ConnectionProperties};

use super::site::{Report, Site, Statistics};
use super::topology::{RouteKind, Topology};
use super::trial::{Laboratory, Name, Outcome, Sighting, Trial};
use crate::chaos::number;
use crate::harness::process::until;
use crate::harness::sender::runtime;

/// Each waits much more than it computes.
const WORKERS: usize = 12;
/// A broker that was too slow for a pause looks like a difference. A true one remains with a longer pause.
const PAUSES: [Duration; 3] = [Duration::from_millis(100), Duration::from_millis(500), Duration::from_secs(2)];
/// Far more than any length limit.
const OVERFILL: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    Expiry,
    Returns,
    Length,
}

/// What the broker has done.
#[derive(Debug, Default)]
pub(super) struct Facts {
    is_routed: bool,
    rejecting: BTreeSet<Name>,
    /// The queues that remove messages, whether or not a dead-letter queue gets them.
    removing: BTreeSet<(Name, Cause)>,
    pub(super) losses: BTreeSet<(Name, Cause)>,
    /// The queues that pass messages on, but only to queues that lose them in turn.
    later_losses: BTreeSet<Name>,
    /// Whether messages have gone round in a cycle. RabbitMQ 3.10 lets some do that for ever, instead of discarding them.
    has_cycle: bool,
}

/// A queue that messages have reached.
struct Visit {
    path: Vec<Name>,
    queue: Name,
    key: Name,
}

#[test]
fn findings_agree_with_a_broker_with_statistics() {
    compare_all(Statistics::On, 0);
}

#[test]
fn findings_agree_with_a_broker_without_statistics() {
    compare_all(Statistics::Off, 1 << 32);
}

fn compare_all(statistics: Statistics, offset: u64) {
    let first = offset + u64::from(number("MQBRIDGE_TOPOLOGY_SEED", 0));
    let seeds = Mutex::new(first..first + u64::from(number("MQBRIDGE_TOPOLOGIES", 6)));
    let failed = Mutex::new(Vec::new());
    let work = || {
        while let Some(seed) = { seeds.lock().unwrap().next() } {
            let topology = Topology::draw(seed);
            match compare(&topology, statistics) {
                Ok(facts) => eprintln!("{statistics:?} seed {}: {facts:?}", seed - offset),
                Err(report) => {
                    eprintln!("{statistics:?} seed {}: FAILED: {report}\n{topology:?}", seed - offset);
                    failed.lock().unwrap().push(seed - offset);
                }
            }
        }
    };
    std::thread::scope(|scope| (0..WORKERS).for_each(|_| _ = scope.spawn(work)));
    let failed = failed.into_inner().unwrap();
    assert!(failed.is_empty(), "these seeds have failed: {failed:?}");
}

/// Returns what the broker has done, or how that differs from the bridge's findings.
pub(super) fn compare(topology: &Topology, statistics: Statistics) -> Result<Facts, String> {
    let attempt = |last: Result<_, _>, pause| last.or_else(|_| compare_once(topology, statistics, pause));
    PAUSES.into_iter().fold(Err(String::new()), attempt)
}

fn compare_once(topology: &Topology, statistics: Statistics, pause: Duration) -> Result<Facts, String> {
    let site = Site::new(statistics);
    let needs_statistics = topology.create(&site.admin) && !site.lists_policies("disable_stats=true");
    if needs_statistics && statistics == Statistics::On {
        until("each queue has statistics", || site.lists_policies(""));
    }
    let report = Report::of(&site.setup(&[("b", &topology.route())]));
    let facts = runtime().block_on(async {
        let connection = Connection::connect(&site.uri, ConnectionProperties::default()).await.unwrap();
        let laboratory = Laboratory { site: &site, topology, connection, pause };
        let facts = Facts::establish(&laboratory).await;
        laboratory.connection.close(200, "".into()).await.unwrap();
        facts
    });
    site.delete();
    let differences = facts.differences(&report.text, topology.kind, needs_statistics && statistics == Statistics::Off);
    if differences.is_empty() { Ok(facts) } else { Err(format!("{differences:?}\n{facts:?}\n{}", report.text)) }
}

impl Facts {
    async fn establish(laboratory: &Laboratory<'_>) -> Self {
        laboratory.replace_streams();
        let visits = explore(laboratory).await;
        let mut facts = Self { is_routed: !visits.is_empty(), ..Self::default() };
        for visit in &visits {
            facts.stress(laboratory, visit).await;
        }
        // Messages that no consumer takes can also be lost in a cycle of queues.
        let removing: BTreeSet<_> = facts.removing.iter().map(|(queue, _)| *queue).collect();
        let unattended: Vec<_> = removing.iter().copied().filter(|queue| !laboratory.is_stream(queue)).collect();
        let passes_on = |queue: Name| unattended.contains(&queue) && !facts.losses.iter().any(|loss| loss.0 == queue);
        let (mut later_losses, mut has_cycle) = (BTreeSet::new(), false);
        for visit @ Visit { path, queue, key } in visits.iter().filter(|it| unattended.len() > 1 && passes_on(it.queue))
        {
            // Another queue that rejects would keep the messages from this one.
            let is_beside = |other: &Name| other != queue && facts.rejecting.contains(other);
            let unattended: Vec<_> = unattended.iter().copied().filter(|other| !is_beside(other)).collect();
            let trial = Trial { keys: &[*key; OVERFILL], path, unattended: &unattended, returns: true };
            let outcome = laboratory.run(trial).await;
            later_losses.extend(visit.has_lost(&outcome).then_some(*queue));
            has_cycle |=
                outcome.copies.iter().any(|copy| copy.has_passed(&[copy.queue]) && !path.contains(&copy.queue));
        }
        Self { later_losses, has_cycle, ..facts }
    }

    /// Lets a message wait in the queue, returns one to it, and overfills it.
    async fn stress(&mut self, laboratory: &Laboratory<'_>, visit: &Visit) {
        let Visit { path, queue, key } = visit;
        let is_stream = laboratory.is_stream(queue);
        for (cause, count) in [(Cause::Expiry, 1), (Cause::Returns, 1), (Cause::Length, OVERFILL)] {
            let expires = self.expires(queue) && cause != Cause::Expiry;
            if cause != Cause::Length && (is_stream || expires) {
                continue;
            }
            let trial =
                Trial { keys: &vec![*key; count], path, unattended: &[queue], returns: cause == Cause::Returns };
            let outcome = laboratory.run(trial).await;
            self.rejecting.extend((path.is_empty() && outcome.sent.len() < count).then_some(queue));
            if !expires {
                let stays = |index: &usize| outcome.copies.iter().any(|it| it.index == *index && visit.rests(it));
                self.removing.extend((!outcome.sent.iter().all(stays)).then_some((*queue, cause)));
                self.losses.extend(visit.has_lost(&outcome).then_some((*queue, cause)));
            }
        }
    }

    /// The other causes can't be told apart in such a queue.
    fn expires(&self, queue: &str) -> bool {
        self.removing.contains(&(queue, Cause::Expiry))
    }

    /// `is_blind` says that the API does not show which queues have an operator policy.
    fn differences(&self, report: &str, kind: RouteKind, is_blind: bool) -> Vec<String> {
        let mut differences = Vec::new();
        let mut expect = |is_so: bool, what: String| differences.extend((!is_so).then_some(what));
        expect(report.contains("read bindings and policies"), "the API was not read".to_owned());
        if [RouteKind::FixedKey, RouteKind::VaryingKey].contains(&kind) {
            expect(report.contains("no binding of") != self.is_routed, "the route's binding".to_owned());
            let waits = report.contains("waits for each confirm");
            expect(waits || self.rejecting.is_empty(), "a rejection was not predicted".to_owned());
            let doubts = ["is not running", "does not know", "does not list"];
            expect(!doubts.iter().any(|doubt| report.contains(doubt)), "the route waits without need".to_owned());
            let blamed = report.lines().find(|line| line.ends_with("may reject messages when it is full"));
            let is_right = |queue| is_blind || self.rejecting.contains(queue) || self.expires(queue);
            expect(blamed.map(quoted).is_none_or(is_right), "no message was rejected".to_owned());
        }
        let hints = report.matches("which queues have an operator policy").count();
        expect(hints == usize::from(is_blind), format!("{hints} hints at operator policies"));
        if is_blind {
            return differences;
        }
        let warnings = warnings(report);
        for loss in &self.losses {
            expect(warnings.contains_key(loss), format!("{loss:?} was not predicted"));
        }
        let has_warning_of_other = |queue| warnings.keys().any(|(other, _)| *other != queue);
        for queue in &self.later_losses {
            expect(has_warning_of_other(*queue), format!("the loss after {queue} was not predicted"));
        }
        for (warning @ (queue, cause), is_cycle) in &warnings {
            let is_hidden = self.expires(queue) && *cause != Cause::Expiry;
            let is_later =
                *is_cycle && self.removing.contains(warning) && (self.has_cycle || !self.later_losses.is_empty());
            expect(self.losses.contains(warning) || is_hidden || is_later, format!("{warning:?} can't happen"));
        }
        differences
    }
}

impl Visit {
    fn rests(&self, copy: &Sighting) -> bool {
        copy.queue == self.queue && copy.has_passed_only(&self.path)
    }

    /// Returns whether a message has entered the queue, and is now neither in it nor behind it.
    fn has_lost(&self, outcome: &Outcome) -> bool {
        let is_kept = |index: &usize| {
            let mut copies = outcome.copies.iter().filter(|copy| copy.index == *index);
            copies.any(|copy| self.rests(copy) || copy.has_passed(&self.path) && copy.has_passed(&[self.queue]))
        };
        !outcome.are_some_held && !outcome.sent.iter().all(is_kept)
    }
}

/// Finds the queues that messages reach if consumers reject them. Of the keys that a queue passes on alike, one is enough.
async fn explore(laboratory: &Laboratory<'_>) -> Vec<Visit> {
    let (mut visits, mut open) = (Vec::new(), vec![(Vec::<Name>::new(), laboratory.topology.keys().to_vec())]);
    while let Some((path, keys)) = open.pop() {
        let is_at_stream = path.last().is_some_and(|queue| laboratory.is_stream(queue));
        let trial = Trial { keys: &keys, path: &path, ..Trial::default() };
        let mut copies = if is_at_stream { Vec::new() } else { laboratory.run(trial).await.copies };
        let is_other_source = |queue| laboratory.topology.kind == RouteKind::ToMsmq && path.is_empty() && queue != "m0";
        copies.retain(|copy| copy.has_passed_only(&path) && !is_other_source(copy.queue));
        if let Some((queue, earlier)) = path.split_last() {
            let next = |index| copies.iter().filter(|it| it.index == index).map(|it| it.queue).collect::<BTreeSet<_>>();
            let kinds: BTreeMap<_, _> = keys.iter().enumerate().map(|(index, key)| (next(index), *key)).collect();
            visits.extend(kinds.into_values().map(|key| Visit { path: earlier.to_vec(), queue, key }));
        }
        let mut by_queue = BTreeMap::<_, Vec<_>>::new();
        for &Sighting { index, queue, .. } in &copies {
            by_queue.entry(queue).or_default().push(keys[index]);
        }
        // A message that has come back may have another key now. It is not followed a second time.
        for (queue, keys) in by_queue.extract_if(.., |queue, _| path.contains(queue)) {
            visits.push(Visit { path: path.clone(), queue, key: keys[0] });
        }
        open.extend(by_queue.into_iter().map(|(queue, keys)| ([&path[..], &[queue]].concat(), keys)));
    }
    visits
}

/// Returns the warnings of losses, and for each whether a cycle can be its reason.
fn warnings(report: &str) -> BTreeMap<(&str, Cause), bool> {
    let warning = |line| {
        let has = |text| str::contains(line, text);
        let cause = match (has("has a message TTL"), has("has a delivery limit")) {
            (true, _) => Cause::Expiry,
            (_, true) => Cause::Returns,
            _ => Cause::Length,
        };
        ((quoted(line), cause), has("come back to it") || has("gets dead letters"))
    };
    report.lines().filter(|line| line.contains("warning: queue \"")).map(warning).collect()
}

fn quoted(line: &str) -> &str {
    line.split('"').nth(1).unwrap()
}
