//! Incoming MSMQ messages: admission and security checks, then storage or refusal.

mod acknowledging;
pub(crate) mod duplicate_key;
pub(crate) mod ingress;
pub(crate) mod log_events;
pub(crate) mod ports;
pub(crate) mod refusal;
mod refusal_report;
pub(crate) mod session;
pub(crate) mod unreadable;

/// `WindowSize` (MS-MQQB 3.1.3.2).
pub(crate) const SESSION_WINDOW: u16 = 64;
