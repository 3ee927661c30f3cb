//! Former names of public types, kept so that programs written for a released version still compile.
//!
//! Each module here is re-exported, hidden from the documentation, by the module that had the names.

pub(crate) mod root {
    pub use crate::{BrokerEntity as Place, IncomingMessage as Incoming};
}

pub(crate) mod conformance {
    pub use crate::conformance::{ArrivedMessage as Arrived, SourceQueue as Source, TestBroker as Rig};
}

pub(crate) mod memory {
    pub use crate::memory::{MemoryBroker as MemorySystem, PublishResponse as Treatment};
}

pub(crate) mod reconnect {
    pub use crate::reconnect::FailedAttempt as Attempt;
}
