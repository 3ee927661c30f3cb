//! Sanitizes frames from the broker before lapin parses them.
//!
//! lapin closes the connection over headers that are nested more than 64 levels deep, or a short string that is not
//! UTF-8, and again after each reconnection, because the message is still queued. RabbitMQ passes both through, so any
//! publisher can send them.
//!
//! [`SanitizedStream`] sits between the socket and lapin. It buffers and inspects the frames that carry sender-controlled
//! data, content headers and `basic.deliver`, and patches them in place without changing any length:
//!
//! * A table or list that is too deep or has too many values becomes a byte array, which has the same layout: a length
//!   and bytes.
//! * Bytes of a short string that are not UTF-8 become question marks.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use connector_api::{MAX_DEPTH, MAX_VALUES};
use futures_util::{AsyncRead, AsyncWrite};

use crate::backlog::Backlog;

const FRAME_METHOD: u8 = 1;
const FRAME_HEADER: u8 = 2;

/// Frame type, channel and size.
const FRAME_START: usize = 1 + 2 + 4;
const FRAME_END: usize = 1;

/// The size limit for method and header frames. No broker negotiates a `frame_max` this large.
const LARGEST_SCREENED: usize = 0x100_0000;

/// The size of one socket read.
const READ: usize = 0x1_0000;

/// Class and method of `basic.deliver`.
const BASIC_DELIVER: [u8; 4] = [0, 60, 0, 60];
const CONNECTION_START: [u8; 4] = [0, 10, 0, 10];
/// The entry of the server properties in `connection.start`: name, type, length and value. lapin discards them.
const RABBITMQ: &[u8] = b"\x07productS\0\0\0\x08RabbitMQ";

/// A stream whose incoming frames are sanitized.
#[derive(Debug)]
pub(crate) struct SanitizedStream<S> {
    stream: S,
    buffer: Vec<u8>,
    /// The end of the bytes read from the stream.
    filled: usize,
    /// The end of the bytes handed to lapin.
    taken: usize,
    /// The end of the bytes that are sanitized and may be handed to lapin.
    cleared: usize,
    /// The remaining bytes of the current frame, which need no further inspection.
    passing: usize,
    /// The last method was a delivery, whose content header follows.
    is_delivery: bool,
    backlog: Backlog,
    is_rabbitmq: Option<Arc<AtomicBool>>,
}

impl<S> SanitizedStream<S> {
    pub(crate) const fn new(stream: S, backlog: Backlog) -> Self {
        Self {
            stream,
            buffer: Vec::new(),
            filled: 0,
            taken: 0,
            cleared: 0,
            passing: 0,
            is_delivery: false,
            backlog,
            is_rabbitmq: None,
        }
    }

    /// Sets the flag if the broker introduces itself as RabbitMQ.
    pub(crate) fn noting_product(self, is_rabbitmq: Arc<AtomicBool>) -> Self {
        Self { is_rabbitmq: Some(is_rabbitmq), ..self }
    }

    /// Sanitizes as many of the buffered bytes as possible.
    fn clear(&mut self) -> io::Result<()> {
        loop {
            let passed = self.passing.min(self.filled - self.cleared);
            self.cleared += passed;
            self.passing -= passed;
            let unclear = self.buffer.get_mut(self.cleared..self.filled).unwrap_or_default();
            let Some((&mut [kind, first, second, a, b, c, d], rest)) = unclear.split_first_chunk_mut::<FRAME_START>()
            else {
                return Ok(());
            };
            let size = u32::from_be_bytes([a, b, c, d]) as usize;
            if kind != FRAME_METHOD && kind != FRAME_HEADER {
                // A body frame, a heartbeat, or the protocol header of a broker that wants another protocol version.
                self.passing = FRAME_START + size + FRAME_END;
                continue;
            }
            if size > LARGEST_SCREENED {
                return Err(unreadable("a frame of more than 16 MiB"));
            }
            let Some(payload) = rest.get_mut(..size) else { return Ok(()) };
            self.passing = FRAME_START + size + FRAME_END;
            if kind == FRAME_HEADER {
                let unclear = || unreadable("a malformed content header");
                screen_content_header(payload).ok_or_else(unclear)?;
                if self.is_delivery {
                    // The body size follows class and weight.
                    let body = payload.get(4..).and_then(<[u8]>::first_chunk).ok_or_else(unclear)?;
                    let bytes = u64::from_be_bytes(*body).saturating_add(size as u64);
                    self.backlog.add(u16::from_be_bytes([first, second]), bytes);
                }
            } else if let Some((&mut BASIC_DELIVER, arguments)) = payload.split_first_chunk_mut() {
                screen_deliver(arguments).ok_or_else(|| unreadable("a malformed basic.deliver frame"))?;
                self.is_delivery = true;
            } else {
                self.is_delivery = false;
                if let Some(flag) = self.is_rabbitmq.take_if(|_| payload.starts_with(&CONNECTION_START)) {
                    flag.store(payload.windows(RABBITMQ.len()).any(|entry| entry == RABBITMQ), Ordering::Relaxed);
                }
            }
        }
    }

    /// Compacts the buffer and makes space for the next read.
    fn make_room(&mut self) {
        self.buffer.copy_within(self.taken..self.filled, 0);
        self.filled -= self.taken;
        self.cleared -= self.taken;
        self.taken = 0;
        if self.buffer.len() < self.filled + READ {
            self.buffer.resize(self.filled + READ, 0);
        }
    }
}

fn unreadable(what: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("the broker sent {what}"))
}

impl<S: AsyncRead + Unpin> AsyncRead for SanitizedStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, out: &mut [u8]) -> Poll<io::Result<usize>> {
        let this = &mut *self;
        let allowance = if this.taken == this.cleared { ready!(this.backlog.poll_allowance(context)) } else { 0 };
        while this.taken == this.cleared {
            this.make_room();
            let end = this.buffer.len().min(this.filled.saturating_add(allowance));
            let room = this.buffer.get_mut(this.filled..end).unwrap_or_default();
            let read = ready!(Pin::new(&mut this.stream).poll_read(context, room))?;
            if read == 0 {
                return Poll::Ready(Ok(0));
            }
            this.filled += read;
            this.backlog.on_read(read);
            this.clear()?;
        }
        let clear = this.buffer.get(this.taken..this.cleared).unwrap_or_default();
        let count = out.len().min(clear.len());
        out[..count].copy_from_slice(&clear[..count]);
        this.taken += count;
        Poll::Ready(Ok(count))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for SanitizedStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_close(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_close(context)
    }
}

/// Sanitizes the arguments of `basic.deliver`. Returns `None` if they are malformed, as do the functions below.
fn screen_deliver(arguments: &mut [u8]) -> Option<()> {
    let rest = screen_short_string(arguments)?; // consumer tag
    let rest = rest.get_mut(8 + 1..)?; // delivery tag, redelivered
    let rest = screen_short_string(rest)?; // exchange
    screen_short_string(rest)?; // routing key
    Some(())
}

/// Sanitizes the payload of a content header frame.
fn screen_content_header(payload: &mut [u8]) -> Option<()> {
    let rest = payload.get_mut(2 + 2 + 8..)?; // class, weight, body size
    let (flags, mut rest) = rest.split_first_chunk_mut::<2>()?;
    let flags = u16::from_be_bytes(*flags);
    // Properties follow in the order of their flags, from bit 15 down to bit 2.
    for bit in (2..16).rev().filter(|bit| flags & (1 << bit) != 0) {
        rest = match bit {
            13 => {
                let (table, rest) = split_long(rest)?;
                screen_headers(table)?;
                rest
            }
            12 | 11 => rest.get_mut(1..)?, // delivery mode, priority
            6 => rest.get_mut(8..)?,       // timestamp
            _ => screen_short_string(rest)?,
        };
    }
    Some(())
}

/// Sanitizes the entries of the outermost header table.
fn screen_headers(mut rest: &mut [u8]) -> Option<()> {
    /// Tag and length of a byte array.
    const BYTE_ARRAY_START: usize = 1 + 4;
    // Once the value budget is spent, the rest of the table becomes one byte array. Reserve a few values for a rest too
    // short for that.
    let mut left = MAX_VALUES - BYTE_ARRAY_START;
    while !rest.is_empty() {
        rest = screen_short_string(rest)?;
        if left == 0 && rest.len() >= BYTE_ARRAY_START {
            let (tag, value) = rest.split_first_mut()?;
            let (length, bytes) = value.split_first_chunk_mut::<4>()?;
            *tag = BYTE_ARRAY;
            *length = u32::try_from(bytes.len()).ok()?.to_be_bytes();
            return Some(());
        }
        left = left.max(1);
        rest = screen_value(rest, 1, &mut left).ok()?;
    }
    Some(())
}

const BYTE_ARRAY: u8 = b'x';

enum SanitizeError {
    TooMany,
    Unreadable,
}

/// Sanitizes one value at nesting level `depth` and returns the bytes after it. `left` is the remaining value budget.
fn screen_value<'a>(bytes: &'a mut [u8], depth: usize, left: &mut usize) -> Result<&'a mut [u8], SanitizeError> {
    *left = left.checked_sub(1).ok_or(SanitizeError::TooMany)?;
    let (tag, rest) = bytes.split_first_mut().ok_or(SanitizeError::Unreadable)?;
    let fixed = match *tag {
        b'V' => 0,
        b't' | b'b' | b'B' => 1,
        b's' | b'U' | b'u' => 2,
        b'I' | b'i' | b'f' => 4,
        b'D' => 1 + 4,
        b'l' | b'L' | b'd' | b'T' => 8,
        b'S' | BYTE_ARRAY => return split_long(rest).map(|(_, rest)| rest).ok_or(SanitizeError::Unreadable),
        b'A' | b'F' => {
            let (inner, rest) = split_long(rest).ok_or(SanitizeError::Unreadable)?;
            let before = *left;
            let has_names = *tag == b'F';
            let outcome = if depth <= MAX_DEPTH {
                screen_inner(inner, has_names, depth + 1, left)
            } else {
                Err(SanitizeError::TooMany)
            };
            if let Err(SanitizeError::TooMany) = outcome {
                *tag = BYTE_ARRAY;
                *left = before;
                return Ok(rest);
            }
            return outcome.map(|()| rest);
        }
        _ => return Err(SanitizeError::Unreadable),
    };
    rest.get_mut(fixed..).ok_or(SanitizeError::Unreadable)
}

fn screen_inner(mut rest: &mut [u8], has_names: bool, depth: usize, left: &mut usize) -> Result<(), SanitizeError> {
    while !rest.is_empty() {
        if has_names {
            rest = screen_short_string(rest).ok_or(SanitizeError::Unreadable)?;
        }
        rest = screen_value(rest, depth, left)?;
    }
    Ok(())
}

/// Replaces invalid UTF-8 in a short string and returns the bytes after it.
fn screen_short_string(bytes: &mut [u8]) -> Option<&mut [u8]> {
    let (length, rest) = bytes.split_first_mut()?;
    let (mut text, rest) = rest.split_at_mut_checked(usize::from(*length))?;
    while let Err(error) = std::str::from_utf8(text) {
        let start = error.valid_up_to();
        let end = start + error.error_len().unwrap_or(text.len() - start);
        let (wrong, rest) = text.split_at_mut_checked(end)?;
        wrong.get_mut(start..)?.fill(b'?');
        text = rest;
    }
    Some(rest)
}

/// Splits off a field with a four-byte length prefix. Returns its content and the bytes after it.
fn split_long(bytes: &mut [u8]) -> Option<(&mut [u8], &mut [u8])> {
    let (length, rest) = bytes.split_first_chunk_mut::<4>()?;
    rest.split_at_mut_checked(u32::from_be_bytes(*length) as usize)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::io::{AllowStdIo, AsyncReadExt};

    use super::*;

    fn short(text: &[u8]) -> Vec<u8> {
        [&[text.len() as u8], text].concat()
    }

    fn long(bytes: &[u8]) -> Vec<u8> {
        [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
    }

    fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
        [&[kind, 0, 1], &long(payload)[..], &[0xCE]].concat()
    }

    /// A content header whose only property is this table.
    fn header(table: &[u8]) -> Vec<u8> {
        frame(2, &[&[0, 60, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0x20, 0][..], &long(table)].concat())
    }

    fn list(depth: usize) -> Vec<u8> {
        (0..depth).fold(vec![b'V'], |value, _| [vec![b'A'], long(&value)].concat())
    }

    /// Screens `input` from a stream that yields `give` bytes at a time, reading `take` bytes at a time.
    fn through(input: &[u8], give: usize, take: usize) -> io::Result<Vec<u8>> {
        let pieces = input.chunks(give).map(io::Cursor::new);
        let stream = pieces.fold(Box::new(io::empty()) as Box<dyn io::Read>, |before, next| {
            Box::new(io::Read::chain(before, next)) as Box<dyn io::Read>
        });
        let mut screened = SanitizedStream::new(AllowStdIo::new(stream), Backlog::default());
        let mut output = Vec::new();
        let mut piece = vec![0; take];
        loop {
            match screened.read(&mut piece).now_or_never().unwrap()? {
                0 => return Ok(output),
                read => output.extend_from_slice(&piece[..read]),
            }
        }
    }

    fn screened(input: &[u8]) -> Vec<u8> {
        through(input, usize::MAX, 100_000).unwrap()
    }

    #[test]
    fn valid_frames_pass_unchanged_however_they_are_split() {
        let table = [short("Grüße".as_bytes()), list(MAX_DEPTH), short(b"n"), b"I\0\0\0\x07".to_vec()].concat();
        let deliver = [&BASIC_DELIVER[..], &short(b"tag"), &[0; 9], &short(b"exchange"), &short(b"key")].concat();
        let input = [
            frame(1, &[0, 10, 0, 10, 1, 2, 3]),
            frame(1, &deliver),
            header(&table),
            frame(3, &[0xCE; 300]),
            frame(8, &[]),
            header(&[]),
        ]
        .concat();
        for (give, take) in [(usize::MAX, 100_000), (1, 1), (3, 7), (100, 1), (7, 1000)] {
            assert_eq!(through(&input, give, take).unwrap(), input, "{give} {take}");
        }
        // The reply of a broker that wants another protocol version.
        assert_eq!(screened(b"AMQP\0\0\x09\x01"), b"AMQP\0\0\x09\x01");
    }

    #[test]
    fn values_nested_too_deeply_become_byte_arrays() {
        let output = screened(&header(&[short(b"deep"), list(20_000)].concat()));
        let plain = header(&[short(b"deep"), list(20_000)].concat());
        let changed: Vec<_> = (0..plain.len()).filter(|at| plain[*at] != output[*at]).collect();
        let first = FRAME_START + 14 + 4 + 5;
        assert_eq!(changed, [first + MAX_DEPTH * 5], "one tag");
        assert_eq!(output[changed[0]], b'x');
    }

    #[test]
    fn an_oversized_list_becomes_a_byte_array_and_other_headers_are_unchanged() {
        let long_list = [vec![b'A'], long(&[b'V'; MAX_VALUES])].concat();
        let table = [short(b"a"), long_list, short(b"b"), vec![b't', 1], short(b"c"), list(2)].concat();
        let output = screened(&header(&table));
        let mut expected = header(&table);
        expected[FRAME_START + 14 + 4 + 2] = b'x';
        assert_eq!(output, expected);
    }

    #[test]
    fn headers_beyond_the_limit_become_one_byte_array() {
        let table: Vec<_> =
            (0..40_000_u16).flat_map(|n| [short(&n.to_string().into_bytes()), vec![b'V']].concat()).collect();
        let mut output = screened(&header(&table));
        assert_eq!(output.len(), header(&table).len());
        let payload = &mut output[FRAME_START + 14 + 4..];
        let end = payload.len() - FRAME_END;
        let (mut rest, mut count) = (&mut payload[..end], 0);
        while !rest.is_empty() {
            rest = screen_short_string(rest).unwrap();
            rest = screen_value(rest, 1, &mut 10).ok().unwrap();
            count += 1;
        }
        assert!((MAX_VALUES - 5..=MAX_VALUES).contains(&count), "{count}");
    }

    #[test]
    fn invalid_utf_8_is_replaced_with_question_marks() {
        let deliver = [&BASIC_DELIVER[..], &short(b"tag"), &[0; 9], &short(b"e"), &short(b"k\xFFy\xC3")].concat();
        let output = screened(&frame(1, &deliver));
        assert!(output.ends_with(b"k?y?\xCE"), "{output:?}");
        let output = screened(&header(&[short(b"n\xFF"), vec![b'V']].concat()));
        assert!(output.ends_with(b"n?V\xCE"), "{output:?}");
    }

    #[test]
    fn a_malformed_frame_fails_the_connection() {
        let cut = [short(b"list"), vec![b'A', 0, 0, 1, 0, b'V']].concat();
        let unknown = [short(b"what"), vec![b'?', 0, 0, 1, 0, b'V']].concat();
        for table in [cut, unknown, vec![9, 1]] {
            assert_eq!(through(&header(&table), 100, 100).unwrap_err().kind(), ErrorKind::InvalidData);
        }
        let endless = [&[2, 0, 1][..], &u32::MAX.to_be_bytes()].concat();
        assert_eq!(through(&endless, 100, 100).unwrap_err().kind(), ErrorKind::InvalidData);
    }
}
