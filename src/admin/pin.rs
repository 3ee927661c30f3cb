//! Lets a command read the store's file while the bridge writes to it.
//!
//! After `{"command": "store-pin"}` the bridge answers `{"begin": …}`. The command sends `{"progress": …}` at least once a
//! minute, then `{"end": true}`, and gets `{"ok": {"held": …}}`. A command that dies or hangs releases its pin.

use std::io;
use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

use super::socket::{ControlClient, ControlError, JsonLines, ResponseLine};
use crate::bridge::BridgeView;

const END: &[u8] = b"{\"end\":true}\n";

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "kebab-case")]
pub(super) enum PinRequest {
    StorePin,
}

pub(super) async fn answer(
    view: &Arc<BridgeView>,
    lines: &mut JsonLines<OwnedReadHalf, OwnedWriteHalf>,
) -> io::Result<()> {
    let view = Arc::clone(view);
    let pin = match tokio::task::spawn_blocking(move || view.store().pin()).await? {
        Ok(pin) => pin,
        Err(error) => return lines.send(&json!({ "error": error.to_string() })).await,
    };
    lines.send(&json!({ "begin": {} })).await?;
    while lines.receive_more().await?.is_some_and(|line| line != END) {}
    let held = pin.is_held();
    drop(pin);
    lines.send(&json!({ "ok": { "held": held } })).await
}

/// A pin that a running bridge holds for this process.
pub(crate) struct RemotePin(ControlClient);

impl RemotePin {
    pub(crate) async fn acquire(socket: &Path) -> Result<Self, ControlError> {
        let mut conversation = ControlClient::begin(socket, &PinRequest::StorePin).await?;
        match conversation.next().await {
            Ok(ResponseLine::Begin(_)) => Ok(Self(conversation)),
            Err(ControlError::Refused(why)) if why.starts_with("not a request") => Err(ControlError::Refused(
                "the running bridge is of an older version; restart or stop it first".to_owned(),
            )),
            Err(error) => Err(error),
            Ok(_) => Err(conversation.unknown()),
        }
    }

    /// Keeps the pin alive. A failure is reported by [`Self::release`].
    pub(crate) async fn renew(&mut self) {
        self.0.tell(b"{\"progress\":{}}\n").await;
    }

    /// Releases the pin, and returns whether it was held without interruption.
    pub(crate) async fn release(mut self) -> bool {
        self.0.tell(END).await && matches!(self.0.next().await, Ok(ResponseLine::End(end)) if end["held"] == true)
    }
}
