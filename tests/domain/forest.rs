//! The program in a forest of several domains, which `forest_servers` imitates in a network namespace.

use std::io::{ErrorKind, Read};
use std::net::TcpListener;
use std::time::Duration;

use msmq::wire::{Guid, SenderId};

use super::forest_fixture::{CAROL, ERIKA, Forest, LARRY, STRANGER, run};
use super::senders::{LOG, signed, unsigned, verdict};
use crate::harness::process::{BridgeProcess, NO_BROKER, route};
use crate::harness::setup::{Builder, Setup};
use crate::harness::vectors::certificate;

const NOT_LISTED: &str = "neither the sender nor any of its groups";
const UNKNOWN: &str = "is not in the directory";

impl Forest {
    fn bridge(&self, uris: &str) -> Setup {
        let mut builder = Builder::new().any_port().connector("rabbit", &[NO_BROKER]).table(LOG);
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
        self.install(builder, uris)
    }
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
            checked.contains("8 users with certificates, 5 machines") && !checked.contains("not registered"),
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

/// A lookup that waited for the silent controller would end only after the bridge has closed its connection.
#[tokio::test]
async fn a_domain_behind_a_firewall_delays_no_lookup_that_can_do_without_it() {
    let Some(forest) = Forest::start(&[1, 3], &[1, 3]) else { return };
    let setup = forest.bridge("'ldaps://127.0.0.1'");
    setup.edit("'30s'", "'1m'");
    setup.edit("bridge01", "bridge03");
    let process = setup.spawn();
    // The bridge looks for its own object in every domain.
    process.wait_for_words("directory_unreachable", &["another domain", "EMEA"]);
    let silent = TcpListener::bind("127.0.0.2:636").unwrap();
    silent.set_nonblocking(true).unwrap();
    let mut machines = (1..=u8::MAX).map(|number| SenderId::QueueManager(Guid::from_random([number; 16])));
    let (mut attempt, _) = loop {
        let message = signed(&machines.next().unwrap(), &certificate("user-a-2048-internal"), r"private$\staff");
        assert_eq!(verdict(&process, &message).await, "held");
        if let Ok(attempt) = silent.accept() {
            break attempt;
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    };
    // The bridge then connects to all domains again.
    run(&setup, &["reload"]);
    assert_verdicts(&process, &[(CAROL, "staff", "admitted"), (LARRY, "staff", "admitted")]).await;
    attempt.set_nonblocking(true).unwrap();
    assert_eq!(attempt.read_to_end(&mut Vec::new()).unwrap_err().kind(), ErrorKind::WouldBlock);
    forest.stop();
}

#[test]
fn directory_check_names_every_right_that_the_routes_need() {
    const STATE: [&str; 2] = ["Read account restrictions", "Read logon information"];
    const GROUPS: &str = "Read remote access information";
    const CERTIFICATES: &str = "Read personal information";
    const ACCESS_LIST: &str = "Read permissions";
    let all = [STATE[0], STATE[1], GROUPS, CERTIFICATES, ACCESS_LIST];
    let with_groups = [STATE[0], STATE[1], GROUPS];
    // Without the certificates, no account shows that it signs.
    for (queue, from, withheld, named) in [
        (r"private$\q", String::new(), &all[..], &[][..]),
        (r"private$\q", format!("senders = ['{CAROL}']"), &all, &STATE),
        (r"private$\q", "senders = ['S-1-5-11']".to_owned(), &all, &STATE),
        (r"private$\q", r"senders = ['EMEA\orders-senders']".to_owned(), &all, &with_groups),
        (r"private$\q", "senders = ['staff']".to_owned(), &STATE[1..], &STATE[1..]),
        (r"private$\q", "authenticate = 'required'".to_owned(), &with_groups, &STATE),
        (r"private$\q", "authenticate = 'required'".to_owned(), &[CERTIFICATES], &[CERTIFICATES]),
        ("open", String::new(), &all, &[ACCESS_LIST]),
        ("open", String::new(), &all[..4], &[]),
        ("staff", String::new(), &all[..4], &with_groups),
        ("staff", "authenticate = 'required'".to_owned(), &[], &[]),
    ] {
        let Some(forest) = Forest::with(&[1, 2, 3], &[1, 2, 3], withheld) else { return };
        let route = route("q", "x", "x", &from, "").replace(r"private$\q", queue);
        let builder = Builder::with_broker(NO_BROKER).name("bridge02").route("q", &route);
        let checked = run(&forest.install(builder, "'ldaps://127.0.0.1:3269'"), &["directory", "check"]);
        let found: Vec<_> = all.into_iter().filter(|right| checked.contains(right)).collect();
        assert_eq!(found, named, "{queue} with {from:?}: {checked}");
        forest.stop();
    }
}

#[test]
fn the_commands_find_a_registration_through_the_catalog_and_need_no_other_domain() {
    for uris in ["'ldaps://127.0.0.1:3269'", "'ldaps://127.0.0.1'"] {
        let Some(forest) = Forest::start(&[1], &[1]) else { return };
        let builder = |name| {
            let route = route("open", "x", "x", "", "").replace(r"private$\", "");
            Builder::with_broker(NO_BROKER).name(name).route("open", &route)
        };
        let registered = forest.install(builder("bridge02"), uris);
        run(&registered, &["init"]);
        let verified = run(&registered, &["directory", "verify"]);
        assert!(verified.contains("by the name bridge02.corp.example"), "{uris}: {verified}");
        let new = forest.install(builder("bridge03"), uris);
        run(&new, &["init"]);
        assert!(run(&new, &["directory", "check"]).contains("bridge03, is not registered"), "{uris}");
        assert!(run(&new, &["directory", "show"]).contains("users with certificates"), "{uris}");
        let ldif = run(&new, &["directory", "register", "--ldif", "--missing", "--create-computer"]);
        assert!(ldif.contains("dn: CN=bridge03,CN=Computers,DC=corp,DC=example"), "{uris}: {ldif}");
        forest.stop();
    }
}

#[test]
fn the_remedy_for_a_controller_on_server_2012_r2_names_the_cipher_suites() {
    let Some(forest) = Forest::start(&[12], &[12]) else { return };
    let checked = run(&forest.bridge("'ldaps://127.0.0.12'"), &["directory", "check"]);
    assert!(checked.contains("ECDHE and AES-GCM") && checked.contains("Server 2016"), "{checked}");
    assert!(forest.stop().is_empty());
}

/// The bridge is `win02` of the child domain EMEA, and gets its first public queue while that domain is away.
#[tokio::test]
async fn a_bridge_that_knows_that_it_is_registered_waits_for_the_access_list_of_a_new_queue() {
    let install = |forest: &Forest, queue: &str| {
        let builder = Builder::new().name("win02").any_port().connector("rabbit", &[NO_BROKER]).table(LOG);
        let route = route("?", "x", "x", "", "").replace(r"private$\?", queue);
        forest.install(builder.route("staff", &route), "'ldaps://127.0.0.1'")
    };
    let Some(forest) = Forest::start(&[1, 2, 3], &[1, 2, 3]) else { return };
    let before = install(&forest, r"private$\staff");
    let process = before.spawn();
    // The directory's GUID is not the bridge's, so the log shows when the bridge has found its object.
    process.wait_for_event("guid_differs");
    assert!(process.stop().success());
    forest.stop();

    let forest = Forest::start(&[1, 3], &[1, 2, 3]).unwrap();
    for (is_known, expected) in [(false, "admitted"), (true, "held")] {
        let setup = install(&forest, "staff");
        if is_known {
            std::fs::rename(before.path().join("state"), setup.path().join("state")).unwrap();
        }
        let stranger = unsigned(&SenderId::Sid(STRANGER.parse().unwrap()), "staff");
        assert_eq!(verdict(&setup.spawn(), &stranger).await, expected);
    }
}
