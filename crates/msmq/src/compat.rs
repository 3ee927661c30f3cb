//! Former names of public types, kept so that programs written for a released version still compile.
//!
//! Each module here is re-exported, hidden from the documentation, by the module that had the names.

pub(crate) mod net {
    pub use crate::net::{
        LabelCounters as WordCounters, MessageHandler as Intake, OutgoingSession as Dialed, PeerLocation as Located,
        ReceivedMessage as Arrival, SendRequest as Consignment, SessionChoice as Way, SessionCloser as SessionEnd,
        SessionCounts as SessionTally, SessionHandle as Lane, SessionHandler as Reception, SessionLimits as Places,
        SessionPool as Lanes, SessionPoolConfig as LanesParts, SettlementHandle as Verdict,
    };
}

pub(crate) mod sequence {
    pub use crate::sequence::{
        Epochs as Lives, OrderCheck as Turn, SendAction as Step, SequenceNumbering as Numbering,
        SequencePosition as Place,
    };
}

pub(crate) mod session {
    pub use crate::session::SessionMessageCounts as Tally;
}

pub(crate) mod wire {
    pub use crate::wire::{FrameSplitter as FrameCutter, MalformedReason as Reason, UndecodableMessage as Unreadable};
}
