//! Packets in the form of a queue (MS-MQRR 2.2.5).

use bytes::Bytes;
use msmq::remote::QueuedPacket;
use msmq::wire::{BaseHeader, Frame, Guid, MAX_PACKET_SIZE, QueueField, UserHeader, UserMessage};
use proptest::prelude::*;
use test_support::oracles::queued_packet::queued_packet;
use test_support::packets::{self, guid};
use test_support::queued_packet::{Allocation, EnvelopeLength, Placement, QueueForm, Security, from_session};
use test_support::{corpus, strategies};

fn decoded(form: &QueueForm) -> QueuedPacket {
    QueuedPacket::decode(&form.build()).unwrap_or_else(|error| panic!("{error}: {form:?}"))
}

fn patched(packet: &[u8], at: usize, value: u32) -> Bytes {
    let mut packet = packet.to_vec();
    packet[at..at + 4].copy_from_slice(&value.to_le_bytes());
    packet.into()
}

#[test]
fn the_date_to_reach_the_queue_and_the_senders_address_are_ignored() {
    let form = QueueForm { time_to_be_received: 60, ..QueueForm::new(5, "hello") }.transactional(9, 4);
    let QueuedPacket { message, windows_authenticated, was_encrypted, came_over_http, .. } = decoded(&form);
    assert_eq!((message.id(), &message.properties.body[..]), (form.id, &b"hello"[..]));
    assert_eq!((message.base.time_to_reach_queue, message.user.time_to_be_received), (BaseHeader::INFINITE, 60));
    assert_eq!(message.user.queue_manager_address, Guid::NULL);
    assert_eq!(message.destination_text().unwrap(), r"DIRECT=OS:win01\private$\orders");
    assert_eq!(message.transaction().unwrap().sequence_number, 9);
    assert!(!windows_authenticated && !was_encrypted && !came_over_http);
}

#[test]
fn a_destination_by_guid_keeps_its_machine() {
    let sent = UserMessage::new(QueueForm::new(1, "").id, 0, guid(3), QueueField::PrivateOnDestination(17));
    let queued = QueuedPacket::decode(&from_session(&packets::encode(&sent), None)).unwrap();
    assert_eq!(queued.message.destination(), sent.destination());
}

#[test]
fn any_remainder_of_encryption_is_noted_and_the_body_is_clear() {
    let plain = QueueForm::new(1, "secret");
    for form in [
        plain.clone().decrypted(),
        QueueForm { privacy_level: 3, ..plain.clone() },
        QueueForm { security: Some(Security { flags: 1 << 5, ..Security::default() }), ..plain.clone() },
        QueueForm { security: Some(Security { encryption_key: vec![1; 76], ..Security::default() }), ..plain },
    ] {
        let queued = decoded(&form);
        assert!(queued.was_encrypted && !queued.message.is_encrypted(), "{form:?}");
        assert_eq!(queued.message.properties.body, "secret");
    }
}

#[test]
fn the_verdict_of_windows_is_in_au_or_as() {
    for (flags, expected) in [(0, false), (1 << 4, true), (1 << 8, true), (3 << 8, true), (5 << 8, true)] {
        let security = Security { flags, signature: vec![7; 128], ..Security::default() };
        let queued = decoded(&QueueForm { security: Some(security), ..QueueForm::new(1, "") });
        assert_eq!(queued.windows_authenticated, expected, "{flags:#x}");
        assert!(queued.message.is_signed());
    }
}

#[test]
fn later_headers_are_found_in_every_layout() {
    let allocations = [0, 1, 2, 3, 4, 16, 20, 21, 200, 236, 5000];
    let allocations = allocations.into_iter().flat_map(|it| [Allocation::Present(it), Allocation::Claimed(it)]);
    for allocation in allocations {
        for extension_headers in Placement::ALL {
            for http in [None, Some(EnvelopeLength::Characters), Some(EnvelopeLength::Bytes)] {
                for body in ["", "a", "ab", "abc", "abcd"] {
                    let form = QueueForm::new(1, body).asking_for_everything(r"OS:win02\private$\admin");
                    let form = QueueForm { allocation, http, extension_headers, ..form };
                    let QueuedPacket { message, came_over_http, .. } = decoded(&form);
                    assert_eq!(message.properties.body, body, "{form:?}");
                    assert_eq!(message.debug.unwrap().queue, form.trace, "{form:?}");
                    assert_eq!(came_over_http, http.is_some());
                }
            }
        }
    }
}

#[test]
fn a_packet_may_exceed_4_mib_with_its_extension_headers() {
    for extension_headers in [Placement::Inside, Placement::Behind] {
        let form = QueueForm { extension_headers, ..QueueForm::new(1, vec![7; MAX_PACKET_SIZE as usize - 200]) };
        assert!(form.build().len() > MAX_PACKET_SIZE as usize);
        let queued = decoded(&form);
        assert!(queued.message.properties.body == form.body);
        assert_eq!(queued.message_size, QueueForm { extension_headers: Placement::Absent, ..form }.build().len());
    }
}

#[test]
fn errors_name_the_field() {
    let http = QueueForm { extension_headers: Placement::Absent, ..QueueForm::new(1, "hello").over_http() }.build();
    let find = |part: &[u8]| http.windows(part.len()).position(|window| window == part).unwrap();
    let (envelope, post) = (find(b"<\0s\0e\0"), find(b"POST"));
    for (packet, field) in [
        (http.slice(..15), "BaseHeader"),
        (http.slice(..http.len() - 1), "BaseHeader.PacketSize"),
        (patched(&http, 8, 20), "BaseHeader.PacketSize"),
        (patched(&http, 4, 0), "BaseHeader.Signature"),
        (patched(&http, envelope - 4, u32::MAX), "SRMPEnvelopeHeader.DataLength"),
        (patched(&http, envelope - 4, 4), "SRMPEnvelopeHeader.Data"),
        (patched(&http, post - 12, u32::MAX), "CompoundMessageHeader.HTTPBodySize"),
        (patched(&http, post - 8, 100), "CompoundMessageHeader.MsgBodySize"),
        (patched(&http, post - 4, u32::MAX), "CompoundMessageHeader.MsgBodyOffset"),
    ] {
        assert_eq!(QueuedPacket::decode(&packet).unwrap_err().field, field);
    }
}

#[test]
fn a_session_refuses_http_headers_but_not_the_flag_alone() {
    let in_session = |packet| UserMessage::decode(&Frame::new(packet).unwrap());
    assert_eq!(in_session(QueueForm::new(1, "hello").over_http().build()).unwrap_err().field, "UserHeader.Flags.AH");
    let mut message = packets::message(packets::transactional());
    message.user.flags |= UserHeader::CAME_OVER_HTTP;
    assert_eq!(in_session(packets::encode(&message)).unwrap().properties.body, "hello");
}

#[test]
fn the_corpora_satisfy_the_invariants() {
    let own = corpus::read("queued_packet");
    assert!(own.len() >= 5);
    own.iter().chain(&corpus::read("packet")).for_each(|input| queued_packet(input));
}

proptest! {
    #![proptest_config(test_support::seeds::properties(1000))]

    #[test]
    fn a_damaged_packet_is_refused_or_decodes_consistently(input in corpus::damaged("queued_packet")) {
        queued_packet(&input);
    }

    #[test]
    fn what_a_session_carries_is_read_from_a_queue(message in strategies::user_message()) {
        queued_packet(&packets::encode(&message));
    }
}
