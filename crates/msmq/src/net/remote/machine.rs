use std::time::Duration;

use super::RemoteTrace;

/// Where a Windows machine's RPC server is, and how long to wait for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteMachine {
    pub(super) host: String,
    pub(super) port: Option<u16>,
    pub(super) mapper_port: u16,
    pub(super) connect_timeout: Duration,
    pub(super) call_timeout: Duration,
    pub(super) trace: Option<RemoteTrace>,
}

impl RemoteMachine {
    /// Names a machine by its host name or IP address.
    pub fn new(host: impl Into<String>) -> Self {
        Self {
            host: host.into(),
            port: None,
            mapper_port: 135,
            connect_timeout: Duration::from_secs(10),
            call_timeout: Duration::from_secs(30),
            trace: None,
        }
    }

    /// Sets the RPC port. With `None`, the default, the endpoint mapper is asked before each connection.
    #[must_use]
    pub fn with_port(self, port: Option<u16>) -> Self {
        Self { port, ..self }
    }

    /// Sets the endpoint mapper's port. The default is 135.
    #[must_use]
    pub fn with_mapper_port(self, mapper_port: u16) -> Self {
        Self { mapper_port, ..self }
    }

    /// Sets the time that each address and port has to accept the connection. The default is 10 seconds.
    #[must_use]
    pub fn with_connect_timeout(self, connect_timeout: Duration) -> Self {
        Self { connect_timeout, ..self }
    }

    /// Sets how long a call may go without a byte of its answer. The default is 30 seconds.
    ///
    /// The first byte may take longer: by a receive's own wait, and up to 5 minutes when a queue is opened. The whole
    /// answer may take that time and ten times the timeout.
    #[must_use]
    pub fn with_call_timeout(self, call_timeout: Duration) -> Self {
        Self { call_timeout, ..self }
    }

    /// Records the steps of all connections in `trace`.
    #[must_use]
    pub fn with_trace(self, trace: RemoteTrace) -> Self {
        Self { trace: Some(trace), ..self }
    }
}
