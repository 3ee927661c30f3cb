//! The arguments and answers of the calls (MS-MQRR 3.1.4).

use super::ndr::{Reader, Writer};
use super::pdu::{Syntax, syntax};
use super::{Ack, Handle, Message, Request, Violation, require};

pub(super) const INTERFACE: Syntax = syntax(0x1a91_34dd_7b39_45ba_ad88_44d0_1ca4_7f28, 1);

pub(super) const RECEIVE_ACCESS: u32 = 1;
const PEEK_ACCESS: u32 = 0x20;
const FORMAT_DIRECT: u8 = 3;
const FORMAT_SUBQUEUE: u8 = 8;
const SUFFIX_SUBQUEUE: u8 = 5;
const ACTION_RECEIVE: u32 = 0;
const ACTION_PEEK_CURRENT: u32 = 0x8000_0000;
const ACTION_PEEK_NEXT: u32 = 0x8000_0001;
const FULL_PACKET: u16 = 0;
const BINARY_FIRST_SECTION: u16 = 1;

pub(super) type ContextHandle = [u8; 20];

pub(super) struct Arguments {
    pub(super) request: Request,
    /// Zeros for an open.
    pub(super) handle: ContextHandle,
    /// The most bytes that a start or peek may return.
    pub(super) size_limit: usize,
}

/// Decodes a call. Lookups, other opnums and names other than direct ones count as violations.
pub(super) fn parse(opnum: u16, data: &[u8]) -> Result<Arguments, Violation> {
    let mut data = Reader::new(data);
    let handle = if opnum == 2 { [0; 20] } else { data.array(4)? };
    let (request, size_limit) = match opnum {
        2 => (open(&mut data)?, 0),
        3 => (Request::Close, 0),
        4 => (Request::CreateCursor, 0),
        5 => (Request::CloseCursor { cursor: data.u32()? }, 0),
        7 => start(&mut data)?,
        9 => (end(&mut data)?, 0),
        _ => return Err(format!("opnum {opnum}")),
    };
    data.finish()?;
    Ok(Arguments { request, handle, size_limit })
}

fn open(data: &mut Reader<'_>) -> Result<Request, Violation> {
    let (kind, suffix, _reserved, arm) = (data.u8()?, data.u8()?, data.u16()?, data.u8()?);
    let is_valid = matches!((kind, suffix), (FORMAT_DIRECT, 0 | 0x81..=0x83) | (FORMAT_SUBQUEUE, SUFFIX_SUBQUEUE));
    require(is_valid && arm == kind, "not a direct name with the flags of MS-MQMQ 2.2.7")?;
    require(data.u32()? != 0, "the name is null")?;
    let (name, access, share_mode, client) = (data.string()?, data.u32()?, data.u32()?, data.array(4)?);
    let (non_routing, _version, workgroup) = (data.u32()?, data.u32()?, data.u32()?);
    require([RECEIVE_ACCESS, PEEK_ACCESS].contains(&access), "dwAccess is invalid")?;
    require(share_mode <= 1 && non_routing <= 1 && workgroup <= 1, "a flag of the open is neither 0 nor 1")?;
    Ok(Request::Open { name, suffix, access, share_mode, client, is_workgroup: workgroup == 1 })
}

fn start(data: &mut Reader<'_>) -> Result<(Request, usize), Violation> {
    require(data.u64()? == 0, "a lookup id")?;
    let (cursor, action, timeout_ms, request_id) = (data.u32()?, data.u32()?, data.u32()?, data.u32()?);
    let size_limit = data.u32()?.min(data.u32()?) as usize;
    match (action, cursor) {
        (ACTION_RECEIVE, 0) => Ok((Request::Start { request_id, timeout_ms }, size_limit)),
        (ACTION_PEEK_CURRENT, 0) => Ok((Request::Peek { timeout_ms }, size_limit)),
        (ACTION_PEEK_CURRENT | ACTION_PEEK_NEXT, 1..) => {
            Ok((Request::PeekAtCursor { cursor, is_next: action == ACTION_PEEK_NEXT }, size_limit))
        }
        _ => Err(format!("ulAction is {action:#x}")),
    }
}

fn end(data: &mut Reader<'_>) -> Result<Request, Violation> {
    let ack = match data.u32()? {
        1 => Ack::GiveBack,
        2 => Ack::Delete,
        other => return Err(format!("dwAck is {other}")),
    };
    Ok(Request::End { request_id: data.u32()?, ack })
}

/// Returns the queue's path in a direct name (MS-MQRR 2.2.3), with its suffix. The server answers to any machine name.
pub(super) fn path(name: &str, suffix: u8, suffix_in_name: bool) -> Option<String> {
    let (protocol, rest) = name.split_once(':')?;
    let (machine, path) = rest.split_once('\\')?;
    let is_direct = ["OS", "TCP"].iter().any(|known| protocol.eq_ignore_ascii_case(known)) && !machine.is_empty();
    let path = is_direct.then(|| path.to_lowercase())?;
    let keyword = match suffix {
        0x81 => ";journal",
        0x82 => ";deadletter",
        0x83 => ";deadxact",
        _ => return (path.contains(';') == (suffix == SUFFIX_SUBQUEUE)).then_some(path),
    };
    if suffix_in_name { path.ends_with(keyword).then_some(path) } else { Some(path + keyword) }
}

pub(super) fn context_handle(handle: Handle) -> ContextHandle {
    Writer::default().u32(0).bytes(b"a handle").bytes(&handle.0.to_le_bytes()).0.try_into().unwrap()
}

/// The answer to a start or peek. A packet above `size_limit` is cut, as if all of it were the body.
pub(super) fn message(message: &Message, size_limit: usize) -> Vec<u8> {
    let sent = &message.packet[..message.packet.len().min(size_limit)];
    let kind = if sent.len() == message.packet.len() { FULL_PACKET } else { BINARY_FIRST_SECTION };
    let answer = Writer(Vec::with_capacity(sent.len() + 64)).u32(message.arrived).u64(message.lookup_id);
    let answer = answer.u32(1).pointer().u32(1).u16(kind).u32(message.packet.len() as u32).u32(sent.len() as u32);
    answer.pointer().u32(sent.len() as u32).bytes(sent).u32(0).0
}

/// The answer to a start or peek that has failed.
pub(super) fn no_message(status: u32) -> Vec<u8> {
    Writer::default().u32(0).u64(0).u32(0).u32(0).u32(status).0
}

pub(super) fn cursor_created(cursor: u32, status: u32) -> Vec<u8> {
    Writer::default().u32(cursor).u32(status).0
}

pub(super) fn ended(status: u32) -> Vec<u8> {
    Writer::default().u32(status).0
}

pub(super) fn closed(handle: ContextHandle, status: u32) -> Vec<u8> {
    Writer::default().bytes(&handle).u32(status).0
}
