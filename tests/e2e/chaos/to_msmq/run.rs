//! One chaos run to MSMQ: injects faults while messages flow, then verifies the result.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use test_support::receiver::OrderAckMode;
use test_support::receiver::state::ReceiverState;

use super::audit::{DeliveryAudit, ranges};
use super::topology::{ChaosTopology, InjectedFault};
use crate::chaos::host::BridgeHost;
use crate::chaos::report;
use crate::harness::process::{TIMEOUT, eventually, until};

pub(super) struct ChaosRun<'a> {
    title: String,
    world: ChaosTopology<'a>,
    random: StdRng,
    /// The injected faults, each with the highest message number that had arrived before it.
    faults: Vec<(InjectedFault, u32)>,
    /// The sum over all crashes and cuts of the messages that had arrived and had no order acknowledgment.
    in_doubt: u32,
    began: Instant,
}

impl<'a> ChaosRun<'a> {
    pub(super) fn new(title: &str, world: ChaosTopology<'a>, seed: u64) -> Self {
        let (title, random) = (format!("to MSMQ, {title}, seed {seed}"), StdRng::seed_from_u64(seed));
        Self { title, world, random, faults: Vec::new(), in_doubt: 0, began: Instant::now() }
    }

    /// Injects each fault within its own share of the messages. The last share has no fault.
    pub(super) fn disturb(&mut self, messages: u32, faults: &[InjectedFault]) {
        let mut faults = faults.to_vec();
        faults.shuffle(&mut self.random);
        let share = (messages / (faults.len() as u32 + 1)).max(1);
        for (fault, order_acks) in
            faults.into_iter().zip([OrderAckMode::Timer, OrderAckMode::AtOnce].into_iter().cycle())
        {
            // Pause the receiver; otherwise a bridge that keeps up with the publisher would be idle at the fault.
            let before = self.world.queue.published;
            self.set_receiver(order_acks, Some(before));
            self.world.queue.publish(share);
            self.set_receiver(order_acks, None);
            let moment = before + share * self.random.random_range(5..50) / 100;
            self.wait_until(|state| state.highest > moment);
            self.strike(fault);
        }
        self.world.queue.publish(messages.saturating_sub(self.world.queue.published).max(1));
    }

    /// Injects a fault while no acknowledgment is in transit and most open deliveries are unsent.
    pub(super) fn strike_with_known_messages_in_doubt(&mut self, fault: InjectedFault) {
        const ARRIVED: u32 = 20;
        self.world.queue.publish(100);
        let settled = self.world.queue.published;
        self.wait_until(|state| state.order_acknowledged == settled);
        // Use a different count each time, so that a stale count from the broker cannot match.
        let open = 400 + self.faults.len() as u32;
        self.set_receiver(OrderAckMode::Withheld, Some(settled + ARRIVED));
        self.world.queue.publish(open);
        self.wait_until(|state| state.highest >= settled + ARRIVED);
        until("RabbitMQ holds exactly the messages without an order acknowledgment", || {
            self.world.messages_in_broker() == Some(open)
        });
        self.strike(fault);
        self.set_receiver(OrderAckMode::AtOnce, None);
    }

    fn set_receiver(&self, order_acks: OrderAckMode, pause_at: Option<u32>) {
        let mut state = self.world.receiver.state();
        (state.order_acks, state.pause_at) = (order_acks, pause_at);
    }

    fn strike(&mut self, fault: InjectedFault) {
        let ReceiverState { highest, order_acknowledged, .. } = *self.world.receiver.state();
        if fault.interrupts() {
            self.in_doubt += highest - order_acknowledged;
        }
        if std::env::var_os("MQBRIDGE_TEST_LOG").is_some() {
            eprintln!("fault: {fault:?} after {:.1?}, at message {highest}", self.began.elapsed());
        }
        self.faults.push((fault, highest));
        self.world.strike(fault, &mut self.random);
    }

    /// Polls often, so that a fault can follow at once.
    fn wait_until(&self, is_so: impl Fn(&ReceiverState) -> bool) {
        let deadline = Instant::now() + TIMEOUT;
        while !is_so(&self.world.receiver.state()) {
            assert!(Instant::now() < deadline, "delivery is stuck: {}", self.describe(&self.audit()));
            sleep(Duration::from_millis(1));
        }
    }

    /// Waits for the remaining messages and stops the bridges. Fails unless every guarantee holds.
    pub(super) fn judge(mut self) {
        let published = self.world.queue.published;
        self.wait_until(|state| state.highest == published);
        self.world.hosts.iter().for_each(BridgeHost::assert_balanced);
        self.world.hosts.iter_mut().for_each(BridgeHost::stop);
        let left = eventually("the queue has no consumer", || {
            let queue = self.world.queue.declare();
            (queue.consumer_count() == 0).then(|| queue.message_count())
        });
        let audit = self.audit();
        self.report(&audit, left);
        // Only a failure can leave a message in doubt, and only one without an id.
        let may_repeat = |number: &u32| {
            self.world.queue.ids.of(*number).is_none() && self.faults.iter().any(|(fault, _)| fault.interrupts())
        };
        assert!(
            audit.lost.is_empty() && audit.overtaken.is_empty() && audit.duplicates.iter().all(may_repeat),
            "{}",
            self.describe(&audit)
        );
        assert_eq!(left, 0, "{}: delivered messages are still in RabbitMQ after an orderly stop", self.title);
    }

    fn audit(&self) -> DeliveryAudit {
        DeliveryAudit::of(&self.world.receiver.state().accepted, self.world.queue.published)
    }

    fn describe(&self, audit: &DeliveryAudit) -> String {
        let [lost, overtaken, duplicates] = [&audit.lost, &audit.overtaken, &audit.duplicates].map(|list| ranges(list));
        let Self { title, faults, .. } = self;
        format!("{title}\nmissing: {lost}\novertaken: {overtaken}\nduplicates: {duplicates}\nfaults: {faults:?}")
    }

    fn report(&self, audit: &DeliveryAudit, left: u32) {
        let mut faults = BTreeMap::new();
        for (fault, _) in &self.faults {
            *faults.entry(format!("{fault:?}")).or_default() += 1;
        }
        let ReceiverState { discarded, final_acks_sent, .. } = *self.world.receiver.state();
        let stats = [
            ("messages", self.world.queue.published),
            ("lost", audit.lost.len() as u32),
            ("out of order", audit.overtaken.len() as u32),
            ("duplicates", audit.duplicates.len() as u32),
            ("not order-acknowledged at crashes and cuts", self.in_doubt),
            ("discarded by the receiver", discarded),
            ("final acknowledgments", final_acks_sent as u32),
            ("left in RabbitMQ", left),
            ("faults", self.faults.len() as u32),
            ("seconds", self.began.elapsed().as_secs() as u32),
        ];
        report(&self.title, &faults, &stats);
    }
}
