//! Compares the queue commands with a model, while routes that share destinations are renamed, removed and redirected.
//!
//! In the model, a message has the name that its route had when it took the message. A replay sends it where the route of
//! that name sends now, or else where it was to go. It never goes to a new destination of the other kind.

use std::collections::BTreeMap;

use connector_api::Value;
use mqbridge::internals::bridge::RouteBalance;
use msmq::wire::MessageClass;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use test_support::machine::FakeQueueManager;
use test_support::{seeds, thread_log};

use super::until;
use crate::controlled::ControlledBridge;
use crate::harness::bridge::send_as;
use crate::harness::setup::{RunningBridge, Setup, incoming, route};
use crate::harness::transactional_receiver::{final_ack, order_ack};

const NAMES: [&str; 5] = ["orders", "tests", "quotes", "notices", "replies"];
const QUEUES: [&str; 3] = ["a", "b", "c"];

#[derive(Clone, Copy, Debug)]
struct Route {
    source: &'static str,
    destination: &'static str,
    delivery: &'static str,
}

#[derive(Clone, Debug)]
struct Failed {
    label: String,
    route: &'static str,
    delivery: &'static str,
    /// `None` for a delivery that no route can send.
    destination: Option<&'static str>,
}

struct Site {
    setup: Setup,
    /// It is off, so every message for it expires.
    machine: FakeQueueManager,
    random: StdRng,
    /// How far the clock is set forward.
    days: i64,
    routes: BTreeMap<&'static str, Route>,
    failed: Vec<Failed>,
}

impl Site {
    fn new(seed: u64) -> Self {
        let machine = FakeQueueManager::new("win-a");
        let setup = Setup::new("", &[]);
        setup.know(&[&machine]);
        let mut site = Self {
            setup,
            machine,
            random: StdRng::seed_from_u64(seed),
            days: 0,
            routes: BTreeMap::new(),
            failed: Vec::new(),
        };
        for &source in &NAMES[..3] {
            site.setup.system.declare(source);
            let route = Route {
                source,
                destination: site.draw(&QUEUES[..2]),
                delivery: site.draw(&["recoverable", "transactional"]),
            };
            site.routes.insert(source, route);
        }
        site
    }

    fn draw(&mut self, choices: &[&'static str]) -> &'static str {
        choices[self.random.random_range(0..choices.len())]
    }

    fn draw_route(&mut self) -> &'static str {
        self.draw(&self.routes.keys().copied().collect::<Vec<_>>())
    }

    fn outgoing(&self, queue: &str) -> String {
        format!("outgoing:{}", self.machine.queue(queue))
    }

    async fn start(&self) -> ControlledBridge {
        for (name, Route { source, destination, delivery }) in &self.routes {
            let text = route(&self.machine.queue(destination), "", &format!("delivery = '{delivery}'"));
            self.setup.write(&format!("routes/{name}.toml"), text.replace("\"out\"", &format!("'{source}'")));
        }
        ControlledBridge::new(&self.setup, self.setup.start().await)
    }

    fn reconfigure(&mut self) {
        let name = self.draw_route();
        let route = self.routes.remove(name).unwrap();
        std::fs::remove_file(self.setup.path().join(format!("routes/{name}.toml"))).unwrap();
        let (name, destination) = match self.draw(&["rename", "redirect", "both", "remove"]) {
            "remove" if !self.routes.is_empty() => return,
            "rename" => (self.draw(&NAMES), route.destination),
            "redirect" => (name, self.draw(&QUEUES)),
            _ => (self.draw(&NAMES), self.draw(&QUEUES)),
        };
        self.routes.insert(name, Route { destination, ..route });
    }

    async fn publish(&mut self, bridge: &RunningBridge, round: u32) {
        let mut sendable = 0;
        for number in 0..10 {
            let label = format!("{round}-{number}");
            let name = self.draw_route();
            let mut message = incoming(&label);
            message.message_id = Some(label.clone());
            message.headers.set("msmq-label", Value::Text(label.clone()));
            let destination = self.random.random_bool(0.8).then_some(self.routes[name].destination);
            match destination {
                Some(_) => sendable += 1,
                None => message.headers.set("msmq-class", Value::Int(70_000)),
            }
            self.setup.system.put(self.routes[name].source, message);
            self.failed.push(Failed { label, route: name, delivery: self.routes[name].delivery, destination });
        }
        let unsendable = self.failed.iter().filter(|it| it.destination.is_none()).count();
        bridge.wait_for_depth("system$;unsendable", unsendable as u64).await;
        until("they are stored", || self.waiting(bridge) == sendable).await;
        self.expire(bridge).await;
        until("they are settled", || NAMES[..3].iter().all(|queue| self.setup.system.unsettled(queue) == 0)).await;
    }

    fn waiting(&self, bridge: &RunningBridge) -> u64 {
        QUEUES.iter().map(|queue| bridge.depth(&self.outgoing(queue))).sum()
    }

    async fn expire(&mut self, bridge: &RunningBridge) {
        self.days += 5;
        self.setup.set_forward(self.days * 86_400);
        until("they have expired", || self.waiting(bridge) == 0).await;
    }

    /// Compares what `peek` and `failed` show of one route, or of all, with the model.
    async fn compare(&self, bridge: &ControlledBridge, route: Option<&str>) {
        let selection = route.map_or_else(|| "failed".to_owned(), |route| format!("failed --where route={route}"));
        let mut expected = Vec::new();
        let mut counts = BTreeMap::<_, u64>::new();
        for message in self.failed.iter().filter(|it| route.is_none_or(|route| route == it.route)) {
            let origin = message.destination.map_or_else(|| format!("route:{}", message.route), |it| self.outgoing(it));
            expected.push([message.label.clone(), message.route.to_owned(), origin]);
            *counts.entry(message.route).or_default() += 1;
        }
        let rows = bridge.queue(&format!("peek {selection} --limit 1000")).await.unwrap();
        let rows = rows.as_array().unwrap().iter();
        let mut found: Vec<_> =
            rows.map(|row| ["label", "route", "origin"].map(|key| row[key].as_str().unwrap())).collect();
        found.sort_unstable();
        assert_eq!(found, expected);

        let summary = bridge.queue(&format!("failed {selection}")).await.unwrap();
        let mut found = BTreeMap::<_, u64>::new();
        for group in summary["groups"].as_array().unwrap() {
            *found.entry(group["route"].as_str().unwrap()).or_default() += group["messages"].as_u64().unwrap();
        }
        assert_eq!(found, counts);
    }

    /// Lets the model send the messages of one route as those of another, and returns their number.
    fn send(&mut self, from: &str, by: &'static str) -> usize {
        let current = self.routes.get(by).map(|route| route.destination);
        let mut count = 0;
        for message in self.failed.iter_mut().filter(|it| it.route == from && it.destination.is_some()) {
            if current.is_some() && current != message.destination && self.routes[by].delivery != message.delivery {
                continue;
            }
            message.route = by;
            message.destination = current.or(message.destination);
            count += 1;
        }
        count
    }

    async fn command(&mut self, bridge: &ControlledBridge) {
        let name = self.draw(&NAMES);
        let target = self.draw_route();
        let selection = format!("failed --where route={name}");
        let run = async |command: String| {
            println!("{command}");
            bridge.queue(&command).await.unwrap()
        };
        self.compare(bridge, Some(name)).await;
        match self.draw(&["purge", "replay", "replay by name", "move", "move all", "export"]) {
            "purge" => {
                let count = self.failed.extract_if(.., |it| it.route == name).count();
                assert_eq!(run(format!("purge {selection} --yes")).await["removed"]["messages"], count);
            }
            "replay" => {
                assert_eq!(run(format!("replay {selection}")).await["replayed"]["messages"], self.send(name, name));
            }
            "replay by name" => match bridge.queue(&format!("replay {name}")).await {
                Ok(result) => assert_eq!(result["replayed"]["messages"], self.send(name, name)),
                Err(why) => {
                    let is_known = self.routes.contains_key(name) || self.failed.iter().any(|it| it.route == name);
                    assert!(!is_known && why.contains("there is no queue"), "{why}");
                }
            },
            "move" => assert_eq!(
                run(format!("move {selection} {target}")).await["moved"]["messages"],
                self.send(name, target)
            ),
            "move all" => {
                assert_eq!(run(format!("move failed {target}")).await["moved"]["messages"], self.send(target, target));
            }
            _ => {
                let file = self.setup.path().join(self.random.random::<u64>().to_string());
                run(format!("export {selection} {}", file.display())).await;
                run(format!("purge {selection} --yes")).await;
                run(format!("import failed {}", file.display())).await;
            }
        }
        self.expire(&bridge.running).await;
        self.compare(bridge, None).await;
        let adds_up = |it: &RouteBalance| it.accepted == it.delivered + it.waiting + it.kept + it.discarded;
        let is_present = |it: &RouteBalance| {
            it.kept <= self.failed.iter().filter(|message| message.route == it.route).count() as u64
        };
        let view = bridge.running.bridge.view();
        until("the balances agree", || view.balances().iter().all(|it| adds_up(it) && is_present(it))).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_command_touches_the_messages_that_the_model_names() {
    for seed in seeds::range(40) {
        let mut site = Site::new(seed);
        for round in 0..4 {
            println!("seed {seed}: {:?}", site.routes);
            let bridge = site.start().await;
            site.publish(&bridge.running, round).await;
            for _ in 0..4 {
                site.command(&bridge).await;
            }
            bridge.stop().await;
            site.reconfigure();
        }
    }
}

#[tokio::test]
async fn messages_that_windows_refuses_are_counted_logged_and_purged_by_their_own_route() {
    thread_log::install();
    let mut site = Site::new(0);
    site.routes = ["orders", "tests"]
        .map(|source| (source, Route { source, destination: "a", delivery: "transactional" }))
        .into();
    site.machine.switch_on().await;
    let bridge = site.start().await;
    for number in 0..23 {
        site.setup.system.put(if number < 3 { "tests" } else { "orders" }, incoming(&number.to_string()));
    }
    let sent = site.machine.wait_for(23).await;
    let windows = site.machine.guid;
    send_as(windows, bridge.running.address, [order_ack(windows, &site.setup, &sent[22])]).await;
    let refusals = sent.iter().map(|it| final_ack(windows, &site.setup, it, MessageClass::NACK_ACCESS_DENIED));
    send_as(windows, bridge.running.address, refusals).await;
    bridge.running.wait_for_balance("tests", [3, 0, 0, 3, 0]).await;
    let lines = thread_log::take_lines("message_not_delivered");
    assert_eq!(lines.iter().filter(|line| line.contains("queue replay tests")).count(), 3, "{lines:?}");

    assert_eq!(bridge.queue("purge failed --where route=tests --yes").await.unwrap()["removed"]["messages"], 3);
    bridge.running.wait_for_balance("tests", [3, 0, 0, 0, 3]).await;
    bridge.running.wait_for_balance("orders", [20, 0, 0, 20, 0]).await;
}
