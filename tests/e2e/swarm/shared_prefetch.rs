//! A shared route keeps its prefetch in a backlog, and gives up a larger one that version 0.6 has left in its ledger.

use serde_json::json;
use test_support::receiver::OrderAckMode;

use super::case::Settings;
use super::message::Kind;
use super::scenario::{case, check};
use super::sharing::ROUTE_FILE;
use super::world::World;

const PREFETCH: usize = 2048;

impl World<'_> {
    /// Lets Windows read two windows and acknowledge them late, after which version 0.6 has raised its prefetch.
    fn begin_backlog(&mut self) {
        self.windows.state().order_acks = OrderAckMode::Timer;
        self.windows.state().allowance = Some(2 * PREFETCH as u32);
        self.hosts[0].start();
        self.tick_until("they arrive", |world| world.arrived() == 2 * PREFETCH);
        self.pass(3);
    }

    /// Returns how many of the route's messages RabbitMQ has handed out, apart from the first `finished`.
    fn open_deliveries(&mut self, finished: usize) -> usize {
        self.routes[0].messages.len() - finished - self.ready() as usize
    }

    /// Appends the note with which version 0.6 raises the prefetch.
    fn name_prefetch(&mut self, prefetch: usize) {
        let ledger = self.ledger();
        let presence = json!({ "presence": {
            "guid": "", "name": "", "process": 0, "role": "gone", "settings": {}, "is_idle": false, "prefetch": prefetch,
        }});
        // A `Hello` of the same queue without a bridge, whose five records have the text behind 24 zeros.
        let header = &self.client.first_entry(&ledger)[..14];
        let mut note = [header, &[0; 32 + 24], format!("{:281}", presence.to_string()).as_bytes()].concat();
        note.extend(crc32fast::hash(&note).to_be_bytes());
        self.client.append(&ledger, &note, 1);
    }

    fn stop_all(&mut self) {
        self.pass(2);
        for host in 0..self.hosts.len() {
            self.stop(host);
        }
    }

    fn last_prefetch(&self, host: usize) -> Option<u64> {
        self.hosts[host].log().iter().rfind(|line| line["event"] == "prefetch_changed")?["to"].as_u64()
    }
}

#[test]
fn clean_restarts_in_a_slow_backlog_stay_below_a_delivery_limit_of_three() {
    check(&case(1, Settings::SHARED, (0, 0), 3), |world| {
        world.stop_all();
        world.send_small(10_000);
        world.begin_backlog();
        for _ in 0..4 {
            world.windows.state().allowance = Some(1100);
            world.tick_until("Windows has read them", |world| world.windows.state().allowance == Some(0));
            world.pass(3);
            world.restart(0);
            world.pass(5);
        }
        world.windows.state().allowance = None;
        Ok(())
    });
}

#[test]
fn messages_that_grow_in_a_backlog_stay_in_their_queue() {
    check(&case(1, Settings::SHARED, (0, 0), 2), |world| {
        world.stop_all();
        world.send_small(2 * PREFETCH);
        world.send(0, vec![(4000, Kind::Ordinary); 2 * PREFETCH]);
        world.begin_backlog();
        world.tick_until("it has taken them", |world| world.open_deliveries(2 * PREFETCH) >= PREFETCH);
        assert_eq!(world.open_deliveries(2 * PREFETCH), PREFETCH);
        world.windows.state().allowance = None;
        Ok(())
    });
}

/// `cargo xtask chaos` gives the first bridge version 0.6.0, and the third 0.5.0.
#[test]
fn a_window_of_version_0_6_is_taken_over_at_once_and_then_given_up() {
    const MESSAGES: usize = 9000;
    let versions = std::env::var_os("MQBRIDGE_CHAOS_VERSION_6").zip(std::env::var_os("MQBRIDGE_CHAOS_VERSION_5"));
    check(&case(3, Settings::SHARED, (0, 0), 20), |world| {
        world.stop_all();
        if let Some((raising, oldest)) = versions {
            world.hosts[0].program = raising.into();
            world.hosts[2].program = oldest.into();
        } else {
            world.name_prefetch(6000);
        }
        world.send_small(MESSAGES);
        world.begin_backlog();
        // Each successor takes all that are in doubt. Otherwise the next crash would put a part behind the rest.
        for (active, successor) in [(0, 1), (1, 0), (0, 1)] {
            world.tick_until("it holds the rest", |world| world.ready() == 0);
            world.kill(active);
            world.tick_until("they are back", |world| world.ready() as usize >= MESSAGES - 2 * PREFETCH);
            world.hosts[successor].start();
        }
        world.windows.state().allowance = None;
        world.tick_until("all have arrived", |world| world.arrived() == MESSAGES);
        let finished_at = world.skipped;
        world.tick_until("it has its own prefetch", |world| world.last_prefetch(1) == Some(PREFETCH as u64));
        // A killed bridge can count as active for 75 seconds.
        assert!(world.skipped < finished_at + 120, "it has taken {} s", world.skipped - finished_at);

        world.hosts[0].start();
        world.hosts[2].start();
        world.recover()?;
        // Each version takes over, from a window that the ledger names as 2,048 again.
        for standby in [2, 0, 1] {
            let active = world.busy_host();
            for idle in (0..3).filter(|host| ![active, standby].contains(host)) {
                world.stop(idle);
            }
            let finished = world.arrived();
            world.windows.state().order_acks = OrderAckMode::Withheld;
            world.send_small(PREFETCH + 10);
            world.tick_until("a window has arrived", |world| world.arrived() >= finished + PREFETCH);
            assert_eq!(world.open_deliveries(finished), PREFETCH);
            world.kill(active);
            world.windows.state().order_acks = OrderAckMode::AtOnce;
            if standby == active {
                world.hosts[active].start();
            }
            world.recover()?;
            for host in world.hosts.iter_mut().filter(|host| host.process.is_none()) {
                host.start();
            }
        }
        Ok(())
    });
}

#[test]
fn a_bridge_with_a_fixed_prefetch_takes_over_a_larger_window_in_parts() {
    check(&case(2, Settings::SHARED, (0, 0), 20), |world| {
        world.stop_all();
        world.name_prefetch(600 + PREFETCH);
        let route = world.hosts[1].read(ROUTE_FILE).replace("[to]", "prefetch = 2048\n[to]");
        world.hosts[1].write(ROUTE_FILE, &route);
        world.hosts[0].start();
        let former = world.crash_with_messages_in_doubt(500 + PREFETCH);
        world.windows.state().order_acks = OrderAckMode::AtOnce;
        world.hosts[1].start();
        world.recover()?;
        world.hosts[former].start();
        Ok(())
    });
}
