//! `RemoteQueue` against scripted servers on loopback.

use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinHandle;

use super::{Anonymous, RemoteError, RemoteErrorKind as Kind, RemoteLogin, RemoteMachine, RemoteQueue};
use crate::remote::tests::script::{
    EMPTY, FakeKerberos, HELLO, alter_context_resp, bind_ack, changed, fault, hex, mapped, response,
};
use crate::remote::{Access, EndReceive, SecurityContext, SecurityError};
use crate::wire::{FormatName, Guid};

/// Counts the logins, each of which takes `delay` of virtual time.
#[derive(Default)]
struct Login {
    count: AtomicUsize,
    delay: Duration,
}

type Context = Result<Option<Box<dyn SecurityContext>>, SecurityError>;

impl RemoteLogin for Login {
    fn context(&self) -> Pin<Box<dyn Future<Output = Context> + Send + '_>> {
        Box::pin(async {
            self.count.fetch_add(1, Ordering::Relaxed);
            pass(self.delay).await;
            Ok(Some(Box::<FakeKerberos>::default() as _))
        })
    }
}

async fn pass(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

async fn read_pdu(stream: &mut TcpStream) {
    let mut header = [0; 16];
    stream.read_exact(&mut header).await.unwrap();
    stream.read_exact(&mut vec![0; usize::from(u16::from_le_bytes([header[8], header[9]])) - 16]).await.unwrap();
}

/// Answers each PDU of each connection with the next bytes of its script. The task returns the last connection.
async fn serve(scripts: Vec<Vec<Vec<u8>>>) -> (u16, JoinHandle<TcpStream>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let task = async move {
        let mut last = None;
        for script in scripts {
            let stream = last.insert(listener.accept().await.unwrap().0);
            for answer in script {
                read_pdu(stream).await;
                stream.write_all(&answer).await.unwrap();
            }
        }
        last.unwrap()
    };
    (port, tokio::spawn(task))
}

fn anonymous(answers: &[Vec<u8>]) -> Vec<Vec<u8>> {
    [bind_ack(None)].into_iter().chain(answers.iter().zip(2..).map(|(data, call)| response(3, call, data))).collect()
}

fn sealed(answers: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let mut server = FakeKerberos::default();
    let responses = answers.iter().zip(2..).map(|(data, call)| server.response(3, call, data));
    [bind_ack(Some((16, b"AP-REP"))), alter_context_resp()].into_iter().chain(responses).collect()
}

fn at_port(port: u16) -> RemoteMachine {
    RemoteMachine::new("127.0.0.1").with_port(Some(port))
}

fn at_mapper(port: u16) -> RemoteMachine {
    RemoteMachine::new("127.0.0.1").with_mapper_port(port)
}

/// Reserves a port that refuses connections.
fn closed_port() -> (u16, TcpSocket) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    (socket.local_addr().unwrap().port(), socket)
}

async fn open(machine: RemoteMachine, login: &dyn RemoteLogin) -> Result<RemoteQueue, RemoteError> {
    let name = FormatName::parse_direct(r"OS:win01\private$\orders").unwrap();
    RemoteQueue::open(&machine, login, &name, Access::ReceiveExclusive, Guid::NULL).await
}

#[tokio::test]
async fn a_queue_is_read_at_the_first_mapped_port_that_connects() {
    let answers = [vec![1; 20], hex(HELLO), hex(HELLO), vec![0; 4], hex(EMPTY), vec![0; 24]];
    let ((port, _server), (closed, _reserved)) = (serve(vec![sealed(&answers)]).await, closed_port());
    let (mapper, _mapper) = serve(vec![anonymous(&[mapped(&[closed, port])])]).await;
    // Spawned, to show that the futures are `Send`.
    let reader = tokio::spawn(async move {
        let login = Login::default();
        let mut queue = open(at_mapper(mapper), &login).await.unwrap();
        assert_eq!((queue.port(), login.count.into_inner()), (port, 1));
        assert_eq!(queue.peek().await.unwrap().unwrap().packet, "hello");
        assert_eq!(queue.start_receive(1, Duration::ZERO).await.unwrap().unwrap().packet, "hello");
        queue.end_receive(1, EndReceive::Delete).await.unwrap();
        assert_eq!(queue.start_receive(2, Duration::MAX).await.unwrap(), None);
        queue.close().await.unwrap();
    });
    reader.await.unwrap();
}

#[tokio::test]
async fn a_mapper_that_denies_anonymous_access_is_asked_with_the_login() {
    let (port, _server) = serve(vec![sealed(&[vec![1; 20]])]).await;
    let (mapper, _mapper) = serve(vec![vec![bind_ack(None), fault(2, 5)], sealed(&[mapped(&[port])])]).await;
    let login = Login::default();
    open(at_mapper(mapper), &login).await.unwrap();
    assert_eq!(login.count.into_inner(), 2);
}

#[tokio::test]
async fn no_login_is_made_without_a_port_and_a_connection() {
    let login = Login::default();
    let (closed, _reserved) = closed_port();
    for (answer, kind, text) in [
        (mapped(&[]), Kind::NotRunning, "asking the endpoint mapper: Message Queuing is not running on 127.0.0.1"),
        (changed(mapped(&[closed]), 53, &[0]), Kind::Protocol, "its towers are for another interface"),
        (mapped(&[closed]), Kind::Unreachable, &format!("127.0.0.1 port {closed}, connecting: ")),
    ] {
        let (mapper, _mapper) = serve(vec![anonymous(&[answer])]).await;
        let error = open(at_mapper(mapper), &login).await.unwrap_err();
        assert!(error.kind() == kind && error.to_string().contains(text), "{error}");
    }
    assert_eq!(login.count.into_inner(), 0);
}

#[tokio::test]
async fn a_fault_on_opening_has_its_kind_and_name() {
    for (status, kind, text) in [
        (5, Kind::LoginRefused, "login refused (ERROR_ACCESS_DENIED, 0x00000005)"),
        (0xC00E_0025, Kind::AccessDenied, "access denied (MQ_ERROR_ACCESS_DENIED, 0xC00E0025); the account needs"),
        (0xC00E_0003, Kind::QueueNotFound, "the queue does not exist (MQ_ERROR_QUEUE_NOT_FOUND"),
        (0xC00E_005A, Kind::QueueNotFound, "the queue does not exist (MQ_ERROR_QUEUE_DELETED"),
        (0xC00E_0009, Kind::SharingViolation, "another program reads this queue"),
        (0xC00E_1234, Kind::Other, "the server answered with an error (0xC00E1234)"),
    ] {
        let (port, _server) = serve(vec![[sealed(&[]), vec![fault(2, status)]].concat()]).await;
        let error = open(at_port(port), &Login::default()).await.unwrap_err();
        let expected = format!("127.0.0.1 port {port}, opening the queue: {text}");
        assert!(error.kind() == kind && error.to_string().starts_with(&expected), "{error}");
    }
    let (port, _server) = serve(vec![vec![bind_ack(None), fault(2, 5)]]).await;
    assert_eq!(open(at_port(port), &Anonymous).await.unwrap_err().kind(), Kind::LoginUnavailable);
}

#[tokio::test]
async fn an_error_closes_the_connection() {
    let (port, server) = serve(vec![anonymous(&[vec![1; 20], changed(hex(HELLO), 32, &[6])])]).await;
    let mut queue = open(at_port(port), &Anonymous).await.unwrap();
    assert_eq!(queue.start_receive(1, Duration::ZERO).await.unwrap_err().kind(), Kind::Protocol);
    assert_eq!(queue.end_receive(1, EndReceive::Delete).await.unwrap_err().kind(), Kind::Unreachable);
    assert_eq!(server.await.unwrap().read(&mut [0]).await.unwrap(), 0);
}

#[tokio::test]
async fn a_cancelled_call_closes_the_connection() {
    let (port, server) = serve(vec![anonymous(&[vec![1; 20]])]).await;
    let mut queue = open(at_port(port), &Anonymous).await.unwrap();
    let mut stream = server.await.unwrap();
    tokio::select! {
        result = queue.start_receive(1, Duration::MAX) => panic!("{result:?}"),
        () = read_pdu(&mut stream) => {}
    }
    assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
    assert!(queue.peek().await.is_err());
}

#[tokio::test]
async fn the_login_has_no_timeout_and_opening_a_longer_one() {
    let (port, server) = serve(vec![sealed(&[])]).await;
    let slow_server = async {
        let mut stream = server.await.unwrap();
        read_pdu(&mut stream).await;
        pass(Duration::from_secs(200)).await;
        // Lets an expired timeout fire before the answer is there.
        tokio::time::sleep(Duration::from_millis(5)).await;
        stream.write_all(&FakeKerberos::default().response(3, 2, &[1; 20])).await.unwrap();
        stream
    };
    let login = Login { delay: Duration::from_secs(3600), ..Login::default() };
    tokio::join!(open(at_port(port), &login), slow_server).0.unwrap();
}
