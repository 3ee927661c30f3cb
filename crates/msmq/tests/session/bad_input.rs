//! Protocol violations by a peer close the session with a specific cause and have no other effect.

use bytes::Bytes;
use msmq::session::{CloseCause, Event, SendToken, Settled};
use msmq::wire::{
    ConnectionParameters, DeliveryMode, EstablishConnection, Malformed, MalformedReason, Packet, Padding, SessionAck,
    SessionHeader, SoapHeader, SoapSection, UserHeader, WideText, append_session_header,
};
use test_support::packets::{encode, frame, message};

use crate::script::{
    OURS, SECOND, ScriptedSession, THEIRS, ack_bytes, establish_bytes, golden, header, parameters_bytes,
};

/// Returns one packet of each type, with its name.
fn packets() -> [(&'static str, Bytes); 4] {
    [
        ("EstablishConnection", establish_bytes(&EstablishConnection::request(THEIRS, OURS, 1, false))),
        ("ConnectionParameters", parameters_bytes(&ConnectionParameters::new(500, 20_000, 64))),
        ("SessionAck", ack_bytes(&SessionAck::new(header(0, 0, 0, 0, 0)))),
        ("UserMessage", encode(&message(DeliveryMode::Recoverable))),
    ]
}

#[test]
fn each_state_accepts_its_own_packets_and_no_others() {
    type SessionFactory = fn() -> ScriptedSession;
    let states: [(&str, &[&str], SessionFactory); 6] = [
        ("waiting for EstablishConnection", &["EstablishConnection"], ScriptedSession::acceptor),
        ("waiting for ConnectionParameters", &["ConnectionParameters"], || {
            let mut script = ScriptedSession::acceptor();
            script.establish(OURS);
            script
        }),
        // A request is not a valid response, but it has the expected packet type.
        ("waiting for the answer to EstablishConnection", &["EstablishConnection"], || {
            ScriptedSession::initiator(THEIRS)
        }),
        ("waiting for the answer to ConnectionParameters", &["ConnectionParameters"], || {
            let mut script = ScriptedSession::initiator(THEIRS);
            script.answer(|answer| answer);
            script
        }),
        ("open", &["SessionAck", "UserMessage"], ScriptedSession::open_acceptor),
        ("open", &["SessionAck", "UserMessage"], || ScriptedSession::open_initiator(THEIRS)),
    ];
    for (state, accepted, make) in states {
        for (packet, bytes) in packets() {
            let mut script = make();
            script.said();
            script.comes(bytes);
            if accepted.contains(&packet) {
                let wrong = matches!(script.event(), Some(Event::Closed(CloseCause::Unexpected { .. })));
                assert!(!wrong, "{packet} while {state}");
            } else {
                let cause = script.cause();
                assert_eq!(cause, CloseCause::Unexpected { packet, state });
                assert_eq!(cause.to_string(), format!("unexpected {packet} packet while {state}"));
                assert!(script.said().is_empty());
            }
        }
    }
}

#[test]
fn a_malformed_packet_ends_the_session_in_any_state() {
    let mut bytes = golden("frame7_completed").to_vec();
    let label_length =
        bytes.windows(2).position(|pair| pair == [0x0F, 0x0F]).expect("ack request and label length") + 1;
    bytes[label_length] = 0xFF;
    let bytes = Bytes::from(bytes);
    let malformed = Packet::decode(&frame(bytes.clone())).expect_err("a label of 255 characters");
    for mut script in
        [ScriptedSession::acceptor(), ScriptedSession::initiator(THEIRS), ScriptedSession::open_acceptor()]
    {
        script.said();
        script.comes(bytes.clone());
        assert_eq!(script.cause(), CloseCause::Malformed(malformed));
        assert!(script.said().is_empty());
    }
}

#[test]
fn a_stream_that_cannot_be_split_into_frames_is_reported_by_the_driver() {
    let mut script = ScriptedSession::open_acceptor();
    script.messages(2, true);
    script.take_received();
    script.settle();
    let malformed = Malformed { field: "BaseHeader.Signature", reason: MalformedReason::Value(0) };
    script.close(malformed.into());
    assert_eq!(script.acks(), [header(1, 1, 1, 0, 0)], "what was good before it is acknowledged");
    assert_eq!(script.cause(), CloseCause::Malformed(malformed));
}

#[test]
fn soap_sections_are_skipped() {
    let mut message = message(DeliveryMode::Recoverable);
    let section = SoapSection { reserved: 0, text: Some(WideText::from_text("<a/>")), padding: Padding::default() };
    message.soap = Some(SoapHeader { header: section.clone(), body: section });
    let mut script = ScriptedSession::open_acceptor();
    script.comes(encode(&message));
    let [received] = script.take_received().try_into().unwrap();
    assert_eq!((received.properties.body, received.soap), (message.properties.body, message.soap));
    assert!(script.session.is_open());
}

/// Returns a message whose label length exceeds the packet.
fn unreadable(recoverable: bool) -> Bytes {
    let mut message = message(if recoverable { DeliveryMode::Recoverable } else { DeliveryMode::Express });
    message.properties.label = Some(WideText::from_text("label"));
    let mut bytes = encode(&message).to_vec();
    let properties =
        message.layout().unwrap().into_iter().find(|(name, _)| *name == "MessagePropertiesHeader").unwrap().1;
    bytes[properties.start + 1] = 250;
    bytes.into()
}

#[test]
fn a_driver_that_keeps_unreadable_messages_gets_them_back_and_they_are_acknowledged_in_their_place() {
    for recoverable in [false, true] {
        let mut script = ScriptedSession::open_acceptor();
        script.message(true);
        script.take_received();
        let bytes = unreadable(recoverable);
        let packet = script.session.handle_readable_frame(script.now, frame(bytes.clone())).unwrap_err();
        assert!(script.session.is_open(), "nothing has happened yet");
        assert_eq!((packet.frame().bytes(), packet.is_recoverable()), (&bytes, recoverable));
        let receipt = script.session.receive_unreadable(script.now, &packet).unwrap();
        script.message(true);
        script.take_received();
        script.settle_all();
        script.wait(SECOND);
        assert_eq!(script.acks(), [header(1, 1, 1, 0, 0)], "not before its receipt is back");
        script.session.settle(script.now, receipt, Settled::Stored);
        script.wait(SECOND);
        let (count, bits) = if recoverable { (3, 0b11) } else { (2, 0b1) };
        assert_eq!(script.acks(), [header(3, 2, bits, 0, 0)]);
        script.ack(header(0, 0, 0, 3, count));
        assert!(script.session.is_open(), "both sides count it alike");
    }
}

#[test]
fn an_acknowledgment_on_an_unreadable_message_counts() {
    let mut script = ScriptedSession::open_acceptor();
    script.send_all(&[true]);
    script.said();
    let mut readable = message(DeliveryMode::Recoverable);
    readable.user.flags |= UserHeader::NEGATIVE_SOURCE_JOURNAL;
    let mut bytes = append_session_header(&encode(&readable), &header(1, 1, 1, 1, 1)).to_vec();
    // With a reserved delivery mode the headers can be scanned but the message cannot be decoded.
    bytes[16 + 44] |= 0x3 << 5;
    let packet = script.session.handle_readable_frame(script.now, frame(bytes.into())).unwrap_err();
    assert!(script.session.receive_unreadable(script.now, &packet).is_some());
    assert_eq!(script.acknowledged(), [0; 0], "that it is received is not decided yet");
    script.session.handle_acknowledgment(script.now, &packet.session().unwrap());
    assert_eq!(script.acknowledged(), [1]);
    assert!(script.session.is_open());
}

#[test]
fn before_the_session_is_open_nothing_unreadable_is_kept() {
    for mut script in [ScriptedSession::acceptor(), ScriptedSession::initiator(THEIRS)] {
        script.said();
        assert!(script.session.handle_readable_frame(script.now, frame(unreadable(true))).is_ok());
        assert!(matches!(script.cause(), CloseCause::Malformed(_)));
    }
}

#[test]
fn acknowledgments_of_what_was_never_sent_end_the_session_and_acknowledge_nothing() {
    let lies = [
        (header(4, 0, 0, 0, 0), CloseCause::FalseAck { what: "message", number: 4 }),
        (header(0x8002, 0, 0, 0, 0), CloseCause::FalseAck { what: "message", number: 0x8002 }),
        (header(0xFFFF, 0, 0, 0, 0), CloseCause::FalseAck { what: "message", number: 0xFFFF }),
        (header(3, 3, 1, 0, 0), CloseCause::FalseAck { what: "recoverable message", number: 3 }),
        (header(3, 1, 0b111, 0, 0), CloseCause::FalseAck { what: "recoverable message", number: 3 }),
        (header(3, 1, 0x8000_0001, 0, 0), CloseCause::FalseAck { what: "recoverable message", number: 32 }),
        // Number 0 is message 65536.
        (header(3, 0, 0b11, 0, 0), CloseCause::FalseAck { what: "recoverable message", number: 0 }),
        (header(3, 0xFFFF, 0b1, 0, 0), CloseCause::FalseAck { what: "recoverable message", number: 0xFFFF }),
    ];
    for (lie, cause) in lies {
        let mut script = ScriptedSession::open_acceptor();
        script.send_all(&[true, false, true]);
        script.message(true);
        script.take_received();
        script.settle_all();
        script.said();
        script.ack(SessionHeader { user_sequence_number: 1, recoverable_sequence_number: 1, ..lie });
        assert_eq!(script.cause(), cause);
        assert!(script.said().is_empty(), "the two sides may count differently: nothing is acknowledged");
    }
}

#[test]
fn a_wrong_count_in_an_acknowledgment_ends_the_session() {
    for (sent, recoverable_sent, cause) in [
        (1, 1, CloseCause::Counts { what: "messages", theirs: 1, ours: 2 }),
        (3, 1, CloseCause::Counts { what: "messages", theirs: 3, ours: 2 }),
        (2, 0, CloseCause::Counts { what: "recoverable messages", theirs: 0, ours: 1 }),
        (2, 2, CloseCause::Counts { what: "recoverable messages", theirs: 2, ours: 1 }),
    ] {
        let mut script = ScriptedSession::open_acceptor();
        script.message(true);
        script.message(false);
        script.take_received();
        script.settle_all();
        assert!(script.send(9, false));
        script.said();
        script.ack(header(1, 0, 0, sent, recoverable_sent));
        assert!(matches!(script.event(), Some(Event::Acknowledged(SendToken(9)))), "before it is judged (3.1.5.5)");
        assert_eq!(script.cause(), cause);
        assert_eq!(script.acks(), [], "our count means nothing to the other side");
    }
}

#[test]
fn a_message_is_delivered_before_its_invalid_header_ends_the_session() {
    let mut script = ScriptedSession::open_acceptor();
    script.message_with(true, &header(0, 0, 0, 0, 0));
    assert_eq!(script.take_received().len(), 1, "MS-MQMQ note 14");
    assert_eq!(script.cause(), CloseCause::Counts { what: "messages", theirs: 0, ours: 1 });

    let mut script = ScriptedSession::open_acceptor();
    script.message_with(true, &header(0, 0, 0, 1, 1));
    assert!(script.session.is_open(), "the carrying message is counted (A-27)");
}

#[test]
fn a_closed_session_ignores_all_input() {
    let mut script = ScriptedSession::open_acceptor();
    script.message(true);
    script.take_received();
    script.send_all(&[true]);
    script.said();
    script.close(CloseCause::Local("first".into()));
    script.close(CloseCause::Local("second".into()));
    for (_, bytes) in packets() {
        script.comes(bytes);
    }
    script.settle_all();
    script.session.handle_timeout(script.now + SECOND * 1000);
    assert!(!script.send(2, true));
    assert!(script.said().is_empty());
    assert_eq!(script.cause(), CloseCause::Local("first".into()));
}
