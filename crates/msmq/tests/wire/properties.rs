//! Property tests: packets survive a round trip, and no input causes a panic.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use bytes::{Bytes, BytesMut};
use msmq::wire::{
    FinalAckBody, FormatName, Frame, FrameSplitter, MAX_PACKET_SIZE, Malformed, OrderAckBody, Packet, Ping,
    SessionHeader, UserMessage, append_session_header,
};
use proptest::prelude::*;
use serde_json::Value;
use test_support::length_fields::length_fields;
use test_support::oracles::wire;
use test_support::{hex, strategies};

fn encoded(packet: &Packet) -> Bytes {
    let mut bytes = BytesMut::new();
    packet.encode(&mut bytes).unwrap();
    bytes.freeze()
}

fn decoded(bytes: &Bytes) -> Result<Packet, Malformed> {
    Frame::new(bytes.clone()).and_then(|frame| Packet::decode(&frame))
}

proptest! {
    #![proptest_config(test_support::seeds::properties(256))]

    #[test]
    fn a_written_message_is_read_as_the_same(message in strategies::user_message()) {
        let packet = Packet::User(Box::new(message));
        let bytes = encoded(&packet);
        prop_assert_eq!(decoded(&bytes), Ok(packet));
    }

    /// The frame splitter and the decoder agree on where a message with a session header ends.
    #[test]
    fn a_message_is_split_off_at_its_end(message in strategies::user_message(), next in any::<[u8; 24]>()) {
        let bytes = encoded(&Packet::User(Box::new(message)));
        let mut stream = BytesMut::from(&bytes[..]);
        stream.extend_from_slice(&next);
        let frame = FrameSplitter::new(MAX_PACKET_SIZE).cut(&mut stream).unwrap().unwrap();
        prop_assert_eq!(frame.bytes(), &bytes);
        prop_assert_eq!(&stream[..], &next);
    }

    #[test]
    fn the_layout_of_a_message_has_no_gaps(message in strategies::user_message()) {
        let mut end = 0;
        for (_, part) in message.layout().unwrap() {
            prop_assert_eq!(part.start, end);
            end = part.end;
        }
        prop_assert_eq!(end, encoded(&Packet::User(Box::new(message))).len());
    }

    /// A session header can be appended to an encoded message without decoding it.
    #[test]
    fn a_session_header_can_be_added_later(
        mut message in strategies::user_message(),
        header in strategies::session_header(),
    ) {
        message.session = None;
        message.trailer.truncate(SessionHeader::SIZE - 1);
        let packet = message.to_packet().unwrap();
        let with_header = UserMessage::decode(&Frame::new(append_session_header(&packet, &header)).unwrap()).unwrap();
        let session = with_header.session.unwrap();
        prop_assert_eq!(session.header, header);
        prop_assert!(!session.counted_in_packet_size);
        prop_assert_eq!(UserMessage { session: None, base: message.base, ..with_header }, message);
    }

    #[test]
    fn a_written_packet_of_the_session_is_read_as_the_same(packet in strategies::internal_packet()) {
        prop_assert_eq!(decoded(&encoded(&packet)), Ok(packet));
    }

    #[test]
    fn a_written_ping_is_read_as_the_same(flags: u16, cookie: u32, queue_manager in strategies::guid()) {
        let ping = Ping { flags, cookie, queue_manager };
        prop_assert_eq!(Ping::decode(&ping.encode()), Some(ping));
    }

    #[test]
    fn a_written_acknowledgment_is_read_as_the_same(body: [u8; OrderAckBody::SIZE]) {
        let body = Bytes::copy_from_slice(&body);
        prop_assert_eq!(OrderAckBody::decode(&body).unwrap().encode(), body.clone());
        prop_assert_eq!(FinalAckBody::decode(&body).unwrap().encode(), body.clone());
        prop_assert!(OrderAckBody::decode(&body.slice(1..)).is_err() && FinalAckBody::decode(&body.slice(1..)).is_err());
    }

    #[test]
    fn a_printed_name_is_read_as_the_same(name in strategies::format_name()) {
        let text = name.to_string();
        prop_assert_eq!(text.parse(), Ok(name.clone()));
        prop_assert_eq!(FormatName::parse_list(&text), Ok(vec![name]));
    }

    #[test]
    fn any_text_parses_as_a_name_or_is_rejected(text in strategies::text_like_a_name()) {
        wire::format_name(text.as_bytes());
    }
}

/// Valid packets: the captures and the vectors that decode.
static VALID_PACKETS: LazyLock<Vec<Bytes>> = LazyLock::new(|| {
    let home = Path::new(env!("CARGO_MANIFEST_DIR"));
    let golden = files(&home.join("tests/fixtures/golden"), "hex")
        .into_iter()
        .map(|file| std::fs::read_to_string(file).unwrap());
    let vectors = files(&home.join("../../tests/fixtures/vectors"), "json").into_iter().map(|file| {
        let vector: Value = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
        vector["packet"].as_str().unwrap().to_owned()
    });
    let packets: Vec<Bytes> =
        golden.chain(vectors).map(|text| hex::decode(&text)).filter(|packet| decoded(packet).is_ok()).collect();
    assert!(packets.len() > 290, "the fixtures are there");
    packets
});

fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> = std::fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| extension.is_empty() || path.extension().is_some_and(|found| found == extension))
        .collect();
    files.sort();
    files
}

/// A way to corrupt a packet.
#[derive(Clone, Debug)]
enum Corruption {
    Flip(prop::sample::Index, u8),
    Overwrite(prop::sample::Index, u32),
    Cut(prop::sample::Index),
    Insert(prop::sample::Index, u8),
    Remove(prop::sample::Index),
}

fn harm() -> impl Strategy<Value = Corruption> {
    prop_oneof![
        4 => (any::<prop::sample::Index>(), 1_u8..).prop_map(|(at, bits)| Corruption::Flip(at, bits)),
        2 => (any::<prop::sample::Index>(), prop_oneof![
            Just(0), Just(1), Just(0x7FFF), Just(0xFFFF), Just(0x7FFF_FFFF), Just(0x8000_0000), Just(0xFFFF_FFFF), any::<u32>()
        ]).prop_map(|(at, number)| Corruption::Overwrite(at, number)),
        1 => any::<prop::sample::Index>().prop_map(Corruption::Cut),
        1 => (any::<prop::sample::Index>(), any::<u8>()).prop_map(|(at, byte)| Corruption::Insert(at, byte)),
        1 => any::<prop::sample::Index>().prop_map(Corruption::Remove),
    ]
}

impl Corruption {
    fn apply(&self, packet: &mut Vec<u8>) {
        if packet.is_empty() {
            return;
        }
        match self {
            Self::Flip(at, bits) => *at.get_mut(packet) ^= bits,
            Self::Overwrite(at, number) => {
                let at = at.index(packet.len());
                for (byte, new) in packet[at..].iter_mut().zip(number.to_le_bytes()) {
                    *byte = new;
                }
            }
            Self::Cut(at) => packet.truncate(at.index(packet.len())),
            Self::Insert(at, byte) => packet.insert(at.index(packet.len()), *byte),
            Self::Remove(at) => drop(packet.remove(at.index(packet.len()))),
        }
    }
}

proptest! {
    #![proptest_config(test_support::seeds::properties(48))]

    /// Each case corrupts every packet. Half of the time the size is corrected so that the packet passes the frame
    /// splitter.
    #[test]
    fn a_corrupted_packet_is_refused_or_decodes_consistently(
        harms in prop::collection::vec(harm(), 1..4),
        size_is_right: bool,
    ) {
        for packet in VALID_PACKETS.iter().filter(|packet| packet.len() < 4096) {
            let mut packet = packet.to_vec();
            for harm in &harms {
                harm.apply(&mut packet);
            }
            if size_is_right && packet.len() >= 16 {
                packet[0] = 0x10;
                packet[4..8].copy_from_slice(b"LIOR");
                let size = packet.len() as u32;
                packet[8..12].copy_from_slice(&size.to_le_bytes());
            }
            wire::packet(&packet);
        }
    }

    #[test]
    fn noise_is_refused(noise in prop::collection::vec(any::<u8>(), 0..300)) {
        wire::all(&noise.into());
    }
}

/// Corrupts every length field in one valid packet of each layout.
#[test]
fn a_wrong_length_is_refused_or_decodes_consistently() {
    let (mut shapes, mut tried) = (Vec::new(), 0);
    for packet in VALID_PACKETS.iter() {
        let Ok(Packet::User(message)) = decoded(packet) else { continue };
        let fields = length_fields(&message);
        let shape: Vec<_> = fields.iter().map(|(field, ..)| *field).collect();
        if shapes.contains(&shape) {
            continue;
        }
        shapes.push(shape);
        for (field, at, width) in fields {
            let exact = packet[at..at + width].iter().rev().fold(0_u64, |number, byte| number << 8 | u64::from(*byte));
            let near = [exact.wrapping_sub(4), exact.wrapping_sub(1), exact + 1, exact + 2, exact + 4];
            for wrong in near.into_iter().chain([0, 1, 0x7FFF, 0xFFFF, 0x7FFF_FFFF, 0x8000_0000, 0xFFFF_FFFF]) {
                let mut harmed = packet.to_vec();
                harmed[at..at + width].copy_from_slice(&wrong.to_le_bytes()[..width]);
                wire::packet(&harmed);
                tried += 1;
            }
            // Check that the field is at the stated offset; otherwise the checks above are meaningless.
            let mut harmed = packet.to_vec();
            harmed[at..at + width].fill(0xFF);
            let allocation_only = field == "AllocationBodySize";
            assert_eq!(decoded(&harmed.into()).is_ok(), allocation_only, "{field} at {at} of {message:?}");
        }
    }
    assert!(shapes.len() > 12 && tried > 2000, "{} shapes, {tried} lengths", shapes.len());
}

/// Replays the fuzzer's seed inputs and past findings.
#[test]
fn the_corpora_satisfy_the_invariants() {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus");
    let mut count = 0;
    for (target, oracle) in
        [("frame", wire::frame as fn(&[u8])), ("packet", wire::packet), ("format_name", wire::format_name)]
    {
        for file in files(&corpus.join(target), "") {
            oracle(&std::fs::read(file).unwrap());
            count += 1;
        }
    }
    assert!(count > 100, "{count}");
}
