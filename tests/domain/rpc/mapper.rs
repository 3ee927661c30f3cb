use msmq::net::{Anonymous, RemoteErrorKind, RpcConnection};
use msmq::remote::Interface;

use super::{assert_fails, domain, machine, samr};

#[tokio::test]
async fn the_mapper_names_the_port_of_an_interface() {
    let Some(domain) = domain() else { return };
    let port = RpcConnection::open(&machine(&domain), &Anonymous, samr::interface()).await.unwrap().port();
    assert_ne!(port, 135);
    let without_mapper = machine(&domain).with_port(Some(port));
    RpcConnection::open(&without_mapper, &Anonymous, samr::interface()).await.unwrap();
}

#[tokio::test]
async fn a_machine_without_message_queuing_is_reported_as_not_running() {
    let Some(domain) = domain() else { return };
    let mapped = RpcConnection::open(&machine(&domain), &Anonymous, Interface::REMOTE_READ).await;
    assert_fails(mapped, RemoteErrorKind::NotRunning, "Message Queuing is not running");
    let direct = RpcConnection::open(&machine(&domain).with_port(Some(135)), &Anonymous, Interface::REMOTE_READ).await;
    assert_fails(direct, RemoteErrorKind::NotRunning, "port 135");
}
