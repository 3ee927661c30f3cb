use msmq::net::{Anonymous, RemoteErrorKind as Kind};
use msmq::remote::Access;
use test_support::remote_client::{LOGIN, QUEUE, WRONG_LOGIN, assert_fails, open, open_as, server_with};
use test_support::remote_read::{ANONYMOUS, Request};

#[tokio::test]
async fn the_mapper_names_the_port_unless_one_is_given() {
    let (server, machine) = server_with(&[]);
    assert_eq!(open_as(&machine, &LOGIN, QUEUE, Access::Peek).await.unwrap().port(), server.rpc_port());
    server.set_registered(false);
    assert_fails(open(&machine).await, Kind::NotRunning, "Message Queuing is not running");
    open(&machine.with_port(Some(server.rpc_port()))).await.unwrap();
}

#[tokio::test]
async fn a_port_with_another_service_is_reported() {
    let (server, machine) = server_with(&[]);
    assert_fails(open(&machine.with_port(Some(server.mapper_port()))).await, Kind::NotRunning, "does not offer");
    assert_eq!(server.failed_logins() + server.successful_logins(), 0);
}

#[tokio::test]
async fn a_mapper_that_demands_a_login_gets_one() {
    let (server, machine) = server_with(&[]);
    server.set_mapper_demands_login(true);
    open(&machine).await.unwrap();
    let askers = server.calls().into_iter().filter(|call| call.request == Request::Map).map(|call| call.account);
    assert_eq!(askers.collect::<Vec<_>>(), [ANONYMOUS, r"corp\mqbridge"]);
    assert_fails(open_as(&machine, &Anonymous, QUEUE, Access::Peek).await, Kind::LoginUnavailable, "endpoint mapper");
    assert_fails(open_as(&machine, &WRONG_LOGIN, QUEUE, Access::Peek).await, Kind::LoginRefused, "endpoint mapper");
    assert_eq!(server.failed_logins(), 1);
}
