//! Failover to the next LDAP server, and failback to the first.

use std::time::{Duration, Instant};

use mqbridge::internals::config::{LdapUri, PasswordSource};
use mqbridge::internals::directory::Unavailable;
use mqbridge::internals::directory::ldap::LdapDirectory;
use msmq::net::Clock;
use test_support::event_log::EventLog;
use test_support::wait::{TIMEOUT, pass, until};
use tokio::net::{TcpListener, TcpStream};

use super::fake_domain::{PASSWORD, alice, but, config, domain, pki, search_of_domain};
use super::server::{FakeServer, ScriptedResponse, directory};
use crate::harness::lookups::UserLookups;

async fn is_found(directory: &LdapDirectory) -> bool {
    directory.user_by_sid(&alice()).await.unwrap().is_some()
}

#[tokio::test]
async fn lookups_fail_over_to_the_second_server_and_back() {
    let (first, second) = (FakeServer::new(domain), FakeServer::new(domain));
    let directory = directory(&[&first, &second]);
    assert!(is_found(&directory).await);
    assert_eq!((first.logins(), second.logins()), (1, 0));
    first.set_down(true);
    assert!(is_found(&directory).await);
    assert_eq!((first.logins(), second.logins()), (1, 1));
    // The first server is not retried for every lookup.
    let tried = first.accepted();
    for _ in 0..20 {
        assert!(is_found(&directory).await);
    }
    assert_eq!((first.accepted(), second.logins()), (tried, 1));
    first.set_down(false);
    // Clearing the cache, as SIGHUP does, triggers the failback attempt.
    directory.forget().await;
    let deadline = Instant::now() + TIMEOUT;
    while (first.logins() != 2 || first.searches() <= 7) && Instant::now() < deadline {
        assert!(is_found(&directory).await);
    }
    let answered = second.searches();
    assert!(is_found(&directory).await);
    assert_eq!((first.logins(), second.searches()), (2, answered));
}

/// Domains lock an account after a few failed logins, and failback attempts count as logins.
#[tokio::test]
async fn a_first_server_that_is_back_and_refuses_the_login_is_tried_once_in_five_minutes() {
    let (first, second) = (FakeServer::new(domain), FakeServer::new(domain));
    first.set_down(true);
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("password");
    let write = |text: &str| {
        use std::os::unix::fs::PermissionsExt as _;
        std::fs::write(&file, text).unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600)).unwrap();
    };
    write(PASSWORD);
    let mut config = config(vec![first.uri(), second.uri()], &pki().path("root"));
    config.password = PasswordSource::File(file.clone());
    let directory = LdapDirectory::new(config, Clock::start());
    assert!(is_found(&directory).await);
    // The password file changes before the domain knows the new password.
    write("of tomorrow");
    first.set_down(false);
    for (minute, logins) in [1, 1, 1, 1, 1, 2, 2, 2, 2, 2].into_iter().enumerate() {
        pass(Duration::from_secs(61)).await;
        // The second server keeps answering while the first is retried in the background.
        assert!(is_found(&directory).await);
        let deadline = Instant::now() + TIMEOUT;
        while first.answered_logins() < logins && Instant::now() < deadline {
            assert!(is_found(&directory).await);
        }
        // Further lookups give the client time to receive the refusal.
        for _ in 0..3 {
            assert!(is_found(&directory).await);
        }
        assert_eq!(first.logins(), logins, "in minute {minute}");
    }
    // A password that one server refused is not tried on the other until it changes.
    second.set_down(true);
    second.set_down(false);
    let Unavailable { reason } = directory.user_by_sid(&alice()).await.unwrap_err();
    assert!(reason.contains("wrong name or password") && reason.contains(&first.uri().to_string()), "{reason}");
    assert_eq!((first.logins(), second.logins()), (2, 1));
    write(PASSWORD);
    assert!(is_found(&directory).await);
    assert_eq!(first.logins() + second.logins(), 4);
}

#[tokio::test]
async fn a_silently_closed_connection_is_replaced_transparently() {
    let log = EventLog::capture();
    let server = FakeServer::new(domain);
    let directory = server.directory();
    for round in 1..=3 {
        assert!(is_found(&directory).await);
        assert_eq!(server.logins(), round);
        assert_eq!([log.lines("directory_connected").len(), log.lines("directory_lost").len()], [round, round - 1]);
        server.set_down(true);
        server.set_down(false);
    }
}

#[tokio::test]
async fn a_server_that_is_slow_or_drops_after_the_login_is_skipped() {
    for bad in [
        ScriptedResponse::Hangs(Vec::new()),
        ScriptedResponse::Drops(Vec::new()),
        ScriptedResponse::Ends(Vec::new(), 52, None),
    ] {
        let hangs = matches!(bad, ScriptedResponse::Hangs(_));
        let (first, second) = (FakeServer::new(but(move |_| Some(bad.clone()))), FakeServer::new(domain));
        let config = config(vec![first.uri(), second.uri()], &pki().path("root"));
        let timeout = config.timeout;
        let directory = LdapDirectory::new(config, Clock::start());
        let expire = async {
            if hangs {
                until("the search hangs", || first.searches() == 1).await;
                pass(timeout).await;
            }
        };
        assert!(tokio::join!(is_found(&directory), expire).0);
        assert!(is_found(&directory).await);
        assert_eq!((first.logins(), second.logins()), (1, 1));
    }
}

#[tokio::test]
async fn the_connection_and_the_login_share_one_timeout() {
    let first = FakeServer::new(|_| ScriptedResponse::Hangs(Vec::new()));
    let second = FakeServer::new(domain);
    let relay = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let slow = LdapUri::parse(&format!("ldaps://{}", relay.local_addr().unwrap())).unwrap();
    let mut config = config(vec![slow, second.uri()], &pki().path("root"));
    config.connect_timeout = Duration::from_mins(60);
    let directory = LdapDirectory::new(config, Clock::start());
    let delay = async {
        let (mut client, _) = relay.accept().await.unwrap();
        pass(Duration::from_mins(40)).await;
        let mut server = TcpStream::connect(("127.0.0.1", first.uri().port)).await.unwrap();
        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        until("the login hangs", || first.logins() == 1).await;
        pass(Duration::from_mins(21)).await;
        until("the second server is tried", || second.logins() == 1).await;
    };
    assert!(tokio::join!(is_found(&directory), delay).0);
}

#[tokio::test]
async fn reconnects_are_rate_limited_while_all_servers_are_down() {
    let (first, second) = (FakeServer::new(domain), FakeServer::new(domain));
    first.set_down(true);
    second.set_down(true);
    let directory = directory(&[&first, &second]);
    for _ in 0..50 {
        let Unavailable { reason } = directory.user_by_sid(&alice()).await.unwrap_err();
        assert!(reason.contains(&first.uri().to_string()) && reason.contains(&second.uri().to_string()), "{reason}");
    }
    assert_eq!((first.accepted(), second.accepted()), (1, 1));
    second.set_down(false);
    directory.forget().await;
    assert!(is_found(&directory).await);
}

#[tokio::test]
async fn many_lookups_share_one_connection() {
    let server = FakeServer::new(but(|search| Some(ScriptedResponse::Entries(search_of_domain(search)))));
    let directory = server.directory();
    let asked = (0..50).map(|_| {
        let directory = directory.clone();
        tokio::spawn(async move { is_found(&directory).await })
    });
    for answer in asked.collect::<Vec<_>>() {
        assert!(answer.await.unwrap());
    }
    assert_eq!((server.accepted(), server.logins()), (1, 1));
}
