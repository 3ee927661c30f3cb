//! A minimal AMQP 0-9-1 consumer that decodes only the fields that the tests check. In a debug build lapin needs 135 µs
//! per message, which would dominate a long run.

use std::io::{BufReader, Read, Write};
use std::net::TcpStream;

use crate::harness::process::TIMEOUT;

/// The class ID and method ID of an AMQP 0-9-1 method.
type AmqpMethodId = [u8; 4];
const START_OK: AmqpMethodId = [0, 10, 0, 11];
const TUNE_OK: AmqpMethodId = [0, 10, 0, 31];
const OPEN: AmqpMethodId = [0, 10, 0, 40];
const CHANNEL_OPEN: AmqpMethodId = [0, 20, 0, 10];
const CONSUME: AmqpMethodId = [0, 60, 0, 20];
const DELIVER: AmqpMethodId = [0, 60, 0, 60];

#[derive(Default)]
pub(super) struct Delivery {
    pub(super) routing_key: String,
    pub(super) id: String,
    /// Whether the message has the `msmq-redelivered` header.
    pub(super) is_marked: bool,
    pub(super) body: Vec<u8>,
}

pub(super) struct RawAmqpConsumer(BufReader<TcpStream>);

impl RawAmqpConsumer {
    pub(super) fn of(port: u16, queue: &str) -> Self {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.write_all(b"AMQP\0\0\x09\x01").unwrap();
        let mut reader = Self(BufReader::with_capacity(1 << 18, stream));
        reader.frame();
        reader.ask(0, START_OK, b"\0\0\0\0\x05PLAIN\0\0\0\x0c\0guest\0guest\x05en_US");
        // One channel, frames of 128 KiB, no heartbeats.
        reader.send(0, TUNE_OK, &[0, 1, 0, 2, 0, 0, 0, 0]);
        reader.ask(0, OPEN, b"\x01/\0\0");
        reader.ask(1, CHANNEL_OPEN, &[0]);
        // No tag, the flag no-ack, no arguments.
        reader.ask(1, CONSUME, &[&[0, 0, queue.len() as u8], queue.as_bytes(), &[0, 2, 0, 0, 0, 0]].concat());
        reader
    }

    /// Reads the next message, whose body must be exactly one frame.
    pub(super) fn delivery(&mut self) -> Delivery {
        let method = self.frame();
        let mut fields = AmqpFieldReader(&method);
        assert_eq!(fields.take(4), DELIVER, "{}", method.escape_ascii());
        let (_consumer, _tag, _redelivered, _exchange) =
            (fields.short(), fields.take(8), fields.take(1), fields.short());
        let mut delivery = Delivery { routing_key: fields.text(), ..Delivery::default() };

        let header = self.frame();
        let (present, mut fields) = (u16::from_be_bytes([header[12], header[13]]), AmqpFieldReader(&header[14..]));
        // Read the properties from `content-type` to `message-id`.
        for property in (7..16).rev().filter(|bit| present & (1 << bit) != 0) {
            match property {
                13 => delivery.is_marked = is_marked(AmqpFieldReader(fields.long())),
                11 | 12 => _ = fields.take(1),
                7 => delivery.id = fields.text(),
                _ => _ = fields.short(),
            }
        }
        delivery.body = self.frame();
        delivery
    }

    fn ask(&mut self, channel: u8, method: AmqpMethodId, arguments: &[u8]) {
        self.send(channel, method, arguments);
        self.frame();
    }

    fn send(&mut self, channel: u8, method: AmqpMethodId, arguments: &[u8]) {
        let size = ((method.len() + arguments.len()) as u32).to_be_bytes();
        self.0.get_mut().write_all(&[&[1, 0, channel], &size[..], &method, arguments, &[0xCE]].concat()).unwrap();
    }

    fn frame(&mut self) -> Vec<u8> {
        let mut head = [0; 7];
        self.0.read_exact(&mut head).expect("another frame");
        let [_, _, _, size @ ..] = head;
        let mut payload = vec![0; u32::from_be_bytes(size) as usize + 1];
        self.0.read_exact(&mut payload).unwrap();
        assert_eq!(payload.pop(), Some(0xCE));
        payload
    }
}

fn is_marked(mut headers: AmqpFieldReader) -> bool {
    while !headers.0.is_empty() {
        let name = headers.short();
        let value = match headers.take(1)[0] {
            b't' | b'b' | b'B' => headers.take(1),
            b's' | b'u' => headers.take(2),
            b'I' | b'i' => headers.take(4),
            b'l' | b'T' => headers.take(8),
            b'S' | b'x' | b'A' | b'F' => headers.long(),
            other => panic!("{} has the type {}", name.escape_ascii(), char::from(other)),
        };
        if name == b"msmq-redelivered" {
            return value == [1];
        }
    }
    false
}

struct AmqpFieldReader<'a>(&'a [u8]);

impl<'a> AmqpFieldReader<'a> {
    fn take(&mut self, bytes: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(bytes);
        self.0 = rest;
        taken
    }

    fn short(&mut self) -> &'a [u8] {
        let bytes = self.take(1)[0];
        self.take(bytes.into())
    }

    fn long(&mut self) -> &'a [u8] {
        let bytes = u32::from_be_bytes(self.take(4).try_into().unwrap());
        self.take(bytes as usize)
    }

    fn text(&mut self) -> String {
        std::str::from_utf8(self.short()).unwrap().to_owned()
    }
}
