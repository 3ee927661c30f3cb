//! Runs the steps of a case, and judges progress and truth on the way.

use std::thread::sleep;
use std::time::{Duration, Instant};

use rand::RngExt;
use serde_json::Value;

use super::case::{Action, Case, Change, Disturbance, Failure, Fault, Flapping, Ids, Step};
use super::faults::ActiveFault;
use super::message::{Kind, Machine, place_of};
use super::rabbit::SHORT_CONSUMER_TIMEOUT;
use super::relay::DETECTION_SECONDS;
use super::route::Route;
use super::world::World;
use super::{Violation, config};

/// Without a fault, a route with messages moves within this many seconds.
const PROGRESS_LIMIT: u32 = 20;
/// Windows acknowledges a few express messages only after this many seconds. If the session times out just before that,
/// the next session takes as long again, so one such delay is not the bridge's time.
const EXPRESS_ACK_DELAY: u32 = 10;
/// A route that has not moved for this many seconds has a problem: a minute, and the time to notice the messages.
const SILENCE_LIMIT: u32 = 80;
/// A slow Windows machine reads a message this often.
const SLOW_SECONDS: u32 = 6;
/// It reads this many messages between two failures of a flapping link.
const FLAPPING_PROGRESS: u32 = 2;

/// A case may have risky settings, and the API is read only once a minute. The tests of the API judge these problems.
const OF_THE_API: [&str; 2] = ["broker-setting", "management"];
/// The problems that are about messages which could not be delivered. They stay while the routes work.
const ABOUT_KEPT_MESSAGES: [&str; 4] = ["refused", "refused-kept", "set-aside", "dead-letters"];

/// The state of a route, as far as the test sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Progress {
    /// Changes whenever a message moves.
    moved: u64,
    /// Whether an ordinary message is still on its way.
    is_waiting: bool,
}

/// Allows [`PROGRESS_LIMIT`] seconds. Only the first half is skipped, because a bridge that waits for a slow broker looks
/// idle.
pub(super) struct Deadline {
    skips_until: u32,
    /// The real time since then. It counts a tenth while a bridge works, which takes long on a busy machine.
    waited: Duration,
}

impl Deadline {
    pub(super) fn start(world: &World<'_>) -> Self {
        let has_express = world.routes.iter().any(|it| it.sender.is_none() && it.case.settings.delivery == "express");
        let delay = if has_express { EXPRESS_ACK_DELAY } else { 0 };
        Self { skips_until: world.skipped + PROGRESS_LIMIT / 2 + delay, waited: Duration::ZERO }
    }

    /// Lets some time pass, or returns false if none is left.
    pub(super) fn wait(&mut self, world: &mut World<'_>) -> bool {
        let began = Instant::now();
        sleep(Duration::from_millis(60));
        if world.skipped < self.skips_until {
            world.pass(1);
        } else {
            let is_idle = world.tick(0);
            self.waited += if is_idle { began.elapsed() } else { began.elapsed() / 10 };
        }
        self.waited.as_secs() < u64::from(PROGRESS_LIMIT / 2)
    }
}

impl World<'_> {
    pub(super) fn run(&mut self, case: &Case) -> Result<(), Violation> {
        self.start();
        if self.random.random_ratio(2, 3) {
            self.recover()?;
        }
        case.steps.iter().try_for_each(|step| self.take(*step))?;
        self.recover()
    }

    pub(super) fn take(&mut self, step: Step) -> Result<(), Violation> {
        match step {
            Step::Trickle => self.trickle(),
            Step::Silence(seconds) => self.be_silent(seconds),
            Step::Disturbance(disturbance) => self.disturb(disturbance),
            Step::Flapping(flapping) => self.flap(flapping),
        }
    }

    fn trickle(&mut self) -> Result<(), Violation> {
        self.recover()?;
        self.note("a trickle");
        self.expect_no_failure(|world| {
            for _ in 0..8 {
                world.send_one();
                world.pass(10);
            }
        })?;
        self.wait_for_rest()
    }

    fn be_silent(&mut self, seconds: u32) -> Result<(), Violation> {
        self.recover()?;
        self.note("silence");
        let began = Instant::now();
        self.expect_no_failure(|world| {
            world.pass(seconds);
            if world.has_short_consumer_timeout {
                sleep((SHORT_CONSUMER_TIMEOUT + Duration::from_secs(3)).saturating_sub(began.elapsed()));
            }
        })
    }

    fn expect_no_failure(&mut self, work: impl FnOnce(&mut Self)) -> Result<(), Violation> {
        let failures = |world: &Self| {
            let mut lines = [world.events("route_failing"), world.events("problem_opened")].concat();
            lines.retain(|line| !world.is_expected(line));
            lines
        };
        let before = failures(self);
        work(self);
        let new = failures(self).into_iter().find(|line| !before.contains(line));
        new.map_or(Ok(()), |line| Err(Violation::Truth(format!("a healthy route has failed: {line}"))))
    }

    fn disturb(&mut self, Disturbance { fault, action, seconds, overlaps_next }: Disturbance) -> Result<(), Violation> {
        // Otherwise a bridge that keeps up would be idle when the fault begins.
        self.windows.state().allowance = self.random.random::<bool>().then_some(0);
        if self.random.random_ratio(3, 4) {
            self.send_burst();
        }
        self.windows.state().allowance = None;
        sleep(Duration::from_millis(self.random.random_range(0..40)));
        let active = fault.map(|fault| self.begin(fault));
        if active.is_some() {
            self.send_burst();
            self.pass(seconds.min(2));
        }
        let action = action.filter(|action| self.permits(*action, fault));
        if let Some(action) = action {
            self.act(action);
        }
        // The test follows a route by its last message, which must not be one that stays in the former queue.
        if let Some(Action::Reload(Change::Source) | Action::Restart(Change::Source)) = action {
            self.send_one();
        }
        if let Some(active) = active {
            self.endure_and_end(active, seconds, action)?;
        }
        if overlaps_next { Ok(()) } else { self.recover() }
    }

    fn flap(&mut self, Flapping { failure, times, pause, background, seconds }: Flapping) -> Result<(), Violation> {
        // A backlog of large messages would take too long to deliver that often.
        self.recover()?;
        let active = self.begin(background);
        for index in 0..self.routes.len() {
            let has_window_of_one = self.routes[index].case.settings.window == Some(1);
            let count = if has_window_of_one { 4 } else { (FLAPPING_PROGRESS + 1) * times };
            self.send(index, vec![(100, Kind::Ordinary); count as usize]);
        }
        for _ in 0..times {
            self.pass(1);
            if background == Fault::WindowsSlow {
                self.windows.state().allowance = Some(FLAPPING_PROGRESS);
            }
            self.pass(pause - 2);
            // The bridges act on the last skip, for example by connecting again.
            self.pass(1);
            // Nothing holds up the backlog of a route from MSMQ.
            for index in 0..self.routes.len() {
                if self.routes[index].sender.is_some() {
                    self.send(index, vec![(100, Kind::Ordinary); 2]);
                }
            }
            match failure {
                Failure::Action(action) => self.act(action),
                Failure::Fault(fault) => {
                    let short = self.begin(fault);
                    self.pass(1);
                    // An attempt to connect again must fail too.
                    self.pass(1);
                    self.end(short);
                }
            }
        }
        self.send_one();
        self.endure_and_end(active, seconds, None)?;
        // A route may pause for longer than its connections have lasted: twice as long for each bridge that takes turns.
        self.pass((pause + 1) << self.hosts.len());
        // One whose channels have ended before any delivery has to assume more.
        let longest = self.skipped + (pause + 1) * 32;
        let is_pausing =
            |world: &Self| world.problems().iter().any(|it| it["cause"].to_string().contains("interrupted"));
        self.tick_until("the pause ends", |world| world.skipped >= longest || !is_pausing(world));
        self.recover()
    }

    fn endure_and_end(&mut self, active: ActiveFault, seconds: u32, action: Option<Action>) -> Result<(), Violation> {
        let verdict = self.endure(&active, seconds, action);
        if verdict.is_err() {
            let state = self.describe();
            self.history = vec![state, "\nafter the end of the fault:".to_owned()];
        }
        self.end(active);
        verdict
    }

    /// Lets a fault last, and checks what the bridges say about it.
    fn endure(&mut self, active: &ActiveFault, seconds: u32, action: Option<Action>) -> Result<(), Violation> {
        let (fault, end, mut closed_before) = (active.fault, self.skipped + seconds, None);
        let mut last: Vec<_> = self.progress().into_iter().map(|progress| (progress, self.skipped)).collect();
        let limit = SILENCE_LIMIT + if fault == Fault::ConnectionsHalfOpen { DETECTION_SECONDS } else { 0 };
        while self.skipped + SLOW_SECONDS <= end {
            if fault == Fault::WindowsSlow {
                self.windows.state().allowance = Some(1);
            }
            self.pass(SLOW_SECONDS);
            // Until now, a problem may have closed on evidence from before the fault.
            closed_before.get_or_insert_with(|| self.events("problem_closed"));
            for (index, progress) in self.progress().into_iter().enumerate() {
                if progress != last[index].0 {
                    last[index] = (progress, self.skipped);
                }
                // After these actions, the test does not know which messages still wait.
                let is_known = !matches!(action, Some(Action::Purge | Action::KillAndLoseDisk));
                if is_known && progress.is_waiting && self.skipped - last[index].1 >= limit {
                    self.expect_problem(index, active)?;
                }
            }
        }
        let problems = self.problems();
        let is_about_windows = |problem: &Value| problem["kind"].as_str().unwrap().starts_with("destination-");
        if let Some(problem) = problems.iter().find(|it| is_about_windows(it) && fault.machine().is_none())
            && seconds >= SILENCE_LIMIT
        {
            return Err(Violation::Truth(format!("{fault:?} is blamed on Windows: {problem}")));
        }
        let Some(closed_before) = closed_before else { return Ok(()) };
        let closed = self.events("problem_closed").into_iter().filter(|line| !closed_before.contains(line));
        let healthy = match fault {
            Fault::WindowsOff => Machine::Second,
            Fault::SecondWindowsOff => Machine::First,
            _ => return Ok(()),
        };
        let mut resolved = closed.filter(is_about_windows).filter(|line| line["outcome"] == "resolved");
        let untrue = resolved.find(|line| !line.to_string().contains(healthy.name()));
        untrue.map_or(Ok(()), |line| Err(Violation::Truth(format!("Windows is still off: {line}"))))
    }

    /// Returns whether a route has waiting messages that a fault of this machine must not hold up.
    fn must_move_without(&self, route: &Route, machine: Machine) -> bool {
        if !route.sends_to(machine) {
            return !route.promise.may_need_resend();
        }
        // The replies for one machine can fill a small prefetch or quota.
        let has_room = route.case.settings.window.is_none() && route.case.settings.quota_mib.is_none();
        has_room && self.awaiting_machines(route).any(|other| other != machine)
    }

    /// Returns the machines that still lack a message of a route to MSMQ.
    fn awaiting_machines(&self, route: &Route) -> impl Iterator<Item = Machine> {
        let awaited = route.awaited().into_iter();
        awaited
            .filter(|it| !self.machine(it.lane.machine).state().accepted.contains(&it.number))
            .map(|it| it.lane.machine)
    }

    /// Checks a route that has not moved for more than a minute.
    fn expect_problem(&mut self, index: usize, &ActiveFault { fault, .. }: &ActiveFault) -> Result<(), Violation> {
        let route = &self.routes[index];
        if fault.machine().is_some_and(|machine| self.must_move_without(route, machine)) {
            return Err(Violation::Progress(
                index,
                format!("{fault:?} holds up messages that are not for that machine"),
            ));
        }
        if route.sender.is_none()
            && fault == Fault::DiskHung
            && self.hosts.len() > 1
            && route.promise.is_always_confirmed
        {
            return Err(Violation::Progress(index, format!("no bridge takes over from the one with {fault:?}")));
        }
        // Only the messages that no consumer holds are visible, and only over AMQP 0-9-1.
        let (queue, is_amqp10) = (route.names.queue(route.case.settings), route.case.settings.is_amqp10);
        let is_held = route.sender.is_none() && matches!(fault, Fault::OtherConsumer | Fault::ConnectionsHalfOpen);
        if is_held && (is_amqp10 || self.client.ready(&queue) == 0) {
            return Ok(());
        }
        // An idle consumer over AMQP 1.0 notices silence only by heartbeats.
        let is_deaf = is_amqp10 && route.sender.is_none() && !self.has_heartbeats();
        if is_deaf && matches!(fault, Fault::ConnectionsStalled | Fault::BrokerFrozen) {
            return Ok(());
        }
        let problems = self.problems();
        let words: Vec<_> = problems
            .iter()
            .map(|problem| format!("{} {} {}", problem["kind"], problem["cause"], problem["reason"]))
            .collect();
        if party(fault).iter().any(|word| words.iter().any(|words| words.contains(word))) {
            return Ok(());
        }
        // The broker's timeout may just have freed the messages, so that the route is about to take them.
        if is_held && self.has_short_consumer_timeout && self.moves_soon(index) {
            return Ok(());
        }
        Err(Violation::Truth(format!("route {index} is stuck by {fault:?}, but the problems are {words:?}")))
    }

    fn moves_soon(&mut self, index: usize) -> bool {
        let (before, mut deadline) = (self.progress()[index], Deadline::start(self));
        while before.is_waiting && self.progress()[index] == before {
            if !deadline.wait(self) {
                return false;
            }
        }
        true
    }

    /// Waits until every route has delivered a further message and has nothing left, and until the problems are gone.
    pub(super) fn recover(&mut self) -> Result<(), Violation> {
        self.send_one();
        self.wait_for_rest()
    }

    /// Does the same without a further message. No later event excuses the messages that were sent before.
    pub(super) fn wait_for_rest(&mut self) -> Result<(), Violation> {
        self.note("waiting for the routes");
        let (mut last, mut deadline) = (self.progress(), Deadline::start(self));
        loop {
            let is_overdue = !deadline.wait(self);
            let statuses = self.statuses();
            let is_empty = |status: &Value| status["balances"].as_array().unwrap().iter().all(|it| it["waiting"] == 0);
            let progress = self.progress_in(&statuses);
            if statuses.iter().all(is_empty) && progress.iter().all(|it| !it.is_waiting) {
                break;
            }
            // Any route counts, because one may wait behind another with the same destination.
            if progress != last || is_overdue && self.resend() {
                (last, deadline) = (progress, Deadline::start(self));
            } else if is_overdue {
                let index = progress.iter().position(|it| it.is_waiting).unwrap_or(0);
                let text = format!("nothing has moved for {PROGRESS_LIMIT} s without a fault");
                return Err(Violation::Progress(index, text));
            }
        }
        let mut deadline = Deadline::start(self);
        while let Some(untruth) = self.untruth_at_rest() {
            if !deadline.wait(self) {
                return Err(Violation::Truth(untruth));
            }
        }
        // The last acknowledgments may wait for a timer, and must then reach the broker.
        self.pass(1);
        self.pass(1);
        self.routes.iter_mut().for_each(|route| route.promise.on_rest());
        Ok(())
    }

    fn untruth_at_rest(&self) -> Option<String> {
        if let Some(problem) = self.problems().first() {
            return Some(format!("all routes work, but: {problem}"));
        }
        let balances = self.statuses().into_iter().flat_map(|status| status["balances"].as_array().unwrap().clone());
        let sum =
            |balance: &Value, parts: &[&str]| parts.iter().map(|part| balance[part].as_u64().unwrap()).sum::<u64>();
        let is_wrong =
            |it: &Value| it["waiting"] != 0 || sum(it, &["accepted"]) != sum(it, &["delivered", "kept", "discarded"]);
        balances.into_iter().find(is_wrong).map(|balance| format!("a balance does not add up: {balance}"))
    }

    /// Returns the problems of all bridges that are about something that does not work.
    pub(super) fn problems(&self) -> Vec<Value> {
        let problems = self.statuses().into_iter().flat_map(|status| status["problems"].as_array().unwrap().clone());
        problems.filter(|problem| !self.is_expected(problem)).collect()
    }

    /// Returns whether a problem is true although all routes work.
    pub(super) fn is_expected(&self, problem: &Value) -> bool {
        let mut to_msmq = self.routes.iter().filter(|route| route.sender.is_none()).map(|route| &route.case);
        match problem["cause"].as_str().filter(|_| problem["kind"] == "sharing") {
            Some(cause) if cause.contains("message-id") => to_msmq.any(|route| route.workload.ids == Ids::Mixed),
            Some(cause) if cause.contains("not shared") => {
                self.hosts.len() > 1 && to_msmq.any(|it| it.settings.ledger.is_none())
            }
            _ => ABOUT_KEPT_MESSAGES.iter().chain(&OF_THE_API).any(|kind| problem["kind"] == *kind),
        }
    }

    /// Does what the problem of a takeover advises, if no bridge can complete it. Returns whether one has waited.
    fn resend(&mut self) -> bool {
        let name = config::route_name(0, self.routes[0].case.settings);
        let has_waited = self.routes[0].promise.may_need_resend()
            && (0..self.hosts.len()).any(|host| self.command(host, &["route", "resend", &name]).is_ok());
        self.routes[0].promise.note("resend", has_waited);
        has_waited
    }

    fn progress(&self) -> Vec<Progress> {
        self.progress_in(&self.statuses())
    }

    fn progress_in(&self, statuses: &[Value]) -> Vec<Progress> {
        let accepted = self.machines().map(|machine| machine.state().accepted.clone()).concat();
        let of_route = |(index, route): (usize, &Route)| {
            let name = config::route_name(index, route.case.settings);
            let balances = statuses.iter().flat_map(|status| status["balances"].as_array().unwrap());
            let balances = balances.filter(|balance| balance["route"] == name);
            let sum = |part: &str| balances.clone().map(|balance| balance[part].as_u64().unwrap()).sum::<u64>();
            let finished = sum("delivered") + sum("kept") + sum("discarded");
            if let Some(sender) = &route.sender {
                let sender = sender.state();
                let is_waiting = !sender.unacknowledged.is_empty() || sum("waiting") > 0;
                return Progress { moved: finished + sender.acknowledged as u64, is_waiting };
            }
            let arrived = accepted.iter().filter(|number| place_of(**number).0 == index);
            let is_waiting = self.awaiting_machines(route).next().is_some();
            Progress { moved: finished + arrived.count() as u64, is_waiting }
        };
        self.routes.iter().enumerate().map(of_route).collect()
    }
}

const WINDOWS: &[&str] = &["destination", "win01"];
const DISK: &[&str] = &["store", "disk"];

/// Returns the words of which the kind or cause of a problem must have one.
const fn party(fault: Fault) -> &'static [&'static str] {
    match fault {
        Fault::WindowsOff
        | Fault::WindowsSilent
        | Fault::WindowsSlow
        | Fault::OrderAcksWithheld
        | Fault::WindowsRefusesLate => WINDOWS,
        Fault::SecondWindowsOff => &["destination", "win02"],
        Fault::DiskHung | Fault::DiskFull => DISK,
        Fault::ConnectionsCut
        | Fault::ConnectionsStalled
        | Fault::BrokerFrozen
        | Fault::MemoryAlarm
        | Fault::NodeCutOff => &["connector", "broker", "ledger"],
        Fault::ConnectionsHalfOpen | Fault::NodeDown => &["connector", "broker", "ledger", "consumer"],
        Fault::OtherConsumer => &["consumer"],
    }
}
