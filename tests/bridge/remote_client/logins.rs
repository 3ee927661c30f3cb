use msmq::net::{Anonymous, RemoteErrorKind as Kind};
use msmq::remote::Access;
use test_support::remote_client::{Password, QUEUE, WRONG_LOGIN, assert_fails, open, open_as, server_with, time_out};
use test_support::remote_read::LoginRefusal;

#[tokio::test]
async fn each_form_of_a_user_name_logs_in() {
    let (server, machine) = server_with(&[]);
    for user in [r"WIN01\Jürgen", "reader@corp.example", "local"] {
        server.add_account(user, "пароль 🔑");
        open_as(&machine, &Password { user, password: "пароль 🔑" }, QUEUE, Access::Peek).await.unwrap();
        assert_eq!(server.calls().last().unwrap().account, user.to_lowercase());
    }
    assert_eq!((server.successful_logins(), server.most_logins_at_once()), (3, 1));
}

#[tokio::test]
async fn a_wrong_password_is_tried_once_and_nothing_weaker_follows() {
    for (refusal, kind) in [
        (LoginRefusal::Fault(5), Kind::LoginRefused),
        (LoginRefusal::Fault(0x721), Kind::LoginRefused),
        (LoginRefusal::Fault(0x1C01_000B), Kind::LoginRefused),
        (LoginRefusal::Close, Kind::LoginUnanswered),
    ] {
        let (server, machine) = server_with(&[]);
        server.allow_anonymous(true);
        server.set_login_refusal(refusal);
        assert_fails(open_as(&machine, &WRONG_LOGIN, QUEUE, Access::Peek).await, kind, "login");
        assert_eq!((server.failed_logins(), server.connections()), (1, 2), "{refusal:?}");
    }
}

#[tokio::test]
async fn silence_after_a_login_may_be_a_refusal() {
    let (server, machine) = server_with(&[]);
    server.refuse_next_login(LoginRefusal::Silence);
    assert_fails(time_out(open(&machine), || server.failed_logins() == 1).await, Kind::LoginUnanswered, "no answer");
    open(&machine).await.unwrap();
}

#[tokio::test]
async fn an_anonymous_reader_is_told_that_a_login_is_needed() {
    let (_server, machine) = server_with(&[]);
    assert_fails(open_as(&machine, &Anonymous, QUEUE, Access::Peek).await, Kind::LoginUnavailable, "demands a login");
}
