//! One small case for each way in which a route has stalled, lost messages to a delivery limit, or told an untruth.

use testkit::PrivateCluster;

use super::case::{Action, Case, Change, Direction, Fault, RouteCase, Security, Settings, Step};
use super::message::Kind;
use super::preload::Disk;
use super::rabbit::Brokers;
use super::scenario::{SAFE, case, check, check_on, check_step, disturbance};
use super::world::World;

#[test]
fn messages_in_transit_do_not_block_a_route_that_has_another_queue_and_ledger() {
    for action in [Action::Restart(Change::Source), Action::Reload(Change::Source)] {
        check_step(&case(1, Settings::SHARED, (0, 0), 20), disturbance(Fault::OrderAcksWithheld, Some(action), 2));
    }
}

#[test]
fn a_standby_takes_over_from_a_bridge_whose_disk_hangs() {
    check(&case(2, Settings::SHARED, (0, 0), 2), |world| {
        world.recover()?;
        let fault = world.begin(Fault::DiskHung);
        world.send_small(10);
        world.pass(50);
        assert_eq!(world.arrived(), 11);
        let problem = world.only_problem();
        assert!(problem["kind"] == "store-failing" && problem["cause"].to_string().contains("disk"), "{problem}");
        world.end(fault);
        Ok(())
    });
}

/// Each first message needs a new queue in the store, and there are more of them than the bridge has threads.
#[test]
fn a_disk_that_hangs_before_the_first_message_does_not_freeze_the_bridge() {
    let mut case = case(1, Settings::SHARED, (0, 0), 2);
    for destination in 1..=std::thread::available_parallelism().unwrap().get().min(8) as u32 {
        let to_amqp = Settings { direction: Direction::ToAmqp, ..SAFE };
        let more = [Settings { destination, ..SAFE }, to_amqp]
            .map(|settings| RouteCase { settings, ..case.routes[0].clone() });
        case.routes.extend(more);
    }
    check(&case, |world| {
        world.pass(10);
        let fault = world.begin(Fault::DiskHung);
        world.send_one();
        world.pass(50);
        assert_eq!((world.only_problem()["kind"].as_str(), world.ready()), (Some("store-failing"), 1));
        world.end(fault);
        Ok(())
    });
}

/// The database blocks its readers during the sync that follows the growth of its file.
#[test]
fn a_disk_that_hangs_while_the_store_grows_is_reported() {
    check(&case(1, SAFE, (0, 0), 2), |world| {
        let silence = world.begin(Fault::WindowsSilent);
        world.send_small(1);
        world.tick_until("it is stored", |world| world.hosts[0].status()["outgoing"][0]["queue_messages"] == 1);
        world.pass(3);
        let fault = world.begin(Fault::DiskHung);
        world.send(0, vec![(4_000_000, Kind::Ordinary); 3]);
        world.pass(50);
        assert_eq!(world.only_problem()["kind"], "store-failing");
        for fault in [fault, silence] {
            world.end(fault);
        }
        Ok(())
    });
}

#[test]
fn an_active_consumer_that_takes_no_messages_is_a_problem() {
    check(&case(1, Settings::SHARED, (0, 0), 2), |world| {
        let fault = world.begin(Fault::OtherConsumer);
        world.pass(3);
        world.send_small(10);
        world.pass(80);
        let problems = world.problems();
        let [stall, stranger] = &problems[..] else { panic!("{problems:#?}") };
        assert!(stall["kind"] == "route-stalled" && stall["cause"].to_string().contains("another consumer"));
        assert_eq!(stranger["kind"], "sharing");
        assert_eq!(world.hosts[0].status()["ready"], true);
        world.end(fault);
        world.recover()?;
        world.pass(6);
        assert_eq!(world.events("problem_closed").pop().unwrap()["outcome"], "resolved");
        Ok(())
    });
}

#[test]
fn neither_a_slow_route_nor_its_standby_is_stalled() {
    for ledger in [Some(0), None] {
        check(&case(2, Settings { window: Some(1), ledger, ..Settings::SHARED }, (0, 0), 2), |world| {
            world.recover()?;
            let fault = world.begin(Fault::WindowsSlow);
            world.send_small(10);
            for _ in 0..6 {
                world.windows.state().allowance = Some(1);
                world.pass(20);
            }
            assert!((5..10).contains(&world.arrived()));
            let opened = world.events("problem_opened");
            assert!(opened.iter().all(|line| world.is_expected(line)), "{opened:#?}");
            world.end(fault);
            Ok(())
        });
    }
}

#[test]
fn missing_order_acknowledgments_are_a_problem_after_a_minute() {
    check(&case(1, SAFE, (0, 0), 2), |world| {
        let fault = world.begin(Fault::OrderAcksWithheld);
        world.send_small(10);
        world.tick_until("they arrive", |world| world.arrived() == 10);
        world.pass(70);
        assert_eq!(world.only_problem()["kind"], "destination-stalled");
        world.end(fault);
        Ok(())
    });
}

/// The bridges of these tests have no use for heartbeats, so only the route can notice.
#[test]
fn a_broker_that_answers_nothing_is_a_problem_and_costs_one_return() {
    check_step(&case(1, SAFE, (0, 0), 1), disturbance(Fault::ConnectionsStalled, None, 90));
}

#[test]
fn a_route_that_gets_no_channel_no_longer_blames_windows() {
    for ledger in [None, Some(0)] {
        let case = case(1, Settings { ledger, ..Settings::SHARED }, (0, 0), 20);
        check(&case, |world| {
            world.recover()?;
            let withheld = world.begin(Fault::OrderAcksWithheld);
            world.send_small(10);
            world.tick_until("the route gives them back", |world| !world.events("route_failing").is_empty());
            world.pass(6);
            let stalled = world.begin(Fault::ConnectionsStalled);
            world.end(withheld);
            world.tick_until("Windows acknowledges", |world| world.hosts[0].status()["balances"][0]["waiting"] == 0);
            world.pass(75);
            let problem = world.only_problem();
            assert!(problem["cause"].to_string().contains("broker"), "{problem}");
            world.end(stalled);
            Ok(())
        });
    }
}

#[test]
fn a_route_that_gets_no_channel_no_longer_blames_its_disk() {
    check(&case(1, SAFE, (0, 0), 20), |world| {
        world.recover()?;
        let hung = world.begin(Fault::DiskHung);
        world.send_small(10);
        world.tick_until("the route gives them back", |world| {
            !world.events("route_failing").is_empty() && world.ready() == 10
        });
        let stalled = world.begin(Fault::ConnectionsStalled);
        world.end(hung);
        world.pass(90);
        let problem = world.only_problem();
        assert_eq!(problem["kind"], "connector", "{problem}");
        world.end(stalled);
        Ok(())
    });
}

#[test]
fn a_route_that_gets_no_channel_after_a_reload_names_the_broker() {
    let step = disturbance(Fault::ConnectionsStalled, Some(Action::Reload(Change::Destination)), 130);
    check_step(&case(1, Settings { direction: Direction::ToAmqp, ..SAFE }, (0, 0), 2), step);
}

#[test]
fn an_idle_ledger_outlasts_the_consumer_timeout() {
    check_step(&Case { has_short_consumer_timeout: true, ..case(1, Settings::SHARED, (0, 0), 2) }, Step::Silence(0));
}

#[test]
fn a_problem_whose_message_has_expired_is_not_resolved() {
    check(&case(1, SAFE, (0, 0), 2), |world| {
        let fault = world.begin(Fault::WindowsOff);
        // The problem must open before the message expires, which a busy machine may not manage at once.
        while world.events("problem_closed").is_empty() {
            assert!(world.routes[0].messages.len() < 10, "no problem has closed");
            world.send(0, vec![(4, Kind::TimeLimited)]);
            world.pass(6);
            std::thread::sleep(std::time::Duration::from_secs(3));
            world.pass(15);
        }
        let closed = world.events("problem_closed").remove(0);
        assert!(closed["kind"] == "destination-failing" && closed["outcome"] == "emptied", "{closed}");
        assert!(!closed["message"].to_string().contains("resolved"), "{closed}");
        world.end(fault);
        Ok(())
    });
}

/// Windows acknowledges a few express messages only after ten seconds, so the deliveries behind them overflow.
#[test]
fn a_backlog_of_many_quotas_is_not_returned_once_for_each() {
    let settings = Settings { delivery: "express", quota_mib: Some(1), ..SAFE };
    check(&case(1, settings, (100, 500_000), 4), |_| Ok(()));
}

#[test]
fn a_ledger_route_sends_its_first_messages_while_it_signs_a_backlog() {
    const BACKLOG: u32 = 2000;
    check(&case(1, Settings { security: Security::Signed, ..Settings::SHARED }, (0, 0), 2), |world| {
        world.recover()?;
        // While the route is blocked, its deliveries gather in memory.
        let fault = world.begin(Fault::DiskFull);
        world.send_small(1);
        world.pass(2);
        world.send_small(BACKLOG as usize);
        world.tick_until("the route has them", |world| world.ready() == 0);
        world.pass(2);
        world.hosts[0].preload.set_disk(Disk::Working);
        crate::harness::process::until("the first one arrives", || world.arrived() > 1);
        assert!(world.hosts[0].status()["balances"][0]["accepted"].as_u64().unwrap() < BACKLOG.into());
        world.end(fault);
        Ok(())
    });
}

#[test]
fn a_full_disk_is_not_blamed_on_windows() {
    check(&case(1, SAFE, (0, 0), 2), |world| {
        let silence = world.begin(Fault::WindowsSilent);
        world.send_small(10);
        world.tick_until("they are stored", |world| world.hosts[0].status()["outgoing"][0]["queue_messages"] == 10);
        let fault = world.begin(Fault::DiskFull);
        world.end(silence);
        world.send_small(10);
        world.pass(80);
        assert_eq!(world.only_problem()["kind"], "store-failing");
        world.end(fault);
        Ok(())
    });
}

/// The first message for a destination needs a new queue in the store.
#[test]
fn a_disk_that_is_full_before_the_first_message_is_one_problem() {
    check(&case(1, SAFE, (0, 0), 2), |world| {
        world.pass(10);
        let fault = world.begin(Fault::DiskFull);
        world.send_one();
        world.tick_until("the route fails", |world| !world.events("route_failing").is_empty());
        world.pass(10);
        assert_eq!(world.only_problem()["kind"], "store-failing");
        world.end(fault);
        Ok(())
    });
}

#[test]
fn a_delivered_message_does_not_expire_while_its_removal_waits_for_the_disk() {
    check(&case(1, SAFE, (0, 0), 2), |world| {
        world.recover()?;
        let silence = world.begin(Fault::WindowsSilent);
        world.send(0, vec![(4, Kind::TimeLimited), (4, Kind::Ordinary)]);
        let unacknowledged =
            |world: &World<'_>| world.hosts[0].status()["outgoing"][0]["unacknowledged_messages"].clone();
        world.tick_until("they are sent", |world| unacknowledged(world) != 0);
        world.pass(2);
        let hung = world.begin(Fault::DiskHung);
        world.windows.state().allowance = Some(1);
        world.pass(3);
        let off = world.begin(Fault::WindowsOff);
        std::thread::sleep(std::time::Duration::from_secs(3));
        world.pass(10);
        for fault in [hung, off, silence] {
            world.end(fault);
        }
        world.recover()?;
        // On a busy machine, the message may expire before it is sent.
        assert_eq!(world.arrived() + world.events("message_not_sent").len(), 4);
        Ok(())
    });
}

#[test]
fn a_message_that_expires_while_its_acknowledgments_wait_for_the_disk_is_counted_once() {
    check(&case(1, SAFE, (0, 0), 2), |world| {
        world.recover()?;
        let silence = world.begin(Fault::WindowsSilent);
        world.send(0, vec![(4, Kind::TimeLimited); 5]);
        world.pass(3);
        let hung = world.begin(Fault::DiskHung);
        world.end(silence);
        std::thread::sleep(std::time::Duration::from_secs(3));
        world.pass(70);
        world.end(hung);
        Ok(())
    });
}

/// Part of the test that starts a cluster.
pub(crate) fn a_standby_whose_node_was_cut_off_takes_over_at_once(cluster: &PrivateCluster) {
    Brokers::Cluster(cluster).prepare();
    check_on(Brokers::Cluster(cluster), &case(2, Settings::SHARED, (0, 0), 2), |world| {
        world.recover()?;
        let active = world.busy_host();
        let fault = world.begin(Fault::NodeCutOff);
        std::thread::sleep(std::time::Duration::from_secs(2));
        world.end(fault);
        world.pass(60);
        world.recover()?;
        world.stop(active);
        world.recover()?;
        world.hosts[active].start();
        Ok(())
    });
}
