use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use crate::TestkitError;

const METHOD: u8 = 1;
const FRAME_END: u8 = 0xCE;
const POLL: Duration = Duration::from_millis(20);

/// Class and method of AMQP 0-9-1, by number.
type Method = (u16, u16);

/// An AMQP 0-9-1 method that a client has sent.
#[derive(Clone, Debug)]
pub struct Call {
    /// The channel number; 0 for methods of the connection.
    pub channel: u16,
    /// Class and method.
    pub method: Method,
    /// The encoded arguments.
    pub arguments: Vec<u8>,
}

impl Call {
    /// Encodes a method frame on the same channel.
    pub fn answer(&self, method: Method, arguments: &[u8]) -> Vec<u8> {
        let payload = [&method.0.to_be_bytes(), &method.1.to_be_bytes(), arguments].concat();
        self.frame(METHOD, &payload)
    }

    /// Encodes a frame of any type on the same channel: 2 is a content header, 3 a body frame.
    pub fn frame(&self, kind: u8, payload: &[u8]) -> Vec<u8> {
        let size = (payload.len() as u32).to_be_bytes();
        [&[kind], &self.channel.to_be_bytes()[..], &size, payload, &[FRAME_END]].concat()
    }

    /// Encodes a `channel.close` that refuses this method.
    pub fn refuse(&self, code: u16, text: &str) -> Vec<u8> {
        self.close((20, 40), code, text)
    }

    fn close(&self, close: Method, code: u16, text: &str) -> Vec<u8> {
        let (class, method) = self.method;
        let place = [class.to_be_bytes(), method.to_be_bytes()].concat();
        self.answer(close, &[&code.to_be_bytes()[..], &short(text.as_bytes()), &place].concat())
    }

    /// Encodes a `connection.close` that refuses this method.
    pub fn close_connection(&self, code: u16, text: &str) -> Vec<u8> {
        Self { channel: 0, ..self.clone() }.close((10, 50), code, text)
    }
}

/// Encodes an AMQP short string.
fn short(text: &[u8]) -> Vec<u8> {
    let text = &text[..text.len().min(0xFF)];
    [&[text.len() as u8], text].concat()
}

/// A fake broker for behaviour that the installed RabbitMQ versions do not show. It implements enough AMQP 0-9-1 for a
/// consumer, and a script can override its replies.
#[derive(Debug)]
pub struct ScriptedBroker {
    port: u16,
    is_over: Arc<AtomicBool>,
}

impl ScriptedBroker {
    /// Starts listening on loopback. The script is called for each method that a client sends, and returns the reply
    /// frames, or `None` for the default reply.
    pub fn start(script: impl Fn(&Call) -> Option<Vec<u8>> + Send + Sync + 'static) -> Result<Self, TestkitError> {
        let failed = || TestkitError::running("a scripted broker");
        let listener = TcpListener::bind("127.0.0.1:0").map_err(failed())?;
        listener.set_nonblocking(true).map_err(failed())?;
        let port = listener.local_addr().map_err(failed())?.port();
        let is_over = Arc::new(AtomicBool::new(false));
        let (script, ends) = (Arc::new(script), Arc::clone(&is_over));
        thread::spawn(move || {
            while !ends.load(Ordering::Relaxed) {
                let Ok((stream, _)) = listener.accept() else {
                    thread::sleep(POLL);
                    continue;
                };
                let script = Arc::clone(&script);
                // The thread ends when the client disconnects.
                thread::spawn(move || serve(stream, &*script));
            }
        });
        Ok(Self { port, is_over })
    }

    /// Returns the broker's URI, with credentials.
    pub fn uri(&self) -> String {
        format!("amqp://guest:guest@127.0.0.1:{}/%2f", self.port)
    }
}

impl Drop for ScriptedBroker {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
    }
}

fn serve(mut stream: TcpStream, script: &dyn Fn(&Call) -> Option<Vec<u8>>) -> io::Result<()> {
    stream.set_nonblocking(false)?;
    stream.read_exact(&mut [0; 8])?;
    let whole = Call { channel: 0, method: (0, 0), arguments: Vec::new() };
    // `connection.start`: version, empty server properties, mechanisms and locales.
    let start = [&[0, 9, 0, 0, 0, 0, 0, 0, 0, 5][..], b"PLAIN", &[0, 0, 0, 5], b"en_US"].concat();
    stream.write_all(&whole.answer((10, 10), &start))?;
    loop {
        let mut head = [0; 7];
        stream.read_exact(&mut head)?;
        let [kind, channel @ .., a, b, c, d] = head;
        let mut payload = vec![0; u32::from_be_bytes([a, b, c, d]) as usize + 1];
        stream.read_exact(&mut payload)?;
        payload.pop();
        let Some((&[class, subclass, method, submethod], arguments)) = payload.split_first_chunk() else { continue };
        if kind != METHOD {
            continue;
        }
        let method = (u16::from_be_bytes([class, subclass]), u16::from_be_bytes([method, submethod]));
        let call = Call { channel: u16::from_be_bytes(channel), method, arguments: arguments.to_vec() };
        stream.write_all(&script(&call).unwrap_or_else(|| usual(&call)))?;
    }
}

/// Returns the default reply to a method.
fn usual(call: &Call) -> Vec<u8> {
    // After two reserved bytes come the queue name and, in `basic.consume`, the consumer tag.
    let texts = call.arguments.get(2..).unwrap_or_default();
    let (queue, rest) = texts.split_at(texts.len().min(1 + usize::from(texts.first().copied().unwrap_or_default())));
    let (class, method) = call.method;
    match call.method {
        // `connection.tune`: maximum channels, maximum frame size, and no heartbeats.
        (10, 11) => call.answer((10, 30), &[0x07, 0xFF, 0, 2, 0, 0, 0, 0]),
        (10, 40) => call.answer((10, 41), &[0]),
        (20, 10) => call.answer((20, 11), &[0; 4]),
        (10, 50) | (20, 40) | (40 | 60 | 85, 10) => call.answer((class, method + 1), &[]),
        // `queue.declare-ok`: no messages and one consumer.
        (50, 10) => call.answer((50, 11), &[queue, &[0, 0, 0, 0, 0, 0, 0, 1]].concat()),
        (60, 20) => {
            let tag = rest.get(..1 + usize::from(rest.first().copied().unwrap_or_default())).unwrap_or(&[0]);
            call.answer((60, 21), tag)
        }
        (60, 30) => {
            let tag = call.arguments.get(..1 + usize::from(call.arguments.first().copied().unwrap_or_default()));
            call.answer((60, 31), tag.unwrap_or(&[0]))
        }
        _ => Vec::new(),
    }
}
