//! Samples of the last hour's throughput and backlog of routes and destinations, for the charts. The caller supplies
//! time and readings.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

use msmq::Moment;
use serde::Serialize;

use crate::bridge::Status;

/// How often a sample is taken.
pub const EVERY: Duration = Duration::from_secs(10);
/// The number of samples kept per series: one hour.
pub const KEPT: usize = 360;
/// The most series kept; routes take precedence over destinations. This bounds memory at 13 MB (24 bytes per sample,
/// and a capacity of up to 512 samples per series).
pub(crate) const MAX_SERIES: usize = 1024;

/// The kind of object that a series of samples describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum SeriesKind {
    /// A route from MSMQ: messages stored, confirmed and waiting.
    Route,
    /// A route to MSMQ: messages received from the broker.
    ReturnRoute,
    /// An outgoing queue: messages sent and waiting.
    Destination,
}

/// The message rates and the backlog in one time slot.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Sample(
    /// Incoming messages per second.
    pub f32,
    /// Outgoing messages per second.
    pub f32,
    /// Messages waiting when the sample was taken.
    pub u64,
);

/// The samples of the last hour.
///
/// Time is divided into slots of [`EVERY`], numbered from the clock's start. A slot without a sample (the process was
/// suspended, or the route did not exist) is a gap.
#[derive(Debug)]
pub struct History {
    /// One entry per slot, ending at `last_slot`.
    series: BTreeMap<(SeriesKind, String), VecDeque<Option<Sample>>>,
    /// The counter values at the last sample. Omitted series are included, so that they start without a spike if they
    /// are sampled later.
    counted: HashMap<(SeriesKind, String), (u64, u64)>,
    last: Moment,
    last_slot: Option<u64>,
    left_out: usize,
}

/// The content of `history.json`: the samples from a given slot on.
#[derive(Debug, PartialEq, Serialize)]
pub struct HistoryExcerpt {
    /// The length of a slot, in seconds.
    pub every_s: u64,
    /// The number of slots that are kept.
    pub kept: usize,
    /// The last slot that has samples; `None` in the first ten seconds.
    pub last_slot: Option<u64>,
    /// The samples of each route and destination.
    pub series: Vec<SeriesExcerpt>,
    /// The number of series omitted because there are too many.
    pub left_out: usize,
}

/// The samples of one route or destination.
#[derive(Debug, PartialEq, Serialize)]
pub struct SeriesExcerpt {
    /// Whether the series describes a route or a destination.
    pub subject: SeriesKind,
    /// The route name, or the destination's format name.
    pub name: String,
    /// The slot of the first sample.
    pub first_slot: u64,
    /// One sample per slot; `None` for a gap.
    pub samples: Vec<Option<Sample>>,
}

/// The counters and the backlog of one route or destination.
struct SeriesCounters<'a> {
    subject: SeriesKind,
    name: &'a str,
    came: u64,
    went: u64,
    waiting: u64,
}

impl History {
    /// Creates an empty history for a bridge that started at `start`.
    pub fn new(start: Moment) -> Self {
        Self { series: BTreeMap::new(), counted: HashMap::new(), last: start, last_slot: None, left_out: 0 }
    }

    /// Returns when the next sample is due.
    pub fn next_due(now: Moment) -> Moment {
        Moment::from_start(EVERY * u32::try_from(slot_of(now) + 1).unwrap_or(u32::MAX))
    }

    /// Records a sample, unless the current slot already has one.
    pub fn record(&mut self, now: Moment, report: &Status) {
        let slot = slot_of(now);
        let passed = now.saturating_since(self.last).as_secs_f64();
        if self.last_slot.is_some_and(|last| slot <= last) || passed <= 0.0 {
            return;
        }
        // Append gaps for the slots that have passed; the readings below fill in the current one.
        let passed_slots = self.last_slot.map_or(1, |last| slot - last).min(KEPT as u64);
        for samples in self.series.values_mut() {
            samples.extend((0..passed_slots).map(|_| None));
        }
        let before = std::mem::take(&mut self.counted);
        let mut sampled = 0;
        self.left_out = 0;
        for reading in readings(report) {
            let key = (reading.subject, reading.name.to_owned());
            let (came, went) = before.get(&key).copied().unwrap_or_default();
            // A counter that was reset counts from zero again.
            let rate = |now: u64, before: u64| per_second(now.checked_sub(before).unwrap_or(now), passed);
            let sample = Sample(rate(reading.came, came), rate(reading.went, went), reading.waiting);
            self.counted.insert(key.clone(), (reading.came, reading.went));
            if sampled == MAX_SERIES {
                self.left_out += 1;
                continue;
            }
            sampled += 1;
            let samples = self.series.entry(key).or_insert_with(|| VecDeque::from([None]));
            if let Some(last) = samples.back_mut() {
                *last = Some(sample);
            }
        }
        for samples in self.series.values_mut() {
            samples.drain(..samples.len().saturating_sub(KEPT));
        }
        self.series.retain(|_, samples| samples.iter().any(Option::is_some));
        self.shed();
        (self.last, self.last_slot) = (now, Some(slot));
    }

    /// Returns the samples from `slot` on.
    pub fn since(&self, slot: u64) -> HistoryExcerpt {
        let end = self.last_slot.map_or(0, |last| last + 1);
        let series = self.series.iter().map(|((subject, name), samples)| {
            let first_slot = end.saturating_sub(samples.len() as u64);
            let skipped = usize::try_from(slot.saturating_sub(first_slot)).unwrap_or(usize::MAX);
            SeriesExcerpt {
                subject: *subject,
                name: name.clone(),
                first_slot: first_slot.max(slot),
                samples: samples.iter().skip(skipped).copied().collect(),
            }
        });
        HistoryExcerpt {
            every_s: EVERY.as_secs(),
            kept: KEPT,
            last_slot: self.last_slot,
            series: series.filter(|series| !series.samples.is_empty()).collect(),
            left_out: self.left_out,
        }
    }

    /// Evicts series of removed routes and destinations while there are more than `MAX_SERIES`.
    fn shed(&mut self) {
        while self.series.len() > MAX_SERIES {
            let gone = self.series.iter().find(|(_, samples)| samples.back().is_some_and(Option::is_none));
            let Some(gone) = gone.map(|(key, _)| key.clone()) else { return };
            self.series.remove(&gone);
        }
    }
}

fn slot_of(now: Moment) -> u64 {
    now.since_start().as_secs() / EVERY.as_secs()
}

/// Computes a rate, rounded to two decimal places.
#[expect(clippy::cast_precision_loss, reason = "a rate")]
fn per_second(count: u64, seconds: f64) -> f32 {
    ((count as f64 / seconds * 100.0).round() / 100.0) as f32
}

fn readings(report: &Status) -> impl Iterator<Item = SeriesCounters<'_>> {
    let routes = report.routes.iter().map(|route| SeriesCounters {
        subject: SeriesKind::Route,
        name: &route.name,
        came: route.received_messages,
        went: route.confirmed_messages,
        waiting: route.queue_messages,
    });
    let return_routes = report.return_routes.iter().map(|route| SeriesCounters {
        subject: SeriesKind::ReturnRoute,
        name: &route.name,
        came: route.received_messages,
        went: 0,
        waiting: 0,
    });
    let destinations = report.outgoing.iter().map(|queue| SeriesCounters {
        subject: SeriesKind::Destination,
        name: &queue.destination,
        came: 0,
        went: queue.sent_messages,
        waiting: queue.queue_messages,
    });
    routes.chain(return_routes).chain(destinations)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn at(seconds: u64) -> Moment {
        Moment::from_start(Duration::from_secs(seconds))
    }

    /// Builds a report that has only the counters of these routes.
    fn report(routes: &[(&str, u64, u64, u64)]) -> Status {
        let route = |&(name, received, confirmed, waiting): &(&str, u64, u64, u64)| {
            json!({
                "name": name, "queue": "", "format_names": [], "connector": "", "state": "forwarding", "reason": null,
                "received_messages": received, "duplicates": 0, "confirmed_messages": confirmed, "rejected_messages": 0,
                "dead_lettered_messages": 0, "queue_messages": waiting, "queue_bytes": 0, "queue_oldest_seconds": 0
            })
        };
        let routes: Vec<Value> = routes.iter().map(route).collect();
        serde_json::from_value(json!({
            "queue_manager": { "name": "", "guid": "", "version": "", "listen": [], "uptime_s": 0 },
            "rejected_without_route": 0, "routes": routes, "queues": [], "sessions": [], "connectors": []
        }))
        .unwrap()
    }

    fn samples(history: &History, name: &str) -> Option<(u64, Vec<Option<Sample>>)> {
        let series = history.since(0).series.into_iter().find(|series| series.name == name)?;
        Some((series.first_slot, series.samples))
    }

    #[test]
    fn the_history_keeps_one_hour() {
        let mut history = History::new(at(3));
        for slot in 1..=1000 {
            history.record(at(slot * 10), &report(&[("orders", slot * 50, slot * 20, slot * 30)]));
        }
        let (first, samples) = samples(&history, "orders").unwrap();
        assert_eq!((first, samples.len()), (641, KEPT));
        assert_eq!(samples.last(), Some(&Some(Sample(5.0, 2.0, 30_000))));
        assert_eq!(samples.first(), Some(&Some(Sample(5.0, 2.0, 641 * 30))));
        assert_eq!(history.since(999).series[0].samples.len(), 2);
        assert_eq!(history.since(1001).series, []);
        assert_eq!(history.since(0).last_slot, Some(1000));
    }

    #[test]
    fn rates_use_the_actual_elapsed_time() {
        let mut history = History::new(at(5));
        history.record(at(10), &report(&[("orders", 10, 0, 10)]));
        history.record(at(19), &report(&[("orders", 500, 0, 10)]));
        // This sample is late, because the process was suspended.
        history.record(at(52), &report(&[("orders", 430, 10, 420)]));
        let (first, samples) = samples(&history, "orders").unwrap();
        assert_eq!(first, 1);
        let gap = None;
        assert_eq!(samples, [Some(Sample(2.0, 0.0, 10)), gap, gap, gap, Some(Sample(10.0, 0.24, 420))]);
        assert_eq!(History::next_due(at(52)), at(60));
        assert_eq!(History::next_due(at(60)), at(70));
    }

    #[test]
    fn the_history_handles_added_and_removed_routes() {
        let mut history = History::new(at(0));
        history.record(at(10), &report(&[("a", 10, 0, 0)]));
        history.record(at(20), &report(&[("a", 20, 0, 0), ("b", 100, 0, 0)]));
        history.record(at(30), &report(&[("b", 100, 0, 0)]));
        // The route is added again, and its counters restart.
        history.record(at(40), &report(&[("a", 5, 0, 1), ("b", 90, 0, 0)]));
        let of = |name| samples(&history, name).unwrap();
        assert_eq!(
            of("a"),
            (1, vec![Some(Sample(1.0, 0.0, 0)), Some(Sample(1.0, 0.0, 0)), None, Some(Sample(0.5, 0.0, 1))])
        );
        assert_eq!(
            of("b"),
            (2, vec![Some(Sample(10.0, 0.0, 0)), Some(Sample(0.0, 0.0, 0)), Some(Sample(9.0, 0.0, 0))])
        );
        // After an hour, the series of a removed route is dropped.
        for slot in 5..400 {
            history.record(at(slot * 10), &report(&[("b", 90, 0, 0)]));
        }
        assert_eq!(samples(&history, "a"), None);
        assert_eq!(of_len(&history, "b"), KEPT);
    }

    fn of_len(history: &History, name: &str) -> usize {
        samples(history, name).unwrap().1.len()
    }

    #[test]
    fn a_long_pause_leaves_gaps_and_uses_no_extra_memory() {
        let mut history = History::new(at(0));
        history.record(at(10), &report(&[("a", 10, 0, 0)]));
        history.record(at(10_000_000), &report(&[("a", 20, 0, 7)]));
        let (_, samples) = samples(&history, "a").unwrap();
        assert_eq!(samples.len(), KEPT);
        assert_eq!(samples.iter().flatten().count(), 1);
    }

    #[test]
    fn the_number_of_series_is_limited() {
        let mut history = History::new(at(0));
        for slot in 1..30 {
            let names: Vec<String> = (0..100).map(|number| format!("{slot}-{number}")).collect();
            let routes: Vec<_> = names.iter().map(|name| (name.as_str(), 0, 0, 0)).collect();
            history.record(at(slot * 10), &report(&routes));
        }
        assert_eq!(history.since(0).series.len(), MAX_SERIES);
        let names: Vec<String> = (0..MAX_SERIES + 7).map(|number| format!("{number:05}")).collect();
        let routes: Vec<_> = names.iter().map(|name| (name.as_str(), 0, 0, 0)).collect();
        history.record(at(300), &report(&routes));
        assert_eq!((history.since(0).series.len(), history.since(0).left_out), (MAX_SERIES, 7));
        assert!(samples(&history, "00000").is_some() && samples(&history, "01024").is_none());
    }
}
