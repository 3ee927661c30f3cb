//! Incoming MSMQ messages: admission and security checks, then storage or refusal.

pub(super) mod duplicate_key;
pub(super) mod ingress;
pub(super) mod log_events;
mod outcome;
pub(super) mod ports;
pub(super) mod refusal;
mod refusal_report;
pub(super) mod session;
pub(super) mod unreadable;

/// `WindowSize` (MS-MQQB 3.1.3.2).
pub(super) const SESSION_WINDOW: u16 = 64;
