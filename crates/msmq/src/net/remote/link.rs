//! Runs an RPC connection on a socket, with its timeouts.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use super::error::{Cause, Transport};
use super::trace::StepRecorder;
use crate::remote::{Answer, Connection, Interface, RpcError, SecurityContext};

/// The buffer while a call waits, which is most of the time. A small message fits into it.
const FIRST_READ: usize = 4 << 10;
/// The buffer for the rest of a longer answer.
const LATER_READS: usize = 64 << 10;
/// How many call timeouts a whole answer may take, so that a server cannot hold a call by sending single bytes.
const TIMEOUTS_PER_ANSWER: u32 = 10;

#[derive(Debug)]
pub(super) struct Link<S> {
    stream: S,
    connection: Connection,
    /// What arrived after the last answer; usually nothing.
    input: BytesMut,
    call_timeout: Duration,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Link<S> {
    pub(super) async fn bind(
        stream: S,
        interface: Interface,
        security: Option<Box<dyn SecurityContext>>,
        call_timeout: Duration,
        recorder: &StepRecorder,
    ) -> Result<Self, Cause> {
        let mut output = BytesMut::new();
        let connection = Connection::bind(interface, security, &mut output)?;
        let mut link = Self { stream, connection, input: BytesMut::new(), call_timeout };
        link.exchange(output, Duration::ZERO, recorder).await?;
        Ok(link)
    }

    /// Returns whether the connection is ready for a call.
    pub(super) const fn is_idle(&self) -> bool {
        self.connection.is_idle()
    }

    /// Makes a call whose answer may begin `wait` later than usual.
    pub(super) async fn call(
        &mut self,
        opnum: u16,
        stub: &[u8],
        wait: Duration,
        recorder: &StepRecorder,
    ) -> Result<Bytes, Cause> {
        let mut output = BytesMut::new();
        self.connection.call(opnum, stub, &mut output)?;
        match self.exchange(output, wait, recorder).await? {
            Answer::Response(data) => Ok(data),
            Answer::Bound => Err(RpcError::Malformed("it answers a bind, not a call").into()),
        }
    }

    async fn exchange(&mut self, output: BytesMut, wait: Duration, recorder: &StepRecorder) -> Result<Answer, Cause> {
        let limit = wait.saturating_add(self.call_timeout.saturating_mul(TIMEOUTS_PER_ANSWER));
        let result = timeout(limit, self.send_and_receive(output, wait, recorder)).await;
        // Frees the read buffer.
        self.input = BytesMut::from(&self.input[..]);
        let is_login_unanswered = self.connection.is_login_unanswered();
        result.unwrap_or(Err(Transport::Slow(limit).into())).map_err(|cause| match cause {
            Cause::Transport(transport) if is_login_unanswered => Cause::LoginUnanswered(transport),
            Cause::Rpc(RpcError::Shutdown) if is_login_unanswered => Cause::LoginUnanswered(Transport::Closed),
            cause => cause,
        })
    }

    async fn send_and_receive(
        &mut self,
        mut output: BytesMut,
        wait: Duration,
        recorder: &StepRecorder,
    ) -> Result<Answer, Cause> {
        let (mut patience, mut read_size) = (wait.saturating_add(self.call_timeout), FIRST_READ);
        // A server that refuses a login may send its fault and close before the first request is written.
        let mut sent = self.send(&mut output, recorder).await;
        loop {
            recorder.received(&self.input);
            let answer = self.connection.receive(&mut self.input, &mut output)?;
            if sent.is_ok() {
                sent = self.send(&mut output, recorder).await;
            }
            if let Some(answer) = answer {
                return Ok(sent.map(|()| answer)?);
            }
            if let Err(stalled @ Transport::Silent(_)) = sent {
                return Err(stalled.into());
            }
            self.input.reserve(read_size);
            let read = timeout(patience, self.stream.read_buf(&mut self.input)).await;
            match read.map_err(|_| Transport::Silent(patience))?.map_err(Transport::from)? {
                0 => return Err(Transport::Closed.into()),
                size if size >= FIRST_READ => read_size = LATER_READS,
                _ => {}
            }
            patience = self.call_timeout;
        }
    }

    async fn send(&mut self, output: &mut BytesMut, recorder: &StepRecorder) -> Result<(), Transport> {
        if output.is_empty() {
            return Ok(());
        }
        recorder.sent(output);
        let written = timeout(self.call_timeout, self.stream.write_all_buf(output)).await;
        Ok(written.map_err(|_| Transport::Silent(self.call_timeout))??)
    }
}

impl From<io::Error> for Transport {
    fn from(error: io::Error) -> Self {
        Self::Lost(error.to_string())
    }
}

#[cfg(test)]
mod tests;
