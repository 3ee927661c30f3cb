//! `route import`: inventories as PowerShell saves them, with any names in them.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use mqbridge::internals::config::{self, Route, Senders};
use msmq::wire::QueuePath;
use serde_json::{Value, json};

const MAIN: &str = "routes_dir = 'imported'\n[queue_manager]\nname = 'bridge01'\n\
                    [connectors.rabbit]\ntype = 'amqp091'\nuris = ['amqp://127.0.0.1:1']";

struct ImportFixture(tempfile::TempDir);

impl ImportFixture {
    fn with(inventory: impl AsRef<[u8]>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("inventory.json"), inventory).unwrap();
        fs::write(folder.path().join("mqbridge.toml"), MAIN).unwrap();
        Self(folder)
    }

    fn import(&self, options: &[&str]) -> (i32, String) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_mqbridge"));
        command.args(["route", "import", "inventory.json"]).args(options).current_dir(&self.0);
        let output = command.output().unwrap();
        (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    }

    fn routes(&self) -> Vec<Route> {
        let config = config::load(&self.0.path().join("mqbridge.toml"), |_| Some("secret".to_owned())).unwrap();
        assert!(config.routes.iter().all(|route| route.declare));
        config.routes
    }
}

fn entry(kind: &str, sid: &str, mask: i64) -> Value {
    json!({ "sid": sid, "name": "a\nsenders = ['everyone']", "type": kind, "mask": mask })
}

fn queue(name: &str, private: bool) -> Value {
    json!({
        "name": name, "private": private, "transactional": false, "authenticate": false, "privacy": "Optional",
        "journal": false, "quota_kib": 10, "access": entry("AccessAllowed", "S-1-5-11", 4),
    })
}

fn inventory(queues: impl Into<Value>) -> String {
    format!("{:#}", json!({ "machine": "WIN01\n[x]\u{1b}", "queues": queues.into(), "outgoing": {}, "problems": null }))
}

#[test]
fn every_way_that_powershell_saves_it_gives_the_same_route() {
    let only = queue("aufträge", true);
    for queues in [json!([only]), json!({ "value": [only], "Count": 1 }), only] {
        for mark in ["", "\u{FEFF}"] {
            let text = mark.to_owned() + &inventory(queues.clone()).replace('\n', "\r\n");
            let wide = |unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<_>>();
            let encodings = [text.clone().into_bytes(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)];
            for bytes in encodings.into_iter().take(if mark.is_empty() { 1 } else { 3 }) {
                let folder = ImportFixture::with(bytes);
                assert_eq!(folder.import(&[]).0, 0);
                let from = folder.routes().remove(0).from;
                assert_eq!((from.queue, from.quota), (r"private$\aufträge".parse().unwrap(), 1 << 20));
            }
        }
    }
}

#[test]
fn route_names_keep_letters_with_accents() {
    let folder = ImportFixture::with(inventory(["Große Aufträge", "Reçus"].map(|name| queue(name, true))));
    assert_eq!(folder.import(&[]).0, 0);
    assert_eq!(folder.routes().into_iter().map(|route| route.name).collect::<Vec<_>>(), ["grosse-auftrage", "recus"]);
}

#[test]
fn names_stay_text() {
    let long = "n".repeat(124);
    let names = [
        "../../x",
        "shop/orders.svc",
        "${HOME}",
        "$${A}",
        "it's '''",
        "{label}",
        "# a",
        "a=b",
        "a@b",
        "a.b",
        "注文",
        "請求",
        &long,
    ];
    let all = || names.iter().flat_map(|name| [((*name).to_owned(), true), ((*name).to_owned(), false)]);
    let folder = ImportFixture::with(inventory(all().map(|(name, private)| queue(&name, private)).collect::<Value>()));
    let (code, said) = folder.import(&[]);
    assert!(code == 0 && !said.contains('\u{1b}') && !said.contains("\n[x]"), "{said}");
    let read = folder.routes().into_iter().map(|route| match route.from.queue {
        QueuePath::Private { name, .. } => (name, true),
        QueuePath::Public { name, .. } => (name, false),
        QueuePath::System(_) => panic!("a system queue"),
    });
    assert_eq!(read.collect::<BTreeSet<_>>(), all().collect());
}

#[test]
fn a_name_that_no_route_can_have_leaves_out_only_its_queue() {
    let names = ["a\n[to]", r"a\b", "a;journal", "", "order_queue$", "orders"];
    let folder = ImportFixture::with(inventory(names.map(|name| queue(name, true))));
    let (code, said) = folder.import(&[]);
    assert_eq!((code, said.matches("is left out").count(), folder.routes().len()), (1, 5, 1), "{said}");
}

#[test]
fn senders_follow_the_access_list_and_are_empty_in_doubt() {
    let allow = |sid, mask| entry("AccessAllowed", sid, mask);
    let only = |sid: &str| Senders::Listed(vec![sid.to_owned()]);
    for (access, expected) in [
        (vec![allow("S-1-1-0", 4), allow("S-1-5-7", 4)], Senders::Everyone),
        (vec![allow("S-1-1-0", 0x2_0020), allow("S-1-5-11", -0x4000_0000)], only("S-1-5-11")),
        (vec![entry("AccessDenied", "S-1-5-21-1-2-3-513", 4), allow("S-1-1-0", 4)], only("S-1-0-0")),
        (vec![], only("S-1-0-0")),
    ] {
        let mut queue = queue("orders", true);
        queue["access"] = access.into();
        let folder = ImportFixture::with(inventory(queue));
        assert_eq!(folder.import(&[]).0, 0);
        assert_eq!(folder.routes()[0].from.senders, expected);
    }
}

#[test]
fn only_chosen_queues_are_written_and_nothing_is_overwritten() {
    let folder = ImportFixture::with(inventory([queue("orders", true), queue("prices", true)]));
    let imported = folder.0.path().join("imported");
    let (code, shown) = folder.import(&["--dry-run"]);
    assert_eq!((code, folder.import(&["--queue", "orders", "--queue", "none"]).0, imported.exists()), (0, 1, false));
    assert_eq!((folder.import(&["--queue", r"PRIVATE$\Orders"]).0, folder.routes().len()), (0, 1));
    let orders = imported.join("orders.toml");
    assert!(shown.contains(&fs::read_to_string(&orders).unwrap()));
    fs::write(&orders, "mine").unwrap();
    let (code, said) = folder.import(&[]);
    assert!(
        code == 1 && said.contains("orders.toml exists already") && imported.join("prices.toml").exists(),
        "{said}"
    );
    assert_eq!(fs::read_to_string(orders).unwrap(), "mine");
}

#[test]
fn the_checklist_follows_the_manual() {
    let (_, said) = ImportFixture::with(inventory(queue("orders", true))).import(&[]);
    let manual = fs::read_to_string("docs/migrating.md").unwrap();
    let steps: Vec<_> = said.lines().filter(|line| line.starts_with(char::is_numeric)).collect();
    let headings = manual.lines().filter_map(|line| line.strip_prefix("## "));
    assert_eq!(steps, headings.filter(|heading| heading.starts_with(char::is_numeric)).collect::<Vec<_>>());
    // Pulling would need an account on Windows.
    assert!(said.contains("send through the bridge") && !said.contains("--pull"), "{said}");
}

/// Imports with `--pull`, follows the checklist, and returns what `check` says.
fn checked_after_pulling_import(folder: &ImportFixture) -> String {
    let (code, said) = folder.import(&["--pull", "--json"]);
    assert_eq!(code, 0, "{said}");
    let machine = &serde_json::from_str::<Value>(&said).unwrap()["machine"];
    let main = folder.0.path().join("mqbridge.toml");
    fs::write(&main, format!("{}\n{}", fs::read_to_string(&main).unwrap(), machine["text"].as_str().unwrap())).unwrap();
    let password = folder.0.path().join(format!("{}.password", machine["name"].as_str().unwrap()));
    fs::write(&password, "secret").unwrap();
    fs::set_permissions(password, fs::Permissions::from_mode(0o600)).unwrap();
    let settings = config::load(&main, |_| None).unwrap();
    assert_eq!(settings.inspect().to_string(), "");
    settings.summary().to_string()
}

#[test]
fn pulling_routes_pass_check_whatever_the_queues_settings_and_names() {
    let mut strict = queue("orders", true);
    for (key, value) in [("transactional", json!(true)), ("authenticate", json!(true)), ("privacy", json!("Body"))] {
        strict[key] = value;
    }
    let queues = json!([strict, queue("a=b", false), queue("${HOME}", true), queue(&"n".repeat(124), true)]);
    for machine in ["WIN01", "WIN01\n[x]\u{1b}", "倉庫", "17", "_", &"m".repeat(300)] {
        let folder = ImportFixture::with(json!({ "machine": machine, "queues": queues }).to_string());
        let shown = checked_after_pulling_import(&folder);
        assert_eq!(shown.matches(": pulls DIRECT=OS:").count(), 4, "{shown}");
        assert_eq!(shown.matches("from everyone, signed or not, encrypted or not").count(), 4, "{shown}");
    }
}

#[test]
fn queues_of_one_name_on_two_machines_get_two_routes_and_one_queue_in_the_broker() {
    let of = |machine: &str| json!({ "machine": machine, "queues": queue("Orders", true) }).to_string();
    let folder = ImportFixture::with(of("TILL1"));
    checked_after_pulling_import(&folder);
    fs::write(folder.0.path().join("inventory.json"), of("TILL2")).unwrap();
    let shown = checked_after_pulling_import(&folder);
    assert!(shown.contains(r"route till2-orders: pulls DIRECT=OS:TILL2\private$\Orders from machine till2"), "{shown}");
    assert_eq!(shown.matches("default exchange, routing key \"orders\"").count(), 2, "{shown}");
}

#[test]
fn the_checklist_for_pulling_names_rights_ports_and_the_old_reader() {
    let mut orders = queue("orders", true);
    orders["messages"] = 12.into();
    let folder = ImportFixture::with(json!({ "machine": "WIN01", "queues": orders }).to_string());
    let (code, said) = folder.import(&["--pull", "--dry-run"]);
    assert!(code == 0 && !folder.0.path().join("imported").exists() && !said.contains("sender"), "{said}");
    for words in [
        "add to mqbridge.toml:\n\n[machines.win01]\n",
        r"Receive Message and Peek Message on private$\orders",
        "TCP 135, 2103 and 2105",
        r"Stop the old reader of private$\orders; the bridge takes over its backlog (12 messages)",
        "mqbridge route rehearse win01-orders",
    ] {
        assert!(said.contains(words), "{words}\n{said}");
    }
}

#[test]
fn other_files_are_refused_with_the_cause() {
    for (content, cause) in [
        (Vec::new(), "is not a file of inventory.ps1"),
        (b"{\"machine\": \"b\xFCro\"}".to_vec(), "is not UTF-8 text: line 1"),
        (inventory(json!([{ "name": "orders" }])).into(), "queues: entry 1: missing field `private`"),
        (inventory(json!([{ "private": "yes" }])).into(), "queues: entry 1: private: invalid type"),
        (inventory(json!([])).repeat(2).into(), "trailing characters"),
        (format!("{{\"queues\":{}", "[".repeat(100_000)).into(), "recursion limit"),
        (vec![b' '; (32 << 20) + 1], "larger than the limit of 32 MiB"),
    ] {
        let (code, said) = ImportFixture::with(content).import(&[]);
        assert!(code == 1 && said.contains(cause), "{said}");
    }
}
