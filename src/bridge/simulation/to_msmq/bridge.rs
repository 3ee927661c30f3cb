//! A simulated bridge process, which replaces the tasks that do the state machines' I/O.

mod courier;
mod gatekeeping;
mod intake;
mod ledger_link;
mod refusal;

use std::collections::VecDeque;
use std::time::Duration;

use msmq::Moment;
use msmq::sequence::Epochs;
use msmq::wire::Guid;
use rand::RngExt;
use rand::seq::IndexedRandom;

use self::courier::Courier;
use self::intake::Intake;
use self::ledger_link::{LedgerLink, TakeoverSession};
use self::refusal::Refusal;
use super::audit::Audit;
use super::disk::{Disk, MESSAGE_BYTES, body, queue_of_gone_client, route_of};
use super::{Fault, QUEUES, Scenario, Unsendable, World};
use crate::bridge::to_msmq::consuming::gate::History;
use crate::bridge::tracking::deliveries::tracker::{Action, DeliveryTracker, SendOutcome};
use crate::bridge::tracking::ids::ordinals::ids_to_skip;
use crate::config::ReturnRoute;
use crate::store::{DeliveryUpdate, QueueId, RowKey};

#[derive(Clone)]
pub(super) struct Route {
    config: ReturnRoute,
    /// As `mqbridge check --json` prints it.
    pub(super) promise: serde_json::Value,
}

type Routes = Vec<Route>;

/// Reads the routes from files, so that the real defaults apply.
pub(super) fn routes(scenario: Scenario) -> Routes {
    let folder = tempfile::tempdir().unwrap();
    let main = folder.path().join("mqbridge.toml");
    let connector = "[connectors.c]\ntype = 'amqp091'\nuris = ['amqp://127.0.0.1']";
    std::fs::write(&main, format!("[queue_manager]\nname = 'bridge01'\n{connector}")).unwrap();
    std::fs::create_dir(folder.path().join("routes")).unwrap();
    let acknowledge = if scenario.settle_after.is_some() { "safe" } else { "confirmed" };
    let delivery = if scenario.transactional { "transactional" } else { "recoverable" };
    for queue in 0..QUEUES {
        let ledger = if scenario.has_shared_ledger { format!("ledger = 'q{queue}.ledger'") } else { String::new() };
        let route = format!(
            "[from]\nconnector = 'c'\nqueue = 'q{queue}'\nacknowledge = '{acknowledge}'\n{ledger}\n\
             [to]\nqueue = 'DIRECT=OS:win01\\private$\\q{queue}'\ndelivery = '{delivery}'"
        );
        std::fs::write(folder.path().join(format!("routes/r{queue}.toml")), route).unwrap();
    }
    let config = crate::config::load(&main, |_| None).unwrap();
    let promises: Vec<_> = config.promises().map(|(_, promise)| serde_json::to_value(promise).unwrap()).collect();
    let route = |(config, promise): (ReturnRoute, _)| Route { config, promise };
    config.return_routes.into_iter().zip(promises).map(route).collect()
}

pub(super) struct Bridge {
    address: usize,
    pub(super) routes: Routes,
    pub(super) disk: Disk,
    backup: Disk,
    /// The bridge's wall clock at the start of the run, in Unix seconds.
    epoch: u64,
    process: Option<Process>,
    start_at: Moment,
    pub(super) full_until: Moment,
    suspended_until: Moment,
}

struct Process {
    tracker: DeliveryTracker,
    consumers: Vec<Intake>,
    couriers: Vec<Courier>,
    writes: VecDeque<Write>,
    /// Writes that are committed but not yet reported.
    committed: Vec<Write>,
    is_stopping: bool,
}

enum Write {
    Store(intake::Submission),
    Keep(Refusal),
    Update(DeliveryUpdate),
    History(QueueId, History),
    Remove(RowKey, SendOutcome, courier::Cause),
}

/// The environment available to a simulated consumer or sender.
struct Io<'a> {
    address: usize,
    world: &'a mut World,
    disk: &'a mut Disk,
    tracker: &'a mut DeliveryTracker,
    writes: &'a mut VecDeque<Write>,
    unix_now: u64,
}

impl Io<'_> {
    fn run_tracker(&mut self) {
        while let Some(action) = self.tracker.poll() {
            match action {
                Action::Accept(receipt) => receipt.accept(),
                Action::Reject(receipt, reason) => receipt.refuse_because(&reason),
                Action::Requeue(receipt) => receipt.requeue(),
                Action::Commit(update) => self.writes.push_back(Write::Update(update)),
                Action::Wake | Action::WakeConsumer(_) | Action::ReportDiscarded(..) | Action::ReportExpired(_) => {}
            }
        }
    }

    fn commit(&mut self, write: &mut Write) {
        match write {
            Write::Store(submission) => submission.commit(self.disk),
            Write::Keep(refusal) => refusal.commit(self.disk, self.world),
            Write::Update(update) => self.disk.update(update),
            Write::History(queue, history) => _ = self.disk.histories.insert(*queue, history.clone()),
            Write::Remove(row, outcome, cause) => {
                let removed = self.disk.rows.remove(row);
                if removed.is_some() && *cause == courier::Cause::OrderAck && self.world.windows.keeps_messages {
                    self.disk.keep_copy(*row);
                }
                let dead_letter = removed.filter(|_| *outcome == SendOutcome::DeadLetter);
                self.world.audit.dead_letters[row.0.0 as usize].extend(dead_letter.as_ref().map(body));
            }
        }
    }
}

impl Bridge {
    pub(super) fn new(address: usize, routes: Routes, world: &mut World) -> Self {
        let disk = Disk::new(Guid::from_random(world.rng.random()), world.scenario.quota * MESSAGE_BYTES);
        let now = world.now;
        let (backup, epoch) = (disk.clone(), 1_800_000_000);
        Self {
            address,
            routes,
            disk,
            backup,
            epoch,
            process: None,
            start_at: now,
            full_until: now,
            suspended_until: now,
        }
    }

    pub(super) fn owns_nothing(&self) -> bool {
        (0..QUEUES).all(|queue| self.disk.owned(queue).next().is_none())
    }

    /// Returns the messages that its disk or its takeover can still send.
    pub(super) fn bodies(&mut self, queue: usize) -> Vec<u32> {
        let takeover = self.process.as_mut().and_then(|process| process.consumers[queue].takeover());
        self.disk.bodies(queue).chain(takeover.into_iter().flat_map(|session| session.bodies.clone())).collect()
    }

    /// Returns the places of the messages that it has not settled yet.
    pub(super) fn deliveries(&self, queue: usize, world: &World) -> impl Iterator<Item = u32> {
        self.process.iter().flat_map(move |it| world.broker.unsettled(it.consumers[queue].channel()))
    }

    pub(super) fn holds_deliveries(&self, queue: usize, world: &World) -> bool {
        self.deliveries(queue, world).next().is_some()
    }

    /// Whether the gate of a route is shut, with a fault whose reason contains these words.
    pub(super) fn reports(&self, queue: usize, words: &str) -> bool {
        self.process.as_ref().is_some_and(|process| process.consumers[queue].reports(words))
    }

    pub(super) fn consumes(&self, queue: usize, world: &World) -> bool {
        self.process.as_ref().is_some_and(|process| world.broker.is_active(process.consumers[queue].channel()))
    }

    /// Lets an operator export and purge the replies for a client that is gone.
    pub(super) fn purge_replies(&mut self, world: &mut World) {
        let Some(process) = &mut self.process else { return };
        for (route, queue) in (0..QUEUES).map(|route| (route, queue_of_gone_client(route))) {
            for ((_, position), row) in self.disk.rows.extract_if(.., |(other, _), _| *other == queue) {
                world.audit.dead_letters[route].push(body(&row));
                process.tracker.on_removed(queue, &[position], SendOutcome::Removed, world.now);
            }
        }
    }

    pub(super) fn inject(&mut self, fault: Fault, world: &mut World) {
        let Some(process) = &mut self.process else { return };
        let channels: Vec<_> = process.consumers.iter().map(Intake::channel).collect();
        let mut later = |seconds: &[u64]| world.now + Duration::from_secs(*seconds.choose(&mut world.rng).unwrap());
        let (soon, late) = (later(&[1, 2, 4, 12]), later(&[3, 8, 8, 70, 400]));
        match fault {
            Fault::Crash => self.exit(world),
            Fault::PowerLoss => {
                for channel in &channels {
                    world.broker.stall(*channel, late);
                }
                self.exit(world);
            }
            Fault::UnnoticedCut => {
                for channel in &channels {
                    world.broker.stall(*channel, late);
                }
                process.consumers.iter_mut().for_each(|intake| intake.cut(world));
            }
            Fault::Stall => channels.iter().for_each(|channel| world.broker.stall(*channel, soon)),
            Fault::Severed => channels.iter().for_each(|channel| world.broker.sever(*channel, soon, &mut world.audit)),
            Fault::Suspended => {
                self.suspended_until = soon;
                let until = soon + Duration::from_secs(2);
                for channel in &channels {
                    world.broker.sever(*channel, until, &mut world.audit);
                }
            }
            Fault::Expiry => {
                process.consumers.iter_mut().for_each(|intake| intake.cut(world));
                let share = *[0.3, 1.0].choose(&mut world.rng).unwrap();
                world.broker.expire(|| world.rng.random_bool(share), &mut world.audit);
            }
            Fault::Rename => {
                self.routes.iter_mut().for_each(|route| route.config.from.connector.push('x'));
                self.exit(world);
            }
            Fault::DiskLost => {
                self.lose_disk(world);
                *self = Self::new(self.address, self.routes.clone(), world);
            }
            Fault::Restore | Fault::Snapshot => {
                self.lose_disk(world);
                self.disk.restore(&self.backup);
                // Restored rows may since have been requeued at the broker and sent with other ids. Only the
                // bridge's own sequence or a shared ledger can show that.
                let Scenario { transactional, bridges, has_shared_ledger, .. } = world.scenario;
                let is_detected = transactional && (bridges == 1 || has_shared_ledger);
                for ((queue, _), row) in self.disk.rows.iter().filter(|_| !is_detected) {
                    world.audit.in_doubt[route_of(*queue)].insert(body(row));
                }
                if fault == Fault::Restore {
                    self.disk.restored_below = self.disk.next_arrival;
                }
            }
            Fault::Restart => process.is_stopping = true,
            Fault::Reload => {
                process.consumers.iter_mut().for_each(|intake| intake.stop(&mut process.tracker, world.now));
            }
            Fault::BrokerCut => process.consumers.iter_mut().for_each(|intake| intake.cut(world)),
            Fault::SessionCut => {
                process.couriers.iter_mut().for_each(Courier::cut);
                process.consumers.iter_mut().filter_map(Intake::takeover).for_each(TakeoverSession::cut);
            }
            Fault::WindowsOff => {
                world.windows.off_until = world.now + Duration::from_secs(world.rng.random_range(1..12));
            }
            Fault::ClockJump => self.epoch += 5 * 86_400,
            Fault::StoreFull => self.full_until = world.now + Duration::from_millis(world.rng.random_range(100..4000)),
        }
    }

    pub(super) fn step(&mut self, world: &mut World) {
        let (now, unix_now) = (world.now, self.epoch + world.now.since_start().as_secs());
        if now < self.suspended_until {
            return;
        }
        self.disk.is_full = now < self.full_until;
        if world.rng.random_ratio(1, 100) {
            self.backup = self.disk.clone();
        }
        let is_at_quota =
            matches!(world.scenario.unsendable, Unsendable::KeptUpTo(most) if self.disk.unsendable.len() >= most);
        if is_at_quota && world.rng.random_ratio(1, 100) {
            // An operator takes them.
            self.disk.unsendable.drain(..).for_each(|(queue, body)| world.audit.dead_letters[queue].push(body));
        }
        if self.process.is_none() && now >= self.start_at {
            self.start(world, unix_now);
        }
        let Some(Process { tracker, consumers, couriers, writes, committed, is_stopping }) = &mut self.process else {
            return;
        };
        let io = &mut Io { address: self.address, world, disk: &mut self.disk, tracker, writes, unix_now };
        for write in committed.drain(..) {
            match write {
                Write::Store(submission) => {
                    consumers[route_of(submission.prepared_message.queue)].on_committed(submission, io);
                }
                Write::Keep(refusal) => consumers[refusal.queue].on_kept(refusal, io),
                Write::Update(update) => io.tracker.on_committed(&update, now),
                Write::History(..) => {}
                Write::Remove((queue, position), outcome, cause) => {
                    io.tracker.on_removed(queue, &[position], outcome, now);
                    couriers[queue.0 as usize].on_removed(position, cause, io);
                }
            }
        }
        if io.world.turn() {
            committed.extend(io.writes.drain(..));
            for write in committed.iter_mut() {
                io.commit(write);
            }
        }
        if now.since_start().subsec_millis() == 0 {
            io.tracker.on_tick(now);
        }
        for (intake, courier) in consumers.iter_mut().zip(couriers) {
            intake.step(*is_stopping, io);
            courier.step(intake, io);
            io.run_tracker();
        }
        if *is_stopping && consumers.iter().all(Intake::is_closed) && writes.is_empty() {
            self.exit(world);
        }
    }

    fn start(&mut self, world: &mut World, unix_now: u64) {
        let now = world.now;
        self.disk.begin_epoch(unix_now);
        let (time, restored_below) = (Duration::from_secs(self.epoch) + now.since_start(), self.disk.restored_below);
        self.disk.last_ordinal = self.disk.watermark.0.wrapping_add(ids_to_skip(time - self.disk.watermark.1));
        self.disk.watermark = (self.disk.last_ordinal, time);
        let epochs = Epochs::new(self.disk.epochs.clone());
        let mut tracker = DeliveryTracker::recover(self.disk.deliveries(), now);
        let queues = || (0..QUEUES as u32).map(QueueId);
        self.process = Some(Process {
            consumers: queues()
                .zip(&self.routes)
                .map(|(queue, route)| Intake::new(queue, route.clone(), &mut tracker, &self.disk, world))
                .collect(),
            couriers: queues().map(|queue| Courier::new(queue, epochs.clone(), restored_below)).collect(),
            tracker,
            writes: VecDeque::new(),
            committed: Vec::new(),
            is_stopping: false,
        });
    }

    fn lose_disk(&mut self, world: &mut World) {
        self.exit(world);
        let Audit { received, lost_with_disk, .. } = &mut world.audit;
        for queue in (0..QUEUES).filter(|_| world.scenario.settle_after.is_some()) {
            lost_with_disk[queue].extend(self.disk.owned(queue).filter(|body| received[queue].contains(body)));
        }
    }

    fn exit(&mut self, world: &mut World) {
        // The disk does not show which rows were sent, so the next process sends them all.
        for ((queue, _), row) in &self.disk.rows {
            world.audit.in_doubt[route_of(*queue)].insert(body(row));
        }
        for mut intake in self.process.take().into_iter().flat_map(|process| process.consumers) {
            intake.close(world);
        }
        self.start_at = world.now + Duration::from_millis(world.rng.random_range(1000..2500));
    }
}
