//! A simulated bridge process, which replaces the tasks that do the state machines' I/O.

mod courier;
mod intake;
mod refusal;

use std::collections::VecDeque;
use std::time::Duration;

use rand::RngExt;

use self::courier::Courier;
use self::intake::Intake;
use self::refusal::Refusal;
use super::disk::{Disk, body};
use super::{Fault, QUEUES, Scenario, World};
use crate::bridge::deliveries::ledger::{Action, DeliveryLedger, SendOutcome};
use crate::bridge::ids::ordinals::ids_to_skip;
use crate::config::{ReturnOptions, ReturnRoute, Settings};
use crate::mqqb::Moment;
use crate::mqqb::sequence::Epochs;
use crate::mqqb::wire::Guid;
use crate::store::{DeliveryUpdate, QueueId, RowKey};

type Routes = Vec<(ReturnRoute, ReturnOptions)>;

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
        let route = format!(
            "[from]\nconnector = 'c'\nqueue = 'q{queue}'\nacknowledge = '{acknowledge}'\n\
             [to]\nqueue = 'DIRECT=OS:win01\\private$\\q{queue}'\ndelivery = '{delivery}'"
        );
        std::fs::write(folder.path().join(format!("routes/r{queue}.toml")), route).unwrap();
    }
    let (config, options) = Settings::load(&main, |_| None).unwrap().split();
    config.return_routes.iter().map(|route| (route.clone(), options.return_route(&route.name))).collect()
}

pub(super) struct Bridge {
    routes: Routes,
    pub(super) disk: Disk,
    backup: Disk,
    /// The bridge's wall clock at the start of the run, in Unix seconds.
    epoch: u64,
    process: Option<Process>,
    start_at: Moment,
    full_until: Moment,
}

struct Process {
    ledger: DeliveryLedger,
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
    Remove(RowKey, SendOutcome, courier::Cause),
}

/// The environment available to a simulated consumer or sender.
struct Io<'a> {
    world: &'a mut World,
    disk: &'a mut Disk,
    ledger: &'a mut DeliveryLedger,
    writes: &'a mut VecDeque<Write>,
    unix_now: u64,
}

impl Io<'_> {
    fn run_ledger(&mut self) {
        while let Some(action) = self.ledger.poll() {
            match action {
                Action::Accept(receipt) => receipt.accept(),
                Action::Reject(receipt, reason) => receipt.refuse_because(&reason),
                Action::Requeue(receipt) => receipt.requeue(),
                Action::Commit(update) => self.writes.push_back(Write::Update(update)),
                Action::Wake | Action::ReportNotRedelivered(..) => {}
            }
        }
    }

    fn commit(&mut self, write: &mut Write) {
        match write {
            Write::Store(submission) => submission.commit(self.disk),
            Write::Keep(refusal) => refusal.commit(self.disk, self.world),
            Write::Update(update) => self.disk.update(update),
            Write::Remove(row, outcome, _) => {
                let dead_letter = self.disk.rows.remove(row).filter(|_| *outcome == SendOutcome::DeadLetter);
                self.world.audit.dead_letters[row.0.0 as usize].extend(dead_letter.as_ref().map(body));
            }
        }
    }
}

impl Bridge {
    pub(super) fn new(routes: Routes, world: &mut World) -> Self {
        let disk = Disk::new(Guid::from_random(world.rng.random()));
        let (start_at, full_until) = (world.now, world.now);
        Self { routes, backup: disk.clone(), disk, epoch: 1_800_000_000, process: None, start_at, full_until }
    }

    pub(super) fn owns_nothing(&self) -> bool {
        (0..QUEUES).all(|queue| self.disk.owned(queue).next().is_none())
    }

    pub(super) fn inject(&mut self, fault: Fault, world: &mut World) {
        let Some(process) = &mut self.process else { return };
        match fault {
            Fault::Crash => self.exit(world),
            Fault::DiskLost => {
                self.exit(world);
                *self = Self::new(self.routes.clone(), world);
            }
            Fault::Restore | Fault::Snapshot => {
                self.exit(world);
                self.disk = self.backup.clone();
                // Restored rows may since have been requeued at the broker and sent with other ids.
                for ((queue, _), row) in self.disk.rows.iter().filter(|_| !world.scenario.transactional) {
                    world.audit.in_doubt[queue.0 as usize].insert(body(row));
                }
                if fault == Fault::Restore {
                    self.disk.restored_below = self.disk.next_arrival;
                }
            }
            Fault::Restart => process.is_stopping = true,
            Fault::Reload => {
                process.consumers.iter_mut().for_each(|intake| intake.stop(&mut process.ledger, world.now));
            }
            Fault::BrokerCut => process.consumers.iter_mut().for_each(|intake| intake.cut(world)),
            Fault::SessionCut => process.couriers.iter_mut().for_each(Courier::cut),
            Fault::WindowsOff => {
                world.windows.off_until = world.now + Duration::from_secs(world.rng.random_range(1..12));
            }
            Fault::ClockJump => self.epoch += 5 * 86_400,
            Fault::StoreFull => self.full_until = world.now + Duration::from_millis(world.rng.random_range(100..4000)),
        }
    }

    pub(super) fn step(&mut self, world: &mut World) {
        let (now, unix_now) = (world.now, self.epoch + world.now.since_start().as_secs());
        self.disk.is_full = now < self.full_until;
        if world.rng.random_ratio(1, 100) {
            self.backup = self.disk.clone();
        }
        if self.process.is_none() && now >= self.start_at {
            self.start(now, unix_now);
        }
        let Some(Process { ledger, consumers, couriers, writes, committed, is_stopping }) = &mut self.process else {
            return;
        };
        let io = &mut Io { world, disk: &mut self.disk, ledger, writes, unix_now };
        for write in committed.drain(..) {
            match write {
                Write::Store(submission) => {
                    consumers[submission.prepared_message.queue.0 as usize].on_committed(submission, io);
                }
                Write::Keep(refusal) => consumers[refusal.queue].on_kept(refusal, io),
                Write::Update(update) => io.ledger.on_committed(&update, now),
                Write::Remove((queue, position), outcome, cause) => {
                    io.ledger.on_removed(queue, &[position], outcome, now);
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
            io.ledger.on_tick(now);
        }
        for (intake, courier) in consumers.iter_mut().zip(couriers) {
            intake.step(*is_stopping, io);
            courier.step(io);
            io.run_ledger();
        }
        if *is_stopping && consumers.iter().all(Intake::is_closed) && writes.is_empty() {
            self.exit(world);
        }
    }

    fn start(&mut self, now: Moment, unix_now: u64) {
        self.disk.epochs.insert(self.disk.next_arrival, unix_now as u32 + 1);
        let (time, restored_below) = (Duration::from_secs(self.epoch) + now.since_start(), self.disk.restored_below);
        self.disk.last_ordinal = self.disk.watermark.0.wrapping_add(ids_to_skip(time - self.disk.watermark.1));
        self.disk.watermark = (self.disk.last_ordinal, time);
        let epochs = Epochs::new(self.disk.epochs.clone());
        let mut ledger = DeliveryLedger::recover(self.disk.deliveries(), now).restored_below(restored_below);
        let queues = || (0..QUEUES as u32).map(QueueId);
        self.process = Some(Process {
            consumers: queues()
                .zip(&self.routes)
                .map(|(queue, route)| Intake::new(queue, route.clone(), &mut ledger, now))
                .collect(),
            couriers: queues().map(|queue| Courier::new(queue, epochs.clone(), restored_below)).collect(),
            ledger,
            writes: VecDeque::new(),
            committed: Vec::new(),
            is_stopping: false,
        });
    }

    fn exit(&mut self, world: &mut World) {
        for mut intake in self.process.take().into_iter().flat_map(|process| process.consumers) {
            intake.cut(world);
        }
        self.start_at = world.now + Duration::from_millis(world.rng.random_range(1000..2500));
    }
}
