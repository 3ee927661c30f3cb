//! Writes packets in the form of a queue on Windows (MS-MQRR 2.2.5), field by field and without the product's encoder.

use bytes::{BufMut, Bytes};
use msmq::wire::{Frame, Guid, MessageId, UserMessage};

use crate::packets::guid;

/// The value of a time limit that is not set.
pub const INFINITE: u32 = 0xFFFF_FFFF;
/// `AddressLength` 4, `AddressType` IPv4, `AddressScope` 0 and the address 192.0.2.7.
const SENDER_ADDRESS: [u8; 16] = [4, 0, 1, 0, 0, 0, 0, 0, 192, 0, 2, 7, 0, 0, 0, 0];

/// The fields of a packet. Start with [`QueueForm::new`], and set fields or call the methods.
#[derive(Clone, Debug)]
pub struct QueueForm {
    pub id: MessageId,
    pub priority: u8,
    pub recoverable: bool,
    pub sent_time: u32,
    /// `TimeToReachQueue`, as a date.
    pub reach_queue_by: u32,
    pub time_to_be_received: u32,
    /// Direct names, without `DIRECT=`.
    pub destination: String,
    pub admin: Option<String>,
    pub response: Option<String>,
    /// Whether both source journal flags are set.
    pub journal: bool,
    /// The report queue of a traced message.
    pub trace: Option<Guid>,
    /// `TxSequenceNumber` and `PreviousTxSequenceNumber`.
    pub transaction: Option<(u32, u32)>,
    pub security: Option<Security>,
    pub ack_request: u8,
    pub class: u16,
    pub correlation_id: [u8; 20],
    pub body_type: u32,
    pub privacy_level: u32,
    pub hash_algorithm: u32,
    pub label: String,
    pub extension: Vec<u8>,
    pub body: Vec<u8>,
    pub allocation: Allocation,
    pub http: Option<EnvelopeLength>,
    pub extension_headers: Placement,
}

/// The `SecurityHeader`. `Flags.ST` and `Flags.AI` are added to `flags`.
#[derive(Clone, Debug, Default)]
pub struct Security {
    pub flags: u16,
    pub sender_sid: Vec<u8>,
    pub encryption_key: Vec<u8>,
    pub signature: Vec<u8>,
    pub certificate: Vec<u8>,
}

/// By how many bytes `AllocationBodySize` exceeds `MessageSize`.
#[derive(Clone, Copy, Debug)]
pub enum Allocation {
    /// The packet contains the unused bytes.
    Present(u32),
    /// Only the field says so.
    Claimed(u32),
}

/// The unit of `SRMPEnvelopeHeader.DataLength`, which the specification leaves open.
#[derive(Clone, Copy, Debug)]
pub enum EnvelopeLength {
    Characters,
    Bytes,
}

/// Where the extension, sub-queue, dead-letter and address headers are, relative to `PacketSize`.
#[derive(Clone, Copy, Debug)]
pub enum Placement {
    Inside,
    Behind,
    Absent,
}

impl Placement {
    pub const ALL: [Self; 3] = [Self::Inside, Self::Behind, Self::Absent];
}

impl QueueForm {
    /// Creates a recoverable message to `OS:win01\private$\orders` with the label `order ORDINAL`.
    pub fn new(ordinal: u32, body: impl AsRef<[u8]>) -> Self {
        Self {
            id: MessageId { source: guid(7), ordinal },
            priority: 3,
            recoverable: true,
            sent_time: 1_700_000_000,
            reach_queue_by: 1_700_345_600,
            time_to_be_received: INFINITE,
            destination: r"OS:win01\private$\orders".to_owned(),
            admin: None,
            response: None,
            journal: false,
            trace: None,
            transaction: None,
            security: None,
            ack_request: 0,
            class: 0,
            correlation_id: [0; 20],
            body_type: 0,
            privacy_level: 0,
            hash_algorithm: 0x800E,
            label: format!("order {ordinal}"),
            extension: Vec::new(),
            body: body.as_ref().to_vec(),
            allocation: Allocation::Claimed(0),
            http: None,
            extension_headers: Placement::Inside,
        }
    }

    /// Makes it the only message of a transaction that requests a final acknowledgment.
    pub fn transactional(self, number: u32, previous: u32) -> Self {
        Self { transaction: Some((number, previous)), priority: 0, recoverable: true, ..self }
    }

    /// Requests every acknowledgment, both journals and trace reports.
    pub fn asking_for_everything(self, admin: &str) -> Self {
        Self { admin: Some(admin.to_owned()), ack_request: 0x0F, journal: true, trace: Some(guid(9)), ..self }
    }

    /// Adds a signature that Windows has accepted as version 2.0. For one that verifies, see [`from_session`].
    pub fn signed(mut self, signature: &[u8], certificate: &[u8]) -> Self {
        let security = self.security.get_or_insert_default();
        security.flags |= 0x3 << 8;
        (security.signature, security.certificate) = (signature.to_vec(), certificate.to_vec());
        self
    }

    /// Adds what remains after Windows has decrypted a body: flag EB, key, privacy level and the larger allocation.
    pub fn decrypted(mut self) -> Self {
        let security = self.security.get_or_insert_default();
        security.flags |= 1 << 5;
        security.encryption_key = vec![0x4B; 140];
        Self { privacy_level: 5, allocation: Allocation::Present(16), ..self }
    }

    pub fn over_http(self) -> Self {
        Self { http: Some(EnvelopeLength::Characters), ..self }
    }

    pub fn build(&self) -> Bytes {
        let mut out = vec![0x10, 0];
        out.put_u16_le(u16::from(self.priority) | if self.trace.is_some() { 1 << 5 | 1 << 8 } else { 0 });
        out.put_slice(b"LIOR");
        out.put_u32_le(0);
        out.put_u32_le(self.reach_queue_by);
        self.user_header(&mut out);
        if let Some((number, previous)) = self.transaction {
            // FA, FM, LM and the transaction's index.
            out.put_u32_le(0b1110 | (number & 0xF_FFFF) << 4);
            out.put_u64_le(0x6553_F100_0000_0001);
            out.put_u32_le(number);
            out.put_u32_le(previous);
        }
        if let Some(security) = &self.security {
            security.write(&mut out);
        }
        self.properties_header(&mut out);
        if let Some(queue) = self.trace {
            out.put_u32_le(1);
            out.put_slice(&queue.to_wire());
        }
        if let Some(unit) = self.http {
            self.http_headers(unit, &mut out);
        }
        finish(out, self.extension_headers)
    }

    fn user_header(&self, out: &mut Vec<u8>) {
        let mut flags = 7 << 10 | 1 << 21;
        for (is_set, bits) in [
            (self.recoverable, 1 << 5),
            (self.journal, 3 << 8),
            (self.admin.is_some(), 7 << 13),
            (self.response.is_some(), 7 << 16),
            (self.security.is_some(), 1 << 19),
            (self.transaction.is_some(), 1 << 20),
            (self.http.is_some(), 1 << 25),
        ] {
            flags |= if is_set { bits } else { 0 };
        }
        out.put_slice(&self.id.source.to_wire());
        out.put_slice(&SENDER_ADDRESS);
        for number in [self.time_to_be_received, self.sent_time, self.id.ordinal, flags] {
            out.put_u32_le(number);
        }
        for name in [Some(&self.destination), self.admin.as_ref(), self.response.as_ref()].into_iter().flatten() {
            let name = wide(name);
            out.put_u16_le(name.len() as u16);
            out.put_slice(&name);
            align(out);
        }
    }

    fn properties_header(&self, out: &mut Vec<u8>) {
        let (label, body) = (wide(&self.label), if self.http.is_some() { &[][..] } else { &self.body });
        let (Allocation::Present(unused) | Allocation::Claimed(unused)) = self.allocation;
        out.put_slice(&[self.ack_request, (label.len() / 2) as u8]);
        out.put_u16_le(self.class);
        out.put_slice(&self.correlation_id);
        let (size, extension) = (body.len() as u32, self.extension.len() as u32);
        for number in
            [self.body_type, 0, size, size + unused, self.privacy_level, self.hash_algorithm, 0x6610, extension]
        {
            out.put_u32_le(number);
        }
        for part in [&label[..], &self.extension, body] {
            out.put_slice(part);
        }
        if let Allocation::Present(unused) = self.allocation {
            out.put_bytes(0, unused as usize);
        }
        align(out);
    }

    fn http_headers(&self, unit: EnvelopeLength, out: &mut Vec<u8>) {
        const ENVELOPE: &str =
            r#"<se:Envelope xmlns:se="http://schemas.xmlsoap.org/soap/envelope/"><se:Body></se:Body></se:Envelope>"#;
        let envelope = wide(ENVELOPE);
        out.put_u32_le(1);
        out.put_u32_le(match unit {
            EnvelopeLength::Characters => envelope.len() as u32 / 2,
            EnvelopeLength::Bytes => envelope.len() as u32,
        });
        out.put_slice(&envelope);
        align(out);
        let before = format!(
            "POST /msmq/private$/orders HTTP/1.1\r\nContent-Type: multipart/related; boundary=b\r\n\r\n--b\r\n\
             Content-Type: text/xml\r\n\r\n{ENVELOPE}\r\n--b\r\nContent-Type: application/octet-stream\r\n\r\n"
        );
        let data = [before.as_bytes(), &self.body, b"\r\n--b--\r\n"].concat();
        for number in [2, data.len(), self.body.len(), before.len()] {
            out.put_u32_le(number as u32);
        }
        out.put_slice(&data);
        align(out);
    }
}

impl Security {
    fn write(&self, out: &mut Vec<u8>) {
        out.put_u16_le(self.flags | 1 << 7 | u16::from(!self.sender_sid.is_empty()));
        for item in [&self.sender_sid, &self.encryption_key, &self.signature] {
            out.put_u16_le(item.len() as u16);
        }
        out.put_u32_le(self.certificate.len() as u32);
        out.put_u32_le(0);
        for item in [&self.sender_sid, &self.encryption_key, &self.signature, &self.certificate] {
            out.put_slice(item);
            align(out);
        }
    }
}

/// Changes a session packet as Windows does when it queues it. Any signature is marked as accepted, and `plaintext`
/// overwrites an encrypted body in place.
pub fn from_session(packet: &Bytes, plaintext: Option<&[u8]>) -> Bytes {
    let frame = Frame::new(packet.clone()).unwrap();
    let message = UserMessage::decode(&frame).unwrap();
    let layout = message.layout().unwrap();
    let start_of = |name| layout.iter().find(|(part, _)| *part == name).map(|(_, range)| range.start);
    let mut out = packet[..frame.packet_size()].to_vec();
    let date = message.user.sent_time.saturating_add(message.base.time_to_reach_queue);
    out[12..16].copy_from_slice(&date.to_le_bytes());
    if message.user.destination.type_code() == 7 {
        out[32..48].copy_from_slice(&SENDER_ADDRESS);
    }
    if let Some(security) = start_of("SecurityHeader").filter(|_| message.is_signed()) {
        out[security + 1] |= 0x3;
    }
    if let Some(plaintext) = plaintext {
        let (header, properties) = (start_of("MessagePropertiesHeader").unwrap(), &message.properties);
        let body = header + 56 + 2 * usize::from(out[header + 1]) + properties.extension.len();
        out[body..body + plaintext.len()].copy_from_slice(plaintext);
        out[header + 32..header + 36].copy_from_slice(&(plaintext.len() as u32).to_le_bytes());
        out[header + 36..header + 40].copy_from_slice(&(properties.body.len() as u32).to_le_bytes());
    }
    finish(out, Placement::Inside)
}

/// Wraps a packet as the bridge stores it, as pulled from `origin` at the arrival time `arrived`.
pub fn stored(origin: &str, lookup_id: u64, arrived: u32, packet: &[u8]) -> Bytes {
    let mut out = b"PULL".to_vec();
    out.put_u16_le(1);
    out.put_u16_le(origin.len() as u16);
    out.put_u64_le(lookup_id);
    out.put_u32_le(arrived);
    out.put_u32_le(packet.len() as u32);
    [&out, origin.as_bytes(), packet].concat().into()
}

/// Appends the extension headers and sets `PacketSize`.
fn finish(mut out: Vec<u8>, placement: Placement) -> Bytes {
    let without = out.len();
    if !matches!(placement, Placement::Absent) {
        let mut dead_letters = wide(r"win01\private$\failed");
        align(&mut dead_letters);
        let dead_letter_size = 4 + dead_letters.len() as u32;
        // ExtensionHeader with the flags DL, SQ and EA.
        for number in [12, 148 + dead_letter_size + 28, 0b1_0011] {
            out.put_u32_le(number);
        }
        out.put_u32_le(148);
        out.put_bytes(0, 144);
        out.put_u32_le(dead_letter_size);
        out.put_slice(&dead_letters);
        out.put_u32_le(28);
        out.put_slice(&SENDER_ADDRESS);
        out.put_bytes(0, 8);
    }
    let size = if matches!(placement, Placement::Inside) { out.len() } else { without };
    out[8..12].copy_from_slice(&(size as u32).to_le_bytes());
    out.into()
}

/// Encodes text as UTF-16 with a final NUL.
fn wide(text: &str) -> Vec<u8> {
    text.encode_utf16().chain([0]).flat_map(u16::to_le_bytes).collect()
}

fn align(out: &mut Vec<u8>) {
    out.resize(out.len().next_multiple_of(4), 0);
}
