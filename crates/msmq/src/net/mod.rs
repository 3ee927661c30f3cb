//! Sessions over TCP. The only module with sockets, a clock and tasks.
//!
//! * [`Sender`] sends messages to one queue. [`dial`] opens the underlying session.
//! * [`Receiver`](crate::Receiver) passes incoming messages to a program, one at a time.
//! * [`Listener`] accepts sessions. A [`SessionHandler`] receives each message with a [`SettlementHandle`], which it settles once the
//!   message is safe.
//! * [`SessionPool`] keeps one session per remote machine, reconnects after failures, and reuses incoming sessions.
//! * [`PingResponder`] answers the datagrams that old versions of Windows send before they connect.
//! * `RemoteQueue` reads a queue on a Windows machine, and `QueueBrowser` only looks into one. They need the feature `remote`.

mod buffers;
mod clock;
mod counters;
mod dialer;
mod driver;
mod handler;
mod label_counters;
mod listener;
mod peer;
mod ping;
mod pool;
mod ports;
pub(crate) mod receiver;
#[cfg(feature = "remote")]
mod remote;
mod sender;
mod session_handle;
mod sessions;
mod stop;
mod turned_away;
mod unsettled;

pub use clock::Clock;
pub use counters::SessionCounts;
#[doc(hidden)]
pub use dialer::connect;
pub use dialer::{DialError, OutgoingSession, dial, resolve};
pub use driver::LinkSettings;
pub use handler::{MessageHandler, SessionCloser, SessionHandler, SettlementHandle};
#[doc(hidden)]
pub use label_counters::LabelCounters;
pub use listener::Listener;
pub use peer::{Peer, ReceivedMessage};
pub use ping::PingResponder;
pub use pool::{PeerLocation, RetrySchedule, SessionChoice, SessionPool, SessionPoolConfig, Unreachable};
pub use ports::ListenError;
#[doc(hidden)]
pub use ports::open_port;
#[cfg(feature = "remote")]
#[doc(hidden)]
pub use remote::RpcConnection;
#[cfg(feature = "remote")]
pub use remote::{
    Anonymous, QueueBrowser, RemoteError, RemoteErrorKind, RemoteLogin, RemoteMachine, RemoteQueue, RemoteTrace,
    TracedStep,
};
pub use sender::{Sender, SenderError};
pub use session_handle::{SendRequest, SessionHandle};
pub use sessions::{SessionLimits, SessionReport, SessionRole, Sessions};
pub use stop::{Stop, StopSwitch};
#[doc(hidden)]
pub use turned_away::{TurnAwayCause, TurnedAway};
