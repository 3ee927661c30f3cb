//! A bridge takes over the messages that another one has left in doubt.

use mqbridge::internals::security::{Authenticity, ClearBody, SignaturePolicy};
use test_support::receiver::{OrderAckMode, ReferenceReceiver};

use super::case::{Fault, RouteCase, Security, Settings};
use super::message::Kind;
use super::scenario::{SAFE, case, check};
use super::sharing::{ROUTE, ROUTE_FILE, two_bridges};
use super::world::World;
use crate::shared_ledger::resent;

impl World<'_> {
    /// Sends messages that arrive without an order acknowledgment, and kills their bridge. Returns that bridge.
    pub(super) fn crash_with_messages_in_doubt(&mut self, count: usize) -> usize {
        let before = self.arrived();
        self.windows.state().order_acks = OrderAckMode::Withheld;
        self.send_small(count);
        self.tick_until("they arrive", |world| world.arrived() == before + count);
        let active = self.busy_host();
        self.kill(active);
        active
    }

    /// Kills a bridge after it has recorded messages, of which Windows has read none. Returns that bridge.
    fn crash_with_unread_messages(&mut self, count: usize) -> usize {
        self.windows.state().allowance = Some(0);
        self.send_small(count);
        self.pass(3);
        let active = self.busy_host();
        self.kill(active);
        active
    }

    /// Lets the destination's name lead to a new machine.
    fn move_name(&mut self) {
        let new = ReferenceReceiver::start_machine(2, OrderAckMode::AtOnce);
        // The audit sees both machines as one.
        new.state().accepted.clone_from(&self.windows.state().accepted);
        new.state().messages.clone_from(&self.windows.state().messages);
        for host in 0..self.hosts.len() {
            let moved = new.directory().replace("win03", "win01");
            let directory = self.hosts[host].read("directory.toml").replace(&self.windows.directory(), &moved);
            self.hosts[host].write("directory.toml", &directory);
            if self.hosts[host].process.is_some() {
                self.command(host, &["reload"]).unwrap();
            }
        }
        self.windows = new;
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
    for is_back_first in [true, false] {
        check(&two_bridges(), |world| {
            world.recover()?;
            world.windows.state().keeps_messages = true;
            let former = world.crash_with_messages_in_doubt(100);
            world.windows.state().order_acks = OrderAckMode::AtOnce;
            world.tick_until("the takeover ends", |world| resent(&world.events("takeover_finished")) == 100);
            if is_back_first {
                world.hosts[former].start();
                world.pass(10);
            }
            world.windows.state().purge();
            world.pass(10);
            if !is_back_first {
                world.hosts[former].start();
            }
            world.tick_until("it has dead letters", |world| world.hosts[former].status()["balances"][0]["kept"] == 100);
            Ok(())
        });
    }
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
            assert!(
                world.command(0, &["check", "--verbose"]).unwrap().contains("waits until the crashed bridge is back")
            );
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
fn a_standby_follows_a_name_to_another_machine() {
    check(&two_bridges(), |world| {
        world.recover()?;
        world.move_name();
        world.recover()?;
        let former = world.crash_with_messages_in_doubt(50);
        world.windows.state().order_acks = OrderAckMode::AtOnce;
        world.recover()?;
        assert_eq!(resent(&world.events("takeover_finished")), 50);
        world.hosts[former].start();
        Ok(())
    });
}

/// The new machine can't know what the former one has received, so the promise has to name this case.
#[test]
fn unacknowledged_messages_reach_both_machines_when_their_name_moves() {
    check(&case(1, Settings::SHARED, (0, 0), 20), |world| {
        world.recover()?;
        world.windows.state().order_acks = OrderAckMode::Withheld;
        world.send_small(10);
        world.tick_until("they arrive", |world| world.arrived() == 1 + 10);
        world.routes[0].promise.note("destination-moved", true);
        world.move_name();
        world.tick_until("they arrive again", |world| world.arrived() == 1 + 2 * 10);
        Ok(())
    });
}

#[test]
fn a_restored_bridge_completes_its_ledger_before_another_route_sends_to_the_same_queue() {
    for other in [SAFE, Settings::SHARED] {
        let mut case = case(1, Settings::SHARED, (0, 0), 20);
        case.routes.push(RouteCase { settings: other, ..case.routes[0].clone() });
        check(&case, |world| {
            world.recover()?;
            world.stop(0);
            world.hosts[0].copy_folder("state", "backup");
            world.start();
            world.recover()?;
            world.crash_with_messages_in_doubt(30);
            world.hosts[0].copy_folder("backup", "state");
            world.windows.state().order_acks = OrderAckMode::AtOnce;
            world.send(1, vec![(4, Kind::Ordinary); 5]);
            // Until this consumer leaves, only the other route could send.
            let delay = world.client.consume_without_settling(&world.routes[0].queue());
            world.start();
            world.pass(5);
            world.client.disconnect(&delay);
            world.recover()?;
            assert!(world.events("takeover_failed").is_empty() && world.events("possible_duplicate").is_empty());
            Ok(())
        });
    }
}

#[test]
fn a_takeover_signs_what_it_resends() {
    check(&case(2, Settings { security: Security::Signed, ..Settings::SHARED }, (0, 0), 20), |world| {
        world.recover()?;
        let former = world.crash_with_unread_messages(10);
        // The first machine could still read the former bridge's packets.
        world.move_name();
        world.recover()?;
        assert_eq!(resent(&world.events("takeover_finished")), 10);
        let messages = world.windows.state().messages.clone().unwrap();
        assert!(messages.len() > 10);
        for message in messages {
            let checked =
                Authenticity::of(&message, &mut ClearBody::of(&message).unwrap(), &SignaturePolicy::default());
            assert!(checked.unwrap().proof().is_some());
        }
        world.hosts[former].start();
        Ok(())
    });
}

/// `cargo xtask chaos` runs this with each released version that has a ledger. Otherwise it is a rolling restart.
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
        assert_eq!(resent(&world.events("takeover_finished")), 4 * 50);
        Ok(())
    });
}
