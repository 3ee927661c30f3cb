//! The methods of MS-MQRR that read a queue.

use std::time::Duration;

use bytes::{BufMut, Bytes};

use super::ndr::{self, Reader};
use super::open::OpenRequest;
use super::{Call, RpcError, Status};
use crate::wire::{DirectName, Guid};

/// The largest body that a start asks for. MSMQ's own limit is 4 MiB.
const MAX_BODY_SIZE: u32 = 0x50_0000;
const ACTION_RECEIVE: u32 = 0;
const ACTION_PEEK_CURRENT: u32 = 0x8000_0000;
const ACTION_PEEK_NEXT: u32 = 0x8000_0001;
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

/// A position in an open queue. It is valid only with the handle that created it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cursor(u32);

impl Cursor {
    /// The front of the queue.
    const NONE: Self = Self(0);
}

impl Call<QueueHandle> {
    /// `R_OpenQueue` (MS-MQRR 3.1.4.2), as a client in a workgroup sends it. `client` identifies the reader.
    pub fn open_queue(queue: &DirectName, access: Access, client: Guid) -> Result<Self, RpcError> {
        Ok(Self::open(&OpenRequest::new(queue, access, client)?))
    }

    pub(crate) fn open(request: &OpenRequest) -> Self {
        Self { opnum: 2, stub: request.encode(), decode: opened }
    }
}

impl Call<Cursor> {
    /// `R_CreateCursor` (MS-MQRR 3.1.4.4).
    pub fn create_cursor(queue: QueueHandle) -> Self {
        Self { opnum: 4, stub: queue.0.to_vec(), decode: cursor_created }
    }
}

impl Call<Option<RemoteMessage>> {
    /// `R_StartReceive` (MS-MQRR 3.1.4.7): locks and returns the first free message, or `None` after `wait`.
    ///
    /// `request_id` must differ from those of the handle's receives that have not been ended.
    pub fn start_receive(queue: QueueHandle, request_id: u32, wait: Duration) -> Self {
        Self::start(queue, Cursor::NONE, ACTION_RECEIVE, request_id, wait)
    }

    /// `R_StartReceive` that returns the first free message without locking it or waiting for one.
    pub fn peek(queue: QueueHandle, request_id: u32) -> Self {
        Self::peek_current(queue, Cursor::NONE, request_id)
    }

    /// Like [`Self::peek`], and moves a new cursor to that message.
    pub fn peek_current(queue: QueueHandle, cursor: Cursor, request_id: u32) -> Self {
        Self::start(queue, cursor, ACTION_PEEK_CURRENT, request_id, Duration::ZERO)
    }

    /// Moves a cursor that has returned a message to the next free one, and returns that without locking it.
    pub fn peek_next(queue: QueueHandle, cursor: Cursor, request_id: u32) -> Self {
        Self::start(queue, cursor, ACTION_PEEK_NEXT, request_id, Duration::ZERO)
    }

    fn start(queue: QueueHandle, cursor: Cursor, action: u32, request_id: u32, wait: Duration) -> Self {
        // The largest value means "for ever".
        let wait = wait.as_millis().min((u32::MAX - 1).into()) as u32;
        let mut stub = Vec::with_capacity(56);
        stub.put_slice(&queue.0);
        ndr::pad(&mut stub, 8);
        stub.put_u64_le(0); // LookupId
        ndr::put_u32s(&mut stub, &[cursor.0, action, wait, request_id, MAX_BODY_SIZE, MAX_BODY_SIZE]);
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

    /// `R_CloseCursor` (MS-MQRR 3.1.4.5).
    pub fn close_cursor(queue: QueueHandle, cursor: Cursor) -> Self {
        let stub = [&queue.0[..], &cursor.0.to_le_bytes()].concat();
        Self { opnum: 5, stub, decode: |answer| succeeded(Reader::new(answer)) }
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

fn cursor_created(answer: &Bytes) -> Result<Cursor, RpcError> {
    let mut reader = Reader::new(answer);
    let cursor = Cursor(reader.u32("the cursor")?);
    succeeded(reader)?;
    if cursor == Cursor::NONE { Err(RpcError::Malformed("the cursor is null")) } else { Ok(cursor) }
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
        status if status.means_no_message() => return Ok(None),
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
