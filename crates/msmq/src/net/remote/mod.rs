//! Reads a queue on a Windows machine over TCP.

mod connection;
mod error;
mod link;
mod login;
mod machine;
mod queue;

pub use connection::RpcConnection;
pub use error::{RemoteError, RemoteErrorKind};
pub use login::{Anonymous, RemoteLogin};
pub use machine::RemoteMachine;
pub use queue::RemoteQueue;

#[cfg(test)]
mod tests;
