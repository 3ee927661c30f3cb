//! `check --online` and the running bridge report mismatches between the domain and the configuration.

use std::process::Command;
use std::sync::{Arc, Mutex};

use mqbridge::internals::directory::ldap::Account;
use msmq::wire::Guid;

use super::ber::entry;
use super::commands::{LdapInstallation, counted};
use super::fake_domain::{BASE, PASSWORD, WIN01_DN, alice, but, orders, queue_that_takes, senders, win01};
use super::server::{FakeServer, ScriptedResponse, SearchRequest};
use crate::harness::domain_objects::descriptor;
use crate::harness::process::{BridgeProcess, mqbridge, until};

impl LdapInstallation {
    fn route(&self, name: &str, from: &str) {
        let text = format!("[from]\n{from}\n[to]\nconnector = \"rabbit\"\nexchange = \"orders\"\n");
        self.write(&format!("routes/{name}.toml"), &text);
    }
}

/// Returns the output of `check --online` without the lines about the broker.
fn online(setup: &LdapInstallation) -> String {
    // No broker is running, so ignore its errors.
    let (_, text) = setup.run(&["check", "--online"]);
    let lines = text.lines().filter(|line| !line.contains("connector rabbit"));
    lines.flat_map(|line| [line, "\n"]).collect()
}

#[test]
fn check_online_compares_guids_and_looks_for_the_queues() {
    let server = counted();
    let setup = LdapInstallation::new(&server, PASSWORD);
    setup.route("orders", "queue = 'orders'");
    setup.route("nothing", "queue = 'nothing'");
    setup.route("private", "queue = 'private$\\other'");
    // A bridge has no identifiers before its first start.
    let text = online(&setup);
    assert!(!text.contains("PUBLIC=") && text.contains(r"has no queue WIN01\nothing"), "{text}");
    assert_eq!(setup.run(&["init"]).0, 0);
    let text = online(&setup);
    let remedy = format!("write guid = \"{}\" into [from] of the route", orders());
    let known = format!(r"the directory has queue WIN01\orders as PUBLIC={}", orders());
    // If the route sets no GUID, the queue uses the one from the domain.
    assert!(!text.contains("routes/orders.toml: warning"), "{text}");
    assert!(text.contains("routes/nothing.toml: warning"), "{text}");
    assert!(text.contains(&format!("mqbridge init --id {}", win01())), "{text}");
    assert!(text.contains("2 warnings") && !text.contains("routes/private.toml"), "{text}");
    // The JSON output has the same warnings.
    let (_, text) = setup.run(&["check", "--online", "--json"]);
    let (begin, end) = (text.find("{\n").unwrap(), text.rfind("\n}").unwrap() + 2);
    let shown: serde_json::Value = serde_json::from_str(&text[begin..end]).unwrap();
    assert_eq!((&shown["warnings"], shown["problems"].as_array().unwrap().len()), (&2.into(), 2), "{text}");
    let keys = shown["problems"].as_array().unwrap().iter().map(|problem| problem["key"].as_str().unwrap());
    assert_eq!(keys.collect::<Vec<_>>(), ["queue_manager", "from.queue"]);
    // A wrong GUID in the route is reported with a remedy.
    setup.route("orders", "queue = 'orders'\nguid = '11111111-2222-4333-8444-555555555555'");
    let text = online(&setup);
    assert!(text.contains("routes/orders.toml: warning") && text.contains(&known) && text.contains(&remedy), "{text}");
    setup.route("orders", &format!("queue = 'orders'\nguid = '{}'", orders()));
    assert_eq!(setup.run(&["init", "--id", &win01().to_string()]).0, 0);
    let text = online(&setup);
    assert!(text.contains("1 warning\n") && text.contains("routes/nothing.toml"), "{text}");
}

#[test]
fn check_online_lists_what_the_domain_will_refuse() {
    let object = Arc::new(Mutex::new(Vec::new()));
    let asked = Arc::clone(&object);
    let server = FakeServer::new(but(move |search| {
        if search.is_about("mSMQQueue") && !search.wants("1.1") {
            return Some(ScriptedResponse::Entries(vec![asked.lock().unwrap().clone()]));
        }
        let is_survey = search.base == BASE && (search.wants("objectClass") || search.wants("1.1"));
        is_survey.then(|| ScriptedResponse::Entries(vec![entry(BASE, &[])]))
    }));
    let setup = LdapInstallation::new(&server, PASSWORD);
    for (authenticate, privacy, from, expected) in [
        ("FALSE", "1", "", &[][..]),
        ("TRUE", "2", "authenticate = \"required\"\nprivacy = \"required\"", &[]),
        ("TRUE", "1", "", &["from.authenticate: mSMQAuthenticate of WIN01\\orders is TRUE"]),
        (
            "FALSE",
            "2",
            "",
            &["from.privacy: mSMQPrivacyLevel of WIN01\\orders is 2", "messages that are not encrypted are refused"],
        ),
        ("FALSE", "0", "", &["encrypted messages are refused"]),
        ("FALSE", "0", "privacy = \"required\"", &["every message is refused"]),
        ("TRUE", "2", "in_directory = false", &[]),
    ] {
        *object.lock().unwrap() = queue_that_takes(&descriptor(&senders()), authenticate, privacy);
        setup.route("orders", &format!("queue = 'orders'\n{from}"));
        let text = online(&setup);
        assert!(expected.iter().all(|part| text.contains(part)), "{from} {text}");
        assert_eq!(text.contains("routes/orders.toml: warning"), !expected.is_empty(), "{from} {text}");
    }
}

#[test]
fn explain_resolves_a_public_name_in_the_domain() {
    let server = counted();
    let setup = LdapInstallation::new(&server, PASSWORD);
    assert_eq!(setup.run(&["init"]).0, 0);
    let explain = || setup.run(&["route", "explain", &format!("PUBLIC={}", orders())]).1;
    let text = explain();
    assert!(text.contains("route orders") && text.contains(&format!("PUBLIC={:X}", orders())), "{text}");
    server.set_down(true);
    let text = explain();
    assert!(text.contains("the directory has not answered") && text.contains("stays with its sender"), "{text}");
    assert!(text.starts_with(&format!("PUBLIC={:X}: undecided\n", orders())), "{text}");
}

#[test]
fn explain_uses_the_public_names_that_the_bridge_has_stored() {
    let server = counted();
    let setup = LdapInstallation::new(&server, PASSWORD);
    assert_eq!(setup.run(&["init"]).0, 0);
    let name = format!("PUBLIC={:X}", orders());
    let bridge = setup.start();
    until("the bridge has learnt the GUID", || setup.run(&["status", "--json"]).1.contains(&name));
    assert!(bridge.stop().success());
    server.set_down(true);
    let assert_known = || {
        let (_, text) = setup.run(&["route", "explain", &name]);
        assert!(text.starts_with(&format!("{name}: accepted\n")) && text.contains("route orders"), "{text}");
        // The queue's access list cannot be read.
        assert!(text.contains("stays with its sender") && !text.contains("note: "), "{text}");
    };
    assert_known();
    let mut command = mqbridge(&["run", "--config", "mqbridge.toml"]);
    command.current_dir(setup.0.path());
    let bridge = BridgeProcess::follow(command);
    assert_known();

    // The bridge holds messages for a queue whose object has vanished.
    server.set_down(false);
    server.say(but(|search| search.is_about("mSMQQueue").then(|| ScriptedResponse::Entries(Vec::new()))));
    let (code, text) = setup.run(&["route", "explain", "orders"]);
    assert!(code == 1 && text.contains("was visible before and is now missing"), "{text}");
    assert!(bridge.stop().success());
}

#[test]
fn verify_accepts_the_full_name_without_accept_as() {
    let server = FakeServer::new(but(|search| {
        let computer: &[(&str, &[&[u8]])] =
            &[("sAMAccountName", &[b"WIN01$"]), ("dNSHostName", &[b"win01.corp.example"])];
        let found = if search.is_about(WIN01_DN) { vec![entry(WIN01_DN, computer)] } else { Vec::new() };
        (!search.base.is_empty()).then_some(ScriptedResponse::Entries(found))
    }));
    let setup = LdapInstallation::new(&server, PASSWORD);
    assert_eq!(setup.run(&["init"]).0, 0);
    let (_, text) = setup.run(&["directory", "verify", "--computer-dn", WIN01_DN]);
    assert!(text.contains("ok  find the bridge's address: by the name win01.corp.example"), "{text}");
}

#[test]
fn ldif_is_printed_with_a_warning_when_the_site_cannot_be_looked_up() {
    let server = counted();
    let setup = LdapInstallation::new(&server, PASSWORD);
    assert_eq!(setup.run(&["init"]).0, 0);
    server.set_down(true);
    let (code, text) = setup.run(&["directory", "register", "--ldif"]);
    assert!(code == 0 && text.contains("objectClass: mSMQConfiguration"), "{text}");
    assert!(text.contains("# INCOMPLETE") && text.contains("warning: the queue manager is in no site"), "{text}");
    let (code, text) = setup.run(&["directory", "register", "--ldif", "--site", &win01().to_string()]);
    assert!(code == 0 && text.contains("\nmSMQSites:: ") && !text.contains("warning"), "{text}");
    let (code, text) = setup.run(&["directory", "register", "--ldif", "--site", "Berlin"]);
    assert!(code == 1 && !text.contains("objectClass"), "{text}");
}

#[test]
fn a_queue_is_registered_as_not_transactional_and_only_a_written_both_gets_a_note() {
    let server = counted();
    let setup = LdapInstallation::new(&server, PASSWORD);
    assert_eq!(setup.run(&["init"]).0, 0);
    server.set_down(true);
    for (key, has_note) in [("", false), ("transactional = 'both'", true)] {
        setup.route("orders", &format!("queue = 'orders'\n{key}"));
        let (code, text) = setup.run(&["directory", "register", "--ldif", "--site", &win01().to_string()]);
        assert!(code == 0 && text.contains("\nmSMQTransactional: FALSE\n"), "{text}");
        assert_eq!(text.contains("can't express"), has_note, "{text}");
    }
}

/// Answers searches by account name.
fn accounts(search: &SearchRequest) -> Option<ScriptedResponse> {
    let account = |dn: &str, name: &str, class: &[u8], kind: &str, sid: &[u8]| {
        let kind = kind.as_bytes();
        let attributes: &[(&str, &[&[u8]])] = &[
            ("objectSid", &[sid]),
            ("sAMAccountName", &[name.as_bytes()]),
            ("objectClass", &[b"top", class]),
            ("groupType", &[kind]),
        ];
        // A user has no group type.
        entry(dn, if kind.is_empty() { &attributes[..3] } else { attributes })
    };
    let dn = |name: &str| format!("CN={name},CN=Users,{BASE}");
    let senders = senders();
    let found = match () {
        () if search.is_about("crossRef") || search.base != BASE => return None,
        () if search.is_about("orders-senders") => {
            account(&dn("x"), "orders-senders", b"group", "-2147483646", senders.as_wire())
        }
        () if search.is_about("letters") => account(&dn("y"), "letters", b"group", "2", senders.as_wire()),
        () if search.is_about("alice") => account(&dn("z"), "alice", b"user", "", alice().as_wire()),
        () => return None,
    };
    search.is_about("sAMAccountName").then(|| ScriptedResponse::Entries(vec![found]))
}

#[test]
fn check_online_warns_of_senders_that_are_not_groups() {
    let server = FakeServer::new(but(|search| {
        accounts(search).or_else(|| {
            if search.wants("1.1") {
                return Some(ScriptedResponse::Entries(Vec::new()));
            }
            let wants = search.base == BASE && search.wants("objectClass");
            wants
                .then(|| ScriptedResponse::Entries(vec![entry(BASE, &[])]))
                .filter(|_| !search.is_about("sAMAccountName"))
        })
    }));
    let setup = LdapInstallation::new(&server, PASSWORD);
    let of = |sender: &str| {
        setup.route("orders", &format!("queue = 'private$\\orders'\nsenders = ['{sender}']"));
        online(&setup)
    };
    for good in ["orders-senders", "S-1-5-21-1-2-3-4"] {
        let text = of(good);
        assert!(!text.contains("routes/orders.toml: warning") && text.contains("0 machines"), "{good}: {text}");
    }
    // User names need a domain prefix.
    let text = of(r"CORP\alice");
    assert!(!text.contains("routes/orders.toml: warning"), "{text}");
    let text = of("alice");
    assert!(text.contains("routes/orders.toml: warning: from.senders: \"alice\" is a user"), "{text}");
    assert!(text.contains(&format!("write \"{}\"", alice())), "{text}");
    assert!(of("letters").contains("is a distribution group"));
    let text = of("nobodies");
    assert!(text.contains("the directory has no group \"nobodies\"") && text.contains("1 warning\n"), "{text}");
}

#[tokio::test]
async fn an_account_is_found_by_both_of_its_names() {
    let server = FakeServer::new(but(accounts));
    let directory = server.directory();
    assert_eq!(directory.account("orders-senders").await, Ok(Account::Group));
    assert_eq!(directory.account(r"corp\orders-senders").await, Ok(Account::Group));
    assert_eq!(directory.account(r"CORP\alice").await, Ok(Account::User(alice())));
    let elsewhere = Account::Elsewhere(vec![r"CORP\orders-senders".to_owned()]);
    assert_eq!(directory.account(r"OTHER\orders-senders").await, Ok(elsewhere));
    assert_eq!(directory.account(r"CORP\nobodies").await, Ok(Account::Nobody));
}

#[test]
fn check_online_tries_each_server() {
    let (first, second) = (counted(), counted());
    let setup = LdapInstallation::new(&first, PASSWORD);
    setup.0.edit(&format!("\"{}\"", first.uri()), &format!("\"{}\", \"{}\"", first.uri(), second.uri()));
    let good = |server: &FakeServer| format!("directory server {}: connected and logged in", server.uri());
    let bad = |server: &FakeServer| format!("mqbridge: warning: directory server {}: ", server.uri());
    let text = online(&setup);
    assert!(text.contains(&good(&first)) && text.contains(&good(&second)), "{text}");
    first.set_down(true);
    let text = online(&setup);
    assert!(text.contains(&bad(&first)) && text.contains(&good(&second)), "{text}");
    assert!(text.contains("2 queues") && !text.contains("is unavailable"), "{text}");
    second.set_down(true);
    let text = online(&setup);
    assert!(text.contains(&bad(&second)) && text.contains("mqbridge: the directory is unavailable"), "{text}");
}

/// Accounts are locked after a few wrong passwords, and all servers share the same passwords.
#[test]
fn registering_tries_a_refused_login_at_no_other_server() {
    let (first, second) = (counted(), counted());
    let setup = LdapInstallation::new(&first, "a wrong one");
    setup.0.edit(&format!("\"{}\"", first.uri()), &format!("\"{}\", \"{}\"", first.uri(), second.uri()));
    assert_eq!(setup.run(&["init"]).0, 0);
    let (code, text) = setup.run(&["directory", "register", "--apply"]);
    assert!(code == 1 && text.contains("invalidCredentials"), "{code}: {text}");
    assert_eq!((first.logins(), second.logins()), (1, 0));
}

#[test]
fn a_running_bridge_logs_each_domain_mismatch_once() {
    let server = counted();
    let setup = LdapInstallation::new(&server, PASSWORD);
    setup.route("orders", "queue = 'orders'\nignore_expiry = true\nguid = '11111111-2222-4333-8444-555555555555'");
    setup.route("nothing", "queue = 'nothing'\nignore_expiry = true");
    let running = setup.start();
    let address = running.address.to_string();
    let port = address.rsplit_once(':').unwrap().1.to_owned();
    running.wait_for_words("guid_differs", &["--id", &win01().to_string()]);
    let differs = running.wait_for_words("guid_differs", &["orders", &orders().to_string()]);
    assert_eq!((&differs["route"], &differs["level"]), (&"orders".into(), &"warn".into()), "{differs}");
    running.wait_for_words("queue_not_in_directory", &["nothing", "no directory access list"]);
    // A message to the domain's queue GUID is refused, and the log explains why without another LDAP search.
    let searches = server.searches();
    let send = |to: &str| {
        let body = ["send", "--host", "127.0.0.1", "--port", &port, "--to", to, "--body", "x"];
        let mut command = Command::new(env!("CARGO_BIN_EXE_mqbridge"));
        assert!(command.args(body).current_dir(setup.0.path()).output().unwrap().status.success());
    };
    send(&format!("PUBLIC={}", orders()));
    let words = [r"the directory lists it as WIN01\\orders: set guid", "in [from] of its route"];
    assert_eq!(running.wait_for_words("message_refused", &words[1..])["outcome"], "unknown-queue");
    let reason = running.wait_for_words("message_refused", &words[1..])["reason"].as_str().unwrap().to_owned();
    assert!(reason.contains(r"the directory lists it as WIN01\orders: set guid = "), "{reason}");
    let stranger = Guid::derived(Guid::NULL, "nobody's").to_string().to_uppercase();
    send(&format!("PUBLIC={stranger}"));
    let refused = running.wait_for_words("message_refused", &[&stranger]);
    assert!(!refused.to_string().contains("the directory lists"), "{refused}");
    assert_eq!(server.searches(), searches);
    // Further messages do not repeat the log lines.
    send(r"DIRECT=OS:WIN01\nothing");
    send(r"DIRECT=OS:WIN01\nothing");
    // A final refusal acts as a barrier: its log line follows all earlier ones.
    let last = Guid::derived(Guid::NULL, "the last one's").to_string().to_uppercase();
    send(&format!("PUBLIC={last}"));
    running.wait_for_words("message_refused", &[&last]);
    assert_eq!(
        (running.count("guid_differs"), running.count("queue_not_in_directory")),
        (2, 1),
        "{:#?}",
        running.log()
    );
}

#[test]
fn a_queue_deleted_from_the_domain_is_logged_again() {
    let server = counted();
    let setup = LdapInstallation::new(&server, PASSWORD);
    setup.route("orders", &format!("queue = 'orders'\nignore_expiry = true\nguid = '{}'", orders()));
    let running = setup.start();
    let address = running.address.to_string();
    let port = address.rsplit_once(':').unwrap().1.to_owned();
    running.wait_for_event("guid_differs");
    let mut number = 0;
    let mut asked = |is_there: bool, times: usize| {
        let gone = move |search: &SearchRequest| {
            (!is_there && search.is_about("mSMQQueue")).then(|| ScriptedResponse::Entries(Vec::new()))
        };
        server.say(but(gone));
        let reloaded = running.count("directory_reloaded");
        running.signal("HUP");
        running.wait_for_events("directory_reloaded", reloaded + 1);
        let body = ["send", "--host", "127.0.0.1", "--port", &port, "--to", r"DIRECT=OS:WIN01\orders", "--body", "x"];
        let mut command = Command::new(env!("CARGO_BIN_EXE_mqbridge"));
        // Once the queue object has existed, its access list is required.
        assert_eq!(command.args(body).current_dir(setup.0.path()).output().unwrap().status.success(), is_there);
        // The line is logged before the sender gets its reply, so this refusal's line follows it.
        number += 1;
        let last = Guid::derived(Guid::NULL, &format!("nobody's {number}")).to_string().to_uppercase();
        let body = ["send", "--host", "127.0.0.1", "--port", &port, "--to", &format!("PUBLIC={last}"), "--body", "x"];
        let mut command = Command::new(env!("CARGO_BIN_EXE_mqbridge"));
        command.args(body).current_dir(setup.0.path()).output().unwrap();
        running.wait_for_words("message_refused", &[&last]);
        assert_eq!(running.count("queue_not_in_directory"), times, "{:#?}", running.log());
    };
    asked(true, 0);
    asked(false, 1);
    asked(true, 1);
    asked(false, 2);
}

#[test]
fn status_reports_whether_the_domain_is_reachable() {
    let server = counted();
    server.set_down(true);
    let setup = LdapInstallation::new(&server, PASSWORD);
    let running = setup.start();
    running.wait_for_event("directory_unreachable");
    let object = || {
        let (code, text) = setup.run(&["status", "--json"]);
        assert_eq!(code, 0, "{text}");
        let status: serde_json::Value = serde_json::from_str(&text).unwrap();
        // Messages held for an unavailable directory do not mark the route as failed.
        assert_eq!(status["routes"][0]["state"], "waiting", "{text}");
        status["directory"].clone()
    };
    let down = object();
    assert_eq!((&down["kind"], &down["state"]), (&"ldap".into(), &"unreachable".into()), "{down}");
    assert!(down["reason"].as_str().unwrap().contains(&server.uri().to_string()), "{down}");
    assert!(down["unreachable_for_s"].is_u64() && down["cache"]["queues_by_path"]["lookups"].is_u64(), "{down}");
    let (_, text) = setup.run(&["status"]);
    assert!(text.contains("\ndirectory ldap: unreachable for ") && text.contains("stay with their senders"), "{text}");
    // The directory recovers.
    server.set_down(false);
    running.signal("HUP");
    running.wait_for_event("directory_reloaded");
    let port = running.address.port().to_string();
    let body = ["send", "--host", "127.0.0.1", "--port", &port, "--to", r"DIRECT=OS:WIN01\orders", "--body", "x"];
    let mut command = Command::new(env!("CARGO_BIN_EXE_mqbridge"));
    assert!(command.args(body).current_dir(setup.0.path()).output().unwrap().status.success());
    let up = object();
    assert_eq!((&up["state"], &up["reason"]), (&"reachable".into(), &serde_json::Value::Null), "{up}");
    assert_eq!(up["server"], server.uri().to_string());
    let (_, text) = setup.run(&["status"]);
    assert!(text.contains(&format!("directory ldap: reachable, {}; ", server.uri())), "{text}");
}

#[test]
fn a_refusal_by_the_domain_access_list_suggests_remedies_for_a_domain() {
    let server = counted();
    let setup = LdapInstallation::new(&server, PASSWORD);
    setup.route("orders", "queue = 'orders'\nignore_expiry = true");
    let running = setup.start();
    let port = running.address.port().to_string();
    let body = ["send", "--host", "127.0.0.1", "--port", &port, "--to", r"DIRECT=OS:WIN01\orders", "--body", "x"];
    let mut command = Command::new(env!("CARGO_BIN_EXE_mqbridge"));
    assert!(command.args(body).current_dir(setup.0.path()).output().unwrap().status.success());
    let refused = running.wait_for_words("message_refused", &["access-denied"]);
    let reason = refused["reason"].as_str().unwrap();
    assert!(reason.starts_with("the security descriptor of the queue's object in the directory: "), "{reason}");
}
