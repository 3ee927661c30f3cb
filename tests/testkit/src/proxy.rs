use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use crate::{PortBlock, TestkitError, wait_until_closed};

/// The longest time until a forwarding thread notices a stall or a close.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A TCP proxy on loopback that cuts, refuses or stalls connections on demand, so that a test can break one client's
/// connection without breaking the broker that others use.
#[derive(Debug)]
pub struct Proxy {
    shared: Arc<Shared>,
    ports: PortBlock,
}

#[derive(Debug)]
struct Shared {
    target: SocketAddr,
    /// `Some` while connections are accepted: cleared to stop the accepting thread.
    accepting: Mutex<Option<Arc<AtomicBool>>>,
    stalled: AtomicBool,
    /// In bytes a second; 0 for no limit.
    rate: AtomicUsize,
    forwarded: AtomicUsize,
    connections: Mutex<Vec<Connection>>,
}

#[derive(Debug)]
struct Connection {
    client: TcpStream,
    server: TcpStream,
    closed: Arc<AtomicBool>,
}

impl Connection {
    fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        let _ = (self.client.shutdown(Shutdown::Both), self.server.shutdown(Shutdown::Both));
    }
}

impl Proxy {
    /// Starts a proxy that forwards connections to a loopback port.
    pub fn to(port: u16) -> Result<Self, TestkitError> {
        let proxy = Self::refusing(port)?;
        proxy.heal()?;
        Ok(proxy)
    }

    /// Creates a proxy that refuses connections until it is [healed](Self::heal), like a peer that has not started yet.
    pub fn refusing(port: u16) -> Result<Self, TestkitError> {
        Self::refusing_for((Ipv4Addr::LOCALHOST, port).into())
    }

    /// Like [`refusing`](Self::refusing), for a peer at any address.
    pub fn refusing_for(target: SocketAddr) -> Result<Self, TestkitError> {
        let shared = Shared {
            target,
            accepting: Mutex::new(None),
            stalled: AtomicBool::new(false),
            rate: AtomicUsize::new(0),
            forwarded: AtomicUsize::new(0),
            connections: Mutex::default(),
        };
        Ok(Self { shared: Arc::new(shared), ports: PortBlock::claim()? })
    }

    /// Returns the loopback port on which the proxy listens.
    pub fn port(&self) -> u16 {
        self.ports.port(0)
    }

    /// Returns an AMQP URI that connects through the proxy.
    pub fn uri(&self) -> String {
        format!("amqp://guest:guest@127.0.0.1:{}/%2f", self.port())
    }

    /// Bytes forwarded so far, in both directions.
    pub fn bytes_forwarded(&self) -> usize {
        self.shared.forwarded.load(Ordering::Relaxed)
    }

    /// Closes all connections and refuses new ones.
    pub fn cut(&self) {
        self.refuse_new_connections();
        self.drop_connections();
    }

    /// Refuses new connections, and keeps the open ones.
    pub fn refuse_new_connections(&self) {
        if let Some(accepting) = lock(&self.shared.accepting).take() {
            accepting.store(false, Ordering::SeqCst);
            // Wakes the accepting thread, which then closes the listening socket.
            let _ = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port()));
            // The wait is bounded: that thread blocks only while it connects to the target, which times out.
            while Arc::strong_count(&accepting) > 1 {
                thread::sleep(Duration::from_millis(1));
            }
            // This also runs in `drop`, so it must not fail. `heal` reports a port that stays open.
            let _ = wait_until_closed((Ipv4Addr::LOCALHOST, self.port()).into());
        }
    }

    /// Closes all connections but goes on accepting new ones.
    pub fn drop_connections(&self) {
        for connection in lock(&self.shared.connections).drain(..) {
            connection.close();
        }
    }

    /// Accepts connections and forwards data again.
    pub fn heal(&self) -> Result<(), TestkitError> {
        self.shared.stalled.store(false, Ordering::SeqCst);
        let mut accepting = lock(&self.shared.accepting);
        if accepting.is_none() {
            wait_until_closed((Ipv4Addr::LOCALHOST, self.port()).into())?;
            let listener =
                TcpListener::bind((Ipv4Addr::LOCALHOST, self.port())).map_err(TestkitError::running("a proxy"))?;
            let flag = Arc::new(AtomicBool::new(true));
            *accepting = Some(Arc::clone(&flag));
            let shared = Arc::clone(&self.shared);
            thread::spawn(move || {
                accept(listener, &shared, &flag);
                // The flag outlives the listening socket: `cut` waits for it.
                drop(flag);
            });
        }
        Ok(())
    }

    /// Limits each direction of each connection to about this many bytes a second.
    pub fn limit_rate(&self, rate: usize) {
        self.shared.rate.store(rate, Ordering::SeqCst);
    }

    /// Stops forwarding data until [`heal`](Self::heal). Connections stay open, and new ones are accepted.
    pub fn stall(&self) {
        self.shared.stalled.store(true, Ordering::SeqCst);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.cut();
    }
}

#[expect(clippy::needless_pass_by_value, reason = "the socket is closed at the end")]
fn accept(listener: TcpListener, shared: &Arc<Shared>, accepting: &AtomicBool) {
    while let Ok((client, _)) = listener.accept() {
        if !accepting.load(Ordering::SeqCst) {
            return;
        }
        // If the target is down, close the client's connection right after accepting it.
        let Ok(server) = TcpStream::connect(shared.target) else { continue };
        let _ = (client.set_nodelay(true), server.set_nodelay(true));
        let connection = Connection { client, server, closed: Arc::new(AtomicBool::new(false)) };
        // Hold the lock until the connection is in the list, so that any connection that forwards data can be dropped.
        let mut connections = lock(&shared.connections);
        for (from, to) in [(&connection.client, &connection.server), (&connection.server, &connection.client)] {
            let (Ok(from), Ok(to)) = (from.try_clone(), to.try_clone()) else { break };
            let (shared, closed) = (Arc::clone(shared), Arc::clone(&connection.closed));
            thread::spawn(move || copy(from, to, &shared, &closed));
        }
        connections.push(connection);
    }
}

fn copy(mut from: TcpStream, mut to: TcpStream, shared: &Shared, closed: &AtomicBool) {
    let mut buffer = vec![0; 64 * 1024];
    let _ = from.set_read_timeout(Some(POLL_INTERVAL));
    while !closed.load(Ordering::SeqCst) {
        match from.read(&mut buffer) {
            Ok(0) => break,
            Ok(read) => {
                // Hold data that was read during a stall, so that the stall takes effect immediately.
                while shared.stalled.load(Ordering::SeqCst) && !closed.load(Ordering::SeqCst) {
                    thread::sleep(POLL_INTERVAL);
                }
                // Discard the held data if the connection was dropped meanwhile.
                if closed.load(Ordering::SeqCst) || to.write_all(&buffer[..read]).is_err() {
                    break;
                }
                shared.forwarded.fetch_add(read, Ordering::Relaxed);
                if let Some(micros) = (read * 1_000_000).checked_div(shared.rate.load(Ordering::SeqCst)) {
                    thread::sleep(Duration::from_micros(micros as u64));
                }
            }
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
            // Linux does not restart a read with a timeout after a signal, such as SIGCHLD.
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(_) => break,
        }
    }
    let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
