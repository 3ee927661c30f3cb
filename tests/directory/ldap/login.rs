//! LDAP login and verification of the server's certificate.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use mqbridge::internals::config::{LdapConfig, PasswordSource};
use mqbridge::internals::directory::ldap::LdapDirectory;
use mqbridge::internals::directory::{Directory as _, Unavailable};
use msmq::net::Clock;

use super::fake_domain::{alice, config, domain, pki};
use super::server::{FakeServer, LdapRequest, ScriptedResponse};
use crate::harness::lookups::UserLookups;

async fn failure(config: LdapConfig) -> String {
    let Unavailable { reason } =
        LdapDirectory::new(config, Clock::start()).user_by_sid(&alice()).await.expect_err("somebody answered");
    reason
}

fn trusting(server: &FakeServer, authority: &str) -> LdapConfig {
    config(vec![server.uri()], &pki().path(authority))
}

#[tokio::test]
async fn an_invalid_server_certificate_closes_the_connection_before_the_login() {
    for (certificate, authority, why) in [
        ("server", "stranger", "UnknownIssuer"),
        ("expired", "root", "xpired"),
        ("other", "root", "not valid for name"),
    ] {
        let server = FakeServer::with_certificate(certificate, domain);
        let reason = failure(trusting(&server, authority)).await;
        assert!(reason.contains(why) && reason.contains(&server.uri().to_string()), "{reason}");
        assert_eq!(server.logins(), 0);
    }
}

#[tokio::test]
async fn a_wrong_password_is_reported_and_not_retried_until_it_changes() {
    let server = FakeServer::new(domain);
    let second = FakeServer::new(domain);
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("password");
    let write = |text: &str| {
        use std::os::unix::fs::PermissionsExt as _;
        std::fs::write(&file, text).unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600)).unwrap();
    };
    write("wrong\n");
    let mut config = trusting(&server, "root");
    config.uris.push(second.uri());
    config.password = PasswordSource::File(file.clone());
    let directory = LdapDirectory::new(config, Clock::start());
    for _ in 0..20 {
        let Unavailable { reason } = directory.user_by_sid(&alice()).await.unwrap_err();
        assert!(reason.contains("wrong name or password") && reason.contains("mqbridge@corp.example"), "{reason}");
        assert!(!reason.contains("wrong\n"), "{reason}");
    }
    // To avoid an account lockout, the password is not retried on any server.
    assert_eq!((server.logins(), second.logins()), (1, 0));
    let (cause, remedy) = directory.advice().unwrap();
    assert_eq!(cause, "the directory refuses the login: wrong name or password");
    assert!(remedy.contains("password"), "{remedy}");
    write("Passw0rd.1\n");
    assert!(directory.user_by_sid(&alice()).await.unwrap().is_some());
    assert_eq!((server.logins(), second.logins()), (2, 0));
}

#[tokio::test]
async fn a_login_without_a_password_is_never_tried() {
    let server = FakeServer::new(domain);
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("password");
    std::fs::write(&file, "\n").unwrap();
    std::fs::set_permissions(&file, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    let mut config = trusting(&server, "root");
    config.password = PasswordSource::File(file);
    let reason = failure(config).await;
    assert!(reason.contains("is empty"), "{reason}");
    assert_eq!(server.logins(), 0);
}

#[tokio::test]
async fn a_server_that_hangs_or_ends_at_the_login_is_unavailable() {
    for answer in [
        ScriptedResponse::Hangs(Vec::new()),
        ScriptedResponse::Drops(Vec::new()),
        ScriptedResponse::Raw(vec![0x30, 0x03, 0x04, 0x01, 0xFF]),
    ] {
        let logins = AtomicUsize::new(0);
        let said = answer.clone();
        let server = FakeServer::new(move |asked: &LdapRequest| {
            logins.fetch_add(1, Ordering::SeqCst);
            assert!(matches!(asked, LdapRequest::Login { .. }), "{asked:?}");
            said.clone()
        });
        let mut config = trusting(&server, "root");
        if matches!(answer, ScriptedResponse::Hangs(_)) {
            config.connect_timeout = Duration::from_secs(1);
        }
        let reason = failure(config).await;
        assert!(reason.contains(&server.uri().to_string()), "{reason}");
    }
}
