//! Judges safety at the end of a run: finds each message, and compares duplicates and order with the route's promise.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use lapin::message::Delivery;
use serde_json::Value;

use super::Violation;
use super::case::{Security, Settings};
use super::message::{Kind, Lane, Machine, Message, number_of, place_of};
use super::promise::Promise;
use super::rabbit::{header, number_in};
use super::world::World;

/// Where the messages of one route were found.
#[derive(Debug, Default)]
struct Findings {
    /// In the order of arrival, with each copy.
    arrived: Vec<u32>,
    /// Windows has accepted these, and has then reported that they were not delivered.
    refused: BTreeSet<u32>,
    /// Dead letters and refused messages, on a bridge or in the broker.
    kept: BTreeSet<u32>,
    /// The log names these as discarded, another program has them, or they wait in the route's former queue.
    accounted_for: BTreeSet<u32>,
}

impl World<'_> {
    /// Stops the bridges, and judges each route.
    pub(super) fn audit(&mut self) -> Vec<Violation> {
        let mut kept = Vec::new();
        for host in 0..self.hosts.len() {
            for queue in self.occupied_queues(host, &["dead-letter", "sub-queue"]) {
                let rows = self.command(host, &["queue", "peek", &queue, "--json", "--limit", "1000000"]).unwrap();
                kept.extend(labels(&serde_json::from_str::<Vec<Value>>(&rows).unwrap()));
            }
        }
        for host in 0..self.hosts.len() {
            assert!(self.stop(host), "the stop of an idle bridge has failed");
        }
        let discarded = labels(&self.events("message_discarded"));
        let mut violations = Vec::new();
        for index in 0..self.routes.len() {
            let own = |numbers: &[u32]| numbers.iter().copied().filter(|it| place_of(*it).0 == index).collect();
            let (refused, kept, accounted_for) = (own(&self.windows.state().refused), own(&kept), own(&discarded));
            let mut findings = Findings { arrived: Vec::new(), refused, kept, accounted_for };
            let route = &self.routes[index];
            let found = if route.sender.is_some() {
                self.read_sink(index, &mut findings)
            } else {
                self.read_windows(index, &mut findings)
            };
            let verdict = found
                .and_then(|()| self.read_dead_letters(index, &mut findings))
                .map_err(|it| Violation::Loss(index, it))
                .and_then(|()| findings.judge(index, &self.routes[index].messages, &self.routes[index].promise));
            violations.extend(verdict.err());
        }
        violations
    }

    fn read_sink(&mut self, index: usize, findings: &mut Findings) -> Result<(), String> {
        let route = &self.routes[index];
        let mut unmarked = HashSet::new();
        for delivery in self.client.drain(&route.names.queue(route.case.settings), false) {
            let number = number_in(&delivery);
            let (id, is_clear) =
                (delivery.properties.message_id(), route.case.settings.security != Security::Transparent);
            if !id.as_ref().is_some_and(|id| id.as_str().ends_with(&format!("\\{number}"))) {
                return Err(format!("message {number} has the id {id:?}"));
            }
            if is_clear && delivery.data != route.messages[place_of(number).1].body() {
                return Err(format!("message {number} has another body"));
            }
            // The routing key names the store, and only a store knows what it has published.
            let is_marked = header(&delivery, "msmq-redelivered").is_some_and(|flag| flag == "true");
            if !is_marked && !unmarked.insert((number, delivery.routing_key)) {
                return Err(format!("message {number} came twice without the header msmq-redelivered"));
            }
            findings.arrived.push(number);
        }
        Ok(())
    }

    fn read_windows(&mut self, index: usize, findings: &mut Findings) -> Result<(), String> {
        let route = &self.routes[index];
        for machine in Machine::ALL {
            let windows = self.machine(machine).state();
            let accepted = windows.accepted.iter().zip(windows.messages.iter().flatten());
            for (&number, message) in accepted.filter(|(number, _)| place_of(**number).0 == index) {
                let sent = route.messages[place_of(number).1];
                if sent.lane.machine != machine {
                    return Err(format!("message {number} has reached the wrong machine"));
                }
                if message.properties.privacy_level == 0 && message.properties.body != sent.body() {
                    return Err(format!("message {number} has another body"));
                }
                findings.arrived.push(number);
            }
        }
        findings.accounted_for.extend(route.taken.lock().unwrap().iter());
        let settings = route.case.settings;
        for source in 0..=settings.source {
            let queue = route.names.queue(Settings { source, ..settings });
            let left: Vec<_> = self.client.drain(&queue, true).iter().map(number_in).collect();
            if source == settings.source && !left.is_empty() {
                return Err(format!("after an orderly stop, RabbitMQ still has {}", ranges(&left)));
            }
            findings.accounted_for.extend(left);
        }
        Ok(())
    }

    fn read_dead_letters(&mut self, index: usize, findings: &mut Findings) -> Result<(), String> {
        let route = &self.routes[index];
        let mut dead = self.client.drain(&route.names.dead(), false);
        if route.case.settings.declares {
            dead.extend(self.client.drain(&route.names.declared_dead(), false));
        }
        let is_used_up = |it: &&Delivery| header(it, "x-first-death-reason").is_some_and(|why| why == "delivery_limit");
        let used_up: Vec<_> = dead.iter().filter(is_used_up).map(number_in).collect();
        if !used_up.is_empty() {
            return Err(format!("returned until they reached the delivery limit: {}", ranges(&used_up)));
        }
        findings.kept.extend(dead.iter().map(number_in));
        Ok(())
    }
}

impl Findings {
    fn judge(&self, route: usize, messages: &[Message], promise: &Promise) -> Result<(), Violation> {
        let is_ordinary =
            |number: u32| messages[place_of(number).1].kind == Kind::Ordinary && !self.refused.contains(&number);
        let mut seen = BTreeSet::new();
        let mut highest = BTreeMap::<Lane, u32>::new();
        let mut repeated = Vec::new();
        let mut overtaken = Vec::new();
        for &number in &self.arrived {
            let is_first = seen.insert(number);
            // The others may have been replayed.
            if is_ordinary(number) {
                let message = messages[place_of(number).1];
                let highest = highest.entry(message.lane).or_default();
                if !is_first && !promise.may_repeat(message) {
                    repeated.push(number);
                } else if is_first && number < *highest && !promise.may_be_overtaken(message) {
                    overtaken.push(number);
                }
                *highest = number.max(*highest);
            }
        }
        let is_missing = |&message: &Message| {
            let number = &message.number;
            let copies = self.arrived.iter().filter(|it| *it == number).take(2);
            let is_delivered = seen.contains(number) && (!self.refused.contains(number) || copies.count() > 1);
            let may_be_kept = !is_ordinary(*number) && (promise.may_lose_kept(message) || self.kept.contains(number));
            !is_delivered && !may_be_kept && !self.accounted_for.contains(number) && !promise.may_lose(message)
        };
        let missing: Vec<_> = messages.iter().copied().filter(is_missing).map(|message| message.number).collect();
        if !missing.is_empty() {
            let (refused, kept) = (self.refused.contains(&missing[0]), self.kept.contains(&missing[0]));
            let fate = if refused {
                "refused by Windows, and neither kept nor discarded"
            } else if kept {
                "kept without a reason"
            } else {
                "lost"
            };
            return Err(Violation::Loss(route, format!("{fate}: {}", ranges(&missing))));
        }
        if !repeated.is_empty() {
            return Err(Violation::Duplicates(route, ranges(&repeated)));
        }
        if !overtaken.is_empty() {
            return Err(Violation::Order(route, ranges(&overtaken)));
        }
        Ok(())
    }
}

fn labels(rows: &[Value]) -> Vec<u32> {
    rows.iter().filter_map(|row| number_of(row["label"].as_str()?)).collect()
}

/// Formats the first ranges of consecutive numbers.
fn ranges(numbers: &[u32]) -> String {
    let runs = numbers.chunk_by(|before, after| before + 1 == *after).take(10);
    let runs: Vec<_> = runs.map(|run| format!("{}..={}", run[0], run[run.len() - 1])).collect();
    format!("{} messages, {}", numbers.len(), runs.join(", "))
}

#[test]
fn the_audit_finds_what_the_promise_does_not_permit() {
    let kinds = [Kind::Ordinary, Kind::Ordinary, Kind::TimeLimited];
    let lane = Lane { machine: Machine::First, priority: None };
    let messages: Vec<_> = (0..).zip(kinds).map(|(index, kind)| Message::new(0, index, 0, kind, lane)).collect();
    let judge = |arrived: &[u32], kept: &[u32], refused: &[u32]| {
        let (kept, refused) = (kept.iter().copied().collect(), refused.iter().copied().collect());
        let findings = Findings { arrived: arrived.to_vec(), kept, refused, ..Findings::default() };
        findings.judge(0, &messages, &Promise::default())
    };
    assert!(judge(&[1, 2], &[3], &[]).is_ok() && judge(&[1, 2, 3], &[2], &[2]).is_ok());
    for (arrived, kept, refused) in [(&[1, 2][..], &[][..], &[][..]), (&[1, 3], &[2], &[]), (&[1, 2, 3], &[], &[2])] {
        assert!(matches!(judge(arrived, kept, refused), Err(Violation::Loss(..))), "{arrived:?}");
    }
    assert!(matches!(judge(&[1, 2, 1, 3], &[], &[]), Err(Violation::Duplicates(..))));
    assert!(matches!(judge(&[2, 1, 3], &[], &[]), Err(Violation::Order(..))));
}
