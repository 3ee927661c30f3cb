//! What the code of a folder may not use.

use std::path::Path;

use crate::source::{self, SourceFile};

/// No file in `folder` mentions one of `banned`, except those below a path in `except`.
struct Rule {
    folder: &'static str,
    banned: &'static [&'static str],
    except: &'static [&'static str],
    /// The rule applies only to files that also mention this.
    together_with: Option<&'static str>,
}

const fn ban(folder: &'static str, banned: &'static [&'static str], except: &'static [&'static str]) -> Rule {
    Rule { folder, banned, except, together_with: None }
}

const IO: &[&str] = &[
    "tokio",
    "std::net::Tcp*",
    "std::net::Udp*",
    "std::time::Instant",
    "std::time::SystemTime",
    "std::fs",
    "std::thread",
];

const MSMQ: &str = "crates/msmq/src";
const SHARING_IO: &[&str] =
    &["src/bridge/to_msmq/consuming/sharing/ledger_link.rs", "src/bridge/to_msmq/consuming/sharing/resending.rs"];

const RULES: &[Rule] = &[
    // Protocol and security code does no I/O.
    ban("src/security", IO, &[]),
    ban(MSMQ, IO, &["crates/msmq/src/net"]),
    ban(MSMQ, &["crate::net"], &["crates/msmq/src/net"]),
    ban("crates/msmq/src/wire", &["crate::session", "crate::sequence", "crate::timers", "crate::remote"], &[]),
    ban("crates/msmq/src/remote", &["rand", "crate::session", "crate::sequence"], &[]),
    // Neither do the state machines of the bridge.
    ban("src/bridge/from_msmq/pulling/machine", IO, &[]),
    ban("src/bridge/from_msmq/publishing/machine", IO, &[]),
    ban("src/bridge/to_msmq/consuming/consumer", IO, &[]),
    ban("src/bridge/to_msmq/consuming/consumer", &["msmq::net", "crate::store::Store"], &[]),
    ban("src/bridge/to_msmq/consuming/gate", IO, &[]),
    ban("src/bridge/to_msmq/consuming/gate", &["msmq::net", "crate::store::Store", "Consumer"], &[]),
    ban("src/bridge/to_msmq/consuming/sharing", IO, SHARING_IO),
    ban("src/bridge/to_msmq/consuming/sharing", &["msmq::net", "crate::store::Store"], SHARING_IO),
    ban("src/bridge/to_msmq/sending/transmitter", IO, &[]),
    ban("src/bridge/tracking/deliveries/tracker", IO, &[]),
    // An operator's tools use what a route is made of, and never its task.
    ban(
        "src/bridge/operator",
        &["to_msmq::consuming", "sending::sender", "pulling::task", "publishing::forwarder", "receiving::ingress"],
        &[],
    ),
    ban("src/store", &["crate::config", "msmq::net", "msmq::session"], &[]),
    ban("src/config", &["msmq::net", "connector_amqp*", "tokio"], &[]),
    ban("src/directory", &["crate::store", "connector_*"], &[]),
    // Only a remote directory needs asynchronous I/O.
    ban("src/directory", &["msmq::net", "tokio"], &["src/directory/ldap", "src/directory/cached.rs"]),
    // Each large library is confined to its module.
    ban("src", &["redb"], &["src/store"]),
    ban("src", &["lapin", "fe2o3_amqp", "rustls", "azure_core", "azure_identity", "rskrb5", "rasn_kerberos"], &[]),
    ban("src", &["connector_amqp091"], &["src/daemon/connectors.rs"]),
    ban("src", &["connector_amqp10"], &["src/daemon/connectors.rs", "src/daemon/connectors/amqp10.rs"]),
    ban("src", &["connector_entra"], &["src/daemon/connectors/entra.rs"]),
    ban("src", &["mqbridge_kerberos"], &["src/features.rs"]),
    ban("src", &["ldap3"], &["src/directory/ldap"]),
    ban("src", &["std::net::TcpListener", "tokio::net::Tcp*", "tokio::net::UdpSocket"], &["src/admin"]),
    ban("src", &["pcap_parser", "etherparse"], &["src/commands/decode/capture"]),
    ban("src", &["clap_mangen", "clap_complete"], &["src/commands"]),
    ban("src", &["indicatif"], &["src/commands/progress.rs"]),
    ban("src", &["webpki", "rustls_pki_types", "x509_cert"], &["src/security"]),
    ban("src", &["quick_xml"], &["src/bridge/translate/frameworks"]),
    ban("connectors", &["azure_core", "azure_identity"], &["connectors/entra"]),
    ban("connectors", &["lapin"], &["connectors/amqp091"]),
    ban("connectors", &["mqbridge"], &[]),
    ban(MSMQ, &["redb", "lapin", "ldap3", "connector_api", "mqbridge", "rskrb5", "rasn_kerberos"], &[]),
    ban(MSMQ, &["hmac", "md4", "md5", "rc4"], &["crates/msmq/src/remote/ntlm"]),
    // HTTP has no authentication, so it gets only the redacted description of a fault.
    ban("src/admin/page", &["reveal", "Operator"], &[]),
    ban("src/admin/http", &["reveal", "Operator"], &[]),
    ban("src/bridge/operator/status", &["reveal"], &[]),
    // Tickets stay in memory.
    ban("crates/kerberos/src", &["ccache*", "mqbridge"], &[]),
    ban("src/store", &["begin_write"], &["src/store/writer.rs"]),
    // Only these know the routes of a message, whose protection the packet must have.
    ban(
        "src",
        &["ProtectedPacket::new"],
        &["src/bridge/to_msmq/preparing/frame.rs", "src/bridge/operator/queue_admin/planning/outgoing.rs"],
    ),
    // Only `translate` knows both forms of a message. The stages pass them to it, and `tap` describes them.
    Rule {
        together_with: Some("UserMessage"),
        ..ban(
            "src",
            &["connector_api::Message", "connector_api::IncomingMessage", "connector_api::Headers"],
            &[
                "src/bridge/translate",
                "src/bridge/from_msmq/publishing/preparation.rs",
                "src/bridge/to_msmq/preparing/mod.rs",
                "src/bridge/to_msmq/preparing/request.rs",
                "src/bridge/to_msmq/preparing/sender_protection.rs",
                "src/bridge/services/tap.rs",
            ],
        )
    },
];

impl Rule {
    fn covers(&self, source: &SourceFile) -> bool {
        source.file.with_extension("").starts_with(self.folder)
    }

    /// Returns the banned names in a file, whether or not it is an exception.
    fn found_in(&self, source: &SourceFile) -> Vec<&'static str> {
        let applies = self.covers(source) && self.together_with.is_none_or(|name| source.mentions(name));
        self.banned.iter().copied().filter(|name| applies && source.mentions(name)).collect()
    }

    fn violations(&self, source: &SourceFile) -> Vec<String> {
        let is_exception = self.except.iter().any(|path| source.file.starts_with(path));
        let names = self.found_in(source).into_iter().filter(|_| !is_exception);
        names.map(|name| format!("{}: {name} does not belong in {}", source.file.display(), self.folder)).collect()
    }
}

#[test]
fn the_code_keeps_every_rule() {
    let sources = source::read("");
    let violations: Vec<_> =
        RULES.iter().flat_map(|rule| sources.iter().flat_map(|source| rule.violations(source))).collect();
    assert!(violations.is_empty(), "{violations:#?}");
}

#[test]
fn every_rule_can_fail() {
    for rule in RULES {
        for name in rule.banned {
            // As a branch of a `use` tree, and after the tests.
            let path = name.replace('*', "X");
            let tree =
                path.split_once("::").map_or_else(|| path.clone(), |(root, rest)| format!("{root}::{{a, {rest}}}"));
            let text = format!("#[cfg(test)]\nmod tests;\nuse {tree};\nuse {};", rule.together_with.unwrap_or("b"));
            let source = SourceFile::parse(&Path::new(rule.folder).join("new.rs"), &text);
            assert_eq!(rule.violations(&source).len(), 1, "{name} in {}", rule.folder);
        }
    }
}

#[test]
fn every_rule_covers_a_file_and_every_exception_is_needed() {
    let sources = source::read("");
    let mut unused = Vec::new();
    for rule in RULES {
        assert!(sources.iter().any(|source| rule.covers(source)), "there is nothing in {}", rule.folder);
        let is_needed = |path: &str| {
            sources.iter().any(|source| source.file.starts_with(path) && !rule.found_in(source).is_empty())
        };
        unused.extend(rule.except.iter().filter(|path| !is_needed(path)).map(|path| (path, rule.banned)));
    }
    assert!(unused.is_empty(), "{unused:#?}");
}
