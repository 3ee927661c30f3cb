//! Output of the commands that query Active Directory.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Output};

use test_support::json_docs;

use super::fake_domain::{BASE, BIND_DN, PASSWORD, but, domain, pki, search_of_domain};
use super::server::{FakeServer, ScriptedResponse};
use crate::harness::process::{BridgeProcess, NO_BROKER, mqbridge};
use crate::harness::setup::{Builder, Setup};

/// A bridge's folder whose directory is a fake LDAP server.
pub(crate) struct LdapInstallation(pub(crate) Setup);

impl LdapInstallation {
    pub(crate) fn new(server: &FakeServer, password: &str) -> Self {
        let directory = format!(
            "[directory]\nkind = \"ldap\"\nuris = [\"{}\"]\nbase_dn = \"{BASE}\"\nbind_dn = \"{BIND_DN}\"\n\
             bind_password_file = \"password\"\ntls.ca_file = \"{}\"\nconnect_timeout = \"30s\"\ntimeout = \"30s\"",
            server.uri(),
            pki().path("root").display()
        );
        let setup = Builder::new()
            .name("WIN01")
            .table(&directory)
            .connector("rabbit", &[NO_BROKER])
            .route("orders", "[from]\nqueue = 'orders'\n[to]\nconnector = \"rabbit\"\nexchange = \"orders\"\n")
            .file("password", password)
            .build();
        fs::set_permissions(setup.path().join("password"), fs::Permissions::from_mode(0o600)).unwrap();
        Self(setup)
    }

    pub(crate) fn start(&self) -> BridgeProcess {
        self.0.edit("state_dir", "listen = [\"127.0.0.1:0\"]\nping = []\nstate_dir");
        self.0.append("[log]\nformat = \"json\"\n");
        let mut command = mqbridge(&["run", "--config", "mqbridge.toml"]);
        command.current_dir(self.0.path());
        BridgeProcess::follow(command)
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        self.0.write(name, text);
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> (i32, String) {
        let (code, out, err) = self.run_apart(arguments);
        (code, out + &err)
    }

    /// Like `run`, but returns stdout and stderr separately.
    fn run_apart(&self, arguments: &[&str]) -> (i32, String, String) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_mqbridge"));
        let Output { status, stdout, stderr } =
            command.args(arguments).args(["--config", "mqbridge.toml"]).current_dir(self.0.path()).output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        (status.code().unwrap(), text(stdout), text(stderr))
    }
}

/// Returns a server for the healthy domain that also answers the searches that count objects.
pub(crate) fn counted() -> FakeServer {
    FakeServer::new(but(|search| {
        if search.base == BASE && search.wants("objectClass") {
            return Some(ScriptedResponse::Entries(vec![super::ber::entry(BASE, &[])]));
        }
        let entry = || super::ber::entry("CN=x,DC=corp,DC=example", &[]);
        search.wants("1.1").then(|| ScriptedResponse::Entries(vec![entry(), entry()]))
    }))
}

#[test]
fn check_and_show_report_the_directory_contents() {
    let server = counted();
    let setup = LdapInstallation::new(&server, PASSWORD);
    let (code, text) = setup.run(&["directory", "check"]);
    let line = format!("{BASE} at {}: 2 users with certificates, 2 machines, 2 queues\n", server.uri());
    assert_eq!((code, text), (0, line.clone()));
    let (code, text) = setup.run(&["directory", "show"]);
    assert_eq!(code, 0, "{text}");
    assert!(text.starts_with(&line) && text.contains("machine WIN01 c778ca24-7c5a-4060-80c0-aeee428d53ae"), "{text}");
    assert!(text.contains(r"queue WIN01\orders") && text.contains("aes 2048 bits"), "{text}");
    assert!(text.contains("  may send: S-1-5-21-1-2-3-1201 (CORP\\orders-senders)\n"), "{text}");
    let (code, text) = setup.run(&["directory", "show", "--json"]);
    let json: serde_json::Value = serde_json::from_str(&text).unwrap();
    assert_eq!((code, &json["machine"]["name"], &json["queues"]), (0, &"WIN01".into(), &2.into()));
    let (code, text) = setup.run(&["check", "--verbose"]);
    assert_eq!(code, 0, "{text}");
    assert!(text.contains(&format!("knows users and machines from {BASE} at {}", server.uri())), "{text}");
    let (code, text) = setup.run(&["directory", "add-cert", "S-1-5-21-1-2-3-4", "x.der"]);
    assert!(code == 78 && text.contains("kind = \"ldap\""), "{text}");
}

/// Covers the commands that query Active Directory.
#[test]
fn json_output_matches_the_manual() {
    let server = counted();
    let setup = LdapInstallation::new(&server, PASSWORD);
    let json = |arguments: &[&str], expected: i32| -> serde_json::Value {
        let (code, out, err) = setup.run_apart(&[arguments, &["--json"]].concat());
        assert_eq!(code, expected, "{arguments:?}: {err}");
        serde_json::from_str(&out).unwrap_or_else(|error| panic!("{arguments:?}: {error}: {out}"))
    };
    json_docs::compare("directory check", "Active Directory", &json(&["directory", "check"], 0));
    json_docs::compare("directory show", "Active Directory", &json(&["directory", "show"], 0));
    // Registration fails because the object belongs to another queue manager.
    assert_eq!(setup.run(&["init"]).0, 0);
    let registered = json(&["directory", "register", "--apply"], 1);
    json_docs::compare("directory register", "", &registered);
    assert_eq!(registered["done"], false);
    let verified = json(&["directory", "verify"], 1);
    json_docs::compare("directory verify", "", &verified);
    assert_eq!(verified["good"], false);
    assert!(verified["findings"].as_array().unwrap().iter().any(|finding| finding["good"] == false), "{verified}");
}

#[test]
fn check_reports_why_the_directory_is_unusable() {
    let server = counted();
    let setup = LdapInstallation::new(&server, "wrong");
    let (code, text) = setup.run(&["directory", "check"]);
    assert!(code == 1 && text.contains("wrong name or password") && text.contains(&server.uri().to_string()), "{text}");
    setup.write("password", "");
    let (code, text) = setup.run(&["check", "--verbose"]);
    assert!(code == 78 && text.contains("directory.bind_password_file") && text.contains("is empty"), "{text}");
    // The base DN does not exist on the server.
    server.say(but(|search| {
        if search.base == BASE {
            Some(ScriptedResponse::Ends(Vec::new(), 32, None))
        } else {
            Some(ScriptedResponse::Entries(search_of_domain(search)))
        }
    }));
    setup.write("password", PASSWORD);
    let (code, text) = setup.run(&["directory", "check"]);
    assert!(code == 1 && text.contains(&format!("base_dn {BASE} does not exist: the server returned")), "{text}");
    assert!(text.contains("noSuchObject"), "{text}");
    // This queue manager is not registered.
    server.say(but(|search| {
        search.is_about("computer").then(|| ScriptedResponse::Entries(Vec::new())).or_else(|| {
            (search.base == BASE && (search.wants("objectClass") || search.wants("1.1")))
                .then(|| ScriptedResponse::Entries(vec![super::ber::entry(BASE, &[])]))
        })
    }));
    let (code, text) = setup.run(&["directory", "check"]);
    assert!(code == 0 && text.contains("is not registered"), "{text}");
    server.say(domain);
}

#[test]
fn a_running_bridge_clears_its_directory_cache_on_sighup() {
    let server = counted();
    let setup = LdapInstallation::new(&server, PASSWORD);
    let mut bridge = setup.start();
    bridge.signal("HUP");
    bridge.wait_for_event("directory_reloaded");
    bridge.signal("TERM");
    bridge.wait_for_event("stopped");
    assert!(bridge.wait().success());
}
