use std::time::Duration;

use super::error::Step;
use super::{RemoteError, RemoteLogin, RemoteMachine, RpcConnection};
use crate::remote::{Access, Call, EndReceive, Interface, QueueHandle, RemoteMessage};
use crate::wire::{DirectName, Guid};

/// The time that opening a queue may take (MS-MQRR 3.1.2.1).
const OPEN_TIMEOUT: Duration = Duration::from_secs(300);

/// An open queue on a Windows machine, with its own TCP connection.
///
/// A receive has two steps: [`Self::start_receive`] locks a message, and [`Self::end_receive`] deletes or unlocks it.
/// Dropping the queue, cancelling a call, or any error closes the connection. The server then unlocks the messages.
#[derive(Debug)]
pub struct RemoteQueue {
    connection: RpcConnection,
    handle: QueueHandle,
}

impl RemoteQueue {
    /// Finds the port, connects, logs in and opens `queue`. `client` identifies this reader to the server.
    pub async fn open(
        machine: &RemoteMachine,
        login: &dyn RemoteLogin,
        queue: &DirectName,
        access: Access,
        client: Guid,
    ) -> Result<Self, RemoteError> {
        let call = Call::open_queue(queue, access, client).map_err(|error| RemoteError {
            host: machine.host.clone(),
            port: machine.port.unwrap_or(machine.mapper_port),
            step: Step::Open,
            cause: error.into(),
        })?;
        // Boxed, so that the caller's task is not as large as the setup for as long as it reads.
        let mut connection = Box::pin(RpcConnection::open(machine, login, Interface::REMOTE_READ)).await?;
        let wait = OPEN_TIMEOUT.saturating_sub(machine.call_timeout);
        let handle = connection.invoke(Step::Open, call, wait).await?;
        Ok(Self { connection, handle })
    }

    /// Returns the server's RPC port.
    pub const fn port(&self) -> u16 {
        self.connection.port()
    }

    /// Locks and returns the first free message, or returns `None` if there is none within `wait`.
    ///
    /// `request_id` must differ from those of the receives that have not been ended. [`Self::peek`] uses `u32::MAX`.
    pub async fn start_receive(
        &mut self,
        request_id: u32,
        wait: Duration,
    ) -> Result<Option<RemoteMessage>, RemoteError> {
        self.connection.invoke(Step::StartReceive, Call::start_receive(self.handle, request_id, wait), wait).await
    }

    /// Returns the first free message without locking it, or `None` if there is none.
    pub async fn peek(&mut self) -> Result<Option<RemoteMessage>, RemoteError> {
        self.connection.invoke(Step::Peek, Call::peek(self.handle, u32::MAX), Duration::ZERO).await
    }

    /// Deletes or unlocks the message that the start with `request_id` returned. After an error it is unknown which.
    pub async fn end_receive(&mut self, request_id: u32, end: EndReceive) -> Result<(), RemoteError> {
        self.connection.invoke(Step::EndReceive, Call::end_receive(self.handle, request_id, end), Duration::ZERO).await
    }

    /// Closes the queue and the connection. When it returns, another reader can open the queue exclusively.
    pub async fn close(mut self) -> Result<(), RemoteError> {
        self.connection.invoke(Step::Close, Call::close_queue(self.handle), Duration::ZERO).await
    }
}
