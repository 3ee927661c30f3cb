//! Test fixture: a bridge with the keys of the test vectors, which a test restarts with other files.

use std::sync::Arc;

use connector_api::{Message, Value};
use mqbridge::internals::bridge::BridgeParts;
use mqbridge::internals::directory::Directory;
use mqbridge::internals::directory::file::FileDirectory;
use mqbridge::internals::security::{BodyEncryptionKey, Cipher, Keyring, Provider};
use msmq::wire::UserMessage;

use super::eventually;
use crate::harness::bridge;
use crate::harness::orders_route::ordinal;
use crate::harness::setup::{RunningBridge, Setup};
use crate::harness::vectors::key;

pub(super) const OWN_KEY: &str = "qm-local-2048";
pub(super) const REFUSED: &str = "system$;refused";
pub(super) const UNSENDABLE: &str = "system$;unsendable";

/// Starts the bridge, with the directory file if there is one.
pub(super) async fn start(setup: &Setup) -> RunningBridge {
    let file = setup.path().join("directory.toml");
    let open = || Arc::new(FileDirectory::open(&file, &|_| None).unwrap().0) as Arc<dyn Directory>;
    let (keyring, directory) = (Keyring::new(&key(OWN_KEY)), file.exists().then(open));
    bridge::start(BridgeParts { keyring, directory, ..setup.parts().await }).await
}

pub(super) async fn restart(running: RunningBridge, setup: &Setup) -> RunningBridge {
    running.bridge.stop().await.unwrap();
    setup.system.reconnect();
    start(setup).await
}

/// Encrypts a message for the bridge.
pub(super) fn encrypted(mut message: UserMessage) -> UserMessage {
    let key = BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes256, key(OWN_KEY).public(), &mut rand::rng());
    key.unwrap().seal(&mut message).unwrap();
    message
}

/// Waits until a message is published, or has failed into the queue `failed`. The error is the reason.
pub(super) async fn outcome(
    setup: &Setup,
    running: &RunningBridge,
    failed: &str,
    number: u32,
) -> Result<Message, String> {
    let published = || setup.system.arrived().into_iter().find(|message| ordinal(&message.message_id) == number);
    let reason = || {
        let rows = if running.depth(failed) == 0 { Vec::new() } else { running.peek(failed) };
        rows.into_iter().find(|row| row.message_id.as_deref().map(ordinal) == Some(number))?.reason
    };
    eventually(&format!("the outcome of message {number}"), || published().map(Ok).or_else(|| reason().map(Err))).await
}

pub(super) fn is_set(message: &Message, header: &str) -> bool {
    message.headers.get(header) == Some(&Value::Bool(true))
}
