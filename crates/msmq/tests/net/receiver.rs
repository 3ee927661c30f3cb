//! `Receiver` acknowledges a message only when the program has.

use std::time::Duration;

use msmq::net::{Clock, OutgoingSession, dial};
use msmq::session::{SendToken, SessionSettings};
use msmq::wire::{
    DeliveryMode, Frame, Guid, MessageId, OrderAckBody, Packet, TransactionHeader, TxSequenceId, UserMessage,
};
use msmq::{Receiver, Sender};
use tokio::time::timeout;

use crate::{OURS, packet, packet_with};

/// Longer than any acknowledgment is delayed.
const WHILE: Duration = Duration::from_secs(15);

async fn receiver() -> Receiver {
    Receiver::bind("127.0.0.1:0".parse().unwrap()).await.unwrap()
}

async fn session(receiver: &Receiver) -> OutgoingSession {
    dial(Clock::start(), &[receiver.address()], Guid::NULL, SessionSettings::new(OURS), WHILE).await.unwrap()
}

fn message(ordinal: u32) -> UserMessage {
    let Packet::User(message) = Packet::decode(&Frame::new(packet(ordinal)).unwrap()).unwrap() else { panic!() };
    *message
}

fn transactional(number: u32) -> UserMessage {
    let header = TransactionHeader {
        flags: TransactionHeader::FIRST | TransactionHeader::LAST,
        sequence_id: TxSequenceId { timestamp: 1, ordinal: 1 },
        sequence_number: number,
        previous_sequence_number: number - 1,
        connector_queue_manager: None,
    };
    let mut message = UserMessage { delivery: DeliveryMode::Transactional(header), ..message(number) };
    message.base.set_priority(0);
    message
}

fn queue(session: &mut OutgoingSession, messages: &[UserMessage]) {
    for message in messages {
        session.send(SendToken(message.id().ordinal.into()), message.to_packet().unwrap(), true).unwrap();
    }
}

#[tokio::test]
async fn a_message_is_acknowledged_only_after_the_program_has_done_so() {
    let mut receiver = receiver().await;
    let mut session = session(&receiver).await;
    queue(&mut session, &[message(1)]);
    let delivery = tokio::select! {
        delivery = receiver.receive() => delivery,
        early = session.acknowledged() => panic!("{early:?}"),
    };
    tokio::time::pause();
    assert!(timeout(WHILE, session.acknowledged()).await.is_err());
    tokio::time::resume();
    delivery.acknowledge().await;
    assert_eq!(session.acknowledged().await.unwrap(), [SendToken(1)]);
}

#[tokio::test]
async fn a_dropped_message_comes_again_and_is_not_overtaken() {
    let mut receiver = receiver().await;
    let messages = [5, 6, 7].map(transactional);
    let mut first = session(&receiver).await;
    queue(&mut first, &messages);
    let ((), ended) = tokio::join!(async { drop(receiver.receive().await) }, first.acknowledged());
    assert!(ended.is_err(), "{ended:?}");

    let mut second = session(&receiver).await;
    queue(&mut second, &messages);
    let receiving = async {
        for number in 5..=7 {
            let delivery = receiver.receive().await;
            assert_eq!(delivery.message().id().ordinal, number);
            delivery.acknowledge().await;
        }
    };
    let answers = async {
        let mut numbers = Vec::new();
        while numbers.len() < 3 {
            let acks = second.received().await.unwrap();
            numbers.extend(acks.iter().map(|ack| OrderAckBody::decode(&ack.properties.body).unwrap().sequence_number));
        }
        numbers
    };
    assert_eq!(tokio::join!(receiving, answers).1, [5, 6, 7]);
}

#[tokio::test]
async fn a_gap_within_a_session_closes_it_and_the_next_session_continues() {
    let mut receiver = receiver().await;
    let mut next = session(&receiver).await;
    let mut session = session(&receiver).await;
    let sending = async {
        queue(&mut session, &[transactional(5)]);
        assert_eq!(session.acknowledged().await.unwrap(), [SendToken(5)]);
        queue(&mut session, &[transactional(7)]);
        session.acknowledged().await
    };
    let receiving = async {
        receiver.receive().await.acknowledge().await;
        receiver.receive().await.message().id()
    };
    tokio::select! {
        ended = sending => assert!(ended.is_err(), "{ended:?}"),
        id = receiving => panic!("{id} is out of order"),
    }
    queue(&mut next, &[transactional(7)]);
    let receiving = async { receiver.receive().await.acknowledge().await };
    let (acknowledged, ()) = timeout(WHILE * 4, async { tokio::join!(next.acknowledged(), receiving) }).await.unwrap();
    assert_eq!(acknowledged.unwrap(), [SendToken(7)]);
}

#[tokio::test]
async fn a_new_sender_repeats_the_messages_of_a_failed_one_in_a_single_sequence() {
    let mut receiver = receiver().await;
    let mut failed = Sender::connect_at(r"DIRECT=OS:there\private$\other", receiver.address()).await.unwrap();
    let mut sender = Sender::connect_at(r"DIRECT=OS:there\private$\orders", receiver.address()).await.unwrap();
    let new = sender.message();
    let messages = [failed.message(), failed.message(), new.clone()];
    let receiving = async {
        for ordinal in [2, 3, 1] {
            let delivery = receiver.receive().await;
            assert_eq!(delivery.message().id(), MessageId { ordinal, ..new.id() });
            assert_eq!(delivery.message().destination(), new.destination());
            delivery.acknowledge().await;
        }
    };
    tokio::join!(sender.send_all_transactional(messages), receiving).0.unwrap();
}

#[tokio::test]
async fn the_sequence_of_a_later_session_of_the_same_machine_is_accepted() {
    let mut receiver = receiver().await;
    let queue = r"DIRECT=OS:there\private$\orders".parse().unwrap();
    let addresses = [receiver.address()];
    let sending = async {
        for _ in 0..8 {
            let connecting = Sender::connect_with(Clock::start(), &queue, &addresses, SessionSettings::new(OURS));
            connecting.await.unwrap().send_transactional("order").await.unwrap();
        }
    };
    let receiving = async {
        for _ in 0..8 {
            receiver.receive().await.acknowledge().await;
        }
    };
    timeout(WHILE * 4, Box::pin(async { tokio::join!(sending, receiving) })).await.unwrap();
}

#[tokio::test]
async fn the_text_of_a_body_depends_on_its_type() {
    let mut receiver = receiver().await;
    let mut sender = Sender::connect_at(r"DIRECT=OS:there\private$\orders", receiver.address()).await.unwrap();
    let cases: [(&[u8], u32, Option<&str>); 5] = [
        (b"\xe4\0b\0", 8, Some("äb")),
        (b"<int>\xc3\xa4</int>", 0, Some("<int>ä</int>")),
        (b"a\0b", 8, None),
        (b"\0\xd8", 31, None),
        (b"\xff", 0, None),
    ];
    let messages = cases.map(|(body, body_type, _)| {
        let mut message = sender.message();
        message.properties.set_body(body.into(), body_type);
        message
    });
    let receiving = async {
        for (_, _, text) in cases {
            let delivery = receiver.receive().await;
            assert_eq!(delivery.text().as_deref(), text);
            delivery.acknowledge().await;
        }
        receiver.close().await;
    };
    tokio::join!(sender.send_all(messages), receiving).0.unwrap();
}

#[tokio::test]
async fn senders_that_reconnect_cannot_fill_the_memory_of_a_program_that_does_not_receive() {
    let receiver = receiver().await;
    let large = packet_with(1, vec![0; 3 << 20].into());
    for _ in 0..100 {
        let settings = SessionSettings::new(OURS);
        let addresses = [receiver.address()];
        let dialing = dial(Clock::start(), &addresses, Guid::NULL, settings, WHILE);
        let Ok(Ok(mut session)) = timeout(Duration::from_secs(1), dialing).await else { return };
        session.send(SendToken(1), large.clone(), true).unwrap();
        if timeout(Duration::from_secs(1), session.close()).await.is_err() {
            return;
        }
    }
    panic!("the receiver has read 300 MiB");
}

#[tokio::test]
async fn a_reused_number_with_another_sent_time_is_no_repeat() {
    let mut receiver = receiver().await;
    let mut session = session(&receiver).await;
    let (first, mut after_a_reset) = (message(1), message(1));
    after_a_reset.user.sent_time += 1;
    let expected = [first.clone(), after_a_reset.clone(), message(2)];
    queue(&mut session, &[first.clone(), after_a_reset.clone(), first, after_a_reset, message(2)]);
    let receive = async {
        for expected in expected {
            let delivery = receiver.receive().await;
            assert_eq!(delivery.message().user, expected.user);
            delivery.acknowledge().await;
        }
    };
    tokio::select! {
        () = receive => {}
        () = async { while session.acknowledged().await.is_ok() {} } => panic!("the session has ended"),
    }
}
