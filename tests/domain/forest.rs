//! The program in a forest of several domains, which `forest_servers` imitates in a network namespace.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader, Lines};
use std::os::unix::fs::PermissionsExt;
use std::process::{Child, ChildStdout, Command, Stdio};

use mqbridge::mqqb::wire::SenderId;
use testkit::NetworkNamespace;

use super::machine::fixture;
use super::senders::{LOG, signed, verdict};
use crate::harness::pki::{AUTHORITY, CertificateRequest, LEAF, Pki};
use crate::harness::process::{BridgeProcess, NO_BROKER, mqbridge, route};
use crate::harness::setup::{Builder, Setup};
use crate::harness::vectors::certificate;

const CAROL: &str = "S-1-5-21-1-1-1-1001";
const ERIKA: &str = "S-1-5-21-2-2-2-1001";
const LARRY: &str = "S-1-5-21-3-3-3-1001";
const STRANGER: &str = "S-1-5-21-7-7-7-1001";
const NOT_LISTED: &str = "neither the sender nor any of its groups";
const UNKNOWN: &str = "is not in the directory";

struct Forest {
    servers: Child,
    logins: Lines<BufReader<ChildStdout>>,
    pki: Pki,
}

impl Forest {
    /// Starts the servers at these addresses of 127.0.0.0/24. Their certificate is valid for those in `certified`.
    fn start(running: &[u8], certified: &[u8]) -> Option<Self> {
        testkit::require("network-namespaces", NetworkNamespace::new())?.enter().unwrap();
        let pki = Pki::new();
        let names: Vec<_> = certified.iter().map(|number| format!("IP:127.0.0.{number}")).collect();
        let extensions = &format!("subjectAltName={}", names.join(","));
        pki.issue("ca", &AUTHORITY, None);
        pki.issue("server", &CertificateRequest { extensions, ..LEAF }, Some(("ca", AUTHORITY.key)));
        let mut python = Command::new("python3");
        python.args(["-B", "tests/domain/forest_servers"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        python.args([pki.path("server"), fixture(&format!("{}.pem", LEAF.key)), fixture("user-a-2048-internal.der")]);
        let mut servers = python.args(running.iter().map(u8::to_string)).spawn().unwrap();
        let mut logins = BufReader::new(servers.stdout.take().unwrap()).lines();
        assert_eq!(logins.next().unwrap().unwrap(), "ready");
        Some(Self { servers, logins, pki })
    }

    /// Returns a bridge with the manual's `[directory]`, and these servers in it.
    fn bridge(&self, uris: &str) -> Setup {
        let manual = include_str!("../../docs/active-directory.md").split("```toml\n").nth(1).unwrap();
        let directory = manual.split("```").next().unwrap().replace("/etc/mqbridge/", "").replace("uris =", "#");
        let starttls = uris.contains("ldap://");
        let directory =
            format!("{directory}uris = [{uris}]\ntls.starttls = {starttls}\nconnect_timeout = '30s'\ntimeout = '30s'");
        let mut builder = Builder::new().any_port().connector("rabbit", &[NO_BROKER]).table(LOG).table(&directory);
        for (name, group) in [
            ("nested", r"EMEA\orders-senders"),
            ("universal", r"CORP\universal"),
            ("local", r"CORP\local"),
            ("builtin", "S-1-5-32-544"),
            ("staff", "staff"),
        ] {
            let from = format!("authenticate = 'required'\nsenders = ['{group}']\nignore_expiry = true");
            builder = builder.route(name, &route(name, "x", "x", &from, ""));
        }
        let setup = builder.file("ldap.password", "secret").build();
        fs::set_permissions(setup.path().join("ldap.password"), Permissions::from_mode(0o600)).unwrap();
        setup.write("ca.pem", self.pki.pem("ca"));
        setup
    }

    /// Returns the servers that have seen the password.
    fn stop(mut self) -> Vec<String> {
        drop(self.servers.stdin.take());
        let logins: BTreeSet<_> = self.logins.map(Result::unwrap).collect();
        self.servers.wait().unwrap();
        logins.into_iter().collect()
    }
}

fn run(setup: &Setup, arguments: &[&str]) -> String {
    let output = mqbridge(arguments).arg("--config").arg(setup.config()).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

async fn assert_verdicts(process: &BridgeProcess, cases: &[(&str, &str, &str)]) {
    for (sid, queue, expected) in cases {
        let sender = SenderId::Sid(sid.parse().unwrap());
        let message = signed(&sender, &certificate("user-a-2048-internal"), &format!(r"private$\{queue}"));
        let verdict = verdict(process, &message).await;
        assert!(verdict.contains(expected), "{sid} to {queue}: {verdict}");
    }
}

#[tokio::test]
async fn users_of_child_domains_are_admitted_by_their_groups_on_every_port() {
    let Some(forest) = Forest::start(&[1, 2, 3, 4, 9], &[1, 2, 3, 4, 9]) else { return };
    for uris in [
        "'ldaps://127.0.0.1'",
        "'ldaps://127.0.0.1:3269'",
        "'ldap://127.0.0.1'",
        "'ldap://127.0.0.1:3268'",
        "'ldaps://127.0.0.1', 'ldaps://127.0.0.2'",
    ] {
        println!("{uris}");
        let setup = forest.bridge(uris);
        let cases = [
            (ERIKA, "nested", "admitted"),
            (ERIKA, "universal", "admitted"),
            (ERIKA, "local", "admitted"),
            (ERIKA, "builtin", NOT_LISTED),
            (CAROL, "staff", "admitted"),
            (CAROL, "nested", NOT_LISTED),
            (LARRY, "staff", "admitted"),
            (LARRY, "local", NOT_LISTED),
            ("S-1-5-21-2-2-2-1002", "nested", r"EMEA\expired has expired"),
            ("S-1-5-21-2-2-2-9999", "nested", UNKNOWN),
            (STRANGER, "nested", UNKNOWN),
        ];
        assert_verdicts(&setup.spawn(), &cases).await;
        let checked = run(&setup, &["directory", "check"]);
        assert!(
            checked.contains("4 users with certificates, 1 machine") && !checked.contains("not registered"),
            "{checked}"
        );
        assert!(checked.contains("CORP trusts partner.example") && checked.contains("domain TREE"), "{checked}");
        assert_eq!(checked.matches("warning:").count(), 2, "{checked}");
        // The bridge's computer is in a child domain, and must not be created once more.
        let ldif = run(&setup, &["directory", "register", "--ldif", "--missing", "--create-computer"]);
        assert!(ldif.contains("dn: cn=bridge01,cn=users,dc=emea,") && !ldif.contains("changetype: add"), "{ldif}");
    }
    assert_eq!(forest.stop(), ["127.0.0.1", "127.0.0.2", "127.0.0.3"]);
}

#[tokio::test]
async fn a_bridge_in_a_child_domain_reads_the_whole_tree_and_has_its_own_local_groups() {
    let Some(forest) = Forest::start(&[1, 2, 3], &[1, 2, 3]) else { return };
    for uris in ["'ldaps://127.0.0.2'", "'ldaps://127.0.0.2:3269'"] {
        let cases = [
            (CAROL, "staff", "admitted"),
            (LARRY, "staff", "admitted"),
            (ERIKA, "universal", "admitted"),
            (ERIKA, "builtin", "admitted"),
            (ERIKA, "local", NOT_LISTED),
        ];
        assert_verdicts(&forest.bridge(uris).spawn(), &cases).await;
    }
    forest.stop();
}

#[tokio::test]
async fn a_domain_that_is_down_or_has_a_false_certificate_delays_only_its_own_users() {
    for running in [&[1, 3][..], &[1, 2, 3]] {
        let Some(forest) = Forest::start(running, &[1, 3]) else { return };
        let setup = forest.bridge("'ldaps://127.0.0.1'");
        let process = setup.spawn();
        let cases = [
            (ERIKA, "nested", "held"),
            (CAROL, "staff", "admitted"),
            (LARRY, "staff", "admitted"),
            (STRANGER, "staff", UNKNOWN),
        ];
        assert_verdicts(&process, &cases).await;
        let status = run(&setup, &["status", "--json"]);
        let cause = if running.contains(&2) { "127.0.0.2 is for another host" } else { "no controller of domain EMEA" };
        assert!(status.contains(cause), "{status}");
        let checked = run(&setup, &["directory", "check"]);
        assert!(checked.contains("in domain EMEA will wait") && checked.contains("ldaps://127.0.0.2"), "{checked}");
        assert_eq!(forest.stop(), ["127.0.0.1", "127.0.0.3"]);
    }
}

#[test]
fn the_remedy_for_a_controller_on_server_2012_r2_names_the_cipher_suites() {
    let Some(forest) = Forest::start(&[12], &[12]) else { return };
    let checked = run(&forest.bridge("'ldaps://127.0.0.12'"), &["directory", "check"]);
    assert!(checked.contains("ECDHE and AES-GCM") && checked.contains("Server 2016"), "{checked}");
    assert!(forest.stop().is_empty());
}
