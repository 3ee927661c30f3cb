//! A message waits only for an answer that could change its fate.
//!
//! Each kind of message lists the answers that it needs, and each obstacle those that it withholds. Where the two lists
//! meet, the message must wait and the log must name the obstacle. Every other message must be delivered or refused.

use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use lapin::BasicProperties;
use mqbridge::internals::security::{BodyEncryptionKey, Cipher, Provider};
use msmq::wire::{MessageClass, QueueField, SenderId, UserMessage};
use serde_json::{Value, json};
use test_support::machine::FakeQueueManager;
use test_support::queued_packet::from_session;
use test_support::remote_read::RemoteReadServer;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

use self::Answer::{AccountState, ChildAccount, ChildEntry, ControllerPort, Entry, Groups, QueueAccess};
use self::Fate::{Delivered, Refused, Unproven};
use super::forest_fixture::{CAROL, ERIKA, Forest, LARRY, STRANGER, guid_of, run};
use super::machine::fixture;
use super::senders::{KEY, LOG, sign, unsigned};
use crate::harness::bridge::send_packets;
use crate::harness::broker::Publisher;
use crate::harness::process::{BridgeProcess, TIMEOUT, return_route, route, status};
use crate::harness::setup::{Builder, Setup};
use crate::harness::vectors::{certificate, key};
use crate::harness::virtual_host::VirtualHost;

/// Why a message may wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    /// A certificate, key, address or queue object, from the servers in `uris`.
    Entry,
    /// The same in the domain EMEA. The catalog has it too.
    ChildEntry,
    /// Anything that the catalog lacks.
    ControllerPort,
    /// The state or the groups of an account in EMEA, which only its controllers know.
    ChildAccount,
    /// Whether the sender's account may log on.
    AccountState,
    /// Whether the sender is in a group of the access list.
    Groups,
    /// Who may send to a public queue.
    QueueAccess,
}

const OF_ACCOUNT: &[Answer] = &[Entry, ControllerPort, AccountState];
const OF_MEMBER: &[Answer] = &[Entry, ControllerPort, AccountState, Groups];
const OF_CHILD_ACCOUNT: &[Answer] = &[Entry, ChildEntry, ControllerPort, ChildAccount, AccountState];
const OF_CHILD_MEMBER: &[Answer] = &[Entry, ChildEntry, ControllerPort, ChildAccount, AccountState, Groups];
/// The catalog shows that an account is disabled.
const OF_DISABLED: &[Answer] = &[Entry, ChildEntry, AccountState];
const OF_QUEUE: &[Answer] = &[Entry, QueueAccess];
const OF_QUEUE_MEMBER: &[Answer] = &[Entry, QueueAccess, ControllerPort, AccountState, Groups];

struct Obstacle {
    uri: &'static str,
    running: &'static [u8],
    withheld: &'static [&'static str],
    blocks: &'static [Answer],
    /// In the log line of each message that waits.
    words: &'static str,
}

const CATALOG: &str = "127.0.0.1:3269";
const NONE: Obstacle = Obstacle { uri: "127.0.0.1", running: &[1, 2, 3], withheld: &[], blocks: &[], words: "" };
const CLOSED_CHILD: Obstacle =
    Obstacle { running: &[1, 3], blocks: &[ChildEntry, ChildAccount], words: "domain EMEA", ..NONE };

const OBSTACLES: [Obstacle; 10] = [
    NONE,
    Obstacle { uri: CATALOG, ..NONE },
    CLOSED_CHILD,
    Obstacle { uri: CATALOG, blocks: &[ChildAccount], ..CLOSED_CHILD },
    Obstacle { uri: CATALOG, withheld: &[":3269"], blocks: &[Entry], words: CATALOG, ..NONE },
    Obstacle { uri: CATALOG, withheld: &[":636"], blocks: &[ControllerPort], words: "127.0.0.1:636", ..NONE },
    Obstacle { withheld: &["Read account restrictions"], blocks: &[AccountState], words: "Read logon info", ..NONE },
    Obstacle { withheld: &["Read logon information"], ..NONE },
    Obstacle { withheld: &["Read remote access information"], blocks: &[Groups], words: "Read remote access", ..NONE },
    Obstacle { withheld: &["Read permissions"], blocks: &[QueueAccess], words: "Read permissions", ..NONE },
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Delivered,
    /// Delivered as not authenticated.
    Unproven,
    Refused,
    Waits,
}

const LOCKED: &str = "S-1-5-21-1-1-1-1002";
const OFF_DUTY: &str = "S-1-5-21-1-1-1-1003";
const DISABLED: &str = "S-1-5-21-2-2-2-1004";
const EXPIRED: &str = "S-1-5-21-2-2-2-1002";
const REQUIRED: &str = "authenticate = 'required'";
const TRANSPARENT: &str = "[security]\nmode = 'transparent'";
const STAFF: &str = r"senders = ['CORP\staff']";
const CLERKS: &str = r"senders = ['EMEA\clerks']";
const ONLY_CAROL: &str = "senders = ['S-1-5-21-1-1-1-1001']";

/// The queue, the route's settings, the sender, whether it signs, what the message needs, and its fate otherwise.
type Incoming = (&'static str, &'static str, &'static str, bool, &'static [Answer], Fate);

/// `private`, `encrypted` and `pulled` stand for a queue of the case's own. `PUBLIC=` and `PRIVATE=` are other names of a queue.
const FROM_WINDOWS: &[Incoming] = &[
    ("private", "", ERIKA, false, &[], Delivered),
    ("private", "", LOCKED, false, &[], Delivered),
    ("private", "", CAROL, true, OF_ACCOUNT, Delivered),
    ("PRIVATE=", "", CAROL, false, &[], Delivered),
    ("private", TRANSPARENT, ERIKA, false, &[], Delivered),
    ("private", REQUIRED, CAROL, true, OF_ACCOUNT, Delivered),
    ("private", REQUIRED, LARRY, true, OF_ACCOUNT, Delivered),
    ("private", REQUIRED, ERIKA, true, OF_CHILD_ACCOUNT, Delivered),
    ("private", REQUIRED, ERIKA, false, &[], Refused),
    ("private", REQUIRED, STRANGER, true, &[Entry], Refused),
    ("private", REQUIRED, LOCKED, true, OF_ACCOUNT, Refused),
    ("private", REQUIRED, DISABLED, true, OF_DISABLED, Refused),
    ("encrypted", TRANSPARENT, ERIKA, false, &[], Delivered),
    ("encrypted", TRANSPARENT, ERIKA, true, OF_CHILD_ACCOUNT, Delivered),
    ("encrypted", TRANSPARENT, STRANGER, true, &[Entry], Refused),
    ("encrypted", TRANSPARENT, LOCKED, true, OF_ACCOUNT, Refused),
    ("private", STAFF, CAROL, false, OF_MEMBER, Delivered),
    ("private", STAFF, LOCKED, false, OF_ACCOUNT, Refused),
    ("private", STAFF, STRANGER, false, &[Entry], Refused),
    ("private", "senders = ['staff']", CAROL, true, OF_MEMBER, Delivered),
    ("private", r"senders = ['CORP\carol']", CAROL, false, OF_ACCOUNT, Delivered),
    ("private", r"senders = ['CORP\universal']", CAROL, false, &[Entry, ControllerPort, Groups], Refused),
    ("private", r"senders = ['EMEA\partners', 'CORP\staff']", CAROL, false, OF_MEMBER, Delivered),
    (
        "private",
        r"senders = ['EMEA\partners']",
        CAROL,
        false,
        &[Entry, ChildEntry, ControllerPort, AccountState, Groups],
        Delivered,
    ),
    ("private", CLERKS, ERIKA, false, OF_CHILD_MEMBER, Delivered),
    ("private", ONLY_CAROL, CAROL, false, OF_ACCOUNT, Delivered),
    ("open", "", ERIKA, false, OF_QUEUE, Delivered),
    ("open", "", LOCKED, false, OF_QUEUE, Delivered),
    ("PUBLIC=", "", ERIKA, false, OF_QUEUE, Delivered),
    ("staff", "", CAROL, false, OF_QUEUE_MEMBER, Delivered),
    ("unlisted", REQUIRED, CAROL, false, &[], Refused),
    ("unlisted", REQUIRED, CAROL, true, OF_ACCOUNT, Delivered),
    ("unpublished", "in_directory = false", ERIKA, false, &[], Delivered),
    ("pulled", "", ERIKA, false, &[], Delivered),
    ("pulled", "", ERIKA, true, OF_CHILD_ACCOUNT, Delivered),
    ("pulled", "", DISABLED, true, OF_DISABLED, Unproven),
    ("pulled", REQUIRED, OFF_DUTY, true, OF_ACCOUNT, Delivered),
    ("pulled", REQUIRED, LOCKED, true, OF_ACCOUNT, Delivered),
    ("pulled", REQUIRED, ERIKA, true, OF_CHILD_ACCOUNT, Delivered),
    ("pulled", REQUIRED, DISABLED, true, OF_DISABLED, Refused),
    ("pulled", REQUIRED, EXPIRED, true, OF_CHILD_ACCOUNT, Refused),
    ("pulled", ONLY_CAROL, CAROL, false, &[], Delivered),
    ("pulled", STAFF, OFF_DUTY, false, &[Entry, ControllerPort, Groups], Delivered),
    ("denied", REQUIRED, LOCKED, true, OF_ACCOUNT, Refused),
];

/// A host name that no domain has, and that the system's resolver takes for 10.1.0.24.
const WORKGROUP: &str = "0xa.1.0.24";
const ENCRYPT: &str = "encrypt = 'aes256'";
const SIGN: &str = "sign = true";

/// The form of the name, the machine, the route's protection, and what the message needs. `win01` is in CORP,
/// `win02` in EMEA, and `win03` in LAB. DNS knows none of those names.
const TO_WINDOWS: &[(&str, &str, &str, &[Answer])] = &[
    ("DIRECT=OS:", WORKGROUP, "", &[]),
    ("DIRECT=TCP:", "10.1.0.24", "", &[]),
    ("DIRECT=OS:", WORKGROUP, "sign = true\nsign_as = 'anonymous'", &[]),
    ("DIRECT=OS:", WORKGROUP, SIGN, &[Entry]),
    // The same machine by a name that the directory could lead to an entry of `[addresses]`.
    ("DIRECT=OS:", "0x0a.1.0.24", "", &[Entry]),
    ("DIRECT=OS:", "win01", "", &[Entry]),
    ("DIRECT=OS:", "win03", "", &[Entry]),
    ("DIRECT=OS:", "win01", ENCRYPT, &[Entry]),
    ("DIRECT=OS:", "win02", ENCRYPT, &[Entry, ChildEntry]),
    ("DIRECT=OS:", "win03", ENCRYPT, &[Entry]),
    ("PUBLIC=", "win01", ENCRYPT, &[Entry]),
    ("PUBLIC=", "win02", "", &[Entry, ChildEntry]),
    ("PUBLIC=", "win03", "", &[Entry]),
    ("PRIVATE=", "win01", "", &[Entry]),
    ("PRIVATE=", "win02", "", &[Entry, ChildEntry]),
    ("PRIVATE=", "win03", ENCRYPT, &[Entry]),
];

/// One message under one obstacle.
struct Cell {
    title: String,
    expected: Fate,
    /// The id of a message from Windows, or the label of one to Windows.
    id: String,
    /// A log line with one of these values in `message_id`, `route` or `queue` is about this message.
    subjects: Vec<String>,
}

#[test]
fn a_message_waits_only_for_an_answer_that_could_change_its_fate() {
    let wrong = OBSTACLES.iter().flat_map(|obstacle| {
        let run = |site: Site| async move { site.wrong_cells("bridge02", FROM_WINDOWS, TO_WINDOWS).await };
        in_forest(obstacle, run).into_iter().flatten()
    });
    let wrong: Vec<_> = wrong.collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_site_that_does_not_use_a_closed_domain_hears_nothing_of_it() {
    let incoming: &[Incoming] =
        &[("open", "", ERIKA, false, &[], Delivered), ("private", STAFF, CAROL, true, &[], Delivered)];
    in_forest(&CLOSED_CHILD, |site| async move {
        // This bridge is not registered, so its queue has no object in any domain.
        let (setup, process, wrong) = site.send("bridge03", incoming, &TO_WINDOWS[..2]).await;
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
        assert_eq!(status(&setup)["problems"], json!([]));
        let warnings = process.log().into_iter().filter(|line| line["level"] == "warn" || line["level"] == "error");
        let warnings: Vec<_> = warnings
            .filter(|line| line["event"] != "queue_not_in_directory" && line["event"] != "config_warning")
            .collect();
        assert!(warnings.is_empty(), "{warnings:#?}");
    });
}

struct Site {
    obstacle: &'static Obstacle,
    forest: Forest,
    broker: String,
}

/// Runs a test in a thread that has entered the forest's network, with a relay to the broker outside.
fn in_forest<T: Send, F: Future<Output = T>>(
    obstacle: &'static Obstacle,
    test: impl FnOnce(Site) -> F + Send,
) -> Option<T> {
    let host = VirtualHost::new();
    let outside = Runtime::new().unwrap();
    let inside = || {
        let forest = Forest::with(obstacle.running, &[1, 2, 3], obstacle.withheld)?;
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let broker = host.uri_with(&host.name, listener.local_addr().unwrap().port());
        outside.spawn(relay(listener, host.broker.port()));
        Some(Runtime::new().unwrap().block_on(test(Site { obstacle, forest, broker })))
    };
    std::thread::scope(|scope| scope.spawn(inside).join().unwrap())
}

async fn relay(listener: std::net::TcpListener, port: u16) {
    listener.set_nonblocking(true).unwrap();
    let listener = TcpListener::from_std(listener).unwrap();
    while let Ok((mut near, _)) = listener.accept().await {
        let mut far = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
    }
}

impl Site {
    async fn wrong_cells(
        self,
        name: &str,
        incoming: &[Incoming],
        outgoing: &[(&str, &str, &str, &[Answer])],
    ) -> Vec<String> {
        let (.., wrong) = self.send(name, incoming, outgoing).await;
        self.forest.stop();
        wrong
    }

    /// Sends one message for each case, and describes those that have another fate than they should.
    async fn send(
        &self,
        name: &str,
        incoming: &[Incoming],
        outgoing: &[(&str, &str, &str, &[Answer])],
    ) -> (Setup, BridgeProcess, Vec<String>) {
        let machines = machines().await;
        let pulled = RemoteReadServer::running();
        pulled.allow_anonymous(true);
        let section = format!("[machines.win09]\nhost = '127.0.0.1'\nport = {}\nlogin = 'none'", pulled.rpc_port());
        let mut builder = Builder::new().name(name).any_port().connector("rabbit", &[&self.broker]).table(LOG);
        builder = builder.table(&section).table("[keys]\nprivate_key_file = 'qm.pem'");
        builder = builder.table("[addresses]\n'0x0a.corp.example' = '127.0.0.21'");
        let publisher = Publisher::connect(&self.broker).await;
        publisher.declare("in", None).await;
        let mut cells = Vec::new();
        let mut messages = Vec::new();
        for (number, case) in incoming.iter().enumerate() {
            let &(kind, settings, sender, signs, needs, fate) = case;
            let (route, queue, text) = incoming_route(number, kind, settings);
            builder = builder.route(&route, &text);
            let message = message(kind, &queue, sender, signs);
            let id = message.id().to_string();
            let mut subjects = vec![id.clone()];
            if let "pulled" | "denied" = kind {
                pulled.create_queue(&queue);
                pulled.push(&queue, from_session(&message.to_packet().unwrap(), None));
                subjects.push(route);
            } else {
                messages.push(message);
            }
            cells.push(Cell { title: format!("{case:?}"), expected: self.fate(needs, fate), id, subjects });
        }
        for (number, case) in outgoing.iter().enumerate() {
            let &(form, machine, protection, needs) = case;
            let id = format!("out{number}");
            let queue = match form {
                "PUBLIC=" => format!("PUBLIC={:X}", guid_of(machine, Some("open"))),
                "PRIVATE=" => format!(r"PRIVATE={:X}\{:08x}", guid_of(machine, None), 100 + number),
                _ => format!(r"{form}{machine}\private$\{id}"),
            };
            let to = format!("label = '{id}'\n[security]\n{protection}");
            builder = builder.route(&id, &return_route(&id, &queue, "", &to));
            publisher.declare(&id, None).await;
            publisher.publish(&id, BasicProperties::default().with_message_id(id.as_str().into()), b"order").await;
            let subjects = vec![id.clone(), queue.clone(), format!("outgoing:{queue}")];
            cells.push(Cell { title: format!("{case:?}"), expected: self.fate(needs, Delivered), id, subjects });
        }
        let setup = self.install(builder, name);
        let process = setup.spawn();
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let packet = |message: &UserMessage| [(message.to_packet().unwrap(), true)];
            // A held message ends its session, and its sender tries again.
            join_all(messages.iter().map(|it| send_packets(it.id().source, process.address, packet(it)))).await;
            let log = process.log();
            let arrived: Vec<_> = machines.iter().flat_map(|machine| machine.inbox.messages()).collect();
            let seen = cells.iter().map(|cell| (cell, self.observe(cell, &log, &arrived)));
            let wrong: Vec<_> = seen.filter(|(cell, seen)| *seen != Some(cell.expected)).collect();
            if wrong.is_empty() || Instant::now() > deadline {
                let Obstacle { uri, running, withheld, .. } = self.obstacle;
                let describe = |(cell, seen): (&Cell, _)| {
                    format!("{uri} {running:?} {withheld:?}: {}: {seen:?}, not {:?}", cell.title, cell.expected)
                };
                return (setup, process, wrong.into_iter().map(describe).collect());
            }
            messages.retain(|it| wrong.iter().any(|(cell, seen)| seen.is_none() && cell.id == it.id().to_string()));
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    fn install(&self, builder: Builder, name: &str) -> Setup {
        let setup = self.forest.install(builder, &format!("'ldaps://{}'", self.obstacle.uri));
        setup.write("qm.pem", fs::read(fixture(&format!("{KEY}.pem"))).unwrap());
        fs::set_permissions(setup.path().join("qm.pem"), Permissions::from_mode(0o600)).unwrap();
        run(&setup, &["init"]);
        let adopted = run(&setup, &["init", "--id", &guid_of(name, None).to_string()]);
        assert!(setup.path().join("state").exists(), "{adopted}");
        setup.write("state/qm-cert.der", certificate("user-a-2048-internal").der());
        fs::set_permissions(setup.path().join("state/qm-cert.der"), Permissions::from_mode(0o600)).unwrap();
        setup
    }

    fn fate(&self, needs: &[Answer], otherwise: Fate) -> Fate {
        if needs.iter().any(|answer| self.obstacle.blocks.contains(answer)) { Fate::Waits } else { otherwise }
    }

    fn observe(&self, cell: &Cell, log: &[Value], arrived: &[UserMessage]) -> Option<Fate> {
        let has_event = |event: &str| log.iter().any(|line| line["event"] == event && line["message_id"] == cell.id);
        let has_label =
            |message: &UserMessage| message.properties.label.as_ref().is_some_and(|it| it.to_string() == cell.id);
        let explains = |line: &Value| {
            let is_subject = |text: &str| cell.subjects.iter().any(|subject| subject.eq_ignore_ascii_case(text));
            let reason = line["reason"].as_str().unwrap_or_default();
            ["message_id", "route", "queue"].iter().any(|field| line[field].as_str().is_some_and(is_subject))
                && line["event"] != "directory_unavailable"
                && reason.contains("the directory is unavailable")
                && reason.contains(self.obstacle.words)
        };
        if has_event("message_confirmed") || arrived.iter().any(has_label) {
            Some(if has_event("signature_unproven") { Unproven } else { Delivered })
        } else if has_event("message_refused") {
            Some(Refused)
        } else {
            log.iter().any(explains).then_some(Fate::Waits)
        }
    }
}

/// Returns the name, the queue and the text of a route from Windows.
fn incoming_route(number: usize, kind: &str, settings: &str) -> (String, String, String) {
    let own = format!("in{number}");
    let (name, queue, source) = match kind {
        "private" | "encrypted" => (own.clone(), format!(r"private$\{own}"), ""),
        "PRIVATE=" => (own.clone(), format!(r"private$\{own}"), "private_id = 77"),
        "pulled" | "denied" => (own.clone(), format!(r"private$\{own}"), "machine = 'win09'"),
        "PUBLIC=" => ("open".to_owned(), "open".to_owned(), ""),
        public => (public.to_owned(), public.to_owned(), ""),
    };
    let text = route("?", "", "in", &format!("{source}\nignore_expiry = true\n{settings}"), "");
    (name, queue.clone(), text.replace(r"private$\?", &queue))
}

fn message(kind: &str, queue: &str, sender: &str, signs: bool) -> UserMessage {
    let mut message = unsigned(&SenderId::Sid(sender.parse().unwrap()), queue);
    match kind {
        "PUBLIC=" => message.user.destination = QueueField::Public(guid_of("bridge02", Some("open"))),
        "PRIVATE=" => {
            message.user.queue_manager_address = guid_of("bridge02", None);
            message.user.destination = QueueField::PrivateOnDestination(77);
        }
        // A dead letter, which the queue on Windows has not admitted.
        "denied" => message.properties.class = MessageClass::NACK_ACCESS_DENIED,
        _ => {}
    }
    let mut message = if signs { sign(message, &certificate("user-a-2048-internal")) } else { message };
    if kind == "encrypted" {
        let key = BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes256, key(KEY).public(), &mut rand::rng());
        key.unwrap().seal(&mut message).unwrap();
    }
    message
}

async fn machines() -> Vec<FakeQueueManager> {
    let mut machines = Vec::new();
    for (name, host) in
        [(WORKGROUP, "10.1.0.24"), ("win01", "127.0.0.21"), ("win02", "127.0.0.22"), ("win03", "127.0.0.23")]
    {
        let mut machine = FakeQueueManager::new(name);
        machine.guid = guid_of(name, None);
        machine.address = SocketAddr::new(host.parse().unwrap(), 1801);
        machine.switch_on().await;
        machines.push(machine);
    }
    machines
}
