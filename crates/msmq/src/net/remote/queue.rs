use std::time::Duration;

use super::error::Step;
use super::{RemoteError, RemoteLogin, RemoteMachine, RpcConnection};
use crate::remote::{Access, Call, EndReceive, Interface, OpenRequest, QueueHandle, RemoteMessage, Status};
use crate::wire::{DirectName, Guid};

/// The time that opening a queue may take (MS-MQRR 3.1.2.1).
const OPEN_TIMEOUT: Duration = Duration::from_secs(300);
/// The request id of every peek.
pub(super) const PEEK_ID: u32 = u32::MAX;

/// An open queue on a Windows machine, with its own TCP connection.
///
/// A receive has two steps: [`Self::start_receive`] locks a message, and [`Self::end_receive`] deletes or unlocks it.
/// Dropping the queue, cancelling a call, or any error closes the connection. The server then unlocks the messages.
#[derive(Debug)]
pub struct RemoteQueue {
    pub(super) connection: RpcConnection,
    pub(super) handle: QueueHandle,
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
        let mut request = OpenRequest::new(queue, access, client).map_err(|error| RemoteError {
            host: machine.host.clone(),
            port: machine.port.unwrap_or(machine.mapper_port),
            step: Step::Open,
            cause: error.into(),
        })?;
        // Boxed, so that the caller's task is not as large as the setup for as long as it reads.
        let mut connection = Box::pin(RpcConnection::open(machine, login, Interface::REMOTE_READ)).await?;
        let wait = OPEN_TIMEOUT.saturating_sub(machine.call_timeout);
        request.is_workgroup = !connection.is_sealed;
        if let Some(other_form) = request.without_suffix_in_name() {
            let may_refuse_name = |status: Status| !status.means_queue_in_use() && !status.means_missing_right();
            match connection.try_invoke(Step::Open, Call::open(&request), wait, may_refuse_name).await? {
                Some(handle) => return Ok(Self { connection, handle }),
                None => request = other_form,
            }
        }
        let handle = connection.invoke(Step::Open, Call::open(&request), wait).await?;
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
        self.read(Step::StartReceive, Call::start_receive(self.handle, request_id, wait), wait).await
    }

    /// Returns the first free message without locking it, or `None` if there is none.
    pub async fn peek(&mut self) -> Result<Option<RemoteMessage>, RemoteError> {
        self.read(Step::Peek, Call::peek(self.handle, PEEK_ID), Duration::ZERO).await
    }

    /// A server may report an empty queue with a fault instead of a status.
    pub(super) async fn read(
        &mut self,
        step: Step,
        call: Call<Option<RemoteMessage>>,
        wait: Duration,
    ) -> Result<Option<RemoteMessage>, RemoteError> {
        Ok(self.connection.try_invoke(step, call, wait, Status::means_no_message).await?.flatten())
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
