//! Reads a queue on a Windows machine over TCP.

mod browser;
mod connection;
mod error;
mod link;
mod login;
mod machine;
mod queue;
mod trace;

pub use browser::QueueBrowser;
pub use connection::RpcConnection;
pub use error::{RemoteError, RemoteErrorKind};
pub use login::{Anonymous, RemoteLogin};
pub use machine::RemoteMachine;
pub use queue::RemoteQueue;
pub use trace::{RemoteTrace, TracedStep};

#[cfg(test)]
mod tests;
