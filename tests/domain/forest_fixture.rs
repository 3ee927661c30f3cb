//! A forest of several domains, which `forest_servers` imitates in a network namespace.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader, Lines};
use std::os::unix::fs::PermissionsExt;
use std::process::{Child, ChildStdout, Command, Stdio};

use mqbridge::internals::directory::digest;
use msmq::wire::Guid;
use testkit::NetworkNamespace;

use super::machine::fixture;
use crate::harness::domain_objects::keys;
use crate::harness::pki::{AUTHORITY, CertificateRequest, LEAF, Pki};
use crate::harness::process::mqbridge;
use crate::harness::setup::{Builder, Setup};

/// Of CORP, the root. She is also in a group of EMEA.
pub(crate) const CAROL: &str = "S-1-5-21-1-1-1-1001";
/// Of the child domain EMEA.
pub(crate) const ERIKA: &str = "S-1-5-21-2-2-2-1001";
/// Of LAB, a child of EMEA.
pub(crate) const LARRY: &str = "S-1-5-21-3-3-3-1001";
pub(crate) const STRANGER: &str = "S-1-5-21-7-7-7-1001";

pub(crate) struct Forest {
    servers: Child,
    logins: Lines<BufReader<ChildStdout>>,
    pki: Pki,
}

impl Forest {
    /// Starts the servers at these addresses of 127.0.0.0/24. Their certificate is valid for those in `certified`.
    pub(crate) fn start(running: &[u8], certified: &[u8]) -> Option<Self> {
        Self::with(running, certified, &[])
    }

    /// `withheld` has the closed ports, such as `:3269`, and the rights that the bridge lacks.
    pub(crate) fn with(running: &[u8], certified: &[u8], withheld: &[&str]) -> Option<Self> {
        let network = testkit::require("network-namespaces", NetworkNamespace::new())?;
        // For a machine in a workgroup. In a format name, the bridge would take 127.0.0.0/8 for itself.
        network.run("ip address add 10.1.0.24/32 dev lo").unwrap();
        network.enter().unwrap();
        let pki = Pki::new();
        let names: Vec<_> = certified.iter().map(|number| format!("IP:127.0.0.{number}")).collect();
        let extensions = &format!("subjectAltName={}", names.join(","));
        pki.issue("ca", &AUTHORITY, None);
        pki.issue("server", &CertificateRequest { extensions, ..LEAF }, Some(("ca", AUTHORITY.key)));
        fs::write(pki.path("keys"), keys()).unwrap();
        let mut python = Command::new("python3");
        python.args(["-B", "tests/domain/forest_servers"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        python.args([pki.path("server"), fixture(&format!("{}.pem", LEAF.key)), fixture("user-a-2048-internal.der")]);
        python.arg(pki.path("keys")).args(running.iter().map(u8::to_string)).args(withheld);
        let mut servers = python.spawn().unwrap();
        let mut logins = BufReader::new(servers.stdout.take().unwrap()).lines();
        assert_eq!(logins.next().unwrap().unwrap(), "ready");
        Some(Self { servers, logins, pki })
    }

    /// Returns a bridge with the manual's `[directory]`, and these servers in it.
    pub(crate) fn install(&self, builder: Builder, uris: &str) -> Setup {
        let manual = include_str!("../../docs/active-directory.md").split("```toml\n").nth(1).unwrap();
        let directory = manual.split("```").next().unwrap().replace("/etc/mqbridge/", "").replace("uris =", "#");
        let starttls = uris.contains("ldap://");
        let directory =
            format!("{directory}uris = [{uris}]\ntls.starttls = {starttls}\nconnect_timeout = '30s'\ntimeout = '30s'");
        let setup = builder.table(&directory).file("ldap.password", "secret").build();
        fs::set_permissions(setup.path().join("ldap.password"), Permissions::from_mode(0o600)).unwrap();
        setup.write("ca.pem", self.pki.pem("ca"));
        setup
    }

    /// Returns the servers that have seen the password.
    pub(crate) fn stop(mut self) -> Vec<String> {
        drop(self.servers.stdin.take());
        let logins: BTreeSet<_> = self.logins.map(Result::unwrap).collect();
        self.servers.wait().unwrap();
        logins.into_iter().collect()
    }
}

/// Returns the `objectGUID` of a machine's queue manager, or with `queue` of one of its queues.
pub(crate) fn guid_of(machine: &str, queue: Option<&str>) -> Guid {
    let domain = match machine {
        "win02" => "dc=emea,",
        "win03" => "dc=lab,dc=emea,",
        _ => "",
    };
    let queue = queue.map_or_default(|queue| format!("cn={queue},"));
    Guid::from_wire(digest(format!("{queue}cn=msmq,cn={machine},cn=users,{domain}dc=corp,dc=example").as_bytes()).0)
}

pub(crate) fn run(setup: &Setup, arguments: &[&str]) -> String {
    let output = mqbridge(arguments).arg("--config").arg(setup.config()).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}
