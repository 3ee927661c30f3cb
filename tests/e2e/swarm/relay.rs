//! The last hop before the broker, for bridges that use heartbeats. The broker's clock skips nothing, so the relay adds
//! the heartbeats of the skipped time. It can also leave connections half open.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use testkit::PortBlock;

pub(super) const HEARTBEAT_SECONDS: u32 = 20;
/// A bridge gives up a silent connection within this many seconds.
pub(super) const DETECTION_SECONDS: u32 = 3 * HEARTBEAT_SECONDS;

const POLL: Duration = Duration::from_millis(20);
/// The size of a heartbeat and of a protocol header, in both versions of AMQP. No frame is shorter.
const HEAD: usize = 8;

pub(super) struct Relay {
    shared: Arc<Shared>,
    ports: PortBlock,
}

#[derive(Default)]
struct Shared {
    connections: Mutex<Vec<Arc<Connection>>>,
    /// The number of heartbeats that the skipped time would have had.
    beats: AtomicU32,
    traffic: AtomicUsize,
    is_stopped: AtomicBool,
}

struct Connection {
    bridge: TcpStream,
    broker: TcpStream,
    /// Nothing passes any more, not even a close.
    is_severed: AtomicBool,
}

impl Relay {
    pub(super) fn to(port: u16) -> Self {
        let relay = Self { shared: Arc::default(), ports: PortBlock::claim().unwrap() };
        let listener = TcpListener::bind(("127.0.0.1", relay.port())).unwrap();
        let shared = Arc::clone(&relay.shared);
        thread::spawn(move || accept(&listener, port, &shared));
        relay
    }

    pub(super) fn port(&self) -> u16 {
        self.ports.port(0)
    }

    /// Returns the bytes that have passed, without heartbeats.
    pub(super) fn traffic(&self) -> usize {
        self.shared.traffic.load(SeqCst)
    }

    pub(super) fn set_skipped(&self, seconds: u32) {
        self.shared.beats.store(seconds / (HEARTBEAT_SECONDS / 2), SeqCst);
    }

    /// Silences the open connections, as a firewall does that has forgotten them. New ones work.
    pub(super) fn sever(&self) {
        self.shared.connections.lock().unwrap().iter().for_each(|it| it.is_severed.store(true, SeqCst));
    }

    pub(super) fn close_severed(&self) {
        self.shared
            .connections
            .lock()
            .unwrap()
            .extract_if(.., |it| it.is_severed.load(SeqCst))
            .for_each(|it| it.close());
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, SeqCst);
        // Wakes the accepting thread.
        let _ = TcpStream::connect(("127.0.0.1", self.port()));
        self.sever();
        self.close_severed();
    }
}

fn accept(listener: &TcpListener, port: u16, shared: &Arc<Shared>) {
    for bridge in listener.incoming().map_while(Result::ok).take_while(|_| !shared.is_stopped.load(SeqCst)) {
        let Ok(broker) = TcpStream::connect(("127.0.0.1", port)) else { continue };
        let connection = Arc::new(Connection { bridge, broker, is_severed: AtomicBool::new(false) });
        shared.connections.lock().unwrap().push(Arc::clone(&connection));
        for copy in [Connection::copy_to_bridge, Connection::copy_to_broker] {
            let connection = Arc::clone(&connection);
            let shared = Arc::clone(shared);
            thread::spawn(move || {
                let _ = copy(&connection, &shared);
                if !connection.is_severed.load(SeqCst) {
                    connection.close();
                    shared.connections.lock().unwrap().retain(|other| !Arc::ptr_eq(other, &connection));
                }
            });
        }
    }
}

impl Connection {
    fn copy_to_broker(&self, shared: &Shared) -> io::Result<()> {
        self.broker.set_nodelay(true)?;
        let mut buffer = vec![0; 1 << 16];
        loop {
            self.forward(read(&self.bridge, &mut buffer)?, &self.broker, shared)?;
        }
    }

    fn copy_to_bridge(&self, shared: &Shared) -> io::Result<()> {
        self.bridge.set_nodelay(true)?;
        self.broker.set_read_timeout(Some(POLL))?;
        let mut buffer = vec![0; 1 << 16];
        let mut frames = Frames::default();
        let mut beats = shared.beats.load(SeqCst);
        loop {
            let bytes = read(&self.broker, &mut buffer)?;
            self.forward(&frames.complete(bytes), &self.bridge, shared)?;
            let due = shared.beats.load(SeqCst);
            if let Some(heartbeat) = frames.heartbeat().filter(|_| due != beats) {
                self.forward(&heartbeat, &self.bridge, shared)?;
                beats = due;
            }
        }
    }

    fn forward(&self, bytes: &[u8], mut to: &TcpStream, shared: &Shared) -> io::Result<()> {
        if self.is_severed.load(SeqCst) {
            return Ok(());
        }
        if bytes.len() > HEAD {
            shared.traffic.fetch_add(bytes.len(), SeqCst);
        }
        to.write_all(bytes)
    }

    fn close(&self) {
        let _ = self.bridge.shutdown(Shutdown::Both);
        let _ = self.broker.shutdown(Shutdown::Both);
    }
}

/// Returns no bytes after a timeout, and an error at the end of the stream.
fn read<'a>(mut from: &TcpStream, buffer: &'a mut [u8]) -> io::Result<&'a [u8]> {
    match from.read(buffer) {
        Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
        Ok(length) => Ok(&buffer[..length]),
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => Ok(&[]),
        Err(error) => Err(error),
    }
}

/// Cuts the broker's stream into frames, because a heartbeat fits only between two.
#[derive(Default)]
struct Frames {
    pending: Vec<u8>,
    count: usize,
    is_amqp10: bool,
}

impl Frames {
    /// Returns the frames that these bytes complete.
    fn complete(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.pending.extend_from_slice(bytes);
        let mut end = 0;
        while let Some(head) = self.pending[end..].first_chunk::<HEAD>() {
            let size_at = |at: usize| u32::from_be_bytes(*head[at..].first_chunk().unwrap()) as usize;
            let length = if head.starts_with(b"AMQP") {
                // A broker answers with a protocol header only in AMQP 1.0.
                self.is_amqp10 = true;
                HEAD
            } else if self.is_amqp10 {
                size_at(0)
            } else {
                HEAD + size_at(3)
            };
            if end + length > self.pending.len() {
                break;
            }
            end += length;
            self.count += 1;
        }
        let rest = self.pending.split_off(end);
        std::mem::replace(&mut self.pending, rest)
    }

    /// Returns a heartbeat, once the frames of the handshake have passed.
    fn heartbeat(&self) -> Option<[u8; HEAD]> {
        if self.is_amqp10 {
            (self.count >= 5).then_some([0, 0, 0, 8, 2, 0, 0, 0])
        } else {
            (self.count >= 3).then_some([8, 0, 0, 0, 0, 0, 0, 0xCE])
        }
    }
}
