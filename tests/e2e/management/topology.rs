//! What a seed stands for: a route, and the exchanges, queues and policies behind it.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use test_support::management::Administrator;

use crate::harness::process::{return_route, route};

pub(super) const TTL_MILLIS: u64 = 100;
pub(super) const BODY_BYTES: usize = 100;
/// The exchange that all messages enter through.
pub(super) const ENTRY: &str = "in";
/// The queues that messages are published to, and those for dead letters.
const FIRST: [&str; 2] = ["m0", "m1"];
const DEAD: [&str; 2] = ["d0", "d1"];
const TOPIC_KEYS: [&str; 7] = ["#", "#", "a.#", "a.x", "*.y", "a.*", "b.#"];
const DIRECT_KEYS: [&str; 4] = ["a.x", "a.x", "a.y", "b"];
/// For each way to match some bindings and not others, there is a key.
const ALL_KEYS: [&str; 9] = ["a.x", "a.y", "a.z", "a.z.z", "b", "b.y", "b.z", "z.y", "z"];

type Setting = (&'static str, Value);
type Settings = BTreeMap<&'static str, Value>;

#[derive(Debug)]
pub(super) struct Topology {
    pub(super) kind: RouteKind,
    pub(super) queues: Vec<Queue>,
    /// Names and types.
    exchanges: Vec<(&'static str, &'static str)>,
    has_alternate: bool,
    /// Exchange, key and destination.
    bindings: Vec<(&'static str, &'static str, String)>,
    policies: Vec<Policy>,
    sets_policies_first: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RouteKind {
    FixedKey,
    VaryingKey,
    /// The entry is its exchange for refused messages.
    Refusing,
    /// It consumes the first queue.
    ToMsmq,
}

#[derive(Debug)]
pub(super) struct Queue {
    pub(super) name: &'static str,
    pub(super) kind: &'static str,
    arguments: Settings,
}

#[derive(Debug)]
struct Policy {
    is_operator: bool,
    /// `None` for all queues that have no policy of their own.
    queue: Option<&'static str>,
    definition: Settings,
}

impl Topology {
    pub(super) fn draw(seed: u64) -> Self {
        use RouteKind::{FixedKey, Refusing, ToMsmq, VaryingKey};
        let random = &mut StdRng::seed_from_u64(seed);
        let mut topology = Self {
            kind: pick(random, &[FixedKey, FixedKey, VaryingKey, VaryingKey, Refusing, ToMsmq]),
            queues: Vec::new(),
            exchanges: Vec::new(),
            has_alternate: false,
            bindings: Vec::new(),
            policies: Vec::new(),
            sets_policies_first: random.random(),
        };
        for name in [ENTRY, "next", "dlx0", "dlx1"] {
            topology.exchanges.push((name, pick(random, &["fanout", "topic", "topic", "direct"])));
        }
        topology.exchanges.push(("rest", "fanout"));
        topology.bind(random, ENTRY, "q/m0");
        match random.random_range(0..6) {
            0 => topology.bind(random, ENTRY, "q/m1"),
            1 => topology.bind(random, ENTRY, "q/m0"),
            2 => {
                topology.bind(random, ENTRY, "e/next");
                topology.bind(random, "next", "q/m1");
            }
            3 => {
                topology.has_alternate = true;
                topology.bind(random, "rest", "q/m1");
            }
            _ => {}
        }
        topology.bind(random, "dlx0", "q/d0");
        topology.bind(random, "dlx1", "q/d1");
        if random.random_ratio(1, 5) {
            topology.bind(random, "dlx0", "q/d1");
        }
        topology.draw_queues(random);
        topology
    }

    /// Returns the queue `m0` with these arguments, and a classic queue `d0` behind the exchange `dlx0`.
    pub(super) fn chain(
        kind: RouteKind,
        queue_kind: &'static str,
        arguments: impl IntoIterator<Item = Setting>,
    ) -> Self {
        let first = Queue { name: "m0", kind: queue_kind, arguments: arguments.into_iter().collect() };
        Self {
            kind,
            queues: vec![first, Queue::classic("d0")],
            exchanges: vec![(ENTRY, "fanout"), ("dlx0", "fanout")],
            has_alternate: false,
            bindings: vec![(ENTRY, "", "q/m0".to_owned()), ("dlx0", "", "q/d0".to_owned())],
            policies: Vec::new(),
            sets_policies_first: false,
        }
    }

    pub(super) fn with_dead_letter_arguments(mut self, arguments: impl IntoIterator<Item = Setting>) -> Self {
        self.queues[1].arguments.extend(arguments);
        self
    }

    /// Adds a policy for all queues.
    pub(super) fn with_policy(mut self, definition: impl IntoIterator<Item = Setting>) -> Self {
        self.add_policies(None, [definition.into_iter().collect(), Settings::new()]);
        self
    }

    /// Adds an operator policy for all queues.
    pub(super) fn with_operator_policy(mut self, definition: impl IntoIterator<Item = Setting>) -> Self {
        self.add_policies(None, [Settings::new(), definition.into_iter().collect()]);
        self
    }

    fn bind(&mut self, random: &mut StdRng, exchange: &'static str, destination: &str) {
        let is_direct = self.exchanges.contains(&(exchange, "direct"));
        let key = pick(random, if is_direct { &DIRECT_KEYS } else { &TOPIC_KEYS });
        self.bindings.push((exchange, key, destination.to_owned()));
    }

    fn draw_queues(&mut self, random: &mut StdRng) {
        let has_operator = random.random_ratio(1, 3);
        for name in FIRST.into_iter().chain(DEAD) {
            // A stream drops the headers that tell where a dead letter has been, so it gets none.
            let may_be_stream = name == "m1" && random.random_ratio(1, 3);
            let kind = if may_be_stream { "stream" } else { pick(random, &["classic", "quorum"]) };
            let [mut arguments, policy, operator] = draw_settings(random, kind, has_operator);
            arguments.retain(|key, _| kind == "quorum" || !["delivery-limit", "dead-letter-strategy"].contains(key));
            self.queues.push(Queue { name, kind, arguments });
            self.add_policies(Some(name), [policy, operator]);
        }
        if random.random_ratio(1, 4) {
            let [mut policy, more, operator] = draw_settings(random, "classic", has_operator);
            policy.extend(more);
            self.add_policies(None, [policy, operator]);
        }
    }

    fn add_policies(&mut self, queue: Option<&'static str>, definitions: [Settings; 2]) {
        let policies = [false, true].into_iter().zip(definitions).filter(|(_, definition)| !definition.is_empty());
        self.policies.extend(policies.map(|(is_operator, definition)| Policy { is_operator, queue, definition }));
    }

    /// Returns the file of the route `b`, whose name is the key of its refused messages.
    pub(super) fn route(&self) -> String {
        let transactional = "transactional = true";
        match self.kind {
            RouteKind::FixedKey => route("b", ENTRY, "a.x", transactional, ""),
            RouteKind::VaryingKey => route("b", ENTRY, "a.{label}", transactional, ""),
            RouteKind::Refusing => {
                route("b", "", "{reply_to}", "", &format!("[on_failure]\nrefused = 'exchange:{ENTRY}'"))
            }
            RouteKind::ToMsmq => return_route("m0", r"DIRECT=OS:win01\private$\q", "", ""),
        }
    }

    /// Returns keys that stand for all that the route's messages can have.
    pub(super) fn keys(&self) -> &'static [&'static str] {
        match self.kind {
            RouteKind::FixedKey => &["a.x"],
            RouteKind::VaryingKey => &ALL_KEYS[..4],
            RouteKind::Refusing => &["b"],
            RouteKind::ToMsmq => &ALL_KEYS,
        }
    }

    /// Returns whether a queue may hold dead letters that no consumer can get.
    pub(super) fn may_hold_dead_letters(&self) -> bool {
        let arguments = self.queues.iter().map(|queue| &queue.arguments);
        let mut all = arguments.chain(self.policies.iter().map(|policy| &policy.definition));
        all.any(|settings| settings.contains_key("dead-letter-strategy"))
    }

    /// Creates everything that this version of RabbitMQ accepts. Returns whether that includes an operator policy.
    pub(super) fn create(&self, admin: &Administrator) -> bool {
        for (name, kind) in &self.exchanges {
            admin.exchange(name, kind);
        }
        if self.has_alternate {
            admin.policy("policies", ENTRY, &json!({ "alternate-exchange": "rest" }));
        }
        let (early, late): (Vec<_>, _) =
            self.policies.iter().partition(|it| it.is_operator || self.sets_policies_first);
        let accepted: Vec<_> = early.into_iter().filter(|policy| policy.create(admin)).collect();
        for queue in &self.queues {
            self.create_queue(admin, queue);
        }
        for (exchange, key, destination) in self.bindings.iter().filter(|binding| binding.2.starts_with("e/")) {
            admin.bind(exchange, key, destination);
        }
        for policy in late {
            policy.create(admin);
        }
        accepted.iter().any(|policy| policy.is_operator)
    }

    pub(super) fn set_policies_again(&self, admin: &Administrator, queue: &str) {
        for policy in self.policies.iter().filter(|policy| policy.queue.is_none_or(|name| name == queue)) {
            if admin.try_request("DELETE", &policy.path(admin), &json!({})).is_ok() {
                policy.create(admin);
            }
        }
    }

    /// Deletes the queue of that name, and creates this one.
    pub(super) fn replace(&self, admin: &Administrator, queue: &Queue) {
        admin.request("DELETE", &admin.path("queues", queue.name), &json!({}));
        self.create_queue(admin, queue);
    }

    /// Creates a queue with its bindings.
    fn create_queue(&self, admin: &Administrator, Queue { name, kind, arguments }: &Queue) {
        let mut all: serde_json::Map<_, _> =
            arguments.iter().map(|(key, it)| (format!("x-{key}"), it.clone())).collect();
        all.insert("x-queue-type".to_owned(), json!(kind));
        admin.queue(name, &all.into());
        for (exchange, key, destination) in self.bindings.iter().filter(|binding| binding.2 == format!("q/{name}")) {
            admin.bind(exchange, key, destination);
        }
    }
}

impl Queue {
    pub(super) const fn classic(name: &'static str) -> Self {
        Self { name, kind: "classic", arguments: Settings::new() }
    }
}

impl Policy {
    fn path(&self, admin: &Administrator) -> String {
        admin.path(if self.is_operator { "operator-policies" } else { "policies" }, self.queue.unwrap_or("all"))
    }

    /// Returns whether the broker accepts it.
    fn create(&self, admin: &Administrator) -> bool {
        let pattern = self.queue.map_or_else(|| ".*".to_owned(), |queue| format!("^{queue}$"));
        let priority = u8::from(self.queue.is_some());
        let body =
            json!({ "pattern": pattern, "apply-to": "queues", "priority": priority, "definition": self.definition });
        let refusal = admin.try_request("PUT", &self.path(admin), &body).err();
        assert!(refusal.iter().all(|answer| answer.contains("Validation failed")), "{refusal:?}");
        refusal.is_none()
    }
}

/// Returns arguments, policy and operator policy. Most queues have one risk, for which the three may disagree.
fn draw_settings(random: &mut StdRng, kind: &str, has_operator: bool) -> [Settings; 3] {
    let mut all = <[Settings; 3]>::default();
    let mut set = |random: &mut StdRng, key: &'static str, values: &[Value]| {
        let is_operators = has_operator && !key.starts_with("dead-letter") && key != "max-age";
        for _ in 0..pick(random, &[1, 1, 2]) {
            all[random.random_range(0..2 + usize::from(is_operators))]
                .insert(key, values.choose(random).unwrap().clone());
        }
    };
    let (bytes, overflows) =
        ([json!(BODY_BYTES * 5 / 2)], ["drop-head", "reject-publish", "reject-publish-dlx"].map(Value::from));
    if kind == "stream" {
        match random.random_range(0..3) {
            0 => set(random, "max-length-bytes", &bytes),
            1 => set(random, "max-age", &[json!("1s")]),
            _ => {}
        }
        all[0].insert("stream-max-segment-size-bytes", json!(BODY_BYTES));
        return all;
    }
    for _ in 0..pick(random, &[0, 1, 1, 1, 1, 2]) {
        match random.random_range(0..8) {
            0 | 1 => set(random, "message-ttl", &[json!(TTL_MILLIS)]),
            2 | 3 => set(random, "delivery-limit", &[-1, 0, 3, 100_000].map(Value::from)),
            risk => {
                match risk {
                    4 => set(random, "max-length-bytes", &bytes),
                    _ if random.random_ratio(5, 6) => set(random, "max-length", &[json!(2)]),
                    _ => {}
                }
                if random.random_ratio(3, 4) {
                    set(random, "overflow", &overflows);
                }
            }
        }
    }
    match random.random_range(0..10) {
        0..4 => {
            set(random, "dead-letter-exchange", &["dlx0", "dlx0", "dlx0", "dlx1", "dlx1", "missing"].map(Value::from));
        }
        4 | 5 => {
            // RabbitMQ accepts the key as an argument only beside the exchange.
            let place = &mut all[random.random_range(0..2)];
            let (exchange, key) = pick(random, &[("", "m0"), ("", "d0"), ("", "d1"), ("dlx0", "a.x"), ("dlx1", "b")]);
            place.extend([("dead-letter-exchange", json!(exchange)), ("dead-letter-routing-key", json!(key))]);
        }
        _ => return all,
    }
    if kind == "quorum" && random.random_ratio(1, 4) {
        let place = &mut all[random.random_range(0..2)];
        place.extend([("dead-letter-strategy", json!("at-least-once")), ("overflow", json!("reject-publish"))]);
    }
    all
}

fn pick<T: Copy>(random: &mut StdRng, choices: &[T]) -> T {
    *choices.choose(random).unwrap()
}
