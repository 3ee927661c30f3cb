//! The commands for pulling routes, against remote read servers on loopback. No broker is reachable.

mod rehearsal;
mod reports;

use std::fs;
use std::os::unix::fs::PermissionsExt;

use serde_json::Value;
use test_support::queued_packet::QueueForm;
use test_support::remote_read::{CallKind, Dialect, Fault, LoginRefusal, Refusal, RemoteReadServer, Request, Rights};

use crate::harness::process::{BridgeProcess, NO_BROKER, mqbridge, until};
use crate::harness::setup::Setup;

const ACCOUNT: &str = r"CORP\mqbridge";
const ORDERS: &str = r"private$\orders";
const PULLED: &str = r"pull:win01\private$\orders";

fn windows(queues: &[&str]) -> RemoteReadServer {
    let server = RemoteReadServer::running();
    server.add_account(ACCOUNT, "s3cret");
    for queue in queues {
        server.create_queue(&format!("private$\\{queue}"));
    }
    server
}

struct Operator(Setup);

impl Operator {
    fn new() -> Self {
        Self(Setup::with_broker(NO_BROKER, "connect_timeout = '20s'", &[]))
    }

    /// Adds a machine, and for each queue a route of the same name.
    fn pull(self, machine: &str, server: &RemoteReadServer, password: &str, queues: &[&str]) -> Self {
        let port = server.mapper_port();
        let section = format!(
            "[machines.{machine}]\nhost = '127.0.0.1'\nmapper_port = {port}\nuser = '{ACCOUNT}'\npassword = '{password}'\n"
        );
        self.edit(|main| main + &section);
        fs::set_permissions(self.0.config(), fs::Permissions::from_mode(0o600)).unwrap();
        for queue in queues {
            self.route(queue, &format!("machine = '{machine}'\nqueue = 'private$\\{queue}'"));
        }
        self
    }

    fn edit(&self, change: impl FnOnce(String) -> String) {
        fs::write(self.0.config(), change(fs::read_to_string(self.0.config()).unwrap())).unwrap();
    }

    fn route(&self, name: &str, from: &str) {
        let text = format!("[from]\n{from}\n[to]\nconnector = 'rabbit'\nexchange = 'x'\n");
        fs::write(self.0.path().join(format!("routes/{name}.toml")), text).unwrap();
    }

    /// Returns the exit code, standard output and standard error.
    fn run(&self, arguments: &[&str]) -> (i32, String, String) {
        let mut command = mqbridge(arguments);
        let output = command.current_dir(self.0.path()).env("MQBRIDGE_CONFIG", self.0.config()).output().unwrap();
        let (out, err) = (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap());
        assert!(!out.contains("s3cret") && !err.contains("s3cret"), "{out}{err}");
        (output.status.code().unwrap(), out, err)
    }

    fn ok(&self, arguments: &[&str]) -> String {
        let (code, out, err) = self.run(arguments);
        assert_eq!(code, 0, "{arguments:?}: {out}{err}");
        out
    }

    fn json(&self, arguments: &[&str]) -> Value {
        serde_json::from_str(&self.ok(&[arguments, &["--json"]].concat())).unwrap()
    }

    /// Returns what `check --online` says about routes: the results, and the failures.
    fn check_online(&self) -> (String, String) {
        let (_, out, err) = self.run(&["check", "--online"]);
        let results = out.lines().filter(|line| line.starts_with("route ") && !line.contains("DIRECT="));
        let failures = err.lines().filter(|line| line.starts_with("mqbridge: route "));
        (results.collect::<Vec<_>>().join("\n"), failures.collect::<Vec<_>>().join("\n"))
    }

    fn wait_until_it_answers(&self) {
        until("the bridge answers", || self.run(&["queue", "list"]).0 == 0);
    }
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part}\n{text}");
    }
}

fn assert_only_peeked(server: &RemoteReadServer) {
    for call in server.calls() {
        let is_harmless = matches!(
            call.request,
            Request::Map
                | Request::Open { access: 0x20, share_mode: 0, .. }
                | Request::Peek { .. }
                | Request::Close
                | Request::CreateCursor
                | Request::PeekAtCursor { .. }
                | Request::CloseCursor { .. }
        );
        assert!(is_harmless, "{call:?}");
    }
    assert_eq!(server.violations(), [""; 0]);
}

#[test]
fn check_online_peeks_into_each_queue_and_names_what_is_wrong() {
    let server = windows(&["orders", "empty", "denied", "held"]);
    server.push(ORDERS, QueueForm::new(1, "a").build());
    server.set_rights(r"private$\denied", ACCOUNT, Rights::None);
    server.hold_exclusively(r"private$\held").unwrap();
    let operator = Operator::new().pull("win01", &server, "s3cret", &["denied", "empty", "held", "missing", "orders"]);
    let (results, failures) = operator.check_online();
    assert_has(
        &results,
        &[
            r"route orders: peeked into private$\orders on win01, where messages are waiting; the right Receive Message was not",
            r"route empty: peeked into private$\empty on win01, where no message is waiting",
            "route held: peeked into",
        ],
    );
    assert_has(&failures, &["route denied: ", r"rights of CORP\mqbridge", "route missing: ", "does not exist"]);
    assert_eq!((failures.lines().count(), server.remaining_count(ORDERS)), (2, 1));
    assert_only_peeked(&server);
}

#[test]
fn a_sharing_violation_is_no_failure_of_the_check() {
    let server = windows(&["orders"]);
    let operator = Operator::new().pull("win01", &server, "s3cret", &["orders"]);
    server.fail_next(CallKind::Open, Fault::Status(0xC00E_0009));
    let (results, failures) = operator.check_online();
    assert_has(&results, &["such as a running bridge", "Peek Message and Receive Message were not verified"]);
    assert_eq!(failures, "");
}

#[test]
fn check_online_accepts_every_form_of_an_empty_queue_and_decodes_what_it_peeks() {
    let server = windows(&["orders"]);
    let operator = Operator::new().pull("win01", &server, "s3cret", &["orders"]);
    for empty in [Refusal::Status(0xC00E_0088), Refusal::Fault(0xC00E_001D), Refusal::Fault(0xC00E_001B)] {
        server.set_dialect(Dialect { empty, ..Dialect::default() });
        assert_has(&operator.check_online().0, &["where no message is waiting"]);
    }
    server.push(ORDERS, QueueForm::new(1, "a").build().slice(..70));
    let (results, failures) = operator.check_online();
    assert_has(
        &failures,
        &["is unreadable (malformed packet: BaseHeader.PacketSize", "mqbridge route rehearse orders"],
    );
    assert_eq!(results, "");
}

#[test]
fn journals_sub_queues_and_dead_letters_can_be_peeked_and_rehearsed() {
    let server = windows(&["orders"]);
    let operator = Operator::new().pull("win01", &server, "s3cret", &["orders"]);
    for (queue, arguments) in [
        (r"private$\orders;journal", &["orders;journal"][..]),
        (r"private$\orders;poison", &[r"win01\private$\orders;poison"]),
        ("system$;deadletter", &["orders", "--queue", "system$;deadletter"]),
        ("system$;deadxact", &["orders", "--queue", r".\XactDeadletter$"]),
    ] {
        server.create_queue(queue);
        server.push(queue, QueueForm { label: queue.to_owned(), ..QueueForm::new(1, "a") }.build());
        let peeked = operator.json(&[&["queue", "peek", "--remote"], arguments].concat());
        let rehearsed = operator.json(&[&["route", "rehearse"], arguments].concat());
        assert_eq!([&peeked[0]["label"], &rehearsed["examples"][0]["label"]], [queue; 2]);
        assert_eq!(rehearsed["queue"], format!(r"win01\{queue}"));
    }
    let (code, _, err) = operator.run(&["route", "rehearse", "orders;a+b"]);
    assert!(code == 1 && err.contains("a+b"), "{err}");
    assert_only_peeked(&server);
}

#[test]
fn a_wrong_password_is_tried_once_for_all_machines_and_routes() {
    let servers = [windows(&["a", "b"]), windows(&["c", "d"]), windows(&["e"])];
    let operator = Operator::new().pull("win01", &servers[0], "wrong", &["a", "b"]);
    let operator =
        operator.pull("win02", &servers[1], "wrong", &["c", "d"]).pull("win03", &servers[2], "wrong", &["e"]);
    let (_, failures) = operator.check_online();
    assert_eq!(servers.iter().map(RemoteReadServer::failed_logins).sum::<u64>(), 1, "{failures}");
    assert_eq!((failures.matches("login refused").count(), failures.matches("could lock it").count()), (1, 4));
}

#[test]
fn an_unanswered_login_is_not_repeated() {
    for refusal in [LoginRefusal::Close, LoginRefusal::Silence] {
        let server = windows(&["a", "b"]);
        server.set_login_refusal(refusal);
        let operator = Operator::new().pull("win01", &server, "wrong", &["a", "b"]);
        if refusal == LoginRefusal::Silence {
            operator.edit(|main| main.replace("'20s'", "'1s'") + "call_timeout = '2s'\n");
        }
        let (_, failures) = operator.check_online();
        assert!(server.failed_logins() <= 1, "{failures}");
        assert_has(&failures, &["route b: skipped"]);
    }
}

#[test]
fn a_machine_that_is_down_does_not_keep_others_from_being_checked() {
    let (down, up) = (windows(&["a", "b"]), windows(&["orders"]));
    down.set_registered(false);
    let operator =
        Operator::new().pull("win01", &down, "s3cret", &["a", "b"]).pull("win02", &up, "s3cret", &["orders"]);
    let (results, failures) = operator.check_online();
    assert_has(&results, &["route orders: peeked into"]);
    assert_has(&failures, &["Message Queuing is not running", "route b: skipped, because machine win01 has failed"]);
}

#[test]
fn a_remote_peek_shows_and_saves_the_first_message_and_takes_nothing() {
    let server = windows(&["orders"]);
    let operator = Operator::new().pull("win01", &server, "s3cret", &["orders"]);
    let (code, out, err) = operator.run(&["queue", "peek", "--remote", "orders", "--save", "first.bin", "--json"]);
    assert_eq!((code, out.trim()), (0, "[]"));
    assert_has(&err, &[r"win01\private$\orders is empty", "nothing was saved"]);

    let packet = QueueForm::new(1, "<string>hello</string>").build();
    server.push(ORDERS, packet.clone());
    server.push(ORDERS, QueueForm::new(2, "b").build());
    let shown = operator.ok(&["queue", "peek", "--remote", "orders", "--body", "--save", "first.bin"]);
    assert_has(&shown, &["order 1", r"pulled from win01\private$\orders", "hello"]);
    let saved = operator.0.path().join("first.bin");
    assert!(fs::read(&saved).unwrap().ends_with(&packet));
    assert_eq!(fs::metadata(&saved).unwrap().permissions().mode() & 0o777, 0o600);
    assert_has(&operator.ok(&["decode", "first.bin"]), &["order 1"]);
    let rows = operator.json(&["queue", "peek", PULLED, "--remote"]);
    assert_eq!((rows.as_array().unwrap().len(), rows[0]["label"].as_str()), (1, Some("order 1")));

    for (arguments, code, why) in [
        (&["--remote", "orders", "--save", "first.bin"][..], 1, "already exists and is not replaced"),
        (&["--remote", "order"], 1, "is not a route with from.machine; did you mean \"orders\"?"),
        (&["--remote", "orders", "--limit", "2"], 2, "--limit"),
        (&["orders", "--save", "other.bin"], 2, "--remote"),
    ] {
        let (found, _, err) = operator.run(&[&["queue", "peek"], arguments].concat());
        assert!(found == code && err.contains(why), "{arguments:?}: {err}");
    }
    assert_eq!(server.remaining_count(ORDERS), 2);
    assert_only_peeked(&server);
}

#[test]
fn an_unreadable_message_is_shown_as_such_and_can_be_saved() {
    let server = windows(&["orders"]);
    server.push(ORDERS, &b"\x01\x02 not a packet"[..]);
    let operator = Operator::new().pull("win01", &server, "s3cret", &["orders"]);
    assert_has(&operator.ok(&["queue", "peek", "--remote", "orders", "--body", "--save", "m"]), &["cannot decode"]);
    assert!(fs::read(operator.0.path().join("m")).unwrap().ends_with(b"\x01\x02 not a packet"));
}

#[test]
fn route_explain_follows_a_message_through_the_queue_on_windows() {
    let server = windows(&[]);
    let operator = Operator::new().pull("win01", &server, "s3cret", &["orders"]);
    for name in [r"win01\private$\orders", r"DIRECT=OS:WIN01.corp.example\private$\Orders", PULLED] {
        let shown = operator.ok(&["route", "explain", name, "--label", "invoice"]);
        assert_has(
            &shown,
            &["a route pulls from it", "msmq-label: invoice", r"msmq-pulled-from: win01\private$\orders"],
        );
        assert!(!shown.contains("NACK") && !shown.contains("sender is notified"), "{shown}");
    }
    let (code, shown, _) = operator.run(&["route", "explain", ORDERS]);
    assert_eq!(code, 1);
    assert_has(&shown, &[r"note: route orders pulls from win01\private$\orders, and accepts nothing from senders"]);
    operator.route("orders", "machine = 'win01'\nqueue = 'orders'\nsenders = ['S-1-5-21-1-2-3-1104']");
    assert_has(&operator.run(&["route", "explain", r"win01\orders"]).1, &["accepted and then fails"]);
    assert_eq!(server.connections(), 0);
}

#[test]
fn no_name_leads_a_sender_to_a_pulling_route() {
    let server = windows(&["orders"]);
    let operator = Operator::new().pull("win01", &server, "s3cret", &["orders"]);
    operator.route("public", "machine = 'win01'\nqueue = 'public'");
    let bridge = operator.0.spawn();
    operator.wait_until_it_answers();
    let status = operator.json(&["status"]);
    let guid = status["queue_manager"]["guid"].as_str().unwrap();
    let public = msmq::wire::Guid::derived(guid.parse().unwrap(), "public");
    let direct = [ORDERS, "public", PULLED, r"pull:win01\private$\order"].map(|it| format!("DIRECT=OS:bridge01\\{it}"));
    let numbers = (0x100..0x108).map(|number| format!("PRIVATE={guid}\\{number:08X}"));
    let others = [format!("PUBLIC={public}"), r"DIRECT=OS:win01\private$\orders".to_owned()];
    let names: Vec<_> = direct.into_iter().chain(numbers).chain(others).collect();
    let port = bridge.address.port().to_string();
    for name in &names {
        operator.ok(&["send", "--to", name, "--host", "127.0.0.1", "--port", &port, "--body", "b"]);
    }
    until("all are refused", || operator.json(&["status"])["rejected_without_route"] == names.len());
    assert!(!bridge.log().iter().any(|line| line.to_string().contains("did you mean")));
    for route in operator.json(&["status"])["routes"].as_array().unwrap() {
        assert_eq!((&route["received_messages"], &route["format_names"]), (&0.into(), &Value::Array(Vec::new())));
    }
}

#[test]
fn a_bridge_without_a_port_reloads_its_machines_and_keeps_the_queues_of_removed_routes() {
    let server = windows(&["orders"]);
    server.push(ORDERS, QueueForm::new(1, "a").build());
    let operator = Operator::new().pull("win01", &server, "s3cret", &["orders"]);
    operator.edit(|main| main.replace("[\"127.0.0.1:0\"]", "[]"));
    operator.ok(&["queue", "peek", "--remote", "orders", "--save", "first.bin"]);
    server.stop();
    let bridge = BridgeProcess::spawn(mqbridge(&["run", "--config", operator.0.config().to_str().unwrap()]));
    operator.wait_until_it_answers();
    assert_has(&operator.ok(&["status"]), &["not listening", PULLED.trim_start_matches("pull:")]);

    operator.ok(&["queue", "import", "Orders;later", "first.bin"]);
    let later = format!("{PULLED};later");
    let label_in = |queue: &str| operator.json(&["queue", "peek", queue])[0]["label"].clone();
    assert_eq!([label_in("orders;later"), label_in(&later.to_uppercase())], ["order 1", "order 1"]);
    assert_has(&operator.run(&["queue", "peek", r"win01\private$\orders"]).2, &["queue peek --remote orders"]);

    operator.edit(|main| main.replace("s3cret", "s3cret2"));
    operator.ok(&["reload"]);
    assert_eq!(bridge.wait_for_event("config_reloaded")["changed"], 1);
    fs::remove_file(operator.0.path().join("routes/orders.toml")).unwrap();
    operator.ok(&["reload"]);
    assert_eq!(label_in(&later), "order 1");
    assert!(bridge.count("listening") == 0 && !bridge.log().iter().any(|line| line.to_string().contains("s3cret")));
    assert!(bridge.stop().success());
}
