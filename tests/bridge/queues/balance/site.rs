//! A bridge with routes in both directions and small quotas, its broker, and the machine that it sends to.

use std::time::{Duration, Instant};

use mqbridge::internals::bridge::QueueStatus;
use test_support::machine::FakeQueueManager;
use test_support::wait::TIMEOUT;

use super::audit::{Model, number_in};
use super::steps::{Step, UNSENDABLE};
use crate::harness::orders_route::{ORDERS, orders, route};
use crate::harness::setup::{Builder, RunningBridge, Setup};

pub(super) const MISTYPED_QUEUE: &str = "odrers";
pub(super) const UNKNOWN_HOST: &str = "linuxbox";
/// One such message fits into `from.quota`, and two fit into the refused quota.
pub(super) const LARGE: usize = 700 << 10;
/// More than `to.quota`. One such delivery fits into the refused quota.
pub(super) const TOO_LARGE: usize = 1100 << 10;

/// A route to the machine. Its broker queue and its destination queue have its name.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outward {
    pub(super) name: &'static str,
    pub(super) is_transactional: bool,
    pub(super) keeps_dead_letters: bool,
}

pub(super) const OUTWARD: [Outward; 4] = [
    Outward { name: "plain", is_transactional: false, keeps_dead_letters: true },
    Outward { name: "plain-lossy", is_transactional: false, keeps_dead_letters: false },
    Outward { name: "exact", is_transactional: true, keeps_dead_letters: true },
    Outward { name: "exact-lossy", is_transactional: true, keeps_dead_letters: false },
];

#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    pub(super) refused_quota: u64,
    pub(super) on_quota: &'static str,
    /// The wrong names have a route, and `to.quota` has room for every delivery.
    pub(super) is_corrected: bool,
}

pub(super) struct Site {
    pub(super) setup: Setup,
    pub(super) running: RunningBridge,
    pub(super) machine: FakeQueueManager,
    pub(super) settings: Settings,
    pub(super) model: Model,
    pub(super) is_broker_up: bool,
    pub(super) is_machine_on: bool,
    /// How many seconds the bridge's wall clock is ahead.
    pub(super) ahead: u32,
    seed: u64,
    history: Vec<Step>,
}

impl Site {
    pub(super) async fn start(seed: u64) -> Self {
        let settings = Settings {
            refused_quota: if seed % 3 == 2 { 0 } else { 2 << 20 },
            on_quota: if seed.is_multiple_of(2) { "refuse" } else { "hold" },
            is_corrected: false,
        };
        let (setup, mut machine) = (Setup::new("", &[]), FakeQueueManager::new("win01"));
        machine.switch_on().await;
        setup.know(&[&machine]);
        for route in OUTWARD {
            setup.system.declare(route.name);
        }
        configure(&setup, &machine, settings);
        let (running, model, history) = (setup.start().await, Model::default(), Vec::new());
        Self {
            setup,
            running,
            machine,
            settings,
            model,
            is_broker_up: true,
            is_machine_on: true,
            ahead: 0,
            seed,
            history,
        }
    }

    /// Takes a step, and waits until the bridge is at rest and passes the audit.
    pub(super) async fn take(mut self, step: Step) -> Self {
        self.history.push(step.clone());
        if let Step::Restart { is_crash, corrects } = step {
            self.settings.is_corrected |= corrects;
            self = Box::pin(self.restart(is_crash)).await;
        } else {
            Box::pin(self.perform(step)).await;
        }
        let deadline = Instant::now() + TIMEOUT;
        while let Err(why) = self.check_at_rest().and_then(|()| self.audit()) {
            assert!(Instant::now() < deadline, "{why}\n{}", self.describe());
            if self.waits_for_operator() {
                Box::pin(self.perform(Step::Purge(UNSENDABLE.to_owned()))).await;
            }
            tokio::time::sleep(Duration::from_millis(25)).await;
        }
        self
    }

    fn waits_for_operator(&self) -> bool {
        let mut reasons = self.running.report().return_routes.into_iter().filter_map(|route| route.reason);
        self.running.depth(UNSENDABLE) > 0 && reasons.any(|reason| reason.contains("unsendable is full"))
    }

    pub(super) async fn stop(self) {
        self.running.bridge.stop().await.unwrap();
    }

    async fn restart(mut self, is_crash: bool) -> Self {
        let view = self.running.bridge.view();
        if is_crash {
            self.running.crash().await;
        } else {
            self.running.bridge.stop().await.unwrap();
        }
        self.model.restarted(&view.balances(), self.setup.system.arrived().len());
        // It holds the lock of the store.
        drop(view);
        configure(&self.setup, &self.machine, self.settings);
        self.running = self.setup.start().await;
        if is_crash {
            self.allow_uncounted_discards();
        }
        self
    }

    /// Checks that every message that can move has done so.
    fn check_at_rest(&self) -> Result<(), String> {
        if !self.is_broker_up {
            return Ok(());
        }
        let mut drained = vec![ORDERS.to_owned(), format!(r"private$\{MISTYPED_QUEUE}")];
        for route in OUTWARD {
            if self.setup.system.waiting(route.name) > 0 {
                return Err(format!("{} does not consume", route.name));
            }
            if self.is_machine_on && !route.is_transactional {
                drained.push(self.outgoing(route));
            } else if self.is_machine_on {
                // These stay in their queue until the machine answers, and a new sequence waits for the one before it.
                let arrived = self.arrived_at_machine();
                if let Some(number) = self.numbers_in(&self.outgoing(route)).first().filter(|it| !arrived.contains(it))
                {
                    return Err(format!("{} does not send {number}", route.name));
                }
            }
        }
        let stuck = drained.iter().find(|queue| self.running.depth(queue) > 0);
        stuck.map_or(Ok(()), |queue| Err(format!("{queue} does not drain")))
    }

    fn arrived_at_machine(&self) -> Vec<u32> {
        self.machine.inbox.messages().iter().map(|message| number_in(&message.properties.body)).collect()
    }

    pub(super) fn outgoing(&self, route: Outward) -> String {
        format!("outgoing:{}", self.machine.queue(route.name))
    }

    /// Returns the queue of the messages that await their final acknowledgment.
    pub(super) fn sent(&self, route: Outward) -> String {
        format!("sent:{}", self.machine.queue(route.name))
    }

    pub(super) fn occupied_queues(&self) -> Vec<QueueStatus> {
        let mut queues = self.running.bridge.view().queues();
        queues.retain(|queue| queue.messages > 0);
        queues.sort_by(|one, other| one.name.cmp(&other.name));
        queues
    }

    pub(super) fn numbers_in(&self, queue: &str) -> Vec<u32> {
        let records = if self.running.depth(queue) > 0 { self.running.export(queue) } else { Vec::new() };
        records.iter().map(|record| number_in(&record.frame)).collect()
    }

    pub(super) fn describe(&self) -> String {
        let queues =
            self.occupied_queues().into_iter().map(|it| format!("{}: {:?}", it.name, self.numbers_in(&it.name)));
        let balances = self.running.bridge.view().balances().into_iter().map(|balance| format!("{balance:?}"));
        let lines: Vec<_> = self.history.iter().map(|step| format!("{step:?}")).chain(queues).chain(balances).collect();
        format!("seed {}, {:?}\n{}", self.seed, self.settings, lines.join("\n"))
    }
}

fn configure(setup: &Setup, machine: &FakeQueueManager, Settings { refused_quota, on_quota, is_corrected }: Settings) {
    let mut routes = vec![orders(&format!("quota = '1 MiB'\non_quota = '{on_quota}'"), "")];
    routes.extend(is_corrected.then(|| route(MISTYPED_QUEUE, "", "")));
    let (accept_as, quota) =
        if is_corrected { (format!("'{UNKNOWN_HOST}'"), "1 GiB") } else { (String::new(), "1 MiB") };
    for Outward { name, is_transactional, keeps_dead_letters } in OUTWARD {
        let delivery = if is_transactional { "transactional" } else { "recoverable" };
        // Some deliveries stay open throughout, and others become the bridge's own.
        let settle_after = if is_transactional == keeps_dead_letters { "1s" } else { "20m" };
        let text = format!(
            "[from]\nconnector = 'memory'\nqueue = '{name}'\nsettle_after = '{settle_after}'\n[to]\nqueue = '{}'\n\
             delivery = '{delivery}'\ndead_letter = {keeps_dead_letters}\nquota = '{quota}'\n",
            machine.queue(name)
        );
        routes.push((name, text));
    }
    let process =
        format!("shutdown_timeout = '1s'\naccept_as = [{accept_as}]\n[store]\nrefused_quota = {refused_quota}");
    Builder::in_process().impatient().settings(&process).routes(&routes).write_to(setup.path());
}
