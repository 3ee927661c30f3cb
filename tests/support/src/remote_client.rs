//! Logins and calls of the remote read client, for the tests against each server.

use std::time::{Duration, SystemTime};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use msmq::net::{RemoteError, RemoteErrorKind, RemoteLogin, RemoteMachine, RemoteQueue};
use msmq::remote::{Access, EndReceive, Ntlm, SecurityContext, SecurityError};
use msmq::wire::{FormatName, Guid};
use testkit::ScapyServer;

use crate::packets::guid;
use crate::remote_read::RemoteReadServer;
use crate::wait::{self, TIMEOUT};

pub const HOST: &str = "127.0.0.1";

pub const QUEUE: &str = r"private$\orders";

pub const CLIENT: Guid = guid(9);

pub const LOGIN: Password = Password { user: ScapyServer::USER, password: ScapyServer::PASSWORD };

pub const WRONG_LOGIN: Password = Password { password: "wrong", ..LOGIN };

pub struct Password {
    pub user: &'static str,
    pub password: &'static str,
}

impl RemoteLogin for Password {
    fn context(&self) -> BoxFuture<'_, Result<Option<Box<dyn SecurityContext>>, SecurityError>> {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap();
        let ntlm = Ntlm::new(self.user, self.password, "BRIDGE01", "win01", [0x5A; 24], now);
        async { Ok(Some(Box::new(ntlm) as _)) }.boxed()
    }
}

/// Returns a server with the account of [`LOGIN`] and these packets in [`QUEUE`], and the way to it through its mapper.
pub fn server_with(packets: &[&'static str]) -> (RemoteReadServer, RemoteMachine) {
    let server = RemoteReadServer::running();
    server.add_account(LOGIN.user, LOGIN.password);
    server.create_queue(QUEUE);
    for packet in packets {
        server.push(QUEUE, *packet);
    }
    let machine = machine(server.mapper_port());
    (server, machine)
}

pub fn machine(mapper_port: u16) -> RemoteMachine {
    RemoteMachine::new(HOST).with_mapper_port(mapper_port).with_connect_timeout(TIMEOUT).with_call_timeout(TIMEOUT)
}

pub async fn open_as(
    machine: &RemoteMachine,
    login: &dyn RemoteLogin,
    queue: &str,
    access: Access,
) -> Result<RemoteQueue, RemoteError> {
    let name = FormatName::parse_direct(&format!(r"OS:win01\{queue}")).unwrap();
    RemoteQueue::open(machine, login, &name, access, CLIENT).await
}

pub async fn open(machine: &RemoteMachine) -> Result<RemoteQueue, RemoteError> {
    open_as(machine, &LOGIN, QUEUE, Access::ReceiveExclusive).await
}

pub async fn receive(queue: &mut RemoteQueue, request_id: u32) -> Option<Vec<u8>> {
    queue.start_receive(request_id, Duration::ZERO).await.unwrap().map(|message| message.packet.to_vec())
}

/// Makes every call on a queue that holds `one` and `two`, and leaves `one` in it.
pub async fn make_every_call(machine: &RemoteMachine, login: &dyn RemoteLogin) {
    let mut queue = open_as(machine, login, QUEUE, Access::ReceiveExclusive).await.unwrap();
    assert_eq!(queue.peek().await.unwrap().unwrap().packet, "one");
    assert_eq!(receive(&mut queue, 11).await.unwrap(), b"one");
    let second = queue.start_receive(12, Duration::from_secs(2)).await.unwrap().unwrap();
    assert_eq!((&second.packet[..], second.lookup_id), (&b"two"[..], 2));
    assert!(SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs().abs_diff(second.arrived.into()) < 3600);
    assert_eq!(queue.start_receive(13, Duration::from_millis(20)).await.unwrap(), None);
    queue.end_receive(11, EndReceive::GiveBack).await.unwrap();
    queue.end_receive(12, EndReceive::Delete).await.unwrap();
    queue.close().await.unwrap();
}

/// Receives and deletes a packet of each size, which `push` adds to the queue.
pub async fn receive_sizes(mut queue: RemoteQueue, sizes: impl Iterator<Item = usize>, push: impl Fn(&[u8])) {
    for size in sizes {
        let packet: Vec<_> = (0..size).map(|index| (index % 251) as u8).collect();
        push(&packet);
        assert!(receive(&mut queue, 1).await == Some(packet), "{size} bytes");
        queue.end_receive(1, EndReceive::Delete).await.unwrap();
    }
    assert_eq!(queue.peek().await.unwrap(), None);
}

/// Lets the timeouts of `work` expire once the server is known to be silent.
pub async fn time_out<T>(work: impl Future<Output = T>, is_silent: impl FnMut() -> bool) -> T {
    let expire = async {
        wait::until("the server is silent", is_silent).await;
        wait::pass(Duration::from_secs(3600)).await;
    };
    tokio::join!(work, expire).0
}

#[track_caller]
pub fn assert_fails<T>(result: Result<T, RemoteError>, kind: RemoteErrorKind, words: &str) {
    let error = result.err().unwrap_or_else(|| panic!("no {kind:?}"));
    assert_eq!(error.kind(), kind, "{error}");
    assert!(error.to_string().contains(words), "{error}");
}
