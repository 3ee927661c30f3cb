//! LDAP lookups distinguish entries that are found, absent and unreadable.

use std::sync::Arc;
use std::time::Duration;

use mqbridge::internals::directory::ldap::LdapDirectory;
use mqbridge::internals::directory::published::write_sign_certificates;
use mqbridge::internals::directory::{
    CacheMode, Directory as _, Host, MachineAddress, PrivacyLevel, PublicKeys, Unavailable, User, digest,
};
use mqbridge::internals::security::Groups;
use msmq::net::Clock;
use msmq::wire::{Guid, SenderId};
use test_support::event_log::{EventLog, assert_reason};
use test_support::wait::{pass, until};

use super::ber::{self, entry};
use super::fake_domain::{
    ALICE_DN, MANAGER_DN, QUEUE_DN, WIN01_DN, administrators, alice, but, config, domain, manager, orders, pki, queue,
    queue_that_takes, search_of_domain, senders, user, win01,
};
use super::server::{FakeServer, ScriptedResponse};
use crate::harness::domain_objects::{certificate, descriptor, key, keys, path};
use crate::harness::lookups::UserLookups;

#[tokio::test]
async fn a_user_is_found_by_sid_and_by_certificate_with_groups_and_certificates() {
    let server = FakeServer::new(domain);
    let directory = server.directory();
    let user = directory.user_by_sid(&alice()).await.unwrap().unwrap();
    assert_eq!((&user.sid, user.name.as_str()), (&alice(), r"CORP\alice"));
    assert_eq!(user.group_sids, [senders(), administrators()]);
    let names = ["orders-senders", r"CORP\orders-senders", "Administrators", r"BUILTIN\Administrators"];
    assert_eq!(user.groups, names);
    assert_eq!(user.certificates, [certificate("alice")]);
    let found = directory.user_by_certificate(digest(&certificate("alice"))).await.unwrap().unwrap();
    assert_eq!(found, user);
    // Group and domain names are queried once, and all queries share one connection.
    assert_eq!((server.accepted(), server.searches()), (1, 2 + 1 + 2 + 2));
    assert_eq!(directory.user_by_sid(&unknown_sid()).await.unwrap(), None);
    assert_eq!(directory.user_by_certificate(digest(b"nobody's")).await.unwrap(), None);
}

fn unknown_sid() -> msmq::wire::Sid {
    "S-1-5-21-1-2-3-9999".parse().unwrap()
}

#[tokio::test]
async fn a_machine_is_found_by_guid_and_by_both_of_its_names() {
    let server = FakeServer::new(domain);
    let directory = server.directory();
    let machine = directory.machine_by_guid(win01(), CacheMode::Cached).await.unwrap().unwrap();
    assert_eq!((machine.guid, machine.name.as_str()), (win01(), "WIN01"));
    let address = MachineAddress { host: Host::Name("win01.corp.example".to_owned()), port: None };
    assert_eq!(machine.addresses, [address]);
    assert_eq!(machine.keys.aes, Some(key()));
    assert_eq!(machine.certificates, [certificate("win01")]);
    for name in ["win01", "WIN01", "win01.corp.example", "win01.corp.example."] {
        assert_eq!(directory.machine_by_name(name).await.unwrap().unwrap(), machine, "{name}");
    }
    for nobody in ["win02", "", "a*)(cn=*"] {
        assert_eq!(directory.machine_by_name(nobody).await.unwrap(), None, "{nobody}");
    }
    assert_eq!(directory.machine_by_guid(Guid::NULL, CacheMode::Cached).await.unwrap(), None);
}

/// The creator of an object chooses its name, and a computer sets its own DNS name. A search by those can match two
/// computers; only the account name is unique.
#[tokio::test]
async fn a_computer_with_a_colliding_name_does_not_shadow_another() {
    const TWIN_DN: &str = "CN=win01,OU=Mallory,DC=corp,DC=example";
    for has_ours_a_queue_manager in [true, false] {
        let server = FakeServer::new(but(move |search| {
            if search.is_about("mSMQConfiguration") {
                let twin = entry(
                    "CN=msmq,CN=win01,OU=Mallory,DC=corp,DC=example",
                    &[
                        ("objectGUID", &[&Guid::derived(Guid::NULL, "Mallory's").to_wire()]),
                        ("mSMQEncryptKey", &[&keys()]),
                    ],
                );
                let is_empty = search.base == WIN01_DN && !has_ours_a_queue_manager;
                return match search.base.as_str() {
                    TWIN_DN => Some(ScriptedResponse::Entries(vec![twin])),
                    _ => is_empty.then(|| ScriptedResponse::Entries(Vec::new())),
                };
            }
            let asks_for_account = search.is_about("sAMAccountName") && search.is_about("win01$");
            (search.is_about("computer") && !asks_for_account)
                .then(|| ScriptedResponse::Entries(vec![entry(WIN01_DN, &[]), entry(TWIN_DN, &[])]))
        }));
        let directory = server.directory();
        for name in ["win01", "win01.corp.example"] {
            let machine = directory.machine_by_name(name).await.unwrap();
            assert_eq!(machine.map(|machine| machine.guid), has_ours_a_queue_manager.then(win01), "{name}");
        }
        let queue = directory.queue_by_path(&path(r"win01\orders"), CacheMode::Cached).await.unwrap();
        assert_eq!(queue.is_some(), has_ours_a_queue_manager);
    }
}

#[tokio::test]
async fn a_queue_is_found_by_guid_and_by_path_with_its_access_list() {
    let server = FakeServer::new(but(|search| {
        let asks = search.is_about("mSMQQueue") && !search.is_about("other");
        asks.then(|| ScriptedResponse::Entries(vec![queue_that_takes(&descriptor(&senders()), "FALSE", "2")]))
    }));
    let directory = server.directory();
    let queue = directory.queue_by_guid(orders()).await.unwrap().unwrap();
    assert_eq!(queue.path.to_string(), r"WIN01\orders");
    assert_eq!((queue.guid, queue.private_id), (Some(orders()), None));
    assert_eq!((queue.is_transactional, queue.authenticate), (Some(true), Some(false)));
    assert_eq!((queue.privacy, queue.quota_kib), (Some(PrivacyLevel::Body), Some(1024)));
    let access = queue.access.as_ref().unwrap();
    let groups = [senders()];
    let member = Groups { names: &[], sids: &groups };
    assert!(access.permit(&SenderId::Sid(alice()), member).is_ok());
    assert!(access.permit(&SenderId::Sid(alice()), Groups::default()).is_err());
    for text in [r"win01\orders", r"win01.corp.example\Orders"] {
        assert_eq!(directory.queue_by_path(&path(text), CacheMode::Cached).await.unwrap().unwrap(), queue, "{text}");
    }
    assert_eq!(directory.queue_by_path(&path(r"win01\other"), CacheMode::Cached).await.unwrap(), None);
    let before = server.searches();
    assert_eq!(directory.queue_by_path(&path(r"win01\private$\orders"), CacheMode::Cached).await.unwrap(), None);
    assert_eq!(server.searches(), before, "private queues are in no directory");
}

/// Looks up Alice on a server that returns the entries `found`.
///
/// Returns the number of her certificates and whether any are damaged.
async fn alice_of(found: Vec<Vec<u8>>) -> Result<Option<(usize, bool)>, String> {
    let server = FakeServer::new(but(move |search| {
        (search.wants("mSMQSignCertificates") && !search.is_about("mSMQConfiguration"))
            .then(|| ScriptedResponse::Entries(found.clone()))
    }));
    let answer = server.directory().user_by_sid(&alice()).await;
    let shown = |user: Arc<User>| (user.certificates.len(), user.has_damaged_certificates);
    answer.map(|user| user.map(shown)).map_err(|Unavailable { reason }| reason)
}

#[tokio::test]
async fn an_ambiguous_identity_matches_neither_object() {
    let log = EventLog::capture();
    let certificates = write_sign_certificates(&[certificate("alice")]);
    let twin = "CN=Mallory,CN=Users,DC=corp,DC=example";
    let reason =
        alice_of(vec![user(ALICE_DN, &alice(), &certificates), user(twin, &alice(), &certificates)]).await.unwrap_err();
    assert!(reason.contains(ALICE_DN) && reason.contains(twin), "{reason}");
    assert_eq!(log.only("directory_ambiguous")["reason"], reason);

    let other = "CN=msmq,CN=WIN02,CN=Computers,DC=corp,DC=example";
    let server = FakeServer::new(but(move |search| {
        let twin = entry(other, &[("objectGUID", &[&win01().to_wire()])]);
        search.is_about("mSMQConfiguration").then(|| ScriptedResponse::Entries(vec![manager(&win01(), &keys()), twin]))
    }));
    let directory = server.directory();
    for answer in
        [directory.machine_by_guid(win01(), CacheMode::Cached).await, directory.machine_by_name("win01").await]
    {
        let reason = answer.unwrap_err().reason;
        assert!(reason.contains(MANAGER_DN) && reason.contains(other), "{reason}");
    }
}

#[tokio::test]
async fn valid_certificates_in_a_damaged_list_are_used() {
    let log = EventLog::capture();
    let mut certificates = write_sign_certificates(&[certificate("alice"), certificate("alice2")]);
    *certificates.last_mut().unwrap() = 0;
    certificates.extend([1, 2, 3]);
    assert_eq!(alice_of(vec![user(ALICE_DN, &alice(), &certificates)]).await, Ok(Some((2, false))));
    certificates[0] = 3;
    assert_eq!(alice_of(vec![user(ALICE_DN, &alice(), &certificates)]).await, Ok(Some((2, true))));
    assert_eq!(alice_of(Vec::new()).await, Ok(None));
    let line = log.only("directory_damaged");
    assert!(line["object"] == ALICE_DN && line["attribute"] == "mSMQSignCertificates", "{line}");
    assert_reason(&line, "1 unreadable certificate");
}

/// Users write this attribute themselves. A user with an invalid value must still be found, or the messages behind that
/// user's would be blocked.
#[tokio::test]
async fn a_user_with_damaged_certificates_is_found_without_them() {
    for nonsense in [&[1][..], &[], &[0xFF; 4], &[0xFF; 200]] {
        assert_eq!(alice_of(vec![user(ALICE_DN, &alice(), nonsense)]).await, Ok(Some((0, true))), "{nonsense:?}");
        let server = FakeServer::new(but(move |search| {
            let attributes: &[(&str, &[&[u8]])] =
                &[("dNSHostName", &[b"win01.corp.example"]), ("mSMQSignCertificates", &[nonsense])];
            (search.base == WIN01_DN && search.wants("dNSHostName"))
                .then(|| ScriptedResponse::Entries(vec![entry(WIN01_DN, attributes)]))
        }));
        let machine = server.directory().machine_by_guid(win01(), CacheMode::Cached).await.unwrap().unwrap();
        assert_eq!((machine.certificates.len(), machine.has_damaged_certificates), (0, true), "{nonsense:?}");
        assert_eq!(machine.keys.aes, Some(key()));
    }
}

/// A machine whose published keys are damaged is still found, with its signing certificates.
#[tokio::test]
async fn a_machine_with_damaged_keys_is_found_without_them() {
    let log = EventLog::capture();
    let server = FakeServer::new(but(|search| {
        search.is_about("mSMQConfiguration").then(|| ScriptedResponse::Entries(vec![manager(&win01(), &[9])]))
    }));
    let machine = server.directory().machine_by_guid(win01(), CacheMode::Cached).await.unwrap().unwrap();
    assert_eq!((&machine.keys, machine.has_damaged_keys), (&PublicKeys::default(), true));
    assert_eq!(machine.certificates, [certificate("win01")]);
    let line = log.only("directory_damaged");
    assert!(line["object"] == MANAGER_DN && line["attribute"] == "mSMQEncryptKey", "{line}");
}

#[tokio::test]
async fn damaged_attributes_are_not_reported_as_absent_entries() {
    let damaged: &[(&str, &[&[u8]])] = &[("objectSid", &[&[1, 2]]), ("sAMAccountName", &[b"alice"])];
    let sid = alice();
    let nameless: &[(&str, &[&[u8]])] = &[("objectSid", &[sid.as_wire()])];
    let not_text: &[(&str, &[&[u8]])] = &[("objectSid", &[sid.as_wire()]), ("sAMAccountName", &[&[0xFF]])];
    for (attributes, attribute) in [(damaged, "objectSid"), (nameless, "sAMAccountName"), (not_text, "sAMAccountName")]
    {
        let reason = alice_of(vec![entry(ALICE_DN, attributes)]).await.unwrap_err();
        assert!(reason.contains(ALICE_DN) && reason.contains(attribute), "{reason}");
    }
    // An unreadable group list must not be treated as an empty one.
    let server = FakeServer::new(but(|search| {
        search.wants("tokenGroups").then(|| ScriptedResponse::Entries(vec![entry(ALICE_DN, &[])]))
    }));
    let reason = server.directory().user_by_sid(&alice()).await.unwrap_err().reason;
    assert!(reason.contains("tokenGroups") && reason.contains(ALICE_DN), "{reason}");

    // The computer is deleted between the two searches, or is not readable.
    for answer in [ScriptedResponse::Entries(Vec::new()), ScriptedResponse::Ends(Vec::new(), 32, None)] {
        let server = FakeServer::new(but(move |search| {
            (search.base == WIN01_DN && search.wants("dNSHostName")).then(|| answer.clone())
        }));
        server.directory().machine_by_guid(win01(), CacheMode::Cached).await.unwrap_err();
    }
}

#[tokio::test]
async fn an_unreadable_descriptor_denies_all_senders_with_a_reason() {
    let server = FakeServer::new(but(|search| {
        search.is_about("mSMQQueue").then(|| ScriptedResponse::Entries(vec![queue(&descriptor(&senders())[..30])]))
    }));
    let found = server.directory().queue_by_guid(orders()).await.unwrap().unwrap();
    let denied = found.access.as_ref().unwrap().permit(&SenderId::Sid(senders()), Groups::default()).unwrap_err();
    assert!(denied.to_string().contains(QUEUE_DN), "{denied}");
    let server = FakeServer::new(but(|search| {
        let attributes: &[(&str, &[&[u8]])] = &[("objectGUID", &[&orders().to_wire()]), ("cn", &[b"orders"])];
        search.is_about("mSMQQueue").then(|| ScriptedResponse::Entries(vec![entry(QUEUE_DN, attributes)]))
    }));
    let reason = server.directory().queue_by_guid(orders()).await.unwrap_err().reason;
    assert!(reason.contains("nTSecurityDescriptor") && reason.contains("may not be read"), "{reason}");
}

/// Only a search that ends with a success code can show that an entry is absent.
#[tokio::test]
async fn only_a_complete_response_reports_an_entry_as_absent() {
    for (code, name) in [
        (1, "operationsError"),
        (4, "sizeLimitExceeded"),
        (11, "adminLimitExceeded"),
        (32, "noSuchObject"),
        (50, "insufficientAccessRights"),
        (51, "busy"),
        (80, "an error"),
    ] {
        let server = FakeServer::new(but(move |_| Some(ScriptedResponse::Ends(Vec::new(), code, None))));
        let reason = server.directory().user_by_sid(&alice()).await.unwrap_err().reason;
        assert!(reason.contains(name) && reason.contains(&server.uri().to_string()), "{reason}");
    }
    // Entries received before the error are discarded too.
    let server = FakeServer::new(but(|search| Some(ScriptedResponse::Ends(search_of_domain(search), 4, None))));
    server.directory().user_by_sid(&alice()).await.unwrap_err();
}

/// Neither search references nor referrals are followed, because they could form a loop.
#[tokio::test]
async fn the_server_that_a_referral_names_is_not_used() {
    let server = FakeServer::new(but(|search| {
        let mut found = search_of_domain(search);
        found.insert(0, ber::reference("ldaps://127.0.0.1:1/DC=corp,DC=example"));
        Some(ScriptedResponse::Entries(found))
    }));
    assert!(server.directory().user_by_sid(&alice()).await.unwrap().is_some());
    assert_eq!(server.directory().user_by_sid(&unknown_sid()).await, Ok(None));
    let server = FakeServer::new(domain);
    let itself = format!("{}/DC=corp,DC=example", server.uri());
    server.say(but(move |_| Some(ScriptedResponse::Ends(Vec::new(), 10, Some(itself.clone())))));
    let reason = server.directory().user_by_sid(&alice()).await.unwrap_err().reason;
    assert!(reason.contains("referral"), "{reason}");
    assert_eq!(server.accepted(), 1);
}

#[tokio::test]
async fn a_partition_that_was_not_searched_does_not_count_as_empty() {
    let server = FakeServer::new(but(|search| {
        let reference = ber::reference("ldaps://127.0.0.1:1/DC=new%2CDC=corp,DC=example??sub");
        search
            .is_about("objectSid")
            .then(|| ScriptedResponse::Entries([search_of_domain(search), vec![reference]].concat()))
    }));
    assert!(server.directory().user_by_sid(&alice()).await.unwrap().is_some());
    let reason = server.directory().user_by_sid(&unknown_sid()).await.unwrap_err().reason;
    assert!(reason.contains("refers to dc=new,dc=corp,dc=example, which"), "{reason}");
}

#[tokio::test]
async fn a_truncated_or_malformed_response_means_unavailable() {
    let found = || vec![user(ALICE_DN, &alice(), &write_sign_certificates(&[certificate("alice")]))];
    // An incomplete entry, a response of the wrong type, an invalid LDAP message, and data that is not BER.
    let raw = |operation: &[u8]| ScriptedResponse::Raw(ber::element(0x30, &[&[0x02, 1, 2], operation].concat()));
    for answer in [
        ScriptedResponse::Drops(found()),
        ScriptedResponse::Drops(Vec::new()),
        raw(&ber::element(0x64, &[])),
        raw(&ber::element(0x64, &ber::element(0x04, &[0xFF]))),
        raw(&ber::element(0x61, &[])),
        raw(&ber::element(0x65, &[])),
        ScriptedResponse::Raw(vec![0x30, 0x00]),
        ScriptedResponse::Raw(vec![0xFF; 64]),
    ] {
        let said = answer.clone();
        let server = FakeServer::new(but(move |_| Some(said.clone())));
        let mut config = config(vec![server.uri()], &pki().path("root"));
        // The client waits for the rest of a partial message, so keep the timeout short.
        config.timeout = Duration::from_secs(2);
        let reason = LdapDirectory::new(config, Clock::start()).user_by_sid(&alice()).await.unwrap_err().reason;
        assert!(reason.contains(&server.uri().to_string()), "{answer:?}: {reason}");
        // The server is used again once it responds correctly.
        server.say(domain);
        assert!(server.directory().user_by_sid(&alice()).await.unwrap().is_some());
    }
}

#[tokio::test]
async fn a_server_that_hangs_in_the_middle_is_not_waited_for_longer_than_configured() {
    let server = FakeServer::new(but(|search| Some(ScriptedResponse::Hangs(search_of_domain(search)))));
    let mut config = config(vec![server.uri()], &pki().path("root"));
    config.timeout = Duration::from_secs(45);
    let (directory, sid) = (LdapDirectory::new(config, Clock::start()), alice());
    let expire = async {
        until("the search hangs", || server.searches() == 1).await;
        pass(Duration::from_secs(45)).await;
    };
    let reason = tokio::join!(directory.user_by_sid(&sid), expire).0.unwrap_err().reason;
    assert!(reason.contains("no answer within 45s"), "{reason}");
    server.say(domain);
    directory.forget().await;
    assert!(directory.user_by_sid(&alice()).await.unwrap().is_some());
}

#[tokio::test]
async fn paged_results_are_combined() {
    const PAGES: u8 = 7;
    let server = FakeServer::new(but(|search| {
        if !search.wants("mSMQSignCertificates") {
            return None;
        }
        let page = search.cookie.first().copied().unwrap_or(0);
        // A page other than the last may be empty. The wanted entry is on the last page.
        let entries = if page + 1 == PAGES { search_of_domain(search) } else { Vec::new() };
        let cookie = if page + 1 == PAGES { Vec::new() } else { vec![page + 1] };
        Some(ScriptedResponse::Page(entries, cookie))
    }));
    assert!(server.directory().user_by_sid(&alice()).await.unwrap().is_some());
    // A second match on another page still makes the result ambiguous.
    let twin = "CN=Mallory,CN=Users,DC=corp,DC=example";
    server.say(but(move |search| {
        let certificates = write_sign_certificates(&[]);
        let (dn, cookie) = if search.cookie.is_empty() { (ALICE_DN, vec![1]) } else { (twin, Vec::new()) };
        search
            .wants("mSMQSignCertificates")
            .then(|| ScriptedResponse::Page(vec![user(dn, &alice(), &certificates)], cookie))
    }));
    let reason = server.directory().user_by_sid(&alice()).await.unwrap_err().reason;
    assert!(reason.contains(ALICE_DN) && reason.contains(twin), "{reason}");
}

/// A server that returns pages without end runs into the search timeout.
#[tokio::test]
async fn endless_paging_ends_at_the_timeout() {
    let server = FakeServer::new(but(|_| Some(ScriptedResponse::Page(Vec::new(), vec![1]))));
    let mut config = config(vec![server.uri()], &pki().path("root"));
    config.timeout = Duration::from_millis(300);
    let reason = LdapDirectory::new(config, Clock::start()).user_by_sid(&alice()).await.unwrap_err().reason;
    assert!(reason.contains("no answer within 300ms"), "{reason}");
}
