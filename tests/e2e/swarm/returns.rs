//! A route takes only what it can finish or keep, so neither restarts nor a full quota or disk use up a delivery limit.

use test_support::receiver::OrderAckMode;

use super::case::{Action, Fault, Settings, Target};
use super::message::{Kind, Lane, Machine};
use super::preload::Disk;
use super::scenario::{SAFE, case, check};
use super::sharing::ROUTE_FILE;
use super::world::World;

const DESTINATION: &str = r"DIRECT=OS:win01\private$\out0";
/// More than the default delivery limit permits.
const RESTARTS: usize = 23;

#[test]
fn restarts_on_a_full_disk_cost_no_message() {
    check(&case(1, SAFE, (0, 0), 20), |world| {
        world.recover()?;
        world.hosts[0].preload.set_disk(Disk::NearlyFull);
        world.send(0, vec![(4_000_000, Kind::Ordinary); 3]);
        for _ in 0..RESTARTS {
            world.pass(9);
            world.act(Action::Kill);
        }
        world.tick_until("it names the disk", |world| world.problems().iter().any(|it| it["kind"] == "store-failing"));
        assert_eq!(world.ready(), 3);
        let fault = world.begin(Fault::DiskFull);
        world.end(fault);
        Ok(())
    });
}

/// A route that stops at 2 MiB.
const fn small(settings: Settings) -> Settings {
    Settings { quota_mib: Some(2), window: Some(10), ..settings }
}

#[test]
fn restarts_with_a_full_quota_cost_no_return() {
    check(&case(1, small(SAFE), (0, 0), 0), |world| {
        world.recover()?;
        let off = world.begin(Fault::WindowsOff);
        world.send(0, vec![(300_000, Kind::Ordinary); 30]);
        world.pass(75);
        let waiting = world.ready();
        assert!((13..=23).contains(&waiting), "{waiting}");
        for _ in 0..5 {
            world.act(Action::Stop);
            world.pass(3);
        }
        assert_eq!(world.ready(), waiting);
        world.end(off);
        Ok(())
    });
}

/// Lets unread messages fill the quota, until the route has stopped. Returns how many are left in the broker.
fn fill_quota(world: &mut World<'_>, messages: Vec<(usize, Kind)>) -> u32 {
    world.windows.state().keeps_messages = true;
    world.send(0, messages);
    world.tick_until("it stops", |world| !world.problems().is_empty());
    world.pass(20);
    world.ready()
}

fn assert_resumes(world: &mut World<'_>, arrivals: usize) {
    let repaired_at = world.skipped;
    world.tick_until("they arrive", |world| world.arrived() == arrivals);
    assert!(world.skipped < repaired_at + 30, "it has taken {} s", world.skipped - repaired_at);
    world.windows.state().keeps_messages = false;
    world.windows.state().read_kept();
}

#[test]
fn each_repair_of_a_full_quota_lets_the_route_resume() {
    const MESSAGES: usize = 125;
    for (settings, repair) in
        [(SAFE, "reload"), (SAFE, "restart"), (SAFE, "purge"), (Settings::SHARED, "reload"), (Settings::SHARED, "read")]
    {
        check(&case(1, small(settings), (0, 0), 0), |world| {
            assert!(fill_quota(world, vec![(20_000, Kind::Ordinary); MESSAGES]) >= 5);
            assert_eq!(world.only_problem()["cause"], "the outgoing queue is full");
            let route = world.hosts[0].read(ROUTE_FILE);
            world.hosts[0].write(ROUTE_FILE, &route.replace("2 MiB", "3 MiB"));
            match repair {
                "reload" => _ = world.command(0, &["reload"]).unwrap(),
                "restart" => world.restart(0),
                "purge" => _ = world.command(0, &["queue", "purge", &format!("sent:{DESTINATION}"), "--yes"]).unwrap(),
                _ => world.windows.state().read_kept(),
            }
            assert_resumes(world, MESSAGES);
            Ok(())
        });
    }
}

#[test]
fn any_room_below_the_quota_is_used() {
    check(&case(1, small(SAFE), (0, 0), 0), |world| {
        let mut waiting = fill_quota(world, vec![(20_000, Kind::Ordinary); 200]);
        for _ in 0..3 {
            world.command(0, &["queue", "purge", &format!("sent:{DESTINATION}"), "--limit", "12", "--yes"]).unwrap();
            world.pass(30);
            let before = std::mem::replace(&mut waiting, world.ready());
            assert!((1..=22).contains(&(before - waiting)), "{before} and then {waiting}");
        }
        world.windows.state().keeps_messages = false;
        world.windows.state().read_kept();
        Ok(())
    });
}

#[test]
fn replies_move_again_after_those_for_a_client_that_is_gone_are_purged() {
    // The purge alone lets the route resume, so the restart may return a window.
    check(&case(1, small(Settings { target: Target::ReplyTo, delivery: "recoverable", ..SAFE }), (0, 0), 1), |world| {
        let off = world.begin(Fault::SecondWindowsOff);
        world.send_in(0, &[Lane { machine: Machine::Second, priority: None }], vec![(300_000, Kind::Ordinary); 8]);
        world.pass(75);
        world.send_replies(Machine::First, 100);
        world.pass(10);
        assert_eq!(world.ready(), 100);
        let purged = world.command(0, &["queue", "purge", &format!("outgoing:{}", Machine::Second.queue(0)), "--yes"]);
        assert!(purged.as_ref().is_ok_and(|output| output.starts_with("8 messages")), "{purged:?}");
        world.restart(0);
        assert_resumes(world, 100);
        world.end(off);
        Ok(())
    });
}

#[test]
fn clean_restarts_that_return_nothing_cause_no_alert() {
    for settings in [Settings::SHARED, SAFE] {
        check(&case(1, settings, (0, 0), 1), |world| {
            for count in 1..=6 {
                world.stop(0);
                world.send_small(1);
                world.start();
                world.tick_until("it arrives", |world| world.arrived() == count);
                world.pass(2);
            }
            let failures = world.events("route_failing");
            assert!(failures.is_empty(), "{failures:#?}");
            Ok(())
        });
    }
}

/// The copies that await their final acknowledgment fill the quota. Most deliveries are still in transit when the route
/// stops.
#[test]
fn a_slow_reader_behind_a_slow_link_costs_no_message() {
    const MESSAGES: usize = 130;
    check(&case(1, Settings { quota_mib: Some(1), window: Some(40), ..SAFE }, (0, 0), 0), |world| {
        let route = world.hosts[0].read(ROUTE_FILE).replace("[from]\n", "[from]\nsettle_after = '1s'\n");
        world.hosts[0].write(ROUTE_FILE, &route);
        world.command(0, &["reload"]).unwrap();
        world.recover()?;
        world.hosts[0].proxies[0].limit_rate(2_500_000);
        world.windows.state().keeps_messages = true;
        world.send(0, vec![(100_000, Kind::Ordinary); MESSAGES]);
        for _ in 0..MESSAGES {
            if world.arrived() > MESSAGES {
                break;
            }
            world.pass(6);
            world.windows.state().read_kept();
        }
        world.windows.state().keeps_messages = false;
        world.windows.state().read_kept();
        Ok(())
    });
}

#[test]
fn crashes_while_windows_reads_nothing_cost_no_message() {
    for bridges in [1, 2] {
        check(&case(bridges, Settings::SHARED, (0, 0), 20), |world| {
            world.recover()?;
            let silence = world.begin(Fault::WindowsSilent);
            world.send_small(300);
            for _ in 0..RESTARTS {
                world.pass(9);
                for host in 0..bridges {
                    world.kill(host);
                }
                world.start();
            }
            world.tick_until("it is a problem", |world| !world.problems().is_empty());
            world.end(silence);
            // The pause exceeds the time between the crashes.
            world.pass(30);
            Ok(())
        });
    }
}

#[test]
fn a_reload_ends_a_pause_also_if_it_restarts_the_route() {
    check(&case(2, Settings::SHARED, (0, 0), 20), |world| {
        world.stop(0);
        world.stop(1);
        world.send_small(1);
        return_message(world, 12);
        world.windows.state().order_acks = OrderAckMode::Withheld;
        // The second bridge only takes over, so it waits for no stored message. Its second pause is long.
        for host in [0, 1, 1] {
            world.hosts[host].start();
            world.tick_until("it has the message", |world| world.ready() == 0);
            // Until then, the ledger may lack the message, and the second bridge would store it.
            world.tick_until("Windows has it", |world| !world.windows.state().accepted.is_empty());
            world.pass(2);
            world.kill(host);
            world.tick_until("the message is back", |world| world.ready() == 1);
        }
        world.windows.state().order_acks = OrderAckMode::AtOnce;
        world.hosts[1].start();
        world.pass(30);
        assert_eq!(world.only_problem()["cause"], "the same messages keep going back to the broker");
        let route = world.hosts[1].read(ROUTE_FILE);
        world.hosts[1].write(ROUTE_FILE, &route.replace("'24h'", "'25h'"));
        world.command(1, &["reload"]).unwrap();
        world.recover()?;
        world.hosts[0].start();
        Ok(())
    });
}

#[test]
fn a_route_that_has_had_no_delivery_reports_no_returns() {
    check(&case(1, SAFE, (0, 0), 20), |world| {
        world.stop(0);
        let other = world.client.consume_without_settling(&world.routes[0].queue());
        for round in 0..6 {
            world.start();
            world.tick_until("it consumes or pauses", |world| {
                world.hosts[0].status()["return_routes"][0]["state"] != "waiting"
            });
            // One channel lasts long enough to conclude that no redelivery is on its way.
            if round == 2 {
                (0..8).for_each(|_| world.pass(1));
            }
            world.kill(0);
        }
        world.client.disconnect(&other);
        world.start();
        world.pass(5);
        let failures = world.events("route_failing");
        assert!(!format!("{failures:?}").contains("going back"), "{failures:#?}");
        Ok(())
    });
}

#[test]
fn crashes_of_an_idle_route_cause_no_pause() {
    for settings in [SAFE, Settings { delivery: "recoverable", ..SAFE }, Settings::SHARED] {
        check(&case(1, settings, (0, 0), 20), |world| {
            world.recover()?;
            for _ in 0..6 {
                world.act(Action::Kill);
                world.pass(1);
            }
            let failures = world.events("route_failing");
            assert!(failures.is_empty(), "{failures:#?}");
            Ok(())
        });
    }
}

#[test]
fn a_route_that_starts_gives_its_destination_time_to_answer() {
    check(&case(1, Settings { ledger: None, ..Settings::SHARED }, (0, 0), 20), |world| {
        world.recover()?;
        world.windows.state().order_acks = OrderAckMode::Withheld;
        world.send_small(5);
        for _ in 0..4 {
            world.pass(2);
            world.act(Action::Kill);
        }
        let is_blamed = |world: &World<'_>| format!("{:?}", world.events("route_failing")).contains("not acknowledge");
        assert!(!is_blamed(world));
        world.tick_until("the silence is a problem", |world| is_blamed(world));
        assert_eq!(world.ready(), 5);
        world.windows.state().order_acks = OrderAckMode::AtOnce;
        Ok(())
    });
}

#[test]
fn a_return_at_the_delivery_limit_stays_a_problem_until_a_reload() {
    check(&case(1, Settings { ledger: None, ..Settings::SHARED }, (0, 0), 100), |world| {
        world.recover()?;
        world.stop(0);
        world.send_small(1);
        return_message(world, 20);
        world.windows.state().order_acks = OrderAckMode::Withheld;
        world.start();
        world.tick_until("it warns", |world| world.hosts[0].status()["problems"].to_string().contains("many times"));
        world.pass(1);
        world.kill(0);
        // To the bridge, this looks like the delivery limit.
        let other = world.start_other_program();
        crate::harness::process::until("the message is gone", || !world.routes[0].taken.lock().unwrap().is_empty());
        world.stop_other_program(&other);
        world.windows.state().order_acks = OrderAckMode::AtOnce;
        let is_reported = |world: &World<'_>| world.hosts[0].status()["problems"].to_string().contains("21 times");
        world.start();
        world.pass(30);
        world.recover()?;
        world.restart(0);
        world.recover()?;
        assert!(is_reported(world));
        world.command(0, &["reload"]).unwrap();
        world.tick_until("the problem ends", |world| !is_reported(world));
        Ok(())
    });
}

/// Lets another program take the queue's only message and return it.
fn return_message(world: &mut World<'_>, times: usize) {
    for _ in 0..times {
        let other = world.client.consume_without_settling(&world.routes[0].queue());
        crate::harness::process::until("it has the message", || world.ready() == 0);
        world.client.disconnect(&other);
        crate::harness::process::until("the message is back", || world.ready() == 1);
    }
}
