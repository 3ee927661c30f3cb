//! Describes PDUs without their content.

use super::Status;
use super::pdu::{self, CALL_HEADER_SIZE, HEADER_SIZE, Header};

/// The header fields of a PDU, or of the consecutive fragments of a request or response.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PduSummary {
    /// The name of `PTYPE` in C706, such as `bind_ack`.
    pub kind: &'static str,
    /// `pfc_flags` of all fragments.
    pub flags: u8,
    /// The number of fragments.
    pub fragments: usize,
    /// The size of all fragments, in bytes.
    pub size: usize,
    /// The size of the token, or of the first fragment's signature.
    pub auth_size: usize,
    /// The code of a fault, or the reason of a `bind_nak`.
    pub status: Option<Status>,
}

impl PduSummary {
    /// Describes the whole PDUs at the start of `bytes`, one for each fragment.
    pub fn all(mut bytes: &[u8]) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            let header = Header::decode(bytes).ok()??;
            let pdu = bytes.split_off(..header.size)?;
            let status = match header.kind {
                pdu::FAULT => {
                    pdu.get(CALL_HEADER_SIZE..).and_then(<[u8]>::first_chunk).map(|it| u32::from_le_bytes(*it))
                }
                pdu::BIND_NAK => pdu[HEADER_SIZE..].first_chunk().map(|it| u16::from_le_bytes(*it).into()),
                _ => None,
            };
            let Header { kind, flags, size, auth_size, .. } = header;
            Some(Self { kind: name(kind), flags, fragments: 1, size, auth_size, status: status.map(Status::new) })
        })
    }

    /// Adds `next` if it is a further fragment. Returns whether it is one.
    pub fn absorb(&mut self, next: &Self) -> bool {
        let continues = self.kind == next.kind && self.flags & pdu::LAST_FRAGMENT == 0;
        if continues {
            self.flags |= next.flags;
            self.fragments += next.fragments;
            self.size += next.size;
        }
        continues
    }
}

const fn name(kind: u8) -> &'static str {
    match kind {
        pdu::REQUEST => "request",
        pdu::RESPONSE => "response",
        pdu::FAULT => "fault",
        pdu::BIND => "bind",
        pdu::BIND_ACK => "bind_ack",
        pdu::BIND_NAK => "bind_nak",
        pdu::ALTER_CONTEXT => "alter_context",
        pdu::ALTER_CONTEXT_RESP => "alter_context_resp",
        pdu::AUTH3 => "auth3",
        pdu::SHUTDOWN => "shutdown",
        _ => "unknown",
    }
}
