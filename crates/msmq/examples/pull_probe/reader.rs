//! Opens one test queue, each time on a new connection.

use std::pin::Pin;
use std::time::Duration;

use msmq::Moment;
use msmq::net::{Anonymous, Clock, RemoteError, RemoteErrorKind, RemoteLogin, RemoteMachine, RemoteQueue};
use msmq::remote::{Access, Ntlm, SecurityContext, SecurityError};
use msmq::wire::Guid;

use super::Failure;
use super::arguments::{Account, Arguments, TestQueue};

/// Longer than the 5 minutes after which Windows frees a lock (MS-MQRR 3.1.2.2).
const PATIENCE: Duration = Duration::from_secs(360);

pub(super) struct Reader<'a> {
    pub(super) queue: &'a TestQueue,
    pub(super) account: Option<&'a Account>,
    host: &'a str,
    machine: RemoteMachine,
    client: Guid,
    clock: Clock,
}

impl<'a> Reader<'a> {
    pub(super) fn new(arguments: &'a Arguments, queue: &'a TestQueue) -> Self {
        let host = arguments.host.as_ref().unwrap_or(&queue.name.address);
        let machine = RemoteMachine::new(host).with_mapper_port(arguments.mapper_port);
        let (account, client) = (arguments.account.as_ref(), Guid::from_random(rand::random()));
        Self { queue, account, host, machine, client, clock: Clock::start() }
    }

    pub(super) async fn open(&self, access: Access) -> Result<RemoteQueue, RemoteError> {
        RemoteQueue::open(&self.machine, self, &self.queue.name, access, self.client).await
    }

    pub(super) async fn open_anonymously(&self) -> Result<RemoteQueue, RemoteError> {
        RemoteQueue::open(&self.machine, &Anonymous, &self.queue.name, Access::Peek, self.client).await
    }

    /// Returns `None` if another handle excludes this one.
    pub(super) async fn try_open(&self, access: Access) -> Result<Option<RemoteQueue>, RemoteError> {
        match self.open(access).await {
            Err(error) if error.kind() == RemoteErrorKind::SharingViolation => Ok(None),
            opened => opened.map(Some),
        }
    }

    /// Opens the queue exclusively as soon as no other handle is left.
    pub(super) async fn open_when_free(&self) -> Result<RemoteQueue, Failure> {
        let start = self.now();
        loop {
            if let Some(queue) = self.try_open(Access::ReceiveExclusive).await? {
                return Ok(queue);
            }
            self.pause(start, "another handle has the queue open").await?;
        }
    }

    /// Waits before the next attempt, by a tenth of the time since `start`.
    pub(super) async fn pause(&self, start: Moment, obstacle: &str) -> Result<(), Failure> {
        let waited = self.since(start);
        if waited > PATIENCE {
            return Err(format!("{obstacle} after {PATIENCE:?}").into());
        }
        self.clock.sleep(Duration::from_millis(10).max(waited / 10)).await;
        Ok(())
    }

    pub(super) fn now(&self) -> Moment {
        self.clock.now()
    }

    pub(super) fn since(&self, start: Moment) -> Duration {
        self.now().saturating_since(start)
    }
}

impl RemoteLogin for Reader<'_> {
    fn context(
        &self,
    ) -> Pin<Box<dyn Future<Output = Result<Option<Box<dyn SecurityContext>>, SecurityError>> + Send + '_>> {
        let ntlm = self.account.map(|Account { user, password }| {
            Box::new(Ntlm::new(user, password, "PROBE", self.host, rand::random(), self.clock.since_epoch())) as _
        });
        Box::pin(async { Ok(ntlm) })
    }
}
