//! The methods of MS-MQRR that read a queue.

use std::time::Duration;

use bytes::{BufMut, Bytes};

use super::ndr::{self, Reader};
use super::{Call, RpcError, Status};
use crate::wire::{DirectName, Guid, Protocol, QueuePath};

/// The largest body that a start asks for. MSMQ's own limit is 4 MiB.
const MAX_BODY_SIZE: u32 = 0x50_0000;
/// `QUEUE_FORMAT_TYPE_DIRECT` (MS-MQMQ 2.2.6).
const DIRECT: u8 = 3;
const ACTION_RECEIVE: u32 = 0;
const ACTION_PEEK_CURRENT: u32 = 0x8000_0000;
/// `stFullPacket` (MS-MQRR 2.2.7).
const FULL_PACKET: u16 = 0;

/// What a queue is opened for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Access {
    /// Peeking only.
    Peek,
    /// Peeking and receiving, beside other readers.
    Receive,
    /// Peeking and receiving, as the only receiver.
    ReceiveExclusive,
}

/// What becomes of the message that a start has locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndReceive {
    /// The server deletes it (`RR_ACK`).
    Delete,
    /// It keeps its place in the queue, and is unlocked (`RR_NACK`).
    GiveBack,
}

/// A message as the server returned it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RemoteMessage {
    /// The packet in the form of a queue (MS-MQRR 2.2.5), not yet validated.
    pub packet: Bytes,
    /// The low 7 bytes of the message's lookup id.
    pub lookup_id: u64,
    /// When it reached the queue, in seconds since 1970 (UTC).
    pub arrived: u32,
}

/// The context handle of an open queue. It is valid only on the connection that opened the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueHandle([u8; 20]);

impl Call<QueueHandle> {
    /// `R_OpenQueue` (MS-MQRR 3.1.4.2). `client` identifies the reader.
    pub fn open_queue(queue: &DirectName, access: Access, client: Guid) -> Result<Self, RpcError> {
        if !matches!(queue.protocol, Protocol::Os | Protocol::Tcp) {
            return Err(RpcError::InvalidRequest("only a queue with a DIRECT=OS: or DIRECT=TCP: name can be read"));
        }
        // These need another `QUEUE_FORMAT`. Sent as a plain name, they might open the main queue.
        if !matches!(queue.queue, QueuePath::Private { suffix: None, .. } | QueuePath::Public { suffix: None, .. }) {
            return Err(RpcError::InvalidRequest("journals, dead-letter queues and sub-queues cannot be read"));
        }
        let text = queue.to_text();
        let name = ndr::utf16(&text);
        let (Ok(count), false) = (u16::try_from(name.len() / 2 + 1), text.contains('\0')) else {
            return Err(RpcError::InvalidRequest("the queue's name is too long or contains a NUL"));
        };
        let (access, share_mode) = match access {
            Access::Peek => (0x20, 0),
            Access::Receive => (1, 0),
            Access::ReceiveExclusive => (1, 1),
        };
        // QUEUE_FORMAT: type, suffix, reserved, then a union with its own copy of the type.
        let mut stub = vec![DIRECT, 0, 0, 0, DIRECT];
        let (pointer, offset) = (0x2_0000, 0);
        ndr::put_u32s(&mut stub, &[pointer, count.into(), offset, count.into()]);
        stub.put_slice(&name);
        stub.put_u16_le(0);
        ndr::put_u32s(&mut stub, &[access, share_mode]);
        stub.put_slice(&client.to_wire());
        stub.put_u32_le(1); // fNonRoutingServer
        stub.put_slice(&[6, 1]); // Major, Minor
        stub.put_u16_le(7601); // BuildNumber
        stub.put_u32_le(1); // fWorkgroup
        Ok(Self { opnum: 2, stub, decode: opened })
    }
}

impl Call<Option<RemoteMessage>> {
    /// `R_StartReceive` (MS-MQRR 3.1.4.7): locks and returns the first free message, or `None` after `wait`.
    ///
    /// `request_id` must differ from those of the handle's receives that have not been ended.
    pub fn start_receive(queue: QueueHandle, request_id: u32, wait: Duration) -> Self {
        Self::start(queue, ACTION_RECEIVE, request_id, wait)
    }

    /// `R_StartReceive` that returns the first free message without locking it or waiting for one.
    pub fn peek(queue: QueueHandle, request_id: u32) -> Self {
        Self::start(queue, ACTION_PEEK_CURRENT, request_id, Duration::ZERO)
    }

    fn start(queue: QueueHandle, action: u32, request_id: u32, wait: Duration) -> Self {
        // The largest value means "for ever".
        let wait = wait.as_millis().min((u32::MAX - 1).into()) as u32;
        let mut stub = Vec::with_capacity(56);
        stub.put_slice(&queue.0);
        ndr::pad(&mut stub, 8);
        stub.put_u64_le(0); // LookupId
        let cursor = 0;
        ndr::put_u32s(&mut stub, &[cursor, action, wait, request_id, MAX_BODY_SIZE, MAX_BODY_SIZE]);
        Self { opnum: 7, stub, decode: started }
    }
}

impl Call<()> {
    /// `R_EndReceive` (MS-MQRR 3.1.4.9).
    pub fn end_receive(queue: QueueHandle, request_id: u32, end: EndReceive) -> Self {
        let ack = match end {
            EndReceive::Delete => 2,
            EndReceive::GiveBack => 1,
        };
        let mut stub = Vec::with_capacity(28);
        stub.put_slice(&queue.0);
        ndr::put_u32s(&mut stub, &[ack, request_id]);
        Self { opnum: 9, stub, decode: |answer| succeeded(Reader::new(answer)) }
    }

    /// `R_CloseQueue` (MS-MQRR 3.1.4.3).
    pub fn close_queue(queue: QueueHandle) -> Self {
        Self { opnum: 3, stub: queue.0.to_vec(), decode: closed }
    }
}

/// The method has no status: its errors arrive as faults.
fn opened(answer: &Bytes) -> Result<QueueHandle, RpcError> {
    let mut reader = Reader::new(answer);
    let handle = reader.array("the queue handle")?;
    reader.finish()?;
    if handle == [0; 20] { Err(RpcError::Malformed("the queue handle is null")) } else { Ok(QueueHandle(handle)) }
}

fn closed(answer: &Bytes) -> Result<(), RpcError> {
    let mut reader = Reader::new(answer);
    reader.bytes(20, "the queue handle")?;
    succeeded(reader)
}

fn succeeded(reader: Reader<'_>) -> Result<(), RpcError> {
    match reader.status()? {
        Status::OK => Ok(()),
        status => Err(RpcError::Failed(status)),
    }
}

fn started(answer: &Bytes) -> Result<Option<RemoteMessage>, RpcError> {
    let mut reader = Reader::new(answer);
    let arrived = reader.u32("the arrival time")?;
    let lookup_id = reader.u64("the lookup id")?;
    let count = reader.u32("the number of sections")?;
    let sections = if reader.pointer("the sections")? { sections(&mut reader, count)? } else { Vec::new() };
    match reader.status()? {
        Status::OK => {}
        Status::IO_TIMEOUT => return Ok(None),
        status => return Err(RpcError::Failed(status)),
    }
    let sent = sections.iter().map(|section| u64::from(section.size)).sum();
    let full = sections.iter().map(|section| u64::from(section.full_size)).sum();
    match sections[..] {
        _ if sent < full => Err(RpcError::Cut { sent, full }),
        [Section { kind: FULL_PACKET, data: Some(data), .. }] if sent == full => {
            Ok(Some(RemoteMessage { packet: answer.slice_ref(data), lookup_id, arrived }))
        }
        _ => Err(RpcError::Malformed("it does not have exactly one section with the whole packet")),
    }
}

/// A `SectionBuffer` (MS-MQRR 2.2.6).
struct Section<'a> {
    kind: u16,
    full_size: u32,
    size: u32,
    data: Option<&'a [u8]>,
}

fn sections<'a>(reader: &mut Reader<'a>, count: u32) -> Result<Vec<Section<'a>>, RpcError> {
    if reader.u32("the sections")? != count || count > 2 {
        return Err(RpcError::Malformed("the number of sections is wrong"));
    }
    let mut sections = Vec::new();
    for _ in 0..count {
        let kind = reader.u16("a section")?;
        let (full_size, size) = (reader.u32("a section")?, reader.u32("a section")?);
        let data = reader.pointer("a section")?.then_some(&[][..]);
        sections.push(Section { kind, full_size, size, data });
    }
    // What the pointers refer to follows the whole array.
    for section in sections.iter_mut().filter(|section| section.data.is_some()) {
        if reader.u32("the packet")? != section.size {
            return Err(RpcError::Malformed("a section has two different sizes"));
        }
        section.data = Some(reader.bytes(section.size as usize, "the packet")?);
    }
    Ok(sections)
}
