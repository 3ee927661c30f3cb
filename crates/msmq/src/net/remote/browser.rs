use std::time::Duration;

use super::error::Step;
use super::queue::PEEK_ID;
use super::{RemoteError, RemoteLogin, RemoteMachine, RemoteQueue};
use crate::remote::{Access, Call, Cursor, RemoteMessage};
use crate::wire::{DirectName, Guid};

/// Looks at the messages of a queue on a Windows machine. It has no method that locks or deletes one, and it opens the
/// queue shared and for peeking only, so the server would refuse that too.
///
/// Dropping it, cancelling a call, or any error closes the connection.
#[derive(Debug)]
pub struct QueueBrowser {
    queue: RemoteQueue,
    position: Position,
}

#[derive(Clone, Copy, Debug)]
enum Position {
    Start,
    At(Cursor),
    End(Cursor),
}

impl QueueBrowser {
    /// Finds the port, connects, logs in and opens `queue`. `client` identifies this reader to the server.
    pub async fn open(
        machine: &RemoteMachine,
        login: &dyn RemoteLogin,
        queue: &DirectName,
        client: Guid,
    ) -> Result<Self, RemoteError> {
        let queue = RemoteQueue::open(machine, login, queue, Access::Peek, client).await?;
        Ok(Self { queue, position: Position::Start })
    }

    /// Returns the first message that no reader has locked, or `None` if there is none. It needs no cursor.
    pub async fn first_message(&mut self) -> Result<Option<RemoteMessage>, RemoteError> {
        self.queue.peek().await
    }

    /// Returns the messages in the queue's order, one for each call, and `None` from the end of the queue on.
    ///
    /// It skips those that another reader has locked or removed, and those that arrive ahead of its position.
    pub async fn next_message(&mut self) -> Result<Option<RemoteMessage>, RemoteError> {
        let handle = self.queue.handle;
        let (cursor, call) = match self.position {
            Position::Start => {
                let create = Call::create_cursor(handle);
                let cursor = self.queue.connection.invoke(Step::CreateCursor, create, Duration::ZERO).await?;
                (cursor, Call::peek_current(handle, cursor, PEEK_ID))
            }
            Position::At(cursor) => (cursor, Call::peek_next(handle, cursor, PEEK_ID)),
            Position::End(_) => return Ok(None),
        };
        let message = self.queue.read(Step::Peek, call, Duration::ZERO).await?;
        self.position = if message.is_some() { Position::At(cursor) } else { Position::End(cursor) };
        Ok(message)
    }

    /// Closes the cursor, the queue and the connection.
    pub async fn close(mut self) -> Result<(), RemoteError> {
        if let Position::At(cursor) | Position::End(cursor) = self.position {
            let call = Call::close_cursor(self.queue.handle, cursor);
            self.queue.connection.invoke(Step::CloseCursor, call, Duration::ZERO).await?;
        }
        self.queue.close().await
    }
}
