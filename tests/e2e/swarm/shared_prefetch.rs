//! A shared route keeps its prefetch in a backlog, also if version 0.6 has named a larger one in its ledger.

use serde_json::json;
use test_support::receiver::OrderAckMode;

use super::case::Settings;
use super::message::Kind;
use super::scenario::{case, check};
use super::sharing::ROUTE_FILE;
use super::world::World;

const PREFETCH: usize = 2048;

impl World<'_> {
    /// Lets Windows read two windows and acknowledge them late.
    fn begin_backlog(&mut self) {
        self.windows.state().order_acks = OrderAckMode::Timer;
        // A paused receiver reads no session acknowledgments, so final acknowledgments would fill its window and hold up
        // the order acknowledgment behind them.
        self.windows.state().keeps_messages = true;
        self.windows.state().allowance = Some(2 * PREFETCH as u32);
        self.hosts[0].start();
        self.tick_until("they arrive", |world| world.arrived() == 2 * PREFETCH);
        self.pass(3);
    }

    fn end_backlog(&self) {
        let mut windows = self.windows.state();
        (windows.allowance, windows.keeps_messages) = (None, false);
        windows.read_kept();
    }

    /// Asserts that the bridge takes exactly one window beyond the two that Windows has read.
    fn assert_holds_third_window(&mut self) {
        let left = self.routes[0].messages.len() - 3 * PREFETCH;
        self.tick_until("it has taken them", |world| world.ready() as usize <= left);
        self.pass(3);
        assert_eq!(self.ready() as usize, left);
    }

    /// Stops the bridges, and appends the note with which version 0.6 raises the prefetch.
    fn stop_and_name_prefetch(&mut self, prefetch: usize) {
        let ledger = self.ledger();
        let presence = json!({ "presence": {
            "guid": "", "name": "", "process": 0, "role": "gone", "settings": {}, "is_idle": false, "prefetch": prefetch,
        }});
        // A `Hello` of the same queue without a bridge, whose five records have the text behind 24 zeros.
        let header = &self.client.first_entry(&ledger)[..14];
        // Only now, because a bridge that is stopped at once may not have written that entry.
        self.stop_all();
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
        world.end_backlog();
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
        world.assert_holds_third_window();
        world.end_backlog();
        Ok(())
    });
}

#[test]
fn a_bridge_ignores_the_prefetch_that_its_ledger_names() {
    check(&case(1, Settings::SHARED, (0, 0), 20), |world| {
        world.stop_and_name_prefetch(6000);
        world.send_small(4 * PREFETCH);
        world.begin_backlog();
        world.assert_holds_third_window();
        world.end_backlog();
        Ok(())
    });
}

#[test]
fn a_bridge_takes_over_a_larger_window_in_parts() {
    check(&case(2, Settings::SHARED, (0, 0), 20), |world| {
        world.stop_all();
        let route = world.hosts[0].read(ROUTE_FILE).replace("[to]", "prefetch = 3000\n[to]");
        world.hosts[0].write(ROUTE_FILE, &route);
        world.hosts[0].start();
        let former = world.crash_with_messages_in_doubt(500 + PREFETCH);
        world.windows.state().order_acks = OrderAckMode::AtOnce;
        world.hosts[1].start();
        world.recover()?;
        world.hosts[former].write(ROUTE_FILE, &route.replace("prefetch = 3000\n", ""));
        world.hosts[former].start();
        Ok(())
    });
}
