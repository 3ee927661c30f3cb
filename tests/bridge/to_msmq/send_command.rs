//! `mqbridge send --delivery transactional` to a bridge, and to a machine that answers differently.

use bytes::BytesMut;
use clap::Parser;
use mqbridge::internals::commands::{Cli, Command, CommandContext, Exit};
use msmq::acks::final_ack;
use msmq::net::Clock;
use msmq::session::{Event, Outgoing, SendToken, Session, SessionSettings, Settled};
use msmq::wire::{FrameSplitter, Guid, MAX_PACKET_SIZE, MessageClass, MessageId};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::until;
use crate::harness::setup::{RunningBridge, Setup, inward};

/// Runs `mqbridge send` with these arguments. Returns its exit status and output.
async fn send(bridge: &RunningBridge, queue: &str, arguments: &str) -> (Exit, String) {
    send_to_port(bridge.address.port(), queue, arguments).await
}

async fn send_to_port(port: u16, queue: &str, arguments: &str) -> (Exit, String) {
    let destination = format!(r"DIRECT=OS:bridge01\private$\{queue}");
    let port = port.to_string();
    let fixed = ["mqbridge", "send", "--to", &destination, "--host", "127.0.0.1", "--port", &port, "--body", "b"];
    let all = fixed.into_iter().chain(arguments.split_whitespace());
    let Ok(Command::Send(args)) = Cli::try_parse_from(all).map(|cli| cli.command) else { panic!("{arguments}") };
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let mut world =
        CommandContext { out: &mut out, err: &mut err, environment: &|_| None, now: jiff::Timestamp::now() };
    let exit = mqbridge::internals::commands::send::run(*args, &mut world).await;
    (exit, String::from_utf8([out, err].concat()).unwrap())
}

#[tokio::test]
async fn send_reports_the_outcome_of_its_messages() {
    let plain = inward("plain", "x", "transactional = false");
    let routes = [("in", inward("orders", "x", "transactional = true")), ("plain", plain)];
    let setup = Setup::new("", &routes);
    let bridge = setup.start().await;
    let (exit, text) = send(&bridge, "orders", "--delivery transactional --count 100").await;
    assert_eq!(exit, Exit::Done, "{text}");
    assert!(text.contains("sent 100 messages from") && text.contains("acknowledged in order by"), "{text}");
    until("all have arrived", || setup.system.arrived().len() == 100).await;

    let (exit, text) = send(&bridge, "orders", "--delivery transactional --wait-final --count 3").await;
    assert_eq!(exit, Exit::Done, "{text}");
    assert!(text.contains("final acknowledgment ACK_RECEIVE: it was read"), "{text}");

    for (queue, class) in [("plain", "NACK_NOT_TRANSACTIONAL_Q"), ("nothing", "NACK_BAD_DST_Q")] {
        let (exit, text) = send(&bridge, queue, "--delivery transactional").await;
        assert_eq!(exit, Exit::Failed, "{text}");
        assert!(text.contains("was not delivered") && text.contains(class), "{text}");
    }

    until("nothing waits for machines that were never there", || bridge.report().final_acks_owed == 0).await;

    setup.system.block("the test says so");
    // The timeout is long enough for the message to be accepted on a busy machine.
    let (exit, text) = send(&bridge, "orders", "--delivery transactional --wait-final --timeout 10s").await;
    assert_eq!(exit, Exit::Failed, "{text}");
    assert!(text.contains("not all order and final acknowledgments arrived within 10s"), "{text}");
    assert!(text.contains("the messages may or may not be in their queue"), "{text}");

    let (exit, text) = send(&bridge, "plain", "--wait-final --admin-queue DIRECT=OS:a\\b").await;
    assert_eq!(exit, Exit::Usage, "{text}");
    setup.system.unblock();
    bridge.bridge.stop().await.unwrap();
}

/// Serves one session as a machine without queues that sends no order acknowledgment (MS-MQQB 3.1.5.8.2).
async fn send_only_refusals(listener: &TcpListener) {
    let machine = Guid::derived(Guid::NULL, "win01");
    let now = Clock::start().now();
    let mut session = Session::acceptor(SessionSettings::new(machine), now);
    let (mut stream, _) = listener.accept().await.unwrap();
    let mut input = BytesMut::new();
    while stream.read_buf(&mut input).await.unwrap_or(0) > 0 {
        while let Some(frame) = FrameSplitter::new(MAX_PACKET_SIZE).cut(&mut input).unwrap() {
            session.handle_frame(now, frame);
        }
        while let Some(event) = session.poll_event() {
            let Event::Received { message, receipt, .. } = event else { continue };
            session.settle(now, receipt, Settled::Rejected);
            let id = MessageId { source: machine, ..message.id() };
            let packet = final_ack(id, 1, None, &message, MessageClass::NACK_BAD_DST_Q).unwrap().to_packet().unwrap();
            session.send(now, Outgoing { token: SendToken(0), packet, recoverable: true, alone: true }).unwrap();
        }
        while let Some(bytes) = session.poll_transmit() {
            stream.write_all(&bytes).await.unwrap();
        }
    }
}

/// A command that waited for the order acknowledgment would report its timeout instead.
#[tokio::test]
async fn a_refusal_without_an_order_acknowledgment_is_reported() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let sending = send_to_port(port, "nothing", "--delivery transactional --timeout 60s");
    let ((exit, text), ()) = tokio::join!(sending, send_only_refusals(&listener));
    assert_eq!(exit, Exit::Failed, "{text}");
    assert!(text.contains("was not delivered: NACK_BAD_DST_Q, there is no such queue"), "{text}");
}

/// A session acknowledgment also covers refused messages, so it does not prove delivery.
#[tokio::test]
async fn a_message_without_a_route_is_not_reported_as_a_success() {
    let setup = Setup::new("", &[("plain", inward("plain", "x", ""))]);
    let bridge = setup.start().await;
    for queue in ["plain", "nothing"] {
        let (exit, text) = send(&bridge, queue, "").await;
        assert_eq!(exit, Exit::Done, "{text}");
        assert!(text.ends_with(" (stored or refused)\n") && text.lines().count() == 1, "{text}");
    }
    let status = mqbridge::internals::commands::status::render(bridge.report());
    assert!(status.contains("1 message from 127.0.0.1 failed") && status.contains("\n! (no route) "), "{status}");

    let (exit, text) = send(&bridge, "plain", "--wait-final --count 3 --delivery express").await;
    assert_eq!(exit, Exit::Done, "{text}");
    assert!(text.contains("final acknowledgment ACK_REACH_QUEUE: it has reached its queue"), "{text}");
    let (exit, text) = send(&bridge, "plain", "--wait-final --json").await;
    assert_eq!(exit, Exit::Done, "{text}");
    assert!(text.contains(r#""final_acknowledgment": "ACK_REACH_QUEUE""#), "{text}");

    // This class of negative acknowledgment is withheld by default.
    let (exit, text) = send(&bridge, "nothing", "--wait-final").await;
    assert_eq!(exit, Exit::Failed, "{text}");
    assert!(text.contains("does not confirm the arrival in the queue") && text.contains("message_refused"), "{text}");
    bridge.bridge.stop().await.unwrap();

    let setup = Setup::new("insecure_nacks = true", &[("plain", inward("plain", "x", ""))]);
    let bridge = setup.start().await;
    let (exit, text) = send(&bridge, "nothing", "--wait-final").await;
    assert_eq!(exit, Exit::Failed, "{text}");
    assert!(text.contains("was not delivered: NACK_BAD_DST_Q, there is no such queue"), "{text}");
    bridge.bridge.stop().await.unwrap();
}
