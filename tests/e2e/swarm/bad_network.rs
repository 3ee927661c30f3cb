//! Failures that repeat, and consumers that are not what they seem: no message reaches a delivery limit, and no route
//! waits for an operator.

use std::time::Duration;

use msmq::wire::MessageClass;
use test_support::receiver::OrderAckMode;
use testkit::PrivateCluster;

use super::case::{Action, Case, Change, Failure, Fault, Flapping, RouteCase, Security, Settings, Step, Target};
use super::message::{Kind, Machine};
use super::rabbit::Brokers;
use super::relay::DETECTION_SECONDS;
use super::scenario::{SAFE, case, check, check_on, check_step, disturbance};
use super::sharing::two_bridges;
use super::world::World;

impl World<'_> {
    /// Drops the connections each time that the route has taken the messages again.
    fn make_the_route_return_its_messages(&mut self, times: usize) {
        let connections =
            |world: &Self| world.events("connector_up").iter().filter(|it| it["purpose"] == "consuming").count();
        for _ in 0..times {
            self.tick_until("the route has the messages", |world| world.ready() == 0);
            self.pass(1);
            let before = connections(self);
            self.act(Action::DropConnections);
            self.tick_until("it connects again", |world| connections(world) > before);
            // Until then, the broker may still count the messages as delivered.
            self.client.keep_pace();
        }
    }

    fn has_problem(&self, cause: &str) -> bool {
        let mut problems =
            self.statuses().into_iter().flat_map(|status| status["problems"].as_array().unwrap().clone());
        problems.any(|problem| problem["cause"].to_string().contains(cause))
    }
}

const fn flapping(failure: Failure, times: u32) -> Step {
    Step::Flapping(Flapping { failure, times, pause: 5, background: Fault::WindowsSlow, seconds: 0 })
}

fn with_second_route(mut case: Case, settings: Settings) -> Case {
    case.routes.push(RouteCase { settings, ..case.routes[0].clone() });
    case
}

#[test]
fn a_flapping_link_to_the_broker_costs_no_message() {
    for (bridges, settings, limit) in [(1, SAFE, 5), (2, Settings::SHARED, 12)] {
        let step = flapping(Failure::Action(Action::DropConnections), 2 * limit);
        check_step(&case(bridges, settings, (0, 0), limit), step);
    }
}

#[test]
fn a_flapping_link_to_windows_costs_no_message() {
    check_step(&case(2, Settings::SHARED, (0, 0), 2), flapping(Failure::Fault(Fault::WindowsOff), 8));
}

#[test]
fn longer_outages_of_windows_return_messages_only_at_first() {
    check(&case(2, Settings::SHARED, (0, 0), 3), |world| {
        world.recover()?;
        let slow = world.begin(Fault::WindowsSlow);
        world.send_small(30);
        for _ in 0..7 {
            world.windows.state().allowance = Some(3);
            world.pass(12);
            let off = world.begin(Fault::WindowsOff);
            world.pass(24);
            world.end(off);
        }
        world.end(slow);
        Ok(())
    });
}

#[test]
fn replies_move_after_three_resets_while_one_client_is_off() {
    check(&case(1, Settings { target: Target::ReplyTo, ..SAFE }, (0, 0), 20), |world| {
        let off = world.begin(Fault::SecondWindowsOff);
        world.send_replies(Machine::Second, 1);
        world.make_the_route_return_its_messages(3);
        world.send_replies(Machine::First, 100);
        world.pass(20);
        world.tick_until("they arrive", |world| world.arrived() == 100);
        world.end(off);
        Ok(())
    });
}

/// A delivery that waits for a key can't be taken onto the disk.
#[test]
fn a_route_that_lacks_a_key_leaves_returned_messages_with_the_broker() {
    check(&case(1, Settings { security: Security::Encrypted, ..SAFE }, (0, 0), 3), |world| {
        world.recover()?;
        let directory = world.hosts[0].read("directory.toml");
        world.hosts[0].write("directory.toml", &directory.replace("key_files", "# key_files"));
        world.act(Action::Stop);
        world.send_small(10);
        world.make_the_route_return_its_messages(3);
        world.act(Action::Kill);
        world.pass(12);
        assert!(world.ready() == 10 && world.has_problem("key"), "{:#?}", world.problems());
        world.hosts[0].write("directory.toml", &directory);
        world.command(0, &["reload"]).unwrap();
        Ok(())
    });
}

/// The broker's consumer timeout ends the channel of a waiting takeover twice an hour.
#[test]
fn a_waiting_takeover_does_not_keep_taking_its_messages() {
    for refusal in [None, Some(MessageClass::NACK_Q_PURGED)] {
        check(&case(2, Settings::SHARED, (0, 0), 5), |world| {
            world.recover()?;
            let former = world.crash_with_messages_in_doubt(10);
            for _ in 0..6 {
                world.pass(21);
                world.act(Action::DropConnections);
            }
            world.pass(75);
            assert!(world.ready() == 10 && world.only_problem()["remedy"].to_string().contains("route resend"));
            world.windows.state().refusal = refusal;
            world.windows.state().order_acks = OrderAckMode::AtOnce;
            if refusal.is_some() {
                // The former bridge may never return with its copies.
                let kept = |world: &World<'_>| world.hosts[1 - former].status()["balances"][0]["kept"].clone();
                world.tick_until("they are dead letters", |world| kept(world) == 10);
                world.windows.state().refusal = None;
            }
            world.recover()?;
            world.hosts[former].start();
            Ok(())
        });
    }
}

#[test]
fn a_bridge_learns_from_the_ledger_that_its_messages_have_arrived() {
    check(&two_bridges(), |world| {
        world.recover()?;
        let first = world.busy_host();
        let withheld = world.begin(Fault::OrderAcksWithheld);
        world.send_small(10);
        world.pass(3);
        // Windows sends only the order acknowledgment, and only on the session of the takeover.
        world.windows.state().keeps_messages = true;
        world.windows.state().mutes_sessions_before = Duration::from_secs(world.skipped.into());
        world.pass(150);
        world.end(withheld);
        world.tick_until("the other bridge finishes", |world| !world.events("takeover_finished").is_empty());
        world.pass(6);
        assert_eq!(world.hosts[first].status()["problems"], serde_json::json!([]));
        world.windows.state().keeps_messages = false;
        world.windows.state().mutes_sessions_before = Duration::ZERO;
        world.stop(1 - first);
        world.recover()?;
        world.hosts[1 - first].start();
        Ok(())
    });
}

#[test]
fn a_route_repeats_nothing_when_another_with_its_destination_gives_up_its_ledger() {
    let case = with_second_route(case(2, Settings::SHARED, (0, 0), 20), Settings::SHARED);
    check_step(&case, disturbance(Fault::WindowsSilent, Some(Action::Restart(Change::Acknowledge)), 2));
}

#[test]
fn a_program_that_takes_messages_beside_a_busy_bridge_is_a_problem() {
    for (settings, cause) in [(Settings::SHARED, "does not show itself"), (SAFE, "second consumer")] {
        let mut case = case(1, settings, (0, 0), 2);
        case.routes[0].queue.has_single_active_consumer = false;
        check(&case, |world| {
            world.recover()?;
            let slow = world.begin(Fault::WindowsSlow);
            let program = world.start_other_program();
            world.send_small(20);
            world.pass(36);
            assert!(world.has_problem(cause));
            assert!(world.stop_other_program(&program) > 0);
            world.end(slow);
            Ok(())
        });
    }
}

#[test]
fn a_bridge_does_not_take_its_own_half_open_connection_for_a_second_consumer() {
    for has_single_active_consumer in [true, false] {
        let mut case = Case { has_heartbeats: true, ..case(1, SAFE, (0, 0), 2) };
        case.routes[0].queue.has_single_active_consumer = has_single_active_consumer;
        check(&case, |world| {
            world.recover()?;
            let fault = world.begin(Fault::ConnectionsHalfOpen);
            world.pass(DETECTION_SECONDS + 20);
            assert!(!world.events("connector_down").is_empty());
            world.end(fault);
            world.pass(60);
            assert!(world.events("problem_opened").iter().all(|line| line["kind"] != "sharing"));
            Ok(())
        });
    }
}

#[test]
fn a_backlog_behind_a_waiting_takeover_does_not_delay_other_routes() {
    let other = Settings { target: Target::Fixed(Machine::Second), ..SAFE };
    check(&with_second_route(two_bridges(), other), |world| {
        world.recover()?;
        let former = world.crash_with_messages_in_doubt(10);
        world.send(0, vec![(4_000_000, Kind::Ordinary); 30]);
        world.pass(21);
        let before = world.arrived();
        world.send(1, vec![(4, Kind::Ordinary)]);
        world.pass(3);
        assert_eq!(world.arrived(), before + 1);
        world.windows.state().order_acks = OrderAckMode::AtOnce;
        world.recover()?;
        world.hosts[former].start();
        Ok(())
    });
}

#[test]
fn a_takeover_larger_than_its_memory_proceeds_in_parts() {
    check(&two_bridges(), |world| {
        world.recover()?;
        world.windows.state().order_acks = OrderAckMode::Withheld;
        world.send(0, vec![(4_000_000, Kind::Ordinary); 12]);
        world.tick_until("they arrive", |world| world.arrived() == 13);
        let former = world.crash_with_messages_in_doubt(1);
        world.pass(9);
        world.windows.state().order_acks = OrderAckMode::Timer;
        world.recover()?;
        assert!(world.events("takeover_finished").len() > 1);
        world.hosts[former].start();
        Ok(())
    });
}

/// Part of the test that starts a cluster.
pub(crate) fn a_route_resumes_behind_the_consumer_of_a_dead_node(cluster: &PrivateCluster) {
    let mut case = Case { has_heartbeats: true, ..two_bridges() };
    case.routes[0].queue.has_single_active_consumer = false;
    check_on(Brokers::Cluster(cluster), &case, |world| {
        world.recover()?;
        let fault = world.stop_node(world.busy_host());
        world.send_small(10);
        world.tick_until("they arrive", |world| world.arrived() == 11);
        world.end(fault);
        Ok(())
    });
}
