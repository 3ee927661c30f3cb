//! Extracts TCP and UDP payloads from link-layer frames.

use std::net::{IpAddr, SocketAddr};

use etherparse::{EtherType, LaxNetSlice, LaxSlicedPacket, TransportSlice};
use pcap_parser::Linktype;

/// The transport-layer content of a frame.
#[derive(Debug)]
pub(super) enum TransportPayload<'a> {
    /// A TCP segment.
    Tcp { from: SocketAddr, to: SocketAddr, segment: Segment<'a> },
    /// A UDP datagram.
    Udp { from: SocketAddr, to: SocketAddr, payload: &'a [u8] },
    /// A fragment of an IP packet.
    Fragment,
    /// Any other protocol.
    Other,
    /// The link type is not supported.
    UnknownLink,
}

/// A TCP segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Segment<'a> {
    pub(super) sequence: u32,
    /// SYN is set.
    pub(super) syn: bool,
    /// FIN or RST is set.
    pub(super) last: bool,
    pub(super) payload: &'a [u8],
}

/// Header sizes before the IP packet: Linux cooked capture v1 and v2, and the loopback address family.
const SLL: usize = 16;
const SLL2: usize = 20;
const FAMILY: usize = 4;
/// `LINKTYPE_RAW` as some BSDs number it.
const RAW_OF_BSD: Linktype = Linktype(12);
const RAW_OF_OPENBSD: Linktype = Linktype(14);

/// Parses a frame. A frame that the capture truncated yields its remaining payload.
pub(super) fn look_into(link: Linktype, frame: &[u8]) -> TransportPayload<'_> {
    let behind = |header: usize| frame.get(header..).unwrap_or_default();
    let protocol = |at: usize| match frame.get(at..at + 2) {
        Some(&[high, low]) => EtherType(u16::from_be_bytes([high, low])),
        _ => EtherType(0),
    };
    let packet = match link {
        Linktype::ETHERNET => LaxSlicedPacket::from_ethernet(frame).ok(),
        Linktype::LINUX_SLL => Some(LaxSlicedPacket::from_ether_type(protocol(SLL - 2), behind(SLL))),
        Linktype::LINUX_SLL2 => Some(LaxSlicedPacket::from_ether_type(protocol(0), behind(SLL2))),
        Linktype::NULL | Linktype::LOOP => LaxSlicedPacket::from_ip(behind(FAMILY)).ok(),
        Linktype::RAW | Linktype::IPV4 | Linktype::IPV6 | RAW_OF_BSD | RAW_OF_OPENBSD => {
            LaxSlicedPacket::from_ip(frame).ok()
        }
        _ => return TransportPayload::UnknownLink,
    };
    packet.map_or(TransportPayload::Other, |packet| carried(&packet))
}

fn carried<'a>(packet: &LaxSlicedPacket<'a>) -> TransportPayload<'a> {
    let (from, to, is_fragment): (IpAddr, IpAddr, bool) = match &packet.net {
        Some(LaxNetSlice::Ipv4(ip)) => {
            let header = ip.header();
            (header.source_addr().into(), header.destination_addr().into(), ip.is_payload_fragmented())
        }
        Some(LaxNetSlice::Ipv6(ip)) => {
            let header = ip.header();
            (header.source_addr().into(), header.destination_addr().into(), ip.is_payload_fragmented())
        }
        _ => return TransportPayload::Other,
    };
    if is_fragment {
        return TransportPayload::Fragment;
    }
    match &packet.transport {
        Some(TransportSlice::Tcp(tcp)) => TransportPayload::Tcp {
            from: SocketAddr::new(from, tcp.source_port()),
            to: SocketAddr::new(to, tcp.destination_port()),
            segment: Segment {
                sequence: tcp.sequence_number(),
                syn: tcp.syn(),
                last: tcp.fin() || tcp.rst(),
                payload: tcp.payload(),
            },
        },
        Some(TransportSlice::Udp(udp)) => TransportPayload::Udp {
            from: SocketAddr::new(from, udp.source_port()),
            to: SocketAddr::new(to, udp.destination_port()),
            payload: udp.payload(),
        },
        _ => TransportPayload::Other,
    }
}
