//! Packets are decoded from network captures for every file format, link type and segment order.

use std::io::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use etherparse::PacketBuilder;
use mqbridge::internals::commands::decode::capture::{CaptureCounts, CapturedPacket, Ports, is_capture, read_capture};
use mqbridge::internals::commands::decode::inspection::DecodeOptions;
use mqbridge::internals::commands::decode::packets::{DecodedRange, in_words};
use mqbridge::internals::security::{Keyring, PrivateKey};
use proptest::prelude::*;
use test_support::hex;

use crate::harness::oracles::captures;
use crate::harness::oracles::captures::decode_file;

const CLIENT: &str = "10.0.0.1:1050";
const SERVER: &str = "10.0.0.2:1801";

/// Returns an example frame from the specification.
fn golden(name: &str) -> Vec<u8> {
    let text = std::fs::read_to_string(format!("crates/msmq/tests/fixtures/golden/{name}.hex")).unwrap();
    hex::decode(&text).to_vec()
}

/// Returns the packets that the client sends in the specification's example session.
fn session() -> Vec<Vec<u8>> {
    ["frame3_establish_request", "frame5_parameters_request", "frame7_completed", "frame7_completed"].map(golden).into()
}

const KINDS: [&str; 4] = ["EstablishConnection", "ConnectionParameters", "UserMessage", "UserMessage"];

/// One direction of a connection.
#[derive(Clone, Copy)]
struct TcpDirection {
    from: &'static str,
    to: &'static str,
    /// The TCP sequence number of the first byte.
    first: u32,
}

const OUT: TcpDirection = TcpDirection { from: CLIENT, to: SERVER, first: 0xFFFF_FF00 };
const BACK: TcpDirection = TcpDirection { from: SERVER, to: CLIENT, first: 7 };

impl TcpDirection {
    fn ip(self, tcp: impl FnOnce(etherparse::PacketBuilderStep<etherparse::IpHeaders>) -> Vec<u8>) -> Vec<u8> {
        let (from, to): (SocketAddr, SocketAddr) = (self.from.parse().unwrap(), self.to.parse().unwrap());
        match (from.ip(), to.ip()) {
            (IpAddr::V4(from), IpAddr::V4(to)) => tcp(PacketBuilder::ipv4(from.octets(), to.octets(), 64)),
            (IpAddr::V6(from), IpAddr::V6(to)) => tcp(PacketBuilder::ipv6(from.octets(), to.octets(), 64)),
            _ => unreachable!("one family"),
        }
    }

    fn ports(self) -> (u16, u16) {
        let port = |end: &str| end.parse::<SocketAddr>().unwrap().port();
        (port(self.from), port(self.to))
    }

    /// Returns the IP packet of a TCP segment. Position 0 is the first byte of the stream.
    fn segment(self, position: usize, payload: &[u8], syn: bool) -> Vec<u8> {
        let sequence = self.first.wrapping_add(position as u32);
        let sequence = if syn { sequence.wrapping_sub(1) } else { sequence };
        let (from, to) = self.ports();
        self.ip(|ip| {
            let mut tcp = ip.tcp(from, to, sequence, 8192);
            tcp = if syn { tcp.syn() } else { tcp.ack(1) };
            let mut bytes = Vec::new();
            tcp.write(&mut bytes, payload).unwrap();
            bytes
        })
    }

    fn datagram(self, payload: &[u8]) -> Vec<u8> {
        let (from, to) = self.ports();
        self.ip(|ip| {
            let mut bytes = Vec::new();
            ip.udp(from, to).write(&mut bytes, payload).unwrap();
            bytes
        })
    }

    /// Returns a SYN followed by `bytes` in segments of `size` bytes.
    fn connection(self, bytes: &[u8], size: usize) -> Vec<Vec<u8>> {
        let pieces = bytes.chunks(size).enumerate().map(|(n, piece)| self.segment(n * size, piece, false));
        std::iter::once(self.segment(0, &[], true)).chain(pieces).collect()
    }
}

/// A capture file format.
#[derive(Clone, Copy, Debug)]
enum CaptureFormat {
    Pcap { big: bool, nano: bool },
    Pcapng { big: bool, tsresol: u8 },
}

/// A link-layer type.
#[derive(Clone, Copy, Debug)]
enum LinkType {
    Ethernet,
    Vlan,
    Sll,
    Sll2,
    Raw,
    Null,
}

impl LinkType {
    fn number(self) -> u32 {
        match self {
            Self::Ethernet | Self::Vlan => 1,
            Self::Sll => 113,
            Self::Sll2 => 276,
            Self::Raw => 101,
            Self::Null => 0,
        }
    }

    fn frame(self, ip: &[u8]) -> Vec<u8> {
        let kind: [u8; 2] = if ip[0] >> 4 == 6 { [0x86, 0xDD] } else { [0x08, 0x00] };
        let header = match self {
            Self::Ethernet => [&[2; 12][..], &kind].concat(),
            Self::Vlan => [&[2; 12][..], &[0x81, 0x00, 0x00, 0x07], &kind].concat(),
            Self::Sll => [&[0, 0, 0, 1, 0, 6, 1, 2, 3, 4, 5, 6, 0, 0][..], &kind].concat(),
            Self::Sll2 => [&kind[..], &[0, 0, 0, 0, 0, 1, 0, 1, 0, 6, 1, 2, 3, 4, 5, 6, 0, 0]].concat(),
            Self::Raw => Vec::new(),
            Self::Null => vec![2, 0, 0, 0],
        };
        // Pad short Ethernet frames to the minimum size.
        let mut frame = [&header[..], ip].concat();
        frame.resize(frame.len().max(60), 0);
        frame
    }
}

/// The first frame is at 2023-11-14T22:13:20.5Z; the others follow at one-second intervals.
const SECONDS: u64 = 1_700_000_000;

impl CaptureFormat {
    fn file(self, link: LinkType, packets: &[Vec<u8>]) -> Vec<u8> {
        let frames = packets.iter().map(|ip| link.frame(ip)).enumerate();
        let (Self::Pcap { big, .. } | Self::Pcapng { big, .. }) = self;
        let u32 = |number: u32| if big { number.to_be_bytes() } else { number.to_le_bytes() };
        let u16 = |number: u16| if big { number.to_be_bytes() } else { number.to_le_bytes() };
        match self {
            Self::Pcap { nano, .. } => {
                let magic = u32(if nano { 0xA1B2_3C4D } else { 0xA1B2_C3D4 });
                let mut file =
                    [&magic[..], &u16(2), &u16(4), &u32(0), &u32(0), &u32(1 << 18), &u32(link.number())].concat();
                for (index, frame) in frames {
                    let half = if nano { 500_000_000 } else { 500_000 };
                    let length = u32(frame.len() as u32);
                    let time = [u32(SECONDS as u32 + index as u32), u32(half)].concat();
                    file.extend([&time[..], &length, &length, &frame].concat());
                }
                file
            }
            Self::Pcapng { tsresol, .. } => {
                let block = |kind: u32, body: &[u8]| {
                    let padded = body.len().next_multiple_of(4);
                    let length = u32(12 + padded as u32);
                    let padding = vec![0; padded - body.len()];
                    [&u32(kind)[..], &length, body, &padding, &length].concat()
                };
                let section = [&u32(0x1A2B_3C4D)[..], &u16(1), &u16(0), &[0xFF; 8]].concat();
                let options = [&u16(9)[..], &u16(1), &[tsresol, 0, 0, 0], &u16(0), &u16(0)].concat();
                let interface = [&u16(link.number() as u16)[..], &u16(0), &u32(1 << 18), &options].concat();
                let mut file = [block(0x0A0D_0D0A, &section), block(1, &interface)].concat();
                let units = if tsresol & 0x80 == 0 { 10_u64.pow(tsresol.into()) } else { 1 << (tsresol & 0x7F) };
                for (index, frame) in frames {
                    let ticks = (SECONDS + index as u64) * units + units / 2;
                    let length = u32(frame.len() as u32);
                    let time = [u32((ticks >> 32) as u32), u32(ticks as u32)].concat();
                    file.extend(block(6, &[&u32(0)[..], &time, &length, &length, &frame].concat()));
                }
                file
            }
        }
    }
}

const LITTLE: CaptureFormat = CaptureFormat::Pcap { big: false, nano: false };

fn read(file: &[u8]) -> (Vec<CapturedPacket>, CaptureCounts) {
    assert!(is_capture(file));
    let mut sightings = Vec::new();
    let tally = read_capture(file, Ports { session: 1801 }, &mut |sighting| sightings.push(sighting));
    (sightings, tally.unwrap())
}

/// Returns the kind, offset and length of each packet.
fn kinds(sightings: &[CapturedPacket]) -> Vec<(String, usize, usize)> {
    let kind = |sighting: &CapturedPacket| {
        let json = sighting.piece.to_json();
        let kind = json.get("kind").unwrap_or(&json["error"]["kind"]).as_str().unwrap().to_owned();
        (kind, sighting.piece.offset, sighting.piece.length)
    };
    sightings.iter().map(kind).collect()
}

fn names(sightings: &[CapturedPacket]) -> Vec<String> {
    kinds(sightings).into_iter().map(|(kind, ..)| kind).collect()
}

#[test]
fn every_file_and_link_gives_the_same_packets() {
    let ping = TcpDirection { to: "10.0.0.2:3527", ..OUT }.datagram(&golden("frame1_ping_request"));
    let answer = BACK.connection(&golden("frame4_establish_response"), 1460);
    let packets: Vec<Vec<u8>> =
        std::iter::once(ping).chain(OUT.connection(&session().concat(), 1460)).chain(answer).collect();
    let formats = [
        LITTLE,
        CaptureFormat::Pcap { big: true, nano: false },
        CaptureFormat::Pcap { big: false, nano: true },
        CaptureFormat::Pcap { big: true, nano: true },
        CaptureFormat::Pcapng { big: false, tsresol: 6 },
        CaptureFormat::Pcapng { big: true, tsresol: 9 },
        CaptureFormat::Pcapng { big: false, tsresol: 0x80 | 0x14 },
    ];
    for format in formats {
        for link in [LinkType::Ethernet, LinkType::Vlan, LinkType::Sll, LinkType::Sll2, LinkType::Raw, LinkType::Null] {
            let (sightings, tally) = read(&format.file(link, &packets));
            let expected = [&["Ping"][..], &KINDS, &["EstablishConnection"]].concat();
            assert_eq!(names(&sightings), expected, "{format:?} {link:?}");
            assert_eq!(tally.frames, packets.len() as u64);
            let first = sightings[0].to_json(Ports { session: 1801 });
            assert_eq!((&first["time"], &first["frame"]), (&"2023-11-14T22:13:20.5Z".into(), &1.into()), "{format:?}");
            assert_eq!((&first["from"], &first["direction"]), (&CLIENT.into(), &"to-queue-manager".into()));
            let last = sightings.last().unwrap().to_json(Ports { session: 1801 });
            assert_eq!((&last["to"], &last["direction"]), (&CLIENT.into(), &"from-queue-manager".into()));
        }
    }
}

#[test]
fn ipv6_is_read_and_other_ports_are_not() {
    let six = TcpDirection { from: "[fd00::1]:1050", to: "[fd00::2]:1801", first: 0 };
    let (sightings, _) = read(&LITTLE.file(LinkType::Ethernet, &six.connection(&session().concat(), 99)));
    assert_eq!(names(&sightings), KINDS);
    assert_eq!(sightings[0].to.to_string(), "[fd00::2]:1801");
    let other = TcpDirection { to: "10.0.0.2:80", ..OUT };
    let (sightings, tally) = read(&LITTLE.file(LinkType::Ethernet, &other.connection(b"GET / HTTP/1.1\r\n", 99)));
    assert!(sightings.is_empty() && tally.frames == 2);
}

#[test]
fn gaps_in_a_capture_are_reported_and_the_next_packet_is_found() {
    let bytes = session().concat();
    let mut packets = OUT.connection(&bytes, 100);
    // Drop a segment of the first user message.
    packets.remove(1 + 10);
    let (sightings, _) = read(&LITTLE.file(LinkType::Ethernet, &packets));
    assert_eq!(
        names(&sightings),
        ["EstablishConnection", "ConnectionParameters", "incomplete", "missing", "passed", "UserMessage"]
    );
    let (_, offset, length) = kinds(&sightings)[3];
    assert_eq!((offset, length), (1000, 100));
    let message = golden("frame7_completed").len();
    assert_eq!(kinds(&sightings)[5].1, bytes.len() - message);
    assert!(
        in_words(&sightings[3].piece.to_json()).contains("bytes missing in the capture"),
        "{}",
        in_words(&sightings[3].piece.to_json())
    );
}

#[test]
fn a_capture_that_begins_in_the_middle_of_a_connection_is_read_from_the_next_packet_on() {
    let bytes = session().concat();
    let (sightings, _) = read(&LITTLE.file(LinkType::Ethernet, &OUT.connection(&bytes, 100)[8..]));
    assert_eq!(names(&sightings), ["passed", "UserMessage"]);
}

#[test]
fn another_connection_between_the_same_ports_starts_a_new_stream() {
    let first = OUT.connection(&session().concat()[..700], 100);
    let second = TcpDirection { first: 5_000_000, ..OUT }.connection(&session().concat(), 1000);
    let (sightings, _) = read(&LITTLE.file(LinkType::Ethernet, &[first, second].concat()));
    let expected = [&KINDS[..2], &["incomplete"], &KINDS].concat();
    assert_eq!(names(&sightings), expected);
}

#[test]
fn non_msmq_traffic_is_skipped() {
    let bytes = [&b"GET / HTTP/1.1\r\n\r\n"[..], &session().concat()].concat();
    let (sightings, _) = read(&LITTLE.file(LinkType::Ethernet, &OUT.connection(&bytes, 1000)));
    assert_eq!(names(&sightings), [&["malformed", "passed"][..], &KINDS].concat());
}

#[test]
fn a_damaged_file_yields_the_earlier_packets_and_the_error_offset() {
    for format in [LITTLE, CaptureFormat::Pcapng { big: true, tsresol: 6 }] {
        let whole = format.file(LinkType::Ethernet, &OUT.connection(&session().concat(), 1000));
        let mut sightings = Vec::new();
        let cut =
            read_capture(&whole[..whole.len() - 7], Ports { session: 1801 }, &mut |sighting| sightings.push(sighting));
        let (tally, error) = cut.unwrap_err();
        assert_eq!(names(&sightings)[..3], KINDS[..3], "{format:?}");
        assert!(tally.frames > 3);
        assert!(error.to_string().contains("ends in the middle of a frame"), "{error}");
    }
    // A block with a huge declared length causes no allocation, however much of it is present.
    for there in [0, 100_000] {
        let mut file = LITTLE.file(LinkType::Raw, &[]);
        file.extend([0, 0, 0, 0, 0, 0, 0, 0, 0xFF, 0xFF, 0xFF, 0x7F, 0xFF, 0xFF, 0xFF, 0x7F]);
        file.extend(vec![0; there]);
        let (_, error) = read_capture(&file[..], Ports { session: 1801 }, &mut |_| ()).unwrap_err();
        assert!(error.to_string().contains("damaged at byte 24: a block declares more than"), "{error}");
    }
}

/// Supports watching a live capture through a pipe.
#[test]
fn a_packet_is_shown_before_the_capture_ends() {
    for format in
        [LITTLE, CaptureFormat::Pcapng { big: false, tsresol: 6 }, CaptureFormat::Pcapng { big: true, tsresol: 6 }]
    {
        let beginning = OUT.connection(&session().concat(), 1460);
        let whole = format.file(LinkType::Ethernet, &beginning);
        let (input, mut output) = std::io::pipe().unwrap();
        let (shown, sightings) = mpsc::channel();
        let reader = thread::spawn(move || {
            read_capture(input, Ports { session: 1801 }, &mut |sighting| shown.send(sighting).unwrap())
        });
        // The file header may also arrive in pieces.
        output.write_all(&whole[..10]).unwrap();
        output.write_all(&whole[10..]).unwrap();
        for kind in KINDS {
            let sighting = sightings.recv_timeout(Duration::from_mins(1)).unwrap();
            assert_eq!(names(&[sighting]), [kind], "{format:?}");
        }
        drop(output);
        assert!(reader.join().unwrap().is_ok());
    }
}

#[test]
fn dumps_of_all_sorts_are_read() {
    let packet = session().concat();
    let expected: Vec<_> = decode_file(&packet).unwrap().iter().map(DecodedRange::to_json).collect();
    let characters = |row: &[u8]| -> String {
        row.iter().map(|byte| if byte.is_ascii_graphic() { char::from(*byte) } else { '.' }).collect()
    };
    let pairs = |row: &[u8]| row.chunks(1).map(hex::encode).collect::<Vec<_>>();
    let xxd: Vec<String> = packet
        .chunks(16)
        .enumerate()
        .map(|(n, row)| {
            let words: Vec<String> = row.chunks(2).map(hex::encode).collect();
            format!("{:08x}: {:39}  {}\n", n * 16, words.join(" "), characters(row))
        })
        .collect();
    let wireshark: Vec<String> = packet
        .chunks(16)
        .enumerate()
        .map(|(n, row)| format!("{:04x}  {:47}   {}\n", n * 16, pairs(row).join(" "), characters(row)))
        .collect();
    let hexdump: Vec<String> = packet
        .chunks(16)
        .enumerate()
        .map(|(n, row)| {
            let halves: Vec<String> = row.chunks(8).map(|half| pairs(half).join(" ")).collect();
            format!("{:08x}  {:48}  |{}|\n", n * 16, halves.join("  "), characters(row))
        })
        .collect();
    let end = format!("{}{:08x}\n", hexdump.concat(), packet.len());
    for (what, text) in
        [("xxd", xxd.concat()), ("wireshark", wireshark.concat()), ("hexdump", hexdump.concat()), ("hexdump -C", end)]
    {
        let found = decode_file(text.as_bytes()).unwrap_or_else(|error| panic!("{what}: {error}\n{text}"));
        let found: Vec<_> = found.iter().map(DecodedRange::to_json).collect();
        assert_eq!(found, expected, "{what}");
    }
    // `*` stands for rows that repeat the previous one.
    let repeated = "00000000  01 7d 48 55 00 00 00 00\n00000008  00 00 00 00 00 00 00 00\n*\n00000018\n";
    let pieces = decode_file(repeated.as_bytes()).unwrap();
    assert_eq!(pieces[0].length, 24);
    // A small dump must not expand enough to exhaust memory.
    let row = |number: u32| format!("{:08x}  00 00 00 00 00 00 00 00\n*\n", number * (48 << 20));
    let many = [0, 1, 2, 3].map(row).concat();
    assert!(decode_file(many.as_bytes()).unwrap_err().to_string().starts_with("line 3 of the dump"));
    let broken = "0000  10 00 03 00\n0004  4c 49\n0008  4c 49\n";
    assert!(decode_file(broken.as_bytes()).unwrap_err().to_string().starts_with("line 2 of the dump"));
}

/// Returns the packet of a published test vector.
fn vector(name: &str) -> Vec<u8> {
    let text = std::fs::read_to_string(format!("tests/fixtures/vectors/{name}.json")).unwrap();
    let vector: serde_json::Value = serde_json::from_str(&text).unwrap();
    hex::decode(vector["packet"].as_str().unwrap()).to_vec()
}

#[test]
fn a_signature_is_checked_with_the_certificate_in_the_message() {
    let look = |name: &str, looking: &DecodeOptions| decode_file(&vector(name)).unwrap()[0].shown(looking);
    for (name, version, hash) in [
        ("sig-1-sha1-rsa-2048", "1.0", "SHA-1"),
        ("sig-2-sha256-rsa-1024", "2.0", "SHA-256"),
        ("sig-3-sha512-rsa-1024", "3.0", "SHA-512"),
    ] {
        let check = &look(name, &DecodeOptions::default())["signature_check"];
        assert_eq!((&check["genuine"], &check["version"]), (&true.into(), &version.into()), "{name}: {check}");
        assert_eq!(check["hash"], hash, "{name}: {check}");
        assert!(check["reading"].as_str().unwrap().starts_with("queues="), "{check}");
        assert!(check["certificate"].as_str().unwrap().contains("CN="), "{check}");
    }
    for name in ["bad-sig-label", "bad-sig-body-3", "bad-sig-hash-unknown", "bad-sig-junk-certificate"] {
        let check = &look(name, &DecodeOptions::default())["signature_check"];
        assert_eq!(check["genuine"], false, "{name}: {check}");
        assert!(!check["why"].as_str().unwrap().is_empty(), "{name}");
    }
    // The signature covers the plaintext, so it cannot be checked without the key.
    let closed = look("sig-encrypted-2-aes256", &DecodeOptions::default());
    assert_eq!(closed["signature_check"]["genuine"], serde_json::Value::Null);
    assert!(in_words(&closed).contains("the body is encrypted; use --key to decrypt it"));
    let key = |name: &str| {
        let pem = std::fs::read(format!("tests/fixtures/vectors/keys/{name}.pem")).unwrap();
        Some(Keyring::new(&PrivateKey::from_file(&pem).unwrap()))
    };
    let opened = look("sig-encrypted-2-aes256", &DecodeOptions { bodies: true, keys: key("qm-local-2048") });
    assert_eq!(opened["signature_check"]["genuine"], true, "{opened}");
    assert!(opened["opened_body"]["length"].as_u64().unwrap() > 0);
    let strange = look("sig-encrypted-2-aes256", &DecodeOptions { bodies: true, keys: key("qm-local-1024") });
    assert!(strange["not_opened"]["why"].as_str().unwrap().contains("another queue manager"), "{strange}");
}

#[test]
fn bodies_are_shown_only_on_request() {
    let pieces = decode_file(&golden("frame7_completed")).unwrap();
    let hidden = pieces[0].shown(&DecodeOptions::default());
    assert_eq!(hidden["properties"]["body"], serde_json::json!({ "length": 2000 }));
    let shown = pieces[0].shown(&DecodeOptions { bodies: true, keys: None });
    assert!(shown["properties"]["body"]["hex"].as_str().unwrap().len() == 4000);
}

#[test]
fn the_report_distinguishes_machines_and_omits_message_contents() {
    let segments = [OUT.connection(&session().concat(), 1460), BACK.connection(&golden("frame8_session_ack"), 1460)];
    let file = CaptureFormat::Pcapng { big: false, tsresol: 6 }.file(LinkType::Ethernet, &segments.concat());
    let (code, said) = crate::report::report(&file, &[]);
    assert!(code == 0 && said.contains("SessionHeader?\n    10.0.0.2: yes (1 packet)\n"), "{said}");
    assert!(said.contains("body types occur?\n    10.0.0.1: 0x8 (2 packets)\n"), "{said}");
    assert!(said.split_once("Never seen").unwrap().1.contains("Who signs?"), "{said}");
    for private in ["mqsender", "a04bm02", "S-1-5", "557358d1", "aaa", "6100"] {
        assert!(!said.contains(private), "{private}: {said}");
    }
}

fn corpus() -> Vec<Vec<u8>> {
    let files = std::fs::read_dir("fuzz/corpus/capture").unwrap();
    files.map(|file| std::fs::read(file.unwrap().path()).unwrap()).collect()
}

#[test]
fn the_corpus_satisfies_the_invariants() {
    let corpus = corpus();
    assert!(corpus.len() > 10);
    for input in corpus {
        captures::capture(&input);
    }
}

proptest! {
    #![proptest_config(test_support::seeds::properties(64))]

    /// Splitting, duplicating and reordering segments does not change the decoded packets.
    #[test]
    fn segments_in_any_order_give_the_same_packets(
        cuts in prop::collection::vec(1_usize..900, 1..30),
        seed in prop::collection::vec(any::<(u16, bool)>(), 200),
    ) {
        let bytes = session().concat();
        let mut pieces = Vec::new();
        let mut at = 0;
        for size in cuts.iter().cycle() {
            if at >= bytes.len() {
                break;
            }
            let end = (at + size).min(bytes.len());
            // Some segments overlap the previous one.
            let begin = at.saturating_sub(if seed[pieces.len() % seed.len()].1 { size / 2 } else { 0 });
            pieces.push(OUT.segment(begin, &bytes[begin..end], false));
            at = end;
        }
        let mut packets: Vec<Vec<u8>> = Vec::new();
        for (index, piece) in pieces.iter().enumerate() {
            let (place, again) = seed[index % seed.len()];
            let place = usize::from(place) % (packets.len() + 1);
            packets.insert(place, piece.clone());
            if again {
                packets.push(piece.clone());
            }
        }
        packets.insert(0, OUT.segment(0, &[], true));
        let (sightings, _) = read(&LITTLE.file(LinkType::Ethernet, &packets));
        let whole = read(&LITTLE.file(LinkType::Ethernet, &OUT.connection(&bytes, bytes.len()))).0;
        prop_assert_eq!(kinds(&sightings), kinds(&whole));
    }

    /// A damaged capture causes neither a panic nor a hang.
    #[test]
    fn damaged_captures_cause_no_panic_or_hang(
        format in prop_oneof![Just(LITTLE), Just(CaptureFormat::Pcapng { big: false, tsresol: 6 }), Just(CaptureFormat::Pcapng { big: true, tsresol: 9 })],
        harm in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..20),
    ) {
        let mut file = format.file(LinkType::Ethernet, &OUT.connection(&session().concat(), 300));
        for (place, byte) in harm {
            let place = place.index(file.len());
            file[place] = byte;
        }
        captures::capture(&file);
    }
}
