//! `[machines.NAME]` and routes with `from.machine`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use mqbridge::internals::config::{Accepts, Config, Problems};

use super::{ConfigFiles, MAIN, NOTHING, ROUTE, main_with};

const LOGIN: &str = "user = 'CORP\\mqbridge'\npassword = '${PASSWORD}'";
const ORDERS: &str = "queue = 'private$\\orders'";

/// A route whose `from` begins in line 3.
fn route(machine: &str, from: &str) -> String {
    format!("[from]\nmachine = '{machine}'\n{from}\n[to]\nconnector = 'rabbit'\nexchange = 'orders'\n")
}

/// The section `win01`, whose keys begin in line 8, and one route.
fn files(section: &str, from: &str) -> ConfigFiles {
    ConfigFiles::new(&format!("{MAIN}[machines.win01]\n{section}\n")).with("routes/orders.toml", &route("win01", from))
}

fn load(files: &ConfigFiles) -> Result<Config, Problems> {
    mqbridge::internals::config::load(&files.dir.path().join("mqbridge.toml"), |_| Some("s3cret".to_owned()))
}

/// Returns the problems of the configuration and of the files that it names.
fn problems(files: &ConfigFiles) -> Vec<String> {
    let prefix = format!("{}/", files.dir.path().display());
    let problems = load(files).map_or_else(|problems| problems, |settings| settings.inspect());
    problems.iter().map(|problem| problem.to_string().replace(&prefix, "")).collect()
}

fn summary(files: &ConfigFiles) -> String {
    assert_eq!(problems(files), NOTHING);
    load(files).unwrap().summary().to_string()
}

#[track_caller]
fn assert_one(files: &ConfigFiles, expected: &str) {
    let found = problems(files);
    assert!(matches!(&found[..], [only] if only.contains(expected)), "{expected}\n{found:#?}");
    assert!(!found[0].contains("s3cret"), "{found:?}");
}

fn with_secret(files: ConfigFiles, content: &[u8], mode: u32) -> ConfigFiles {
    let path = files.dir.path().join("secret");
    fs::write(&path, content).unwrap();
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    files
}

#[test]
fn the_summary_shows_the_defaults_and_no_secret() {
    let files = files(LOGIN, ORDERS);
    let shown = summary(&files);
    for line in [
        "machine win01: win01, endpoint mapper on port 135, as CORP\\mqbridge with NTLM, call timeout 30s\n",
        "route orders: pulls DIRECT=OS:win01\\private$\\orders from machine win01\n",
        "  reads the queue as its only reader; locks at most 32 at once\n",
        "then messages stay on Windows",
    ] {
        assert!(shown.contains(line), "{line}\n{shown}");
    }
    let settings = load(&files).unwrap();
    assert!(!shown.contains("note:") && !format!("{shown}{settings:?}").contains("s3cret"), "{shown}");
    assert_eq!((settings.routes[0].from.accepts, settings.routes[0].from.in_directory), (Accepts::Both, false));
}

#[test]
fn every_key_has_its_effect() {
    let section = format!("{LOGIN}\nhost = 'a.example'\nport = 2105\ncall_timeout = '1m'");
    let shown = summary(&files(&section, &format!("{ORDERS}\nexclusive = false\nprefetch = 256")));
    assert!(shown.contains("a.example, port 2105, as CORP\\mqbridge with NTLM, call timeout 1m"), "{shown}");
    assert!(shown.contains("beside other readers, so without order; locks at most 256"), "{shown}");
    assert!(summary(&files(&format!("{LOGIN}\nmapper_port = 1135"), ORDERS)).contains("mapper on port 1135"));
}

#[test]
fn a_queue_is_opened_under_the_name_that_windows_knows() {
    for (host, queue, opened) in [
        ("win01", "orders", r"OS:win01\orders"),
        ("win01", r".\Private$\Orders", r"OS:win01\private$\Orders"),
        ("win01", r"private$\journal$", r"OS:win01\private$\journal$"),
        ("win01.corp.example.", r"WIN01\private$\q", r"OS:win01.corp.example\private$\q"),
        ("win01", r"DIRECT=OS:.\private$\q", r"OS:win01\private$\q"),
        ("win01", r"localhost\q", r"OS:win01\q"),
        ("win01", r"private$\q;Journal", r"OS:win01\private$\q;JOURNAL"),
        ("win01", r"win01\q;poison", r"OS:win01\q;poison"),
        ("win01", "system$;deadletter", r"OS:win01\system$;DEADLETTER"),
        ("10.1.2.9", r"DIRECT=OS:till7\SYSTEM$;DEADXACT", r"OS:till7\system$;DEADXACT"),
        ("win01", r".\private$\q\Journal$", r"OS:win01\private$\q;JOURNAL"),
        ("win01", r"win01\Journal$", r"OS:win01\system$;JOURNAL"),
        ("win01", r".\XactDeadletter$", r"OS:win01\system$;DEADXACT"),
        ("win01", "Deadletter$", r"OS:win01\system$;DEADLETTER"),
        ("10.1.2.9", r"private$\q", r"TCP:10.1.2.9\private$\q"),
        ("10.1.2.9", r"DIRECT=OS:till7\q", r"OS:till7\q"),
        ("alias.example", r"DIRECT=OS:win01.corp.example\q", r"OS:win01.corp.example\q"),
        ("win01", r"direct=tcp:10.1.2.9\q", r"TCP:10.1.2.9\q"),
        ("[fd00::9]", r"DIRECT=OS:win01\q", r"OS:win01\q"),
    ] {
        let shown = summary(&files(&format!("{LOGIN}\nhost = '{host}'"), &format!("queue = '{queue}'")));
        assert!(shown.contains(&format!("pulls DIRECT={opened} from")), "{host} {queue}\n{shown}");
    }
}

#[test]
fn mistakes_in_the_queue_name_are_explained() {
    for (queue, expected) in [
        (r#""private$\orders""#, "write 'private$\\orders' or 'CORP\\alice' in single quotes"),
        (r#""private$\test""#, "write the name in single quotes: 'private$\\test'"),
        (r"'FormatName:win01\private$\q'", "write 'win01\\private$\\q'"),
        (r"'private$\\q'", "did you mean 'private$\\q'?"),
        (r"'win02\private$\q'", "is a queue of \"win02\", but from.machine is \"win01\""),
        (r"'DIRECT=OS:win02\q'", "is a queue of \"win02\""),
        (r"'DIRECT=TCP:win01\q'", "DIRECT=TCP: with an IP address"),
        (r"'DIRECT=HTTP://win01/msmq/q'", "write DIRECT=OS:"),
        ("'PUBLIC=a0c5c6a0-3c1e-4b53-9f4e-2f3c0d6f1b7a'", "write the queue's name, such as"),
        (r"'private\q'", "'private$\\q'"),
        (r"'private$\a+b;journal'", "can't contain a backslash, semicolon, plus"),
        (r"'private$\q;deadletter'", "q;deadletter"),
        (r"'win02\Deadletter$'", "is a queue of \"win02\""),
        ("'q@win01'", "warning: from.queue: \"q@win01\" is treated as a public queue"),
        (&format!("'{}'", "q".repeat(125)), "more than 124 characters"),
    ] {
        assert_one(&files(LOGIN, &format!("queue = {queue}")), expected);
    }
    assert_one(&files(LOGIN, ""), "from.queue: is missing; write the queue on that machine");
    assert_one(&files(&format!("{LOGIN}\nhost = 'fd00::9'"), ORDERS), "warning: from.queue: Windows may not accept");
}

#[test]
fn keys_that_do_not_fit_a_pulling_route_are_reported() {
    for (line, expected) in [
        ("transactional = true", "orders.toml:4: from.transactional: the queue on Windows decides this"),
        ("privacy = 'required'", "orders.toml:4: from.privacy: "),
        ("private_id = 10", "orders.toml:4: from.private_id: "),
        ("guid = 'a0c5c6a0-3c1e-4b53-9f4e-2f3c0d6f1b7a'", "orders.toml:4: from.guid: "),
        ("in_directory = false", "orders.toml:4: from.in_directory: "),
        ("on_quota = 'hold'", "orders.toml:4: from.on_quota: "),
        ("[security]\nmode = 'transparent'", "orders.toml:5: security.mode: a pulling route can't be transparent"),
        ("ciphers = ['rc4']", "orders.toml:4: warning: from.ciphers: has no effect"),
        ("prefetch = 0", "0 is not in the range 1 to 256"),
        ("prefetch = 257", "257 is not in the range 1 to 256"),
        ("exlusive = false", "did you mean \"exclusive\"?"),
    ] {
        assert_one(&files(LOGIN, &format!("{ORDERS}\n{line}")), expected);
    }
    for line in ["exclusive = true", "prefetch = 1"] {
        assert_one(&ConfigFiles::new(MAIN).with("routes/r.toml", &super::route_from(line)), "add from.machine");
    }
}

#[test]
fn mistakes_in_a_machine_section_are_explained() {
    let with_user = |user: &str| format!("password = '${{PASSWORD}}'\nuser = {user}");
    let with = |line: &str| format!("{LOGIN}\n{line}");
    for (section, expected) in [
        (with_user(r#""CORP\mqbridge""#), "'CORP\\alice' in single quotes"),
        (with_user(r#""CORP\bridge""#), "write the name in single quotes: 'CORP\\bridge'"),
        (with_user(r"'CORP\\mqbridge'"), "one backslash; write 'CORP\\mqbridge'"),
        (with_user("'CORP/mqbridge'"), "one backslash; write 'CORP\\mqbridge'"),
        (with_user(r"'.\mqbridge'"), "computer name in place of the dot"),
        (with_user("'mqbridge:s3cret'"), "machines.win01.user: is not the name of an account"),
        (with_user(r"'CORP\'"), "is not the name of an account"),
        (with_user(&format!("'{}'", "u".repeat(257))), "has more than 256 characters"),
        ("password = '${PASSWORD}'".to_owned(), "mqbridge.toml:7: machines.win01.user: is missing"),
        ("user = 'u'".to_owned(), "machines.win01.password_file: is missing"),
        ("user = 'u'\npassword = \"${PASSWORD}\\n\"".to_owned(), "has a line break"),
        ("user = 'u'\npassword = 's3cret'".to_owned(), "mqbridge.toml:9: warning: all users can read this password"),
        (with("password_file = 'p'"), "machines.win01.password: conflicts with password_file"),
        (with("keytab = 'k'"), "machines.win01.keytab: belongs to login = \"kerberos\""),
        (with("login = 'NTLM'"), "did you mean \"ntlm\"?"),
        ("login = 'none'".to_owned(), "warning: machines.win01.login: messages cross the network unencrypted"),
        (with("host = 'win01:2103'"), "write host = \"win01\" and port = 2103"),
        (with("host = '10.1.2.9:1801'"), "write host = \"10.1.2.9\", and the bridge asks"),
        (with(r"host = '\\win01'"), "is neither a host name nor an IP address"),
        (with(&format!("host = '{}'", "h".repeat(254))), "is neither a host name nor an IP address"),
        (with("port = 1801"), "warning: machines.win01.port: 1801 is the port of MSMQ's senders"),
        (with("port = 2103\nmapper_port = 136"), "warning: machines.win01.mapper_port: has no effect"),
        (with("pasword_file = 'p'"), "did you mean \"password_file\"?"),
    ] {
        let files = files(&section, ORDERS);
        fs::set_permissions(files.dir.path().join("mqbridge.toml"), Permissions::from_mode(0o644)).unwrap();
        assert_one(&files, expected);
    }
    for (section, expected) in [
        (with("login = 'none'"), "machines.win01.user: has no effect with login = \"none\""),
        (with("login = 'kerberos'"), "machines.win01.password: belongs to login = \"ntlm\""),
        (with("login = 'kerberos'"), "machines.win01.keytab: is missing"),
    ] {
        let found = problems(&files(&section, ORDERS)).join("\n");
        assert!(found.contains(expected), "{expected}\n{found}");
    }
}

#[test]
fn routes_and_sections_are_matched_by_name() {
    let named = |header: &str, machine: &str| {
        ConfigFiles::new(&format!("{MAIN}[machines.{header}]\n{LOGIN}\n"))
            .with("routes/r.toml", &route(machine, ORDERS))
    };
    assert!(summary(&named("WIN01", "win01")).contains("from machine WIN01"));
    assert!(summary(&named("'win01.corp.example'", "win01.corp.example")).contains("OS:win01.corp.example\\"));
    assert_one(&named("win01.corp.example", "win01.corp.example"), "write [machines.\"win01.corp.example\"]");
    assert_one(&named("10.1.2.9", "10.1.2.9"), "write [machines.\"10.1.2.9\"]");
    assert_one(&named("'a;b'", "a;b"), "can't be the name of a machine");
    assert_one(&named(&"m".repeat(65), &"m".repeat(65)), "at most 64 ASCII letters");
    assert_one(&named("17", "17"), "machines.17.host: is missing");
    assert_one(
        &named("win01", "win1"),
        "r.toml:2: from.machine: there is no machine \"win1\"; did you mean \"win01\"?",
    );
    assert_one(&named("win01", "win01.corp.example"), "did you mean \"win01\"?");
    assert_one(&ConfigFiles::new(MAIN).with("routes/r.toml", &route("win01", ORDERS)), "add a section [machines.NAME]");
    assert_one(
        &files(&format!("{LOGIN}\n[machines.win02]\n{LOGIN}"), ORDERS),
        ":10: warning: machines.win02: no route",
    );
    let twice = problems(&files(&format!("{LOGIN}\n[machines.WIN01]\n{LOGIN}"), ORDERS)).join("\n");
    assert!(twice.contains("differs only in case"), "{twice}");
}

#[test]
fn a_queue_has_one_pulling_route() {
    let two = |first: &str, second: &str| {
        files(&format!("{LOGIN}\n{first}\n[machines.other]\n{LOGIN}\n{second}"), ORDERS)
            .with("routes/second.toml", &route("other", "queue = 'PRIVATE$\\Orders'"))
    };
    for second in ["host = 'WIN01'", "host = 'win01.corp.example'", "host = 'win01'\nport = 2103"] {
        assert_one(&two("", second), "is also the queue of route \"orders\"");
    }
    assert_one(&files(LOGIN, ORDERS).with("routes/second.toml", &route("win01", ORDERS)), "second.toml:3: from.queue");
    for (first, second) in [
        ("", ""),
        ("host = 'pos.a.example'", "host = 'pos.b.example'"),
        ("host = '10.1.2.8'", "host = '10.1.2.9'"),
        ("host = 'gate'\nport = 4001", "host = 'gate'\nport = 4002"),
    ] {
        assert_eq!(problems(&two(first, second)), NOTHING);
    }
    assert_eq!(problems(&files(LOGIN, ORDERS).with("routes/listening.toml", ROUTE)), NOTHING);
}

#[test]
fn a_password_file_is_checked_before_it_can_lock_the_account() {
    let with = |content: &[u8], mode| with_secret(files("user = 'u'\npassword_file = 'secret'", ORDERS), content, mode);
    for content in [&b"s3cret"[..], b"\xEF\xBB\xBFs3cret\r\n", b"\xFF\xFEs\0\r\0\n\0"] {
        assert_eq!(problems(&with(content, 0o600)), NOTHING);
    }
    assert_one(&with(b"s3cret", 0o644), "machines.win01.password_file: secret holds a secret and has mode 0644");
    assert_one(&with(b"\r\n", 0o600), "secret is empty");
    assert_one(&with(b"s3cret\r\n\r\n", 0o600), "secret has more than one line");
    assert_one(&with(b"s3cret \r\n", 0o600), "warning: machines.win01.password_file: the password in secret begins");
}

#[test]
fn kerberos_needs_a_keytab_and_a_host_name() {
    const KEYTAB: &[u8] = &[5, 2];
    let with = |keys: &str, content, mode| {
        with_secret(files(&format!("login = 'kerberos'\nkeytab = 'secret'\n{keys}"), ORDERS), content, mode)
    };
    for user in [r"CORP\mqbridge", "mqbridge@CORP.EXAMPLE", "mqbridge/bridge01@CORP.EXAMPLE"] {
        let shown = summary(&with(&format!("user = '{user}'"), KEYTAB, 0o600));
        assert!(shown.contains(&format!("as {user} with Kerberos and the keys in ")), "{shown}");
    }
    assert_one(&with("user = 'u'", KEYTAB, 0o644), "machines.win01.keytab: secret holds a secret and has mode 0644");
    assert_one(&with("user = 'u'", b"s3cret", 0o600), "secret is not a keytab");
    assert_one(&with("user = 'u'\nhost = '10.1.2.9'", KEYTAB, 0o600), "warning: machines.win01.host: Kerberos finds");
}

#[test]
fn only_a_bridge_whose_routes_all_pull_may_do_without_listening() {
    let main = format!("{}[machines.win01]\n{LOGIN}\n", main_with("listen = []"));
    let files = ConfigFiles::new(&main).with("routes/orders.toml", &route("win01", ORDERS));
    assert!(summary(&files).contains("  accepts no connections from senders\n  answers no pings\n"));
    let files = files.with("routes/other.toml", ROUTE);
    assert_one(&files, "mqbridge.toml:4: queue_manager.listen: the list is empty");
    let to_msmq = "[from]\nconnector = 'rabbit'\nqueue = 'q'\n[to]\nqueue = 'DIRECT=OS:win01\\q'\n";
    assert_one(&files.with("routes/other.toml", to_msmq), "queue_manager.listen: the list is empty");
}

#[test]
fn a_response_queue_that_leads_to_another_virtual_host_is_a_warning() {
    let with = |virtual_host: &str, machine: &str, response_queue: &str| {
        let other =
            format!("[connectors.other]\ntype = 'amqp091'\nuris = ['amqp://guest:guest@127.0.0.1/{virtual_host}']");
        let to = "[to]\nconnector = 'other'\nexchange = ''\nrouting_key = '{reply_to}'";
        let calls = "[from]\nconnector = 'rabbit'\nqueue = 'calls'\n[to]\nqueue = 'DIRECT=OS:win01\\q'";
        ConfigFiles::new(&format!("{MAIN}{other}\n[machines.win01]\n{LOGIN}\n"))
            .with("routes/replies.toml", &format!("[from]\n{machine}\nqueue = 'private$\\replies'\n{to}"))
            .with("routes/calls.toml", &format!("{calls}\nresponse_queue = '{response_queue}'"))
    };
    for (machine, queue) in [("", r"private$\replies"), ("machine = 'win01'", r"win01\private$\replies")] {
        let warnings = |virtual_host| {
            let warnings = load(&with(virtual_host, machine, queue)).unwrap().warnings.clone();
            warnings
                .iter()
                .map(ToString::to_string)
                .filter(|text| text.contains("to.response_queue"))
                .collect::<Vec<_>>()
        };
        assert!(
            matches!(&warnings("sales")[..], [only] if only.contains("calls.toml") && only.contains("virtual host"))
        );
        assert_eq!(warnings("%2f"), NOTHING);
    }
}

#[test]
fn a_pulled_queue_can_be_a_response_queue() {
    let with = |name: &str| {
        let calls = format!(
            "[from]\nconnector = 'rabbit'\nqueue = 'calls'\n[to]\nqueue = 'DIRECT=OS:win01\\q'\nresponse_queue = '{name}'\n"
        );
        files(&format!("{LOGIN}\nhost = '10.1.2.9'"), ORDERS).with("routes/calls.toml", &calls)
    };
    for (written, sent) in [
        (r"win01\private$\orders", r"DIRECT=TCP:10.1.2.9\private$\orders"),
        (r"DIRECT=OS:win01\private$\Orders", r"DIRECT=OS:win01\private$\Orders"),
    ] {
        let shown = summary(&with(written));
        assert!(shown.contains(&format!("expects replies in {sent}")), "{shown}");
    }
    for name in [r"win01\private$\other", r"DIRECT=OS:win02\private$\orders"] {
        assert_one(&with(name), "is neither a queue of this bridge nor one that a route pulls from");
    }
    assert_one(&with(r"win01\private$\orders;journal"), "to.response_queue");
    // A tunnel ends at an address that also means the bridge.
    let calls = "[from]\nconnector = 'rabbit'\nqueue = 'calls'\n[to]\nqueue = 'DIRECT=OS:win01\\q'\n\
                 response_queue = 'win01\\private$\\orders'";
    let tunnel = files(&format!("{LOGIN}\nhost = '127.0.0.1'"), ORDERS).with("routes/calls.toml", calls);
    assert!(summary(&tunnel).contains(r"expects replies in DIRECT=TCP:127.0.0.1\private$\orders"));
}
