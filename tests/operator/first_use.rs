//! Commands take what a new user gives them, ask only for what they use, and say what is true.

use std::fs;
use std::path::Path;

use crate::harness::process::{NO_BROKER, mqbridge, return_route, route};
use crate::harness::setup::Setup;

/// Runs a command without environment variables. Returns its exit code and combined output.
fn run(setup: &Setup, words: &[&str]) -> (i32, String) {
    let output = mqbridge(words).arg("--config").arg(setup.config()).current_dir(setup.path()).env_clear().output();
    let output = output.unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

fn succeeds(setup: &Setup, words: &[&str]) -> String {
    let (code, said) = run(setup, words);
    assert_eq!(code, 0, "{words:?}: {said}");
    said
}

fn pulling(machine: &str) -> String {
    route(machine, "", "q", &format!("machine = '{machine}'"), "")
}

#[test]
fn the_prefixes_of_dotnet_change_nothing_in_files_and_flags() {
    let said = ["", "FormatName:", "FORMATNAME:", "formatname:", "msmq.formatname:"].map(|prefix| {
        let name = |machine: &str, queue: &str| format!(r"{prefix}DIRECT=OS:{machine}\private$\{queue}");
        let from = |machine, queue, text: String| text.replace(&format!(r"private$\{queue}"), &name(machine, queue));
        let response_queue = format!("response_queue = '{}'", name("bridge01", "replies"));
        let routes = [
            ("orders", &*from("bridge01", "orders", route("orders", "x", "k", "", ""))),
            ("replies", &route("replies", "", "{reply_to}", "", "")),
            ("pulled", &from("win01", "win01", pulling("win01"))),
            ("back", &return_route("back", &name("win02", "q"), "", &response_queue)),
        ];
        let setup = Setup::with_broker(NO_BROKER, "[machines.win01]\nuser = 'u'\npassword = 'p'", &routes);
        let list = [name("bridge01", "orders"), name("win02", "q")].join(",");
        let explained = succeeds(&setup, &["route", "explain", &list, "--response-queue", &name("win02", "q")]);
        let lines =
            (succeeds(&setup, &["check", "--verbose"]) + &explained).replace(setup.path().to_str().unwrap(), "");
        lines.lines().filter(|line| !line.contains("timestamp")).collect::<Vec<_>>().join("\n")
    });
    assert!(said[0].contains("reply-to: back"), "{}", said[0]);
    for other in &said[1..] {
        assert_eq!(*other, said[0]);
    }
    let name = r"FormatName:DIRECT=OS:win01\private$\q";
    let words = ["mqbridge", "send", "--to", name, "--response-queue", name, "--admin-queue", name];
    mqbridge::internals::commands::Cli::definition().try_get_matches_from(words).unwrap();
}

/// The default template ends with this table.
#[test]
fn a_key_among_the_addresses_gets_a_warning() {
    let said = succeeds(
        &Setup::with_broker(NO_BROKER, "[addresses]\nwin01 = 'a'\nlifetime = 'b'", &[]),
        &["check", "--verbose"],
    );
    let hint = "lifetime: is read as a name in [addresses]; if it is a key, move it to a new section [key_cache]";
    assert!(said.contains(hint) && said.matches("is read as a name").count() == 1, "{said}");
}

const LOGINS: &str = r#"
[machines.win01]
host = "127.0.0.1"
port = 1
user = "${WIN01_USER}"
password = "${WIN01_PASSWORD}"
[machines.win02]
host = "127.0.0.1"
port = 1
user = "u"
password = "${win02_password}"
[connectors.artemis]
type = "amqp10"
uris = ["${ARTEMIS_URI}"]
user = "u"
password = "${ARTEMIS_PASSWORD}"
[connectors.bus]
type = "amqp10"
connection_string = "${BUS}"
[connectors.azure]
type = "amqp10"
uris = ["amqps://127.0.0.1:1"]
entra.method = "client-secret"
"#;

fn with_logins(more: &str) -> Setup {
    let routes =
        [("orders", &*route("orders", "x", "k", "", "")), ("win01", &pulling("win01")), ("win02", &pulling("win02"))];
    let setup = Setup::with_broker("amqp://u:${RABBIT_PASSWORD}@127.0.0.1:1", &format!("{LOGINS}{more}"), &routes);
    fs::write(setup.path().join("directory.toml"), "").unwrap();
    setup
}

#[test]
fn a_command_runs_without_the_secrets_that_it_does_not_use() {
    let setup = with_logins("[directory]\nkind = 'file'");
    for words in [
        &["init"][..],
        &["id"],
        &["key", "show"],
        &["key", "new-cert"],
        &["key", "rotate"],
        &["key", "retire", "--former", "1"],
        &["route", "explain", r"private$\orders"],
        &["route", "explain", r"win01\private$\win01"],
        &["directory", "add-machine", "a0c5c6a0-3c1e-4b53-9f4e-2f3c0d6f1b7a", "--name", "win03"],
        &["directory", "check"],
        &["directory", "show"],
        &["store", "backup", "b.tar"],
        &["store", "verify"],
        &["store", "salvage"],
    ] {
        succeeds(&setup, words);
    }
    for words in [&["status"][..], &["queue", "list"], &["tap"], &["reload"]] {
        let (code, said) = run(&setup, words);
        assert!(code != 78 && !said.contains("variable"), "{words:?}: {said}");
    }
    for command in ["check", "run"] {
        let (code, said) = run(&setup, &[command]);
        let names = ["RABBIT_PASSWORD", "WIN01_PASSWORD", "ARTEMIS_URI", "BUS", "AZURE_CLIENT_SECRET"];
        assert!(code == 78 && names.iter().all(|name| said.contains(name)), "{said}");
    }
    let (code, said) = run(&setup, &["queue", "peek", "--remote", "win01"]);
    assert!(code == 78 && said.contains("WIN01_PASSWORD") && said.contains("2 errors"), "{said}");
}

#[test]
fn only_commands_that_ask_active_directory_need_its_password() {
    let ldap = "[directory]\nkind = 'ldap'\nuris = ['ldaps://127.0.0.1:1']\nbase_dn = 'DC=corp'\nbind_dn = 'u'\n\
                bind_password = '${LDAP_PASSWORD}'";
    let setup = with_logins(ldap);
    for words in [&["init"][..], &["id"], &["store", "backup", "b.tar"]] {
        succeeds(&setup, words);
    }
    for words in [&["route", "explain", "orders"][..], &["directory", "check"], &["directory", "verify"]] {
        let (code, said) = run(&setup, words);
        assert!(code == 78 && said.contains("LDAP_PASSWORD") && said.contains("1 error,"), "{words:?}: {said}");
    }
}

#[test]
fn the_file_of_an_unused_secret_is_not_opened_but_a_backup_is_never_without_it() {
    for (file, complaint) in [("missing", "cannot read"), ("${CREDENTIALS_DIRECTORY}/p", "CREDENTIALS_DIRECTORY")] {
        let setup = with_logins(&format!("[machines.win03]\nuser = 'u'\npassword_file = '{file}'"));
        for words in [&["init"][..], &["id"], &["route", "explain", r"private$\orders"]] {
            succeeds(&setup, words);
        }
        let (code, said) = run(&setup, &["store", "backup", "b.tar"]);
        assert!(code != 0 && said.contains(complaint), "{said}");
    }
}

#[test]
fn a_route_for_replies_is_explained_as_it_behaves() {
    let routes =
        [("replies", &*route("replies", "", "{reply_to}", "", "")), ("orders", &route("orders", "", "k", "", ""))];
    let setup = Setup::with_broker(NO_BROKER, "", &routes);
    let said = succeeds(&setup, &["route", "explain", r"private$\replies"]);
    for statement in [
        "{reply_to}: the reply-to of the request",
        "correlation-id: {correlation_id}  (the request's correlation-id, else its message-id)",
        "msmq-correlation-id: ",
        r"no remembered request that has a reply-to (on_failure.refused): it is moved to private$\replies;failed",
        r"no queue for it (on_failure.unroutable): it is moved to private$\replies;failed",
        r"later replies wait during 3 attempts; then it is moved to private$\replies;failed",
    ] {
        assert!(said.contains(statement), "{statement}: {said}");
    }
    assert!(!said.contains("retries") && !said.contains("others are refused"), "{said}");
    let said = succeeds(&setup, &["route", "explain", r"private$\orders"]);
    assert!(said.contains("permission is missing: the route retries") && !said.contains("request's"), "{said}");
}

/// A consumer of the user would share such a queue's messages with the bridge.
#[test]
fn a_template_reads_back_only_queues_that_are_named_for_that() {
    let mut echoes = 0;
    for template in fs::read_dir("config/examples").unwrap().map(|entry| entry.unwrap().path()) {
        let (mut filled, mut read) = (Vec::new(), Vec::new());
        for file in fs::read_dir(template.join("routes")).unwrap().map(|entry| entry.unwrap().path()) {
            let route: toml::Table = fs::read_to_string(&file).unwrap().parse().unwrap();
            let text = |table: &str, key: &str| Some(route[table].get(key)?.as_str()?.to_owned());
            match (text("from", "connector"), text("to", "exchange").as_deref()) {
                (Some(_), _) => read.extend(text("from", "queue")),
                (None, Some("")) => filled.extend(text("to", "routing_key")),
                (None, _) => filled.push(stem(&file)),
            }
        }
        for queue in read.iter().filter(|queue| filled.contains(queue)) {
            assert!(queue.starts_with("echo") || queue.starts_with("pilot"), "{}: {queue}", template.display());
            echoes += 1;
        }
    }
    assert!(echoes >= 3);
}

fn stem(file: &Path) -> String {
    file.file_stem().unwrap().to_str().unwrap().to_owned()
}

#[test]
fn a_damaged_store_is_reported_without_a_panic_message() {
    const PAGE: usize = 4096;
    const OTHER_GUID: &str = "a0c5c6a0-3c1e-4b53-9f4e-2f3c0d6f1b7a";
    let setup = Setup::with_broker(NO_BROKER, "", &[("orders", &route("orders", "x", "k", "", ""))]);
    assert!(setup.spawn().stop().success());
    let store = setup.path().join("state/store.redb");
    let intact = fs::read(&store).unwrap();
    let used = intact.chunks(PAGE).enumerate().skip(1).filter(|(_, page)| page.iter().any(|byte| *byte != 0));
    let mut panics = 0;
    for (page, _) in used {
        let mut damaged = intact.clone();
        damaged[page * PAGE..][..PAGE].fill(0);
        let on_damage = |words: &[&str]| {
            fs::write(&store, &damaged).unwrap();
            let (code, said) = run(&setup, words);
            assert!(!said.contains("panicked at") && !said.contains("BACKTRACE"), "page {page}, {words:?}: {said}");
            (code, said)
        };
        // `run` ends by itself only if the store can't be opened.
        let (_, said) = on_damage(&["init", "--id", OTHER_GUID]);
        if said.contains("the database engine panicked") {
            let (code, said) = on_damage(&["run"]);
            assert!(code != 0 && said.contains("mqbridge store salvage"), "{said}");
            panics += 1;
            for words in [&["route", "explain", "orders"][..], &["store", "verify"], &["store", "salvage"]] {
                on_damage(words);
            }
        } else if said.contains("adopted") {
            fs::write(&store, &intact).unwrap();
            succeeds(&setup, &["init", "--id", "c778ca24-7c5a-4060-80c0-aeee428d53ae"]);
        }
        if panics == 3 {
            break;
        }
    }
    assert!(panics > 0, "no damage made the engine panic");
}

/// The main file of version 0.5.0 puts the socket into a folder that only systemd creates.
#[test]
fn a_control_socket_without_its_folder_names_the_remedy() {
    let setup = Setup::with_broker(NO_BROKER, "", &[("in", &route("orders", "x", "k", "", ""))]);
    let text = fs::read_to_string(setup.config()).unwrap();
    fs::write(setup.config(), text.replace("admin.sock", "missing/admin.sock")).unwrap();
    let (code, said) = run(&setup, &["run"]);
    assert!(
        code != 0 && said.contains("its folder does not exist; create it, or remove the key admin.socket"),
        "{said}"
    );
}
