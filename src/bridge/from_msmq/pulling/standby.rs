//! Says who probably has a queue that Windows reports as in use.

use std::time::Duration;

use msmq::Moment;

/// Windows begins to probe a silent connection after 12 minutes (MS-RPCE notes 110 and 117).
const DEAD_HANDLE_LIFETIME: Duration = Duration::from_mins(13);

/// The last time that a route's connection may have ended without Windows noticing.
#[derive(Clone, Copy, Debug)]
pub(super) enum LostHandle {
    None,
    /// The bridge started at this time, and had not stopped cleanly.
    Crash(Moment),
    Connection(Moment),
}

impl LostHandle {
    pub(super) fn standby_reason(self, now: Moment) -> &'static str {
        match self {
            Self::Connection(at) if now < at + DEAD_HANDLE_LIFETIME => {
                "the queue is still open on Windows, probably for the connection that this route has lost; Windows \
                 notices that within about 12 minutes"
            }
            Self::Crash(at) if now < at + DEAD_HANDLE_LIFETIME => {
                "the queue is open on Windows, for a second reader or for this bridge's connection from before its \
                 crash; Windows notices a lost connection within about 12 minutes"
            }
            _ => "another program reads this queue",
        }
    }
}
