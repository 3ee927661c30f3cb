//! Lets a command read the store's file while the bridge writes to it.
//!
//! After `{"command": "store-pin"}` the bridge answers `{"begin": …}`. The command sends `{"progress": …}` at least once a
//! minute, then `{"end": true}`, and gets `{"ok": {"held": …, "damaged": …}}`. A command that dies or hangs releases
//! its pin.

use std::io;
use std::path::Path;
use std::sync::Arc;

use serde_json::json;

use super::client::{ControlClient, ControlError, ResponseLine};
use super::request::Request;
use super::socket::JsonLines;
use crate::bridge::BridgeView;

const END: &[u8] = b"{\"end\":true}\n";

pub(super) async fn answer(view: &Arc<BridgeView>, lines: &mut JsonLines) -> io::Result<()> {
    let store = view.store().clone();
    let pin = match tokio::task::spawn_blocking(move || store.pin()).await? {
        Ok(pin) => pin,
        Err(error) => return lines.send(&json!({ "error": error.to_string() })).await,
    };
    lines.send(&json!({ "begin": {} })).await?;
    while lines.receive_more().await?.is_some_and(|line| line != END) {}
    let held = pin.is_held();
    drop(pin);
    lines.send(&json!({ "ok": { "held": held, "damaged": view.store().is_damaged() } })).await
}

/// Why a pin ended early, so that what was read cannot be trusted.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PinLost {
    #[error("the bridge has stopped or reopened its store while it was being read; try again, or stop it first")]
    Interrupted,
    /// The bridge reopens a damaged store repeatedly, so trying again does not help.
    #[error(
        "the store is damaged, and the bridge reopened it while it was being read. Stop the bridge, then run \
         \"mqbridge store verify\" and \"mqbridge store salvage\""
    )]
    Damaged,
}

/// A pin that a running bridge holds for this process.
pub(crate) struct RemotePin(ControlClient);

impl RemotePin {
    pub(crate) async fn acquire(socket: &Path) -> Result<Self, ControlError> {
        let mut conversation = ControlClient::begin(socket, &Request::StorePin).await?;
        match conversation.next().await? {
            ResponseLine::Begin(_) => Ok(Self(conversation)),
            _ => Err(conversation.unknown()),
        }
    }

    /// Keeps the pin alive. A failure is reported by [`Self::release`].
    pub(crate) async fn renew(&mut self) {
        self.0.tell(b"{\"progress\":{}}\n").await;
    }

    /// Releases the pin. Fails unless it was held without interruption.
    pub(crate) async fn release(mut self) -> Result<(), PinLost> {
        if !self.0.tell(END).await {
            return Err(PinLost::Interrupted);
        }
        match self.0.next().await {
            Ok(ResponseLine::End(end)) if end["held"] == true => Ok(()),
            Ok(ResponseLine::End(end)) if end["damaged"] == true => Err(PinLost::Damaged),
            _ => Err(PinLost::Interrupted),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;
    use tokio::net::UnixListener;

    use super::*;

    /// Acquires and releases a pin from a bridge whose last line is `end`.
    async fn release(end: &str) -> Result<(), PinLost> {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("socket");
        let listener = UnixListener::bind(&socket).unwrap();
        let bridge = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.write_all(format!("{{\"begin\":{{}}}}\n{end}\n").as_bytes()).await.unwrap();
            stream
        };
        let command = async { RemotePin::acquire(&socket).await.unwrap().release().await };
        tokio::join!(bridge, command).1
    }

    #[tokio::test]
    async fn a_lost_pin_names_damage_as_its_cause() {
        assert_eq!(release(r#"{"ok":{"held":true,"damaged":true}}"#).await, Ok(()));
        assert_eq!(release(r#"{"ok":{"held":false,"damaged":true}}"#).await, Err(PinLost::Damaged));
        assert_eq!(release(r#"{"ok":{"held":false,"damaged":false}}"#).await, Err(PinLost::Interrupted));
    }
}
