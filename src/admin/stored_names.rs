//! Gives `route explain` the queue numbers and directory records of the running bridge.

use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::socket::{ControlClient, ControlError, ResponseLine};
use crate::bridge::{BridgeView, StoredNames};

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "kebab-case")]
pub(super) enum NamesRequest {
    StoredNames,
}

/// Builds the single response line. Reads the disk.
pub(super) fn answer(view: &BridgeView) -> Value {
    match StoredNames::of_store(view.store()) {
        Ok(names) => json!({ "ok": names }),
        Err(error) => json!({ "error": error.to_string() }),
    }
}

/// Requests the stored names from the bridge at this control socket.
pub(crate) async fn ask(socket: &Path) -> Result<StoredNames, ControlError> {
    let mut conversation = ControlClient::begin(socket, &NamesRequest::StoredNames).await?;
    match conversation.next().await {
        Ok(ResponseLine::End(names)) => serde_json::from_value(names).map_err(|_| conversation.unknown()),
        Err(error) => Err(error),
        Ok(_) => Err(conversation.unknown()),
    }
}
