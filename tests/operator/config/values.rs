//! Configured values are applied, and omitted keys get their documented defaults.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use mqbridge::internals::config::{
    Accepts, Authenticate, Expiry, ExtensionPolicy, FailureDestination, HttpConfig, LogFormat, LogLevel, OnQuota,
    Placeholder, Privacy, SecurityMode, Senders, Signature, Unroutable, UriSource,
};
use msmq::wire::QueuePath;

use super::{ConfigFiles, MAIN, ROUTE, main_with, route_to};

#[test]
fn a_minimal_configuration_has_the_documented_defaults() {
    let config = ConfigFiles::new(MAIN).with("routes/orders.toml", ROUTE).load().unwrap();
    assert_eq!(config.warnings, []);
    let machine = &config.queue_manager;
    assert_eq!(machine.name, "bridge01");
    assert_eq!(machine.accept_as, ["bridge01.corp.example", "10.1.2.3"]);
    assert_eq!(machine.state_dir, Path::new("/var/lib/mqbridge"));
    assert_eq!(machine.listen, ["[::]:1801".parse::<SocketAddr>().unwrap()]);
    assert_eq!(machine.ping, ["[::]:3527".parse::<SocketAddr>().unwrap()]);
    assert_eq!((machine.max_sessions, machine.max_message), (1024, 4 << 20));
    assert_eq!(machine.clock_skew, Duration::from_mins(5));
    assert_eq!(machine.handshake_timeout, Duration::from_mins(1));
    assert_eq!(machine.slow_sender_timeout, Duration::from_mins(1));
    assert_eq!(machine.idle_timeout, Duration::from_mins(5));
    assert!(!machine.ping_first);
    assert_eq!(machine.shutdown_timeout, Duration::from_secs(30));
    assert_eq!(
        (config.store.quota, config.store.journal_quota, config.store.dead_letter_quota),
        (10 << 30, 1 << 30, 1 << 30)
    );
    assert_eq!(config.keys.private_key_file, None);
    assert_eq!(config.admin.socket, Path::new("/var/lib/mqbridge/admin.sock"));
    assert_eq!(config.http, None);
    assert_eq!((config.log.format, config.log.level, config.log.repeat_limit), (LogFormat::Auto, LogLevel::Info, 10));

    let rabbit = &config.connectors["rabbit"].broker;
    let UriSource::Given(uris) = &rabbit.uris else { panic!("uris were given") };
    assert_eq!(uris[0].expose(), "amqp://guest:guest@127.0.0.1:5672/%2f");
    assert_eq!(rabbit.heartbeat, Duration::from_secs(20));
    assert_eq!(rabbit.confirm_timeout, Duration::from_secs(30));
    assert_eq!(rabbit.connection_name, "mqbridge bridge01");

    let [route] = config.routes.as_slice() else { panic!("one route") };
    assert_eq!(route.name, "orders");
    assert_eq!(route.from.queue, QueuePath::Private { name: "orders".to_owned(), suffix: None });
    assert_eq!((route.from.private_id, route.from.guid), (None, None));
    assert_eq!((route.from.accepts, route.from.announced), (Accepts::Both, Accepts::NonTransactional));
    assert_eq!((route.from.authenticate, route.from.privacy), (Authenticate::Optional, Privacy::Optional));
    assert_eq!(route.from.min_signature, Signature::V1);
    assert_eq!(route.from.senders, Senders::Everyone);
    assert_eq!((route.from.quota, route.from.on_quota, route.from.expiry), (1 << 30, OnQuota::Hold, Expiry::Guarded));
    assert_eq!((route.to.connector.as_str(), route.to.exchange.as_str()), ("rabbit", "orders"));
    assert_eq!(route.to.routing_key.to_string(), "{queue}");
    assert_eq!(route.to.content_type, None);
    assert_eq!((route.to.max_in_flight, route.to.strict_order), (512, false));
    assert_eq!((route.to.extension_limit, route.to.extension_policy), (64 << 10, ExtensionPolicy::Refuse));
    assert_eq!((route.mode, route.required), (SecurityMode::NonTransparent, true));
    assert_eq!(
        (&route.refused, &route.unroutable),
        (&FailureDestination::SubQueue("failed".to_owned()), &Unroutable::Retry)
    );
    assert_eq!((route.from.journal, config.store.dead_letter_quota), (None, 1 << 30));
}

#[test]
#[expect(clippy::too_many_lines, reason = "all the keys there are")]
fn every_setting_is_parsed() {
    let main = "\
routes_dir = \"ways\"
[queue_manager]
name = \"bridge01\"
state_dir = \"state\"
listen = [\"127.0.0.1:1801\", \"[::1]:1801\"]
ping = []
max_sessions = 7
max_message = \"64 KiB\"
clock_skew = \"0s\"
handshake_timeout = \"5s\"
slow_sender_timeout = \"10s\"
idle_timeout = \"15s\"
ping_first = true
[store]
quota = \"2 GiB\"
journal_quota = \"1 MiB\"
dead_letter_quota = \"1 MiB\"
[keys]
private_key_file = \"qm.pem\"
[connectors.rabbit]
type = \"amqp091\"
uri_file = \"rabbit.uri\"
tls.ca_file = \"ca.pem\"
tls.cert_file = \"client.pem\"
tls.key_file = \"client.key\"
heartbeat = \"5s\"
confirm_timeout = \"1m\"
connection_name = \"x\"
[admin]
socket = \"/run/mqbridge/admin.sock\"
[http]
listen = \"127.0.0.1:9180\"
hosts = [\"status.corp.example\"]
body_preview = true
body_preview_limit = \"1 KiB\"
[log]
format = \"json\"
level = \"debug\"
repeat_limit = 3
";
    let route = "\
required = false
[from]
queue = 'Orders'
guid = \"{A0C5C6A0-3C1E-4B53-9F4E-2F3C0D6F1B7A}\"
transactional = false
authenticate = \"optional\"
privacy = \"none\"
senders = [\"Everyone\"]
quota = \"5 MiB\"
on_quota = \"refuse\"
ignore_expiry = true
journal = true
journal_quota = \"2 MiB\"
[to]
connector = \"rabbit\"
exchange = \"\"
routing_key = \"{label}.{{x}}\"
content_type = \"text/xml\"
max_in_flight = 1
strict_order = true
extension_limit = 0
extension_policy = \"dead-letter\"
[security]
mode = \"transparent\"
[on_failure]
refused = \"dead-letter\"
unroutable = \";Later\"
";
    let files = ConfigFiles::new(main);
    fs::create_dir(files.dir.path().join("ways")).unwrap();
    let config = files.with("ways/prices.toml", route).with_nothing_wrong();
    let dir = config.source_files[0].parent().unwrap();
    let machine = &config.queue_manager;
    assert_eq!(machine.state_dir, dir.join("state"), "paths are relative to the file");
    assert_eq!(machine.listen.len(), 2);
    assert!(machine.ping.is_empty() && machine.ping_first);
    assert_eq!((machine.max_sessions, machine.max_message, machine.clock_skew), (7, 64 << 10, Duration::ZERO));
    assert_eq!(config.keys.private_key_file, Some(dir.join("qm.pem")));
    let rabbit = &config.connectors["rabbit"].broker;
    assert_eq!(rabbit.uris, UriSource::File(dir.join("rabbit.uri")));
    assert_eq!(rabbit.tls.client.as_ref().unwrap().key_file, dir.join("client.key"));
    assert_eq!(config.http, Some(page_as("status.corp.example", 1024)));
    assert_eq!((config.log.format, config.log.level, config.log.repeat_limit), (LogFormat::Json, LogLevel::Debug, 3));
    let route = &config.routes[0];
    assert_eq!(route.from.queue, QueuePath::Public { name: "Orders".to_owned(), suffix: None });
    assert_eq!(route.from.guid.unwrap().to_string(), "a0c5c6a0-3c1e-4b53-9f4e-2f3c0d6f1b7a");
    let from = &route.from;
    assert_eq!((from.privacy, from.on_quota, from.expiry), (Privacy::None, OnQuota::Refuse, Expiry::Ignored));
    assert_eq!(
        route.to.routing_key.render(|name| {
            assert_eq!(name, Placeholder::Label);
            "a".to_owned()
        }),
        "a.{x}"
    );
    assert_eq!((route.to.max_in_flight, route.to.strict_order, route.to.extension_limit), (1, true, 0));
    assert_eq!(route.to.extension_policy, ExtensionPolicy::DeadLetter);
    assert_eq!((route.name.as_str(), route.mode, route.required), ("prices", SecurityMode::Transparent, false));
    let later = Unroutable::SetAside(FailureDestination::SubQueue("later".to_owned()));
    assert_eq!((&route.refused, &route.unroutable), (&FailureDestination::DeadLetter, &later));
    let (sent, dead) = (config.store.journal_quota, config.store.dead_letter_quota);
    assert_eq!((route.from.journal, sent, dead), (Some(2 << 20), 1 << 20, 1 << 20));
}

fn page_as(host: &str, body_preview: usize) -> HttpConfig {
    let listen = "127.0.0.1:9180".parse().unwrap();
    HttpConfig { listen, page: true, hosts: vec![host.to_owned()], body_preview: Some(body_preview) }
}

/// Body previews are opt-in, and exposing them to the network causes a warning.
#[test]
fn body_previews_are_opt_in_and_warn_if_exposed() {
    let with = |text: &str| ConfigFiles::new(&format!("{MAIN}[http]\n{text}")).with("routes/orders.toml", ROUTE);
    let shown = |text: &str| with(text).load().unwrap().http.unwrap().body_preview;
    assert_eq!(shown("listen = \"127.0.0.1:9180\"\nbody_preview_limit = \"1 KiB\"\n"), None);
    assert_eq!(shown("listen = \"127.0.0.1:9180\"\nbody_preview = true\n"), Some(256));
    assert_eq!(with("listen = \"[::1]:9180\"\nbody_preview = true\n").problems(), [""; 0]);
    assert_eq!(with("listen = \"0.0.0.0:9180\"\npage = false\nbody_preview = true\n").problems(), [""; 0]);
    let line = MAIN.lines().count() + 3;
    assert_eq!(
        with("listen = \"0.0.0.0:9180\"\nbody_preview = true\n").problems(),
        [format!(
            "mqbridge.toml:{line}: warning: http.body_preview: any client that reaches 0.0.0.0:9180 can read labels and the start \
             of message bodies; the page has no password"
        )]
    );
}

#[test]
fn the_environment_fills_in_values_of_every_type() {
    let main = main_with("max_sessions = \"${SESSIONS}\"\nmax_message = \"${SIZE}\"\nidle_timeout = \"${IDLE}s\"")
        .replace("guest:guest", "mqbridge:${PASSWORD}");
    let files = ConfigFiles::new(&main)
        .with("routes/orders.toml", &route_to("strict_order = \"${STRICT}\""))
        .with_variable("SESSIONS", "12")
        .with_variable("SIZE", "65536")
        .with_variable("IDLE", "90")
        .with_variable("STRICT", "true")
        .with_variable("PASSWORD", "s3cret");
    let config = files.with_nothing_wrong();
    assert_eq!((config.queue_manager.max_sessions, config.queue_manager.max_message), (12, 65_536));
    assert_eq!(config.queue_manager.idle_timeout, Duration::from_secs(90));
    assert!(config.routes[0].to.strict_order);
    let rabbit = &config.connectors["rabbit"].broker;
    assert_eq!(rabbit.uris.read().unwrap()[0].expose(), "amqp://mqbridge:s3cret@127.0.0.1:5672/%2f");

    let unset = ConfigFiles::new(&main)
        .with("routes/orders.toml", ROUTE)
        .with_variable("SESSIONS", "many")
        .with_variable("SIZE", "1 MiB");
    assert_eq!(
        unset.problems(),
        [
            "mqbridge.toml:4: queue_manager.max_sessions: \"many\" is not a number",
            "mqbridge.toml:6: queue_manager.idle_timeout: the environment variable IDLE is not set",
            "mqbridge.toml:9: connectors.rabbit.uris: the environment variable PASSWORD is not set",
        ]
    );
}

#[test]
fn the_summary_shows_canonical_names() {
    let files = ConfigFiles::new(&MAIN.replace("guest:guest", "mqbridge:${P}"))
        .with("routes/orders.toml", &ROUTE.replace(r"private$\orders", r"DIRECT=TCP:10.1.2.3\PRIVATE$\Orders"))
        .with(
            "routes/replies.toml",
            "[from]\nconnector = \"rabbit\"\nqueue = \"replies\"\n[to]\nqueue = 'direct=os:win01\\PRIVATE$\\Replies'\n",
        )
        .with_variable("P", "s3cret");
    let mut config = files.with_nothing_wrong();
    assert_eq!(
        config.summary().to_string(),
        "\
queue manager bridge01, also named bridge01.corp.example, 10.1.2.3
  listens on [::]:1801
  answers pings on [::]:3527
  keeps at most 10 GiB in /var/lib/mqbridge
  is controlled by /var/lib/mqbridge/admin.sock
connector rabbit: AMQP 0-9-1 at amqp://127.0.0.1:5672/%2f, heartbeat 20s
route orders: DIRECT=OS:bridge01\\private$\\Orders
  to rabbit, exchange \"orders\", routing key \"{queue}\"
  accepts messages of either kind from everyone, signed or not, encrypted or not
  non-transparent: signatures are verified and bodies are decrypted
  holds at most 1 GiB, then sessions are closed; 512 in flight
  acknowledges a message when the broker has confirmed it or it is on this disk
  what can't be published fails, and goes to the sub-queue \"failed\"
  unroutable messages: tried again; extensions over 64 KiB fail
route replies: queue \"replies\" of rabbit to DIRECT=OS:win01\\private$\\Replies
  sends recoverable unless a message is published as transient, with 4d to reach its queue
  what can't be delivered becomes a failed message
  not signed, not encrypted
  stops at 1 GiB for a destination; 256 deliveries open, settled after 1m at the latest
note: without a [directory], signed messages with a sender SID (the default on Windows) are refused; to accept them, add \
one and register the senders' certificates
"
    );
    config.routes[0].from.min_signature = Signature::V2;
    assert!(config.summary().to_string().contains("\n  accepts signatures of 2.0 and later only\n"));
    config.http = Some(HttpConfig { hosts: Vec::new(), body_preview: None, ..page_as("", 1) });
    assert!(
        config
            .summary()
            .to_string()
            .contains("\n  serves health, metrics and a status page on http://127.0.0.1:9180\n")
    );
    config.http = Some(HttpConfig { page: false, ..page_as("a.example", 256) });
    assert!(config.summary().to_string().contains("\n  serves health and metrics on http://127.0.0.1:9180\n"));
    config.http = Some(page_as("a.example", 256));
    assert!(config.summary().to_string().contains(
        "http://127.0.0.1:9180, the page also as a.example; any client of the page sees labels and 256 B of each failed message's body\n"
    ));
    config.queue_manager.ping_first = true;
    assert!(config.summary().to_string().contains("\n  pings other machines before it connects to them\n"));
}

#[test]
fn a_retry_interval_is_never_cut_to_the_maximum() {
    for (lines, seconds, warnings) in [
        ("", (5, 60), 0),
        ("retry_interval = '5m'", (300, 300), 0),
        ("retry_interval = '5m'\nretry_interval_max = '20m'", (300, 1200), 0),
        ("retry_interval = '5m'\nretry_interval_max = '1m'", (300, 300), 1),
        ("retry_interval_max = '2s'", (2, 2), 0),
    ] {
        let config = ConfigFiles::new(&main_with(lines)).with("routes/orders.toml", ROUTE).load().unwrap();
        let manager = &config.queue_manager;
        assert_eq!((manager.retry_interval.as_secs(), manager.retry_interval_max.as_secs()), seconds, "{lines}");
        assert_eq!(config.warnings.len(), warnings, "{lines}");
    }
}

#[test]
fn time_limits_of_messages_are_rounded_up_to_seconds() {
    let route = "[from]\nconnector = 'rabbit'\nqueue = 'q'\n[to]\nqueue = 'DIRECT=OS:win01\\q'\n\
                 time_to_reach_queue = '500ms'\ntime_to_be_received = '1500ms'\n";
    let config = ConfigFiles::new(MAIN).with("routes/r.toml", route).load().unwrap();
    let to = &config.return_routes[0].to;
    assert_eq!([to.time_to_reach_queue, to.time_to_be_received], [1, 2].map(|limit| Some(Duration::from_secs(limit))));
}
