//! Several bridges on one queue: takeovers, and what the bridges report about each other before a failure.

use std::time::Instant;

use serde_json::{Value, json};
use test_support::process::until;
use test_support::receiver::OrderAckMode;
use testkit::{PrivateCluster, Proxy};

use super::case::{Action, Case, Fault, Ids, Settings};
use super::message::Kind;
use super::rabbit::Brokers;
use super::stalls::{SAFE, case, check, check_on};
use super::world::World;

const ROUTE: &str = "route0-0";
const ROUTE_FILE: &str = "routes/route0-0.toml";

fn two_bridges() -> Case {
    case(2, Settings::SHARED, (0, 0), 4)
}

impl World<'_> {
    fn kill(&mut self, host: usize) {
        self.hosts[host].process.as_ref().unwrap().signal("KILL");
        self.hosts[host].reap();
    }

    /// Sends messages that arrive without an order acknowledgment, and kills their bridge. Returns that bridge.
    fn crash_with_messages_in_doubt(&mut self, count: usize) -> usize {
        let before = self.arrived();
        self.windows.state().order_acks = OrderAckMode::Withheld;
        self.send_small(count);
        self.tick_until("they arrive", |world| world.arrived() == before + count);
        let active = self.busy_host();
        self.kill(active);
        active
    }

    fn ledger(&self) -> String {
        self.routes[0].names.ledger(self.routes[0].case.settings).unwrap()
    }

    /// Waits until the causes of a bridge's problems of the kind `sharing` contain these texts, one each.
    fn expect_conflicts(&mut self, host: usize, texts: &[&str]) {
        self.tick_until(&format!("bridge {host} reports {texts:?}"), |world| {
            let problems = world.hosts[host].status()["problems"].as_array().unwrap().clone();
            let causes: Vec<_> =
                problems.iter().filter(|it| it["kind"] == "sharing").map(|it| it["cause"].to_string()).collect();
            causes.len() == texts.len() && texts.iter().all(|text| causes.iter().any(|cause| cause.contains(text)))
        });
    }

    fn roles(&self, host: usize) -> Value {
        let bridges = self.hosts[host].status()["bridges"][ROUTE].as_array().unwrap().clone();
        bridges.iter().map(|it| (it["name"].as_str().unwrap().to_owned(), it["role"].clone())).collect()
    }
}

#[test]
fn a_takeover_outlasts_missing_order_acknowledgments() {
    check(&two_bridges(), |world| {
        world.recover()?;
        let fault = world.begin(Fault::OrderAcksWithheld);
        world.send_small(100);
        world.pass(500);
        assert!(world.problems().iter().any(|it| it["remedy"].to_string().contains("route resend")));
        world.end(fault);
        Ok(())
    });
}

#[test]
fn a_takeover_outlasts_a_destination_that_reads_nothing() {
    check(&case(2, Settings::SHARED, (0, 0), 3), |world| {
        world.recover()?;
        let fault = world.begin(Fault::WindowsSilent);
        world.send_small(10);
        world.pass(3);
        let active = world.busy_host();
        world.kill(active);
        world.pass(300);
        world.end(fault);
        world.recover()?;
        world.hosts[active].start();
        Ok(())
    });
}

#[test]
fn what_windows_purges_after_a_takeover_becomes_dead_letters_on_the_former_bridge() {
    check(&two_bridges(), |world| {
        world.recover()?;
        let former = world.crash_with_messages_in_doubt(100);
        let fault = world.begin(Fault::WindowsRefusesLate);
        world.tick_until("the takeover ends", |world| !world.events("takeover_finished").is_empty());
        world.hosts[former].start();
        world.tick_until("it has the dead letters", |world| world.hosts[former].status()["balances"][0]["kept"] == 100);
        world.end(fault);
        world.windows.state().order_acks = OrderAckMode::AtOnce;
        Ok(())
    });
}

#[test]
fn a_ledger_keeps_the_order_without_a_single_active_consumer() {
    let mut case = case(3, Settings { window: Some(64), ..Settings::SHARED }, (1000, 100), 20);
    case.routes[0].queue.has_single_active_consumer = false;
    check(&case, |world| {
        for (action, arrived) in [(Action::Kill, 100), (Action::DropConnections, 300), (Action::Stop, 500)] {
            world.tick_until("messages flow", |world| world.arrived() > arrived);
            world.act(action);
        }
        Ok(())
    });
}

#[test]
fn a_second_consumer_of_a_route_without_a_ledger_is_a_problem_until_it_leaves() {
    for (settings, is_quorum) in [(SAFE, true), (Settings { ledger: None, ..Settings::SHARED }, true), (SAFE, false)] {
        let mut case = case(2, settings, (0, 0), 2);
        case.routes[0].queue.is_quorum = is_quorum;
        check(&case, |world| {
            world.recover()?;
            // The bridge that starts last is the standby.
            world.restart(1);
            world.expect_conflicts(1, &["second consumer"]);
            world.stop(0);
            world.expect_conflicts(1, &[]);
            world.hosts[0].start();
            Ok(())
        });
    }
}

#[test]
fn the_status_shows_who_is_active_and_who_stands_by() {
    check(&two_bridges(), |world| {
        world.recover()?;
        let (active, standby) = (world.busy_host(), 1 - world.busy_host());
        let name = |host: usize| format!("bridge{host}");
        let both = json!({ name(active): "active", name(standby): "standby" });
        world.tick_until("they agree", |world| world.roles(0) == both && world.roles(1) == both);
        assert!(world.command(standby, &["status"]).unwrap().contains(&format!("{} active", name(active))));
        world.kill(standby);
        world.tick_until("the silent one is gone", |world| world.roles(active) == json!({ name(active): "active" }));
        world.hosts[standby].start();
        world.kill(active);
        world.tick_until("it takes over", |world| world.roles(standby) == json!({ name(standby): "active" }));
        world.hosts[active].start();
        Ok(())
    });
}

#[test]
fn bridges_that_differ_report_it_before_any_failure() {
    check(&two_bridges(), |world| {
        world.recover()?;
        let (active, standby) = (world.busy_host(), 1 - world.busy_host());
        let (route, ledger) = (world.hosts[standby].read(ROUTE_FILE), world.ledger());
        let unequal = route.replace("[to]", "prefetch = 7\n[to]").replace("out0", "out9");
        let other_ledger = format!("declare = true\n{}", route.replace(&ledger, &format!("{ledger}-other")));
        for (text, there, here) in [
            (&unequal, &["from.prefetch is 7", "out9 on bridge"][..], &["but 7 here", "out9 here"][..]),
            (&other_ledger, &[], &["does not show itself in the ledger"]),
            (&route, &[], &[]),
        ] {
            world.hosts[standby].write(ROUTE_FILE, text);
            world.command(standby, &["reload"]).unwrap();
            world.expect_conflicts(standby, here);
            world.expect_conflicts(active, there);
        }
        let identity = world.hosts[standby].read("state/identity");
        for (identity, expected) in [(world.hosts[active].read("state/identity"), &["is a copy"][..]), (identity, &[])]
        {
            world.stop(standby);
            world.hosts[standby].write("state/identity", &identity);
            world.hosts[standby].start();
            (0..2).for_each(|host| world.expect_conflicts(host, expected));
        }
        Ok(())
    });
}

#[test]
fn messages_without_ids_are_a_problem_of_a_shared_route() {
    let mut case = case(1, Settings::SHARED, (1, 4), 2);
    case.routes[0].workload.ids = Ids::Mixed;
    check(&case, |world| {
        world.expect_conflicts(0, &["without a message-id"]);
        Ok(())
    });
}

#[test]
fn with_a_private_format_name_a_takeover_waits_for_the_former_bridge_or_an_operator() {
    for does_return in [true, false] {
        check(&two_bridges(), |world| {
            for host in 0..2 {
                let private = format!(r"PRIVATE={}\00000001", test_support::receiver::guid());
                let route = world.hosts[host].read(ROUTE_FILE).replace(r"DIRECT=OS:win01\private$\out0", &private);
                world.hosts[host].write(ROUTE_FILE, &route);
                world.command(host, &["reload"]).unwrap();
            }
            assert!(world.command(0, &["check"]).unwrap().contains("waits until the crashed bridge is back"));
            world.recover()?;
            assert!(world.command(0, &["route", "resend", ROUTE]).unwrap_err().contains("waits for no takeover"));
            let former = world.crash_with_messages_in_doubt(10);
            world.windows.state().order_acks = OrderAckMode::AtOnce;
            world.send_small(1);
            world.pass(150);
            assert!(world.arrived() == 11 && world.only_problem()["remedy"].to_string().contains("route resend"));
            if !does_return {
                let answer = world.command(1 - former, &["route", "resend", ROUTE, "--json"]).unwrap();
                test_support::json_docs::compare("route resend", "", &serde_json::from_str(&answer).unwrap());
                world.routes[0].promise.note("resend", true);
                world.tick_until("they are sent as new ones", |world| world.arrived() == 22);
                assert_eq!((world.events("takeover_failed").len(), world.events("possible_duplicate").len()), (1, 10));
                world.hosts[former].lose_disk();
            }
            world.hosts[former].start();
            Ok(())
        });
    }
}

#[test]
fn a_start_and_a_takeover_read_only_the_end_of_a_large_ledger() {
    check(&two_bridges(), |world| {
        world.recover()?;
        let ledger = world.ledger();
        // Updates of unknown messages, with the first entry's magic, version and queue.
        let mut filler = [&world.client.first_entry(&ledger)[..42], &400_u32.to_be_bytes(), &[0; 400 * 21]].concat();
        filler[5] = 3;
        filler.extend(crc32fast::hash(&filler).to_be_bytes());
        world.client.append(&ledger, &filler, 5000);
        world.send_small(4500);
        world.recover()?;

        let former = world.crash_with_messages_in_doubt(10);
        let (began, skipped, count) = (Instant::now(), world.skipped, world.arrived());
        world.windows.state().order_acks = OrderAckMode::Timer;
        world.send_small(1);
        until("the next message arrives", || world.arrived() > count);
        eprintln!("the takeover took {:?}", began.elapsed());
        assert_eq!((world.skipped, world.events("route_failing").len()), (skipped, 0));

        let traffic = |world: &World<'_>| world.hosts[former].proxies.iter().map(Proxy::bytes_forwarded).sum::<usize>();
        let (began, before) = (Instant::now(), traffic(world));
        world.hosts[former].start();
        until("it has read the ledger", || world.roles(former).as_object().unwrap().len() == 2);
        eprintln!("the start took {:?} and {} bytes", began.elapsed(), traffic(world) - before);
        assert!(traffic(world) - before < 5_000_000, "of 42 MB");
        Ok(())
    });
}

#[test]
fn a_large_prefetch_passes_a_backlog_of_large_messages() {
    check(&case(2, Settings { window: Some(20_000), ..Settings::SHARED }, (0, 0), 2), |world| {
        world.windows.state().allowance = Some(0);
        world.send(0, vec![(4_000_000, Kind::Ordinary); 30]);
        world.windows.state().allowance = None;
        Ok(())
    });
}

/// `cargo xtask chaos` runs this with the first version that had a ledger. Otherwise it is a rolling restart.
#[test]
fn a_rolling_upgrade_loses_repeats_and_reorders_nothing() {
    check(&case(2, Settings::SHARED, (0, 0), 20), |world| {
        let (new, old) = (crate::chaos::program(), std::env::var_os("MQBRIDGE_CHAOS_UPGRADE_FROM"));
        for host in 0..2 {
            world.hosts[host].program = old.clone().map_or_else(|| new.clone(), Into::into);
            world.restart(host);
        }
        for host in 0..2 {
            // With the first bridge upgraded, each version takes over from the other.
            for _ in 0..2 {
                world.recover()?;
                let former = world.crash_with_messages_in_doubt(50);
                world.windows.state().order_acks = OrderAckMode::Timer;
                world.send_small(50);
                world.recover()?;
                world.hosts[former].start();
                world.pass(40);
            }
            world.send_small(300);
            world.hosts[host].program.clone_from(&new);
            world.restart(host);
        }
        assert_eq!(world.events("takeover_finished").len(), 4);
        Ok(())
    });
}

/// Part of the test that starts a cluster.
pub(crate) fn a_bridge_whose_node_has_no_replica_reads_the_ledger_on_another(cluster: &PrivateCluster) {
    check_on(Brokers::Cluster(cluster), &case(1, Settings::SHARED, (0, 0), 2), |world| {
        world.recover()?;
        world.stop(0);
        let removal =
            format!("ok = rabbit_stream_queue:delete_replica(<<\"/\">>, <<\"{}\">>, node()).", world.ledger());
        cluster.nodes()[0].rabbitmqctl(&["eval", &removal]).unwrap();
        world.hosts[0].start();
        until("it has moved on", || !world.events("stream_without_replica").is_empty());
        world.recover()?;
        assert!(
            world.events("stream_without_replica")[0]["remedy"].to_string().contains("rabbitmq-streams add_replica")
        );
        assert!(world.events("connector_down").iter().all(|line| line["purpose"] == "reading"));
        Ok(())
    });
}
