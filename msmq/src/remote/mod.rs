//! Reads a queue on a Windows machine (MS-MQRR), without I/O.

mod security;

pub use security::{Fragment, SecurityContext, SecurityError};
