use std::time::{SystemTime, UNIX_EPOCH};

use msmq::net::{RemoteErrorKind, RemoteLogin};
use msmq::remote::Ntlm;
use testkit::Domain;

use super::{Context, Login, assert_fails, domain, samr};

fn login(user: &'static str, password: &'static str) -> impl RemoteLogin {
    Login(move || -> Context {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        Ok(Box::new(Ntlm::new(user, password, "BRIDGE", Domain::CONTROLLER, rand::random(), now)))
    })
}

#[tokio::test]
async fn sealed_calls_of_several_fragments_work_in_every_notation_of_the_user() {
    let Some(domain) = domain() else { return };
    for user in [r"TEST\Administrator", r"test\administrator", "Administrator@test.lan", "Administrator"] {
        samr::assert_long_calls_work(&domain, &login(user, Domain::PASSWORD)).await;
    }
}

#[tokio::test]
async fn name_and_password_need_not_be_ascii() {
    const PASSWORD: &str = "Pässwört-ß-密码-🔑1";
    let Some(domain) = domain() else { return };
    domain.add_user_with_password("jürgen-weiß", PASSWORD).unwrap();
    samr::connect(&domain, &login(r"TEST\jürgen-weiß", PASSWORD)).await.unwrap();
}

#[tokio::test]
async fn a_wrong_password_is_refused_and_counts_once() {
    let Some(domain) = domain() else { return };
    domain.add_user("ntlm-wrong").unwrap();
    domain.lock_out_after("ntlm-wrong", 3).unwrap();
    // Samba 4.17 counts nothing for the form `name@domain`, also with its own client.
    for (counts, user) in [(1..=1, r"TEST\ntlm-wrong"), (1..=2, "ntlm-wrong@test.lan")] {
        assert_fails(samr::connect(&domain, &login(user, "wrong")).await, RemoteErrorKind::LoginRefused, "refused");
        let count = domain.bad_password_count("ntlm-wrong").unwrap();
        assert!(counts.contains(&count), "{user}: {count}");
    }
    samr::connect(&domain, &login("ntlm-wrong@test.lan", Domain::PASSWORD)).await.unwrap();
}
