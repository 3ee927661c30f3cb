//! What the small, fixed cases share. Methods without a route's index are about the first route.

use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use serde_json::Value;
use testkit::{BrokerOptions, PrivateBroker};

use super::case::{Action, Case, Disturbance, Fault, Ids, Queue, RouteCase, Settings, Step, Workload};
use super::faults::ActiveFault;
use super::message::{Kind, Lane, Machine};
use super::rabbit::{Brokers, OtherConsumer};
use super::world::World;
use super::{Violation, run, start_broker};

pub(super) const SAFE: Settings = Settings { acknowledge: "safe", ledger: None, ..Settings::SHARED };

/// Returns a case of one route, without steps. Its queue permits only `delivery_limit` returns.
pub(super) fn case(bridges: usize, settings: Settings, backlog: (u32, usize), delivery_limit: u32) -> Case {
    let queue = Queue { is_quorum: true, has_single_active_consumer: true, delivery_limit: Some(delivery_limit) };
    let workload = Workload {
        backlog,
        burst: 10,
        sizes: &[4],
        ids: Ids::Unique,
        has_time_limits: false,
        has_misaddressed: false,
        has_priorities: false,
        asks_for_final_acks: false,
    };
    let routes = vec![RouteCase { settings, queue, workload }];
    Case {
        seed: 0,
        bridges,
        has_short_consumer_timeout: false,
        has_management: false,
        has_heartbeats: false,
        routes,
        steps: Vec::new(),
    }
}

/// Starts the bridges, runs `steps`, and then expects the routes to recover and every promise to hold.
pub(super) fn check(case: &Case, steps: impl FnOnce(&mut World<'_>) -> Result<(), Violation>) {
    with_broker(|brokers| check_on(brokers, case, steps));
}

/// Lends the broker that the small cases use in turn.
pub(super) fn with_broker<T>(work: impl FnOnce(Brokers<'_>) -> T) -> T {
    static BROKER: LazyLock<Mutex<PrivateBroker>> =
        LazyLock::new(|| Mutex::new(start_broker(BrokerOptions::default())));
    work(Brokers::Private(&BROKER.lock().unwrap_or_else(PoisonError::into_inner)))
}

pub(super) fn check_on(brokers: Brokers<'_>, case: &Case, steps: impl FnOnce(&mut World<'_>) -> Result<(), Violation>) {
    let outcome = run(case, brokers, |world| {
        world.start();
        steps(world)?;
        world.recover()
    });
    outcome.unwrap_or_else(|report| panic!("{report}"));
}

pub(super) fn check_step(case: &Case, step: Step) {
    check(case, |world| world.recover().and_then(|()| world.take(step)));
}

pub(super) fn disturbance(fault: Fault, action: Option<Action>, seconds: u32) -> Step {
    Step::Disturbance(Disturbance { fault: Some(fault), action, seconds, overlaps_next: false })
}

impl World<'_> {
    pub(super) fn arrived(&self) -> usize {
        self.machines().iter().map(|machine| machine.state().accepted.len()).sum()
    }

    pub(super) fn send_small(&mut self, count: usize) {
        self.send(0, vec![(4, Kind::Ordinary); count]);
    }

    pub(super) fn ready(&mut self) -> u32 {
        self.client.ready(&self.routes[0].queue())
    }

    #[track_caller]
    pub(super) fn only_problem(&self) -> Value {
        let problems = self.problems();
        assert_eq!(problems.len(), 1, "{problems:#?}");
        problems[0].clone()
    }

    /// Kills a bridge, and leaves it down.
    pub(super) fn kill(&mut self, host: usize) {
        self.record(Action::Kill, host);
        self.hosts[host].kill();
    }

    /// Sends small messages to one machine, on a route with `Target::ReplyTo`.
    pub(super) fn send_replies(&mut self, machine: Machine, count: usize) {
        self.send_in(0, &[Lane { machine, priority: None }], vec![(4, Kind::Ordinary); count]);
    }

    /// Starts a program that consumes and acknowledges whatever the broker gives it. The audit accepts that.
    pub(super) fn start_other_program(&mut self) -> OtherConsumer {
        self.note("another program consumes");
        self.client.consume_into(&self.routes[0].queue(), Arc::clone(&self.routes[0].taken))
    }

    /// Returns how many messages other programs have taken.
    pub(super) fn stop_other_program(&mut self, program: &OtherConsumer) -> usize {
        self.note("the other program stops");
        // It may return a message that it has not yet acknowledged.
        self.routes[0].promise.note("other-consumer", true);
        self.client.disconnect(program);
        self.routes[0].taken.lock().unwrap().len()
    }

    /// Kills the node of a cluster that this bridge tries first. It stays down until the test ends the fault.
    pub(super) fn stop_node(&mut self, host: usize) -> ActiveFault {
        self.begin_at(Fault::NodeDown, host)
    }
}
