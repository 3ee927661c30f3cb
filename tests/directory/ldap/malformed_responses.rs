//! Malformed responses from a compromised server must not crash the process or do more harm than an outage.

use std::time::{Duration, Instant};

use mqbridge::internals::directory::Unavailable;
use mqbridge::internals::directory::ldap::LdapDirectory;
use msmq::net::Clock;

use super::ber::{self, element, entry};
use super::fake_domain::{ALICE_DN, alice, but, config, domain, pki};
use super::server::{FakeServer, LdapRequest, ScriptedResponse, SearchRequest, directory};
use crate::harness::lookups::UserLookups;

const TOO_DEEP: &str = "nested more than 32 levels deep";

/// Returns sequences nested deeply enough to overflow the stack of a recursive parser.
fn nested() -> Vec<u8> {
    let mut reversed = Vec::new();
    for _ in 0..100_000 {
        let length = u32::try_from(reversed.len()).unwrap();
        reversed.extend(length.to_le_bytes());
        reversed.extend([0x84, 0x30]);
    }
    reversed.reverse();
    reversed
}

/// Wraps `operation` in an LDAP message that answers the first request after the login.
fn message(operation: &[u8]) -> Vec<u8> {
    element(0x30, &[&[0x02, 1, 2], operation].concat())
}

fn to_login(answer: Vec<u8>) -> impl Fn(&LdapRequest) -> ScriptedResponse + Send + Sync {
    move |asked| {
        if matches!(asked, LdapRequest::Login { .. }) { ScriptedResponse::Raw(answer.clone()) } else { domain(asked) }
    }
}

fn to_search(answer: Vec<u8>) -> impl Fn(&LdapRequest) -> ScriptedResponse + Send + Sync {
    but(move |_: &SearchRequest| Some(ScriptedResponse::Raw(answer.clone())))
}

/// Returns the error text of a lookup that must fail.
async fn reason(directory: &LdapDirectory) -> String {
    let Unavailable { reason } = directory.user_by_sid(&alice()).await.expect_err("somebody answered");
    reason
}

async fn is_found(directory: &LdapDirectory) -> bool {
    directory.user_by_sid(&alice()).await.unwrap().is_some()
}

#[tokio::test]
async fn deeply_nested_elements_close_the_connection_without_a_crash() {
    let operation = || message(&element(0x64, &nested()));
    let as_login = || element(0x30, &[&[0x02, 1, 1][..], &element(0x61, &nested())].concat());
    for (server, logins) in [
        (FakeServer::new(to_login(as_login())), 1),
        // A connection that fails is replaced once.
        (FakeServer::new(to_search(operation())), 2),
    ] {
        let directory = server.directory();
        let reason = reason(&directory).await;
        assert!(reason.contains(TOO_DEEP) && reason.contains(&server.uri().to_string()), "{reason}");
        assert_eq!(server.logins(), logins);
        // The server is used again once it responds correctly.
        server.say(domain);
        directory.forget().await;
        assert!(is_found(&directory).await);
    }
    for first in [FakeServer::new(to_login(as_login())), FakeServer::new(to_search(operation()))] {
        let second = FakeServer::new(domain);
        let directory = directory(&[&first, &second]);
        assert!(is_found(&directory).await);
        assert!(is_found(&directory).await);
        assert_eq!((first.logins(), second.logins()), (1, 1));
    }
}

/// A control value is an opaque byte string, but it is parsed as BER later.
#[tokio::test]
async fn deeply_nested_elements_in_a_control_do_not_crash() {
    let paged = element(0x04, b"1.2.840.113556.1.4.319");
    let control = element(0x30, &[paged, element(0x04, &nested())].concat());
    let answer = message(&[ber::result(0x65, 0, "", None), element(0xA0, &control)].concat());
    let server = FakeServer::new(to_search(answer));
    let reason = reason(&server.directory()).await;
    assert!(reason.contains("the server sent a malformed paging control"), "{reason}");
}

#[tokio::test]
async fn an_oversized_message_is_refused_by_its_declared_length() {
    let began = Instant::now();
    for announced in [vec![0x30, 0x84, 0x7F, 0xFF, 0xFF, 0xFF], vec![0x30, 0x84, 1, 0, 0, 0]] {
        let size = announced[2..].iter().fold(0_u64, |size, byte| size << 8 | u64::from(*byte)) + 6;
        for server in [FakeServer::new(to_login(announced.clone())), FakeServer::new(to_search(announced.clone()))] {
            // No content follows the length, so a client that waited for it would hang.
            let reason = reason(&server.directory()).await;
            assert!(reason.contains(&format!("the server sent a message of {size} bytes")), "{reason}");
        }
    }
    assert!(began.elapsed() < Duration::from_secs(20), "{:?}", began.elapsed());
}

#[tokio::test]
async fn non_ldap_data_is_refused_immediately() {
    for other in [b"HTTP/1.1 400 Bad Request\r\n\r\n".to_vec(), vec![0x30, 0x80], vec![0x30, 0], vec![0xFF; 64]] {
        for server in [FakeServer::new(to_login(other.clone())), FakeServer::new(to_search(other.clone()))] {
            let reason = reason(&server.directory()).await;
            assert!(reason.contains("the server sent data that is not LDAP"), "{reason}");
        }
    }
}

/// Each message is within the size limit, but their total is not.
#[tokio::test]
async fn an_answer_that_is_too_large_as_a_whole_is_not_collected() {
    let large = entry(ALICE_DN, &[("mSMQSignCertificates", &[&vec![0; 15 << 20]])]);
    let server = FakeServer::new(but(move |_| Some(ScriptedResponse::Page(vec![large.clone()], vec![1]))));
    let directory = LdapDirectory::new(config(vec![server.uri()], &pki().path("root")), Clock::start());
    let reason = reason(&directory).await;
    assert!(reason.contains("the search result has more than"), "{reason}");
    // The error is attributed to the search, so the connection is reused.
    server.say(domain);
    assert!(is_found(&directory).await);
    assert_eq!(server.logins(), 1);
}
