//! A scripted peer for behavior that none of the test brokers shows.

use std::io;

use connector_amqp10::Amqp10Connector;
use connector_api::conformance::numbered;
use connector_api::{Body, Connector, DeliveryError, Message};
use futures_util::future::join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::client::{TIMEOUT, assert_says, at, connector, deliver, inlet, options, receive};

const OPEN: u8 = 0x10;
const BEGIN: u8 = 0x11;
const ATTACH: u8 = 0x12;
const FLOW: u8 = 0x13;
const TRANSFER: u8 = 0x14;
const DISPOSITION: u8 = 0x15;
const DETACH: u8 = 0x16;
const END: u8 = 0x17;
const CLOSE: u8 = 0x18;
const ERROR: u8 = 0x1D;
const ACCEPTED: u8 = 0x24;
const REJECTED: u8 = 0x25;
const SOURCE: u8 = 0x28;
const TARGET: u8 = 0x29;
const SASL_MECHANISMS: u8 = 0x40;
const SASL_OUTCOME: u8 = 0x44;
const NULL: &[u8] = &[0x40];
const TRUE: &[u8] = &[0x41];
const FALSE: &[u8] = &[0x42];
const ZERO: &[u8] = &[0x43];
/// Session window and link credit.
const CREDIT: &[u8] = &uint(3);
const TOO_LARGE: &str = "amqp:link:message-size-exceeded";

const fn uint(number: u8) -> [u8; 2] {
    [0x52, number]
}

fn described(code: u8, fields: &[&[u8]]) -> Vec<u8> {
    let content = fields.concat();
    [vec![0, 0x53, code, 0xC0, content.len() as u8 + 1, fields.len() as u8], content].concat()
}

fn frame(code: u8, fields: &[&[u8]]) -> Vec<u8> {
    let body = described(code, fields);
    [vec![0, 0, 0, body.len() as u8 + 8, 2, u8::from(code >= SASL_MECHANISMS), 0, 0], body].concat()
}

fn error(condition: &str) -> Vec<u8> {
    described(ERROR, &[&[&[0xA3, condition.len() as u8][..], condition.as_bytes()].concat()])
}

fn accept(first: u8, last: u8) -> Vec<u8> {
    frame(DISPOSITION, &[TRUE, &uint(first), &uint(last), TRUE, &[0, 0x53, ACCEPTED, 0x45]])
}

fn reject_first(condition: &str) -> Vec<u8> {
    frame(DISPOSITION, &[TRUE, ZERO, ZERO, TRUE, &described(REJECTED, &[&error(condition)])])
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum PeerRole {
    Receiver,
    Sender,
    SettledSender,
    Topic,
}

async fn read(socket: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut frame = vec![0; socket.read_u32().await? as usize - 4];
    socket.read_exact(&mut frame).await?;
    Ok(frame)
}

fn answer_attach(attach: &[u8], part: PeerRole) -> Vec<u8> {
    let start = attach.windows(8).position(|text| text == b"mqbridge").unwrap();
    let name = &attach[start - 2..start + usize::from(attach[start - 1])];
    let distribution = if part == PeerRole::Topic { b"\xA3\x04copy" } else { NULL };
    let source = described(SOURCE, &[b"\xA1\x01q", NULL, NULL, NULL, NULL, NULL, distribution]);
    let target = described(TARGET, &[b"\xA1\x01q"]);
    let mode = [0x50, u8::from(part == PeerRole::SettledSender)];
    let answer = |role| frame(ATTACH, &[name, ZERO, role, &mode, NULL, &source, &target, NULL, FALSE, ZERO]);
    if part == PeerRole::Receiver {
        [answer(TRUE), frame(FLOW, &[ZERO, CREDIT, ZERO, CREDIT, ZERO, ZERO, CREDIT])].concat()
    } else {
        answer(FALSE)
    }
}

pub(crate) async fn accept_login(socket: &mut TcpStream) -> io::Result<()> {
    let header = socket.read_u64().await?;
    socket.write_u64(header).await?;
    socket.write_all(&frame(SASL_MECHANISMS, &[b"\xE0\x12\x02\xA3\x05PLAIN\x09ANONYMOUS"])).await?;
    read(socket).await?;
    socket.write_all(&frame(SASL_OUTCOME, &[&[0x50, 0]])).await?;
    let header = socket.read_u64().await?;
    socket.write_u64(header).await
}

/// Sends the script after the first transfer or credit.
async fn play(mut socket: TcpStream, part: PeerRole, mut script: Vec<u8>) -> io::Result<()> {
    accept_login(&mut socket).await?;
    loop {
        let theirs = read(&mut socket).await?;
        let ours = match theirs.get(6).copied() {
            Some(OPEN) => frame(OPEN, &[b"\xA1\x01c"]),
            Some(BEGIN) => frame(BEGIN, &[&[0x60, 0, 0], ZERO, CREDIT, CREDIT]),
            Some(ATTACH) => answer_attach(&theirs, part),
            Some(TRANSFER | FLOW) => std::mem::take(&mut script),
            _ => Vec::new(),
        };
        socket.write_all(&ours).await?;
    }
}

async fn connect(part: PeerRole, script: Vec<u8>) -> Amqp10Connector {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let uri = format!("amqp://guest:guest@{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(play(socket, part, script.clone()));
        }
    });
    connector(&uri)
}

async fn outcomes(sizes: &[usize], script: Vec<u8>) -> Vec<Result<(), DeliveryError>> {
    let message = |size: &usize| Message { body: Body::Clear(vec![0; *size].into()), ..numbered(&at("q"), 0) };
    deliver(&connect(PeerRole::Receiver, script).await, sizes.iter().map(message).collect()).await
}

async fn assert_inlet_fails(part: PeerRole, script: Vec<u8>, words: &str) {
    let connector = connect(part, script).await;
    assert_says(&timeout(TIMEOUT, inlet(&connector, "q").await.receive()).await, &[words]);
}

#[tokio::test]
async fn a_backward_range_confirms_nothing() {
    assert_eq!(outcomes(&[1, 1], accept(0, 1)).await, [Ok(()), Ok(())]);
    assert_says(&outcomes(&[1], accept(9, 8)).await, &["Retry", "from 9 back to 8"]);
}

#[tokio::test]
async fn a_message_that_the_window_cut_off_is_not_confirmed() {
    assert_says(&outcomes(&[500_000], accept(0, 0)).await, &["Retry", "before it was completely sent"]);
}

#[tokio::test]
async fn only_the_large_message_is_refused_however_the_broker_says_it() {
    let error = error(TOO_LARGE);
    let twice = [reject_first(TOO_LARGE), frame(DETACH, &[ZERO, TRUE, &error])].concat();
    for script in [twice, frame(END, &[&error]), frame(CLOSE, &[&error])] {
        let outcomes = outcomes(&[5000, 1], script).await;
        assert_says(&outcomes[0], &["Refused", TOO_LARGE]);
        assert_says(&outcomes[1], &["Retry"]);
    }
}

#[tokio::test]
async fn a_shutdown_is_not_the_fault_of_a_message() {
    for condition in ["amqp:connection:forced", "amqp:link:detach-forced"] {
        assert_says(&outcomes(&[1], reject_first(condition)).await, &["Retry", condition]);
    }
}

#[tokio::test]
async fn no_message_overtakes_the_first_on_a_connection_that_has_replaced_an_idle_one() {
    let script = [reject_first("amqp:internal-error"), accept(1, 1), frame(CLOSE, &[])].concat();
    let connector = connect(PeerRole::Receiver, script).await;
    let mut outlet = connector.outlet(options()).await;
    for expected in [[false, true], [false, false]] {
        let settlements = outlet.deliver(vec![numbered(&at("q"), 0), numbered(&at("q"), 1)]).await;
        let outcomes = timeout(TIMEOUT, join_all(settlements)).await.unwrap();
        assert_eq!(outcomes.iter().map(Result::is_ok).collect::<Vec<_>>(), expected, "{outcomes:?}");
    }
}

#[tokio::test]
async fn a_source_that_presettles_deliveries_is_not_used() {
    assert_inlet_fails(PeerRole::SettledSender, Vec::new(), "at most once").await;
}

#[tokio::test]
async fn a_source_of_copies_is_not_used() {
    assert_inlet_fails(PeerRole::Topic, Vec::new(), "consume from a queue").await;
}

#[tokio::test]
async fn two_deliveries_are_not_joined() {
    let transfer = |id, more| frame(TRANSFER, &[ZERO, &uint(id), &[0xA0, 1, id], ZERO, FALSE, more]);
    assert_inlet_fails(PeerRole::Sender, [transfer(0, TRUE), transfer(1, FALSE)].concat(), "within another").await;
}

#[tokio::test]
async fn the_answer_to_a_drain_may_overtake_a_delivery() {
    let drained = frame(FLOW, &[ZERO, CREDIT, ZERO, CREDIT, ZERO, &uint(9), ZERO, NULL, TRUE]);
    let mut transfer = frame(TRANSFER, &[ZERO, ZERO, &[0xA0, 1, 0], ZERO, FALSE, FALSE]);
    transfer.extend(b"\0\x53\x75\xA0\x01a");
    transfer[3] = transfer.len() as u8;
    let connector = connect(PeerRole::Sender, [drained, transfer].concat()).await;
    assert_eq!(receive(&mut *inlet(&connector, "q").await).await.message.body, "a");
}

#[tokio::test]
async fn a_queue_that_is_down_is_not_the_fault_of_a_message() {
    for (info, outcome) in [(&b"\xC1\x16\x02\xA3\x06reason\xA3\x0Bunavailable"[..], "Retry"), (NULL, "Refused")] {
        let error = described(ERROR, &[b"\xA3\x18amqp:precondition-failed", NULL, info]);
        let script = frame(DISPOSITION, &[TRUE, ZERO, ZERO, TRUE, &described(REJECTED, &[&error])]);
        assert_says(&outcomes(&[1], script).await, &[outcome, "precondition-failed"]);
    }
}

#[tokio::test]
async fn a_missing_outcome_and_an_empty_address_have_a_remedy() {
    let connector = connect(PeerRole::Receiver, frame(DISPOSITION, &[TRUE, ZERO, ZERO, TRUE])).await;
    for (address, words) in [("q", "without an outcome -> see"), ("", "is empty -> correct")] {
        let outcomes = deliver(&connector, vec![numbered(&at(address), 0)]).await;
        let Err(DeliveryError::Retry(fault) | DeliveryError::Unroutable(fault)) = &outcomes[0] else {
            panic!("{outcomes:?}")
        };
        assert_says(&fault.redacted().to_string(), &[words]);
    }
}
