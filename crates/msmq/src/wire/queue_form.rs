//! Decodes a packet as a remote read returns it from a queue (MS-MQRR 2.2.5).

use bytes::Bytes;

use super::header::read_http_body;
use super::reader::Reader;
use super::{
    BaseHeader, DebugHeader, Guid, Malformed, MessageProperties, MultiQueueHeader, QueueField, SecurityHeader,
    SecurityItem, SessionHeader, SoapHeader, UserHeader, UserMessage,
};

/// `ExtensionHeader.HeaderSize` (MS-MQRR 2.2.5.2).
const EXTENSION_HEADER_SIZE: u32 = 12;

/// A message from a queue on Windows, and what Windows noted about it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueuedPacket {
    /// The message as its sender wrote it, with a clear body and no limit on the time to reach the queue. The fields
    /// that a signature covers are unchanged.
    pub message: UserMessage,
    /// The bytes that the message takes in the packet, without the extension headers of the queue.
    pub message_size: usize,
    /// Whether Windows accepted the signature.
    pub windows_authenticated: bool,
    /// Whether the body was encrypted on its way to the queue.
    pub was_encrypted: bool,
    /// Whether the message reached the queue over HTTP.
    pub came_over_http: bool,
}

impl QueuedPacket {
    /// Decodes a packet in the form of a queue. Unlike a session packet, it may exceed 4 MiB and continue after
    /// `PacketSize`. The message's fields are slices of `packet`.
    ///
    /// # Errors
    /// The error names the malformed field.
    pub fn decode(packet: &Bytes) -> Result<Self, Malformed> {
        let (base, size) = base_header(packet)?;
        let mut reader = Reader::new(packet, BaseHeader::SIZE, size);
        let mut message = UserMessage::decode_through_properties(base, &mut reader)?;
        let later = LaterHeaders::find(&message, packet, &reader)?;
        (message.debug, message.soap, message.multi_queue) = (later.debug, later.soap, later.multi_queue);
        let came_over_http = later.http_body.is_some();
        if let Some(body) = later.http_body.filter(|body| !body.is_empty()) {
            message.properties.set_body(body, message.properties.body_type);
        }
        message.user.flags &= !UserHeader::CAME_OVER_HTTP;
        message.base.flags &= !BaseHeader::SESSION_HEADER;
        // Here it is a date, and the queue was reached.
        message.base.time_to_reach_queue = BaseHeader::INFINITE;
        if matches!(message.user.destination, QueueField::Direct(_)) {
            // The field holds the sender's IP address.
            message.user.queue_manager_address = Guid::NULL;
        }
        let windows_authenticated = message.security.as_mut().is_some_and(take_verdict);
        let was_encrypted = take_encryption(&mut message);
        Ok(Self { message, message_size: later.end, windows_authenticated, was_encrypted, came_over_http })
    }
}

/// Returns the base header and `PacketSize`.
fn base_header(packet: &Bytes) -> Result<(BaseHeader, usize), Malformed> {
    let header = Reader::new(packet, 0, packet.len()).array("BaseHeader")?;
    let (base, size) = BaseHeader::decode(&header)?;
    let least = BaseHeader::SIZE + UserHeader::FIXED_SIZE + MessageProperties::FIXED_SIZE;
    match usize::try_from(size) {
        Ok(size) if size < least => Err(Malformed::because("BaseHeader.PacketSize", "too small for a user message")),
        Ok(size) if size <= packet.len() => Ok((base, size)),
        _ => Err(Malformed::ends("BaseHeader.PacketSize", size.into(), packet.len())),
    }
}

/// Clears `Flags.AU` and `Flags.AS`, which only the receiver sets (MS-MQQB 3.1.5.8.3). Returns whether either was set.
fn take_verdict(security: &mut SecurityHeader) -> bool {
    const VERDICT: u16 = SecurityHeader::AUTHENTICATED | 0xF << 8;
    let was_set = security.flags & VERDICT != 0;
    security.flags &= !VERDICT;
    was_set
}

/// Clears what remains of the encryption after Windows has decrypted the body (MS-MQDMPR 3.1.7.1.32). Returns whether
/// anything remained.
fn take_encryption(message: &mut UserMessage) -> bool {
    let mut remained = std::mem::take(&mut message.properties.privacy_level) != 0;
    if let Some(security) = &mut message.security {
        remained |= security.is_encrypted() || !security.encryption_key.data.is_empty();
        security.flags &= !SecurityHeader::ENCRYPTED;
        security.encryption_key = SecurityItem::default();
    }
    remained
}

/// The headers between the body and the extension headers.
struct LaterHeaders {
    debug: Option<DebugHeader>,
    http_body: Option<Bytes>,
    soap: Option<SoapHeader>,
    multi_queue: Option<MultiQueueHeader>,
    /// The offset after the last of them.
    end: usize,
    /// Whether every byte of `PacketSize` is accounted for.
    adds_up: bool,
}

impl LaterHeaders {
    /// Looks after the allocated size of the body, then after its real size, where `after_body` is. Prefers the reading
    /// that adds up.
    fn find(message: &UserMessage, packet: &Bytes, after_body: &Reader<'_>) -> Result<Self, Malformed> {
        let by_size = Self::decode(message, packet, after_body.clone());
        let Some(after_allocation) = skip_allocation(&message.properties, after_body.clone()) else { return by_size };
        match (Self::decode(message, packet, after_allocation), by_size) {
            (Ok(first), Ok(second)) if second.adds_up && !first.adds_up => Ok(second),
            (Err(_), Ok(second)) => Ok(second),
            (first, _) => first,
        }
    }

    fn decode(message: &UserMessage, packet: &Bytes, mut reader: Reader<'_>) -> Result<Self, Malformed> {
        let (base, user) = (message.base, &message.user);
        Ok(Self {
            debug: base.has(BaseHeader::DEBUG_HEADER).then(|| DebugHeader::decode(&mut reader)).transpose()?,
            http_body: user.announces(UserHeader::CAME_OVER_HTTP, || read_http_body(&mut reader))?,
            soap: user.announces(UserHeader::SOAP_HEADER, || SoapHeader::decode(&mut reader))?,
            multi_queue: user.announces(UserHeader::MULTI_QUEUE_HEADER, || MultiQueueHeader::decode(&mut reader))?,
            end: reader.at(),
            adds_up: is_end(packet, reader.clone())
                || base.has(BaseHeader::SESSION_HEADER)
                    && reader.array::<{ SessionHeader::SIZE }>("SessionHeader").is_ok()
                    && is_end(packet, reader),
        })
    }
}

/// Advances over the unused part of `AllocationBodySize`; `None` if there is none, or the packet ends before it.
fn skip_allocation<'a>(properties: &MessageProperties, mut reader: Reader<'a>) -> Option<Reader<'a>> {
    let used = (properties.body.len() + properties.padding.len()) as u64;
    let unused = u64::from(properties.allocation_body_size).checked_sub(used).filter(|unused| *unused > 0)?;
    reader.split(unused.next_multiple_of(4), "MessagePropertiesHeader.AllocationBodySize").ok()?;
    Some(reader)
}

/// Returns whether only extension headers, if any, are left of `PacketSize`. Their content is not used.
fn is_end(packet: &Bytes, mut reader: Reader<'_>) -> bool {
    const FIELD: &str = "ExtensionHeader";
    let (inside, available) = (reader.left() as u64, packet.len().saturating_sub(reader.at()) as u64);
    inside == 0
        || reader.u32(FIELD) == Ok(EXTENSION_HEADER_SIZE)
            && reader.u32(FIELD).is_ok_and(|remaining| {
                (inside..=available).contains(&(u64::from(EXTENSION_HEADER_SIZE) + u64::from(remaining)))
            })
}
