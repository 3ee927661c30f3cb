//! Writes the configuration of a case.

use std::fmt::Write as _;
use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::case::{Direction, Security, Settings, Target};
use crate::harness::setup::{Builder, Setup};
use crate::harness::vectors;

/// The machine name that senders use for all bridges.
pub(super) const SHARED_NAME: &str = "orders";
/// The key pair of every bridge, and of Windows.
pub(super) const KEY: &str = "qm-local-1024";

/// The names of a route's queues and exchanges in RabbitMQ.
#[derive(Clone, Debug)]
pub(super) struct Names(pub(super) String);

impl Names {
    /// The queue that the route consumes from, or publishes to through an exchange of the same name.
    pub(super) fn queue(&self, settings: Settings) -> String {
        format!("{}-{}", self.0, settings.source)
    }

    pub(super) fn ledger(&self, settings: Settings) -> Option<String> {
        settings.ledger.map(|number| format!("{}.ledger{number}", self.queue(settings)))
    }

    /// The queue for dead letters that `declare = true` creates with the route's first queue.
    pub(super) fn declared_dead(&self) -> String {
        format!("{}-0.dead", self.0)
    }

    /// The exchange and queue for dead letters and for refused messages.
    pub(super) fn dead(&self) -> String {
        format!("{}.dead", self.0)
    }
}

pub(super) fn route_name(index: usize, settings: Settings) -> String {
    format!("route{index}-{}", settings.name)
}

/// Returns a bridge's folder without routes.
pub(super) fn bridge(name: &str, [msmq, http]: [u16; 2], uris: &[String], has_amqp10: bool, machines: &str) -> Setup {
    let connector = |name, kind| format!("[connectors.{name}]\ntype = '{kind}'\nuris = {uris:?}");
    let setup = Builder::new()
        .name(name)
        .listen(format!("127.0.0.1:{msmq}"))
        .settings(&format!("accept_as = ['{SHARED_NAME}']\nclock_skew = '0s'"))
        .settings("retry_interval = '1s'\nretry_interval_max = '5s'\n[directory]\nkind = 'file'")
        .table("[keys]\nprivate_key_file = 'key.pem'\n[log]\nformat = 'json'\nrepeat_limit = 100000")
        .table(&format!("[http]\nlisten = '127.0.0.1:{http}'"))
        .table(&connector("rabbit", "amqp091"))
        .table(&if has_amqp10 { connector("bus", "amqp10") } else { String::new() })
        .directory(machines)
        .file("key.pem", &KEYS.0)
        .file("windows.pem", &KEYS.1)
        .build();
    fs::set_permissions(setup.path().join("key.pem"), fs::Permissions::from_mode(0o600)).unwrap();
    setup
}

/// Lets each connector of a bridge read the management API on this port.
pub(super) fn add_management(setup: &Setup, port: u16, has_amqp10: bool) {
    for connector in ["rabbit"].into_iter().chain(has_amqp10.then_some("bus")) {
        setup.append(&format!("[connectors.{connector}.management]\nurl = 'http://127.0.0.1:{port}'\n"));
    }
}

/// The private and the public key, as PEM.
static KEYS: std::sync::LazyLock<(String, String)> = std::sync::LazyLock::new(|| {
    let key = vectors::key(KEY);
    (key.to_pem().unwrap().to_string(), key.public().to_pem().unwrap())
});

/// Returns the text of a route's file. The routing key of a route from MSMQ tells which store a message came from.
pub(super) fn route(index: usize, settings: Settings, names: &Names) -> String {
    let Settings { acknowledge, delivery, is_amqp10, revision, .. } = settings;
    let (queue, connector) = (names.queue(settings), if is_amqp10 { "bus" } else { "rabbit" });
    let key = |name: &str, value: Option<String>| value.map_or_default(|value| format!("{name} = {value}\n"));
    let window = settings.window.map(|count| count.to_string());
    let quota = key("quota", settings.quota_mib.map(|size| format!("'{size} MiB'")));
    let is_short = settings.ledger.is_some() && settings.is_confirmed() && revision % 2 == 1;
    let mut text = if is_short {
        "shared = true\n[from]\n".to_owned()
    } else {
        format!("[from]\nacknowledge = '{acknowledge}'\n")
    };
    match settings.direction {
        Direction::ToAmqp => {
            let routing_key = if settings.has_varying_key { "${STORE}.{label}" } else { "${STORE}" };
            let address = if is_amqp10 {
                format!("address = '/exchanges/{queue}/{routing_key}'")
            } else {
                format!("exchange = '{queue}'\nrouting_key = '{routing_key}'")
            };
            // Without the key, the promise would excuse a transactional message as if it were express.
            let transactional = key("transactional", settings.is_transactional().then(|| "true".to_owned()));
            let window = key("max_in_flight", window);
            let _ = write!(text, "queue = 'private$\\in{index}'\n{transactional}{quota}");
            let _ = writeln!(text, "[to]\nconnector = '{connector}'\n{address}\n{window}type = 'revision{revision}'");
            if settings.is_confirmed() {
                let exchange = if is_amqp10 { format!("/exchanges/{}/x", names.dead()) } else { names.dead() };
                let _ = writeln!(text, "[on_failure]\nrefused = 'exchange:{exchange}'");
            }
        }
        Direction::ToMsmq => {
            let queue = if is_amqp10 { format!("/queues/{queue}") } else { queue };
            let ledger = key("ledger", names.ledger(settings).map(|name| format!("'{name}'")));
            let _ = write!(text, "connector = '{connector}'\nqueue = '{queue}'\n{ledger}{}", key("prefetch", window));
            let destination = match settings.target {
                Target::Fixed(machine) => machine.queue(settings.destination),
                Target::ReplyTo => "{reply_to}".to_owned(),
            };
            let _ = write!(text, "[to]\nqueue = '{destination}'\n{quota}");
            let dead_letter = key("dead_letter", (!settings.has_dead_letters).then(|| "false".to_owned()));
            let _ = write!(text, "delivery = '{delivery}'\ntime_to_reach_queue = '{}h'\n{dead_letter}", 24 + revision);
        }
    }
    let security = match (settings.security, settings.direction) {
        (Security::Transparent, _) => "mode = 'transparent'",
        (Security::Signed, _) => "sign = true",
        (Security::Encrypted, Direction::ToMsmq) => "encrypt = 'aes128'",
        (Security::Plain | Security::Encrypted, _) => "",
    };
    let declare = if settings.declares { "declare = true\n" } else { "" };
    format!("{declare}{text}[security]\n{security}\n")
}

/// Returns whether `mqbridge check` accepts a route.
pub(super) fn is_accepted(settings: Settings) -> bool {
    let setup = bridge("bridge", [1801, 9180], &["amqp://127.0.0.1".to_owned()], true, "");
    setup.write("routes/route.toml", route(0, settings, &Names("queue".to_owned())));
    mqbridge::internals::config::load(&setup.config(), |_| Some("store".to_owned())).is_ok()
}
