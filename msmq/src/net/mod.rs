//! Sessions over TCP. The only module with sockets, a clock and tasks.
//!
//! * [`Sender`] sends messages to one queue. [`dial`] opens the underlying session.
//! * [`Listener`] accepts sessions. A [`Reception`] receives each message with a [`Verdict`], which it settles once the
//!   message is safe.
//! * [`Lanes`] keeps one session per remote machine, reconnects after failures, and reuses incoming sessions.
//! * [`PingResponder`] answers the datagrams that old versions of Windows send before they connect.

mod clock;
mod dialer;
mod lane;
mod lanes;
mod link;
mod listener;
mod local;
mod ping;
mod ports;
mod reception;
mod sender;
mod sessions;
mod stop;
mod tally;
mod verdict;
mod words;

pub use clock::Clock;
#[doc(hidden)]
pub use dialer::connect;
pub use dialer::{DialError, Dialed, dial, resolve};
pub use lane::{Consignment, Lane};
pub use lanes::{Lanes, LanesParts, Located, RetrySchedule, Unreachable, Way};
pub use link::LinkSettings;
pub use listener::Listener;
pub use local::{LocalSession, LocalSessionError};
pub use ping::PingResponder;
pub use ports::ListenError;
#[doc(hidden)]
pub use ports::open_port;
pub use reception::{Arrival, Peer};
pub use sender::{Sender, SenderError};
pub use sessions::{Places, SessionReport, SessionRole, Sessions};
pub use stop::{Stop, StopSwitch};
pub use tally::SessionTally;
pub use verdict::{Intake, Reception, SessionEnd, Verdict};
#[doc(hidden)]
pub use words::WordCounters;
