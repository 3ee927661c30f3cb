//! Several bridges on one queue: how they take turns, and what they report about each other before a failure.

use std::time::Instant;

use serde_json::{Value, json};
use test_support::receiver::OrderAckMode;
use testkit::{PrivateCluster, Proxy};

use super::case::{Action, Case, Ids, Settings};
use super::message::Kind;
use super::rabbit::Brokers;
use super::scenario::{SAFE, case, check, check_on};
use super::world::World;
use crate::harness::process::until;

pub(super) const ROUTE: &str = "route0-0";
pub(super) const ROUTE_FILE: &str = "routes/route0-0.toml";

pub(super) fn two_bridges() -> Case {
    case(2, Settings::SHARED, (0, 0), 4)
}

impl World<'_> {
    pub(super) fn ledger(&self) -> String {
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
        let shown = world.command(standby, &["status"]).unwrap();
        assert!(shown.contains(&format!("{} active", name(active))) && shown.contains("  standby  "), "{shown}");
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
fn a_start_and_a_takeover_read_only_the_end_of_a_large_ledger() {
    check(&two_bridges(), |world| {
        world.recover()?;
        let ledger = world.ledger();
        // Updates of unknown messages, with the first entry's magic, version and queue.
        let mut filler = [&world.client.first_entry(&ledger)[..42], &400_u32.to_be_bytes(), &[0; 400 * 21]].concat();
        filler[5] = 3;
        filler.extend(crc32fast::hash(&filler).to_be_bytes());
        let traffic = |world: &World<'_>, host: usize| -> usize {
            world.hosts[host].proxies.iter().map(Proxy::bytes_forwarded).sum()
        };
        // No bridge writes faster than it reads. One that fell far behind would not see its own entries in time.
        for count in (100..=5000).step_by(100) {
            world.client.append(&ledger, &filler, 100);
            until("the bridges keep up", || (0..2).all(|host| traffic(world, host) >= count * filler.len()));
        }
        world.send_small(4500);
        world.recover()?;

        let former = world.crash_with_messages_in_doubt(10);
        let (began, skipped, count) = (Instant::now(), world.skipped, world.arrived());
        world.windows.state().order_acks = OrderAckMode::Timer;
        world.send_small(1);
        until("the next message arrives", || world.arrived() > count);
        eprintln!("the takeover took {:?}", began.elapsed());
        assert_eq!((world.skipped, world.events("route_failing")), (skipped, Vec::new()));

        let (began, before) = (Instant::now(), traffic(world, former));
        world.hosts[former].start();
        until("it has read the ledger", || world.roles(former).as_object().unwrap().len() == 2);
        let read = traffic(world, former) - before;
        eprintln!("the start took {:?} and {read} bytes", began.elapsed());
        assert!(read < 5_000_000, "{read} bytes of 42 MB");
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
