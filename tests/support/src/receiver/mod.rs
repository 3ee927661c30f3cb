//! A receiving queue manager that follows MS-MQQB. It shares the codec and the session layer with the bridge, but has its own
//! duplicate detection, sequence checks, and administration, order and final acknowledgments.
//!
//! It knows a message by its number: that in a label such as `#7`, or else in the first four bytes of the body (big-endian).

mod connection;
pub mod state;

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use msmq::wire::Guid;
use testkit::PortBlock;

use self::connection::Connection;
use self::state::ReceiverState;

pub const DESTINATION: &str = r"DIRECT=OS:win01\private$\in";
/// How often idle threads check timers and settings.
const POLL: Duration = Duration::from_millis(4);

pub fn guid() -> Guid {
    guid_of(0)
}

fn guid_of(machine: u8) -> Guid {
    Guid::from_random([7 + machine; 16])
}

/// When order acknowledgments are sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OrderAckMode {
    /// After each read from the socket. Final acknowledgments precede them.
    #[default]
    AtOnce,
    /// By the Order Ack Send Timer (3.1.2.7). Final acknowledgments follow them, so the sender learns nothing earlier.
    Timer,
    /// Neither kind is sent until the setting changes.
    Withheld,
}

/// What the destination queue does with non-transactional messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum QueueCondition {
    #[default]
    Open,
    Transactional,
    Full,
    Missing,
    /// It admits no anonymous sender.
    Restricted,
}

pub struct ReferenceReceiver {
    state: Arc<Mutex<ReceiverState>>,
    running: Option<(Arc<AtomicBool>, JoinHandle<()>)>,
    ports: PortBlock,
}

impl ReferenceReceiver {
    pub fn start(order_acks: OrderAckMode) -> Self {
        Self::start_machine(0, order_acks)
    }

    /// Starts one of several machines, each with its own GUID. Index 0 is `win01`, 1 is `win02`, and so on.
    pub fn start_machine(index: u8, order_acks: OrderAckMode) -> Self {
        let mut receiver = Self { state: Arc::default(), running: None, ports: PortBlock::claim().unwrap() };
        receiver.state().machine = index;
        receiver.state().order_acks = order_acks;
        receiver.switch_on();
        receiver
    }

    pub fn state(&self) -> MutexGuard<'_, ReceiverState> {
        self.state.lock().unwrap()
    }

    fn address(&self) -> SocketAddr {
        ([127, 0, 0, 1], self.ports.port(0)).into()
    }

    /// Returns a `directory.toml` in which a bridge finds [`DESTINATION`].
    pub fn directory(&self) -> String {
        let machine = self.state().machine;
        format!(
            "[[machine]]\nguid = \"{}\"\nname = \"win{:02}\"\naddresses = [\"{}\"]\n",
            guid_of(machine),
            machine + 1,
            self.address()
        )
    }

    pub fn switch_on(&mut self) {
        // A child process of another test holds copies of closed listeners until it has executed its program.
        let bind = |_| TcpListener::bind(self.address()).inspect_err(|_| thread::sleep(POLL)).ok();
        let listener = (0..2500).find_map(bind).expect("the port is free");
        listener.set_nonblocking(true).unwrap();
        let is_on = Arc::new(AtomicBool::new(true));
        let (state, switch) = (Arc::clone(&self.state), Arc::clone(&is_on));
        self.running = Some((switch, thread::spawn(move || listen(&listener, &state, &is_on))));
    }

    /// Opens a session with a queue manager that has no suitable one, if acknowledgments wait for it.
    pub fn call_if_owing(&self, remote: Guid, address: SocketAddr) {
        let is_owing = {
            let state = self.state();
            state.outboxes.get(&remote).is_some_and(|outbox| !outbox.is_empty())
                && [true, false].into_iter().all(|is_dialed| {
                    !state.may_answer_on(remote, is_dialed)
                        || state.sessions.get(&(remote, is_dialed)).is_none_or(|count| *count == 0)
                })
        };
        if let Some((is_on, _)) = self.running.as_ref().filter(|_| is_owing)
            && let Ok(stream) = TcpStream::connect(address)
        {
            let (state, is_on) = (Arc::clone(&self.state), Arc::clone(is_on));
            let own = guid_of(self.state().machine);
            thread::spawn(move || Connection::dialed(stream, own, remote).serve(&state, &is_on));
        }
    }

    /// Closes the port and all connections without acknowledging anything more. [`ReceiverState`] survives.
    pub fn switch_off(&mut self) {
        if let Some((is_on, listening)) = self.running.take() {
            is_on.store(false, Ordering::SeqCst);
            assert!(listening.join().is_ok() || thread::panicking(), "the receiver failed");
        }
    }
}

impl Drop for ReferenceReceiver {
    fn drop(&mut self) {
        self.switch_off();
    }
}

fn listen(listener: &TcpListener, state: &Mutex<ReceiverState>, is_on: &AtomicBool) {
    let own = guid_of(state.lock().unwrap().machine);
    thread::scope(|scope| {
        while is_on.load(Ordering::SeqCst) {
            match listener.accept() {
                Ok((stream, _)) => _ = scope.spawn(move || Connection::accepted(stream, own).serve(state, is_on)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => thread::sleep(POLL),
                Err(error) => panic!("the receiver cannot accept: {error}"),
            }
        }
    });
}
