//! A route takes only what it can finish or keep, so neither restarts nor a lack of space use up a delivery limit.

use test_support::receiver::OrderAckMode;

use super::case::{Action, Fault, Settings};
use super::message::Kind;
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

#[test]
fn restarts_with_a_full_quota_cost_one_return() {
    check(&case(1, Settings { quota_mib: Some(1), ..SAFE }, (0, 0), 2), |world| {
        world.recover()?;
        let off = world.begin(Fault::WindowsOff);
        world.send(0, vec![(300_000, Kind::Ordinary); 5]);
        world.pass(75);
        for _ in 0..5 {
            world.act(Action::Stop);
            world.pass(3);
        }
        assert_eq!(world.ready(), 2);
        world.end(off);
        Ok(())
    });
}

/// Lets unread messages fill a quota of 2 MiB, until the route has returned the others. Returns their number.
fn fill_quota(world: &mut World<'_>, messages: Vec<(usize, Kind)>) -> u32 {
    world.windows.state().keeps_messages = true;
    world.send(0, messages);
    world.tick_until("it returns the rest", |world| !world.problems().is_empty() && world.ready() > 0);
    world.pass(5);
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
    const MESSAGES: usize = 112;
    for (settings, repair) in
        [(SAFE, "reload"), (SAFE, "restart"), (SAFE, "purge"), (Settings::SHARED, "reload"), (Settings::SHARED, "read")]
    {
        check(&case(1, Settings { quota_mib: Some(2), ..settings }, (0, 0), 1), |world| {
            // An earlier reload is no repair, and must cost no return.
            world.command(0, &["reload"]).unwrap();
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
fn a_lack_of_space_ends_with_the_message_that_has_caused_it() {
    for (settings, repair) in [(SAFE, "none"), (Settings::SHARED, "none"), (SAFE, "restart"), (SAFE, "reload")] {
        check(&case(1, Settings { quota_mib: Some(2), ..settings }, (0, 0), 2), |world| {
            assert_eq!(fill_quota(world, vec![(1_100_000, Kind::Ordinary); 2]), 1);
            assert_eq!(world.only_problem()["cause"], "a message was larger than the room that the bridge has left");
            if repair == "reload" {
                // This uses up the attempt of a start.
                world.restart(0);
                world.pass(75);
            }
            if repair != "none" {
                world.stop(0);
            }
            let other = world.start_other_program();
            crate::harness::process::until("it is gone", || !world.routes[0].taken.lock().unwrap().is_empty());
            world.stop_other_program(&other);
            world.tick_until("the problem ends", |world| world.problems().is_empty());
            world.send_small(3);
            if repair != "none" {
                world.start();
            }
            if repair == "reload" {
                world.command(0, &["reload"]).unwrap();
            }
            assert_resumes(world, 1 + 3);
            Ok(())
        });
    }
}

#[test]
fn a_nearly_full_queue_costs_three_returns_and_is_not_called_full() {
    check(&case(1, Settings { quota_mib: Some(2), ..SAFE }, (0, 0), 3), |world| {
        let waiting = fill_quota(world, vec![(20_000, Kind::Ordinary); 130]);
        for left in [waiting - 5, waiting - 10, waiting - 10] {
            world.command(0, &["queue", "purge", &format!("sent:{DESTINATION}"), "--limit", "5", "--yes"]).unwrap();
            world.pass(100);
            assert_eq!(world.ready(), left);
        }
        assert_eq!(world.only_problem()["cause"], "the bridge may have room for only some of the waiting messages");
        world.command(0, &["reload"]).unwrap();
        assert_resumes(world, 130 + 15 - waiting as usize);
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
/// gives up.
#[test]
fn a_slow_reader_behind_a_slow_link_costs_no_message() {
    const MESSAGES: usize = 130;
    check(&case(1, Settings { quota_mib: Some(1), ..SAFE }, (0, 0), 4), |world| {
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
        for _ in 0..5 {
            world.start();
            world.tick_until("it consumes or pauses", |world| {
                world.hosts[0].status()["return_routes"][0]["state"] != "waiting"
            });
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
