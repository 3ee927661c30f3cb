//! The requests on the control socket. A command may talk to a bridge of an older version, so their names stay.

use serde::{Deserialize, Serialize};

use super::queues::order::QueueOrder;

/// How every version begins its answer to a request that it does not know. This is part of the protocol.
pub(super) const UNKNOWN_REQUEST: &str = "not a request";

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "kebab-case")]
pub(crate) enum Request {
    Status,
    Senders,
    Reload,
    /// Change the log level until the next reload.
    LogLevel {
        level: String,
    },
    QueueList,
    /// Import messages. One record per line follows, and then `{"end": true}`.
    QueueImport {
        queue: String,
    },
    /// End a takeover that waits.
    RouteResend {
        route: String,
    },
    /// Get the queue numbers and directory records, for `route explain`.
    StoredNames,
    /// Let the command read the store's file; see [`super::pin`].
    StorePin,
    /// Stream the messages of a route, or of all; see [`super::tap`].
    Tap {
        route: Option<String>,
        #[serde(default)]
        bodies: bool,
    },
    /// Do something with selected messages. Its action names the command.
    #[serde(untagged)]
    Queue(QueueOrder),
}
