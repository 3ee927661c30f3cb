//! One chaos run: injects faults while messages flow, then verifies the result.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Instant;

use msmq::wire::MessageClass;
use rand::RngExt;
use rand::rngs::StdRng;

use super::arrival_audit::ArrivalAudit;
use super::host::BridgeHost;
use super::report;
use super::senders::SenderGroup;
use super::sink::SinkQueue;

pub(super) struct ChaosRun {
    pub(super) senders: SenderGroup,
    pub(super) sink: SinkQueue,
    title: String,
    /// How many messages each sender may have sent by now.
    allowed: u32,
    faults: BTreeMap<String, u32>,
    /// Number of faults injected while messages were unacknowledged.
    hits: u32,
    began: Instant,
}

impl ChaosRun {
    pub(super) fn new(title: String, senders: SenderGroup, sink: SinkQueue) -> Self {
        Self { senders, sink, title, allowed: 0, faults: BTreeMap::new(), hits: 0, began: Instant::now() }
    }

    /// Divides the messages up to number `last` among the faults and injects each fault within its share, so that
    /// faults overlap traffic on a machine of any speed.
    pub(super) fn disturb<F: Copy + Debug>(
        &mut self,
        last: u32,
        faults: &[F],
        random: &mut StdRng,
        mut strike: impl FnMut(F, &mut StdRng),
    ) {
        for (done, fault) in faults.iter().enumerate() {
            // Usually drain first, because only a route without a backlog keeps messages in memory. Otherwise the fault
            // hits the recovery from the previous one.
            if random.random_ratio(2, 3) {
                self.senders.wait_for_all_acks(self.allowed);
            }
            let share = (last - self.allowed) / (faults.len() - done) as u32;
            let moment = (self.allowed + share * random.random_range(10..70) / 100) * self.senders.sources.len() as u32;
            self.allowed += share;
            self.senders.allow(self.allowed);
            self.senders.wait_until(|| self.senders.acknowledged() >= moment);
            self.hits += u32::from(self.senders.sum(|told| told.newest) > self.senders.acknowledged());
            if std::env::var_os("MQBRIDGE_TEST_LOG").is_some() {
                eprintln!("fault: {fault:?} after {:.1?}, before message {}", self.began.elapsed(), self.allowed);
            }
            strike(*fault, random);
            *self.faults.entry(format!("{fault:?}")).or_default() += 1;
        }
    }

    /// Sends the remaining messages, stops the bridges, and asserts all delivery guarantees.
    pub(super) fn judge(self, hosts: &mut [BridgeHost]) {
        let SenderGroup { sources, each, .. } = &self.senders;
        self.senders.allow(*each);
        self.senders.wait_for_all_acks(*each);
        for host in hosts {
            host.wait_until_forwarded();
            host.assert_balanced();
            host.kill();
        }
        let (mut tally, reading) = (ArrivalAudit::default(), Instant::now());
        self.sink.drain().for_each(|message| tally.add(&message));
        let lost: Vec<_> = sources.iter().flat_map(|source| tally.lost(&source.guid.to_string(), *each)).collect();
        let stats = [
            ("messages", tally.messages),
            ("lost", lost.len() as u32),
            ("out of order", tally.out_of_order.len() as u32),
            ("repeats", tally.repeats),
            ("marked", tally.marked),
            ("marks missing", tally.unmarked.len() as u32),
            ("final acknowledgments", self.senders.sum(|told| told.finals.len() as u32)),
            ("faults", self.faults.values().sum()),
            ("faults amid unacknowledged messages", self.hits),
            ("sessions", self.senders.sum(|told| told.sessions)),
            ("seconds to send", (reading - self.began).as_secs() as u32),
            ("seconds to read", reading.elapsed().as_secs() as u32),
        ];
        report(&self.title, &self.faults, &stats);
        for (what, wrong) in [("lost", &lost), ("out of order", &tally.out_of_order), ("unmarked", &tally.unmarked)] {
            assert!(wrong.is_empty(), "{}: {what}: {:#?}", self.title, &wrong[..wrong.len().min(20)]);
        }
        assert_eq!(tally.messages, each * sources.len() as u32, "messages came that nobody has sent");
        for source in sources {
            let is_positive = source.look(|told| told.finals.values().all(|class| *class == MessageClass::ACK_RECEIVE));
            assert!(is_positive, "{} got a negative final acknowledgment", source.guid);
        }
    }
}
