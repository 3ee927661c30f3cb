//! The route of the template `cluster` drains large backlogs without returning them, and in bounded memory.

use super::case::Settings;
use super::scenario::{case, check};
use crate::chaos::number;

fn drains(backlog: (u32, usize)) {
    check(&case(1, Settings::SHARED, (0, 0), 2), |world| {
        world.stop(0);
        world.send(0, vec![(backlog.1, super::message::Kind::Ordinary); backlog.0 as usize]);
        let queue = world.routes[0].names.queue(Settings::SHARED);
        let template = include_str!("../../../config/examples/cluster/routes/receipts.toml");
        let route = template.replace("\"receipts\"", &format!("\"{queue}\"\nledger = \"{queue}.ledger0\""));
        world.hosts[0].write("routes/route0-0.toml", &route);
        world.hosts[0].start();
        world.recover()?;
        let peak = world.hosts[0].process.as_ref().unwrap().peak_memory() >> 20;
        eprintln!("{} messages of {} bytes: at most {peak} MiB", backlog.0, backlog.1);
        assert!(peak < 300, "{peak} MiB");
        assert_eq!(world.events("route_failing").len(), 0);
        Ok(())
    });
}

#[test]
fn the_cluster_template_drains_many_medium_messages() {
    drains((2000, 50_000));
}

#[test]
fn the_cluster_template_drains_the_largest_messages() {
    drains((number("MQBRIDGE_CHAOS_LARGE", 80), 4_000_000));
}
