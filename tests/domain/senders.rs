//! Sends signed messages to the program, and reads what it has decided.

use std::sync::atomic::{AtomicU32, Ordering};

use mqbridge::internals::security::{Certificate, HashAlgorithm, SignatureForm, SignatureVersion, Signer};
use msmq::wire::{Guid, SecurityHeader, SecurityItem, SenderId, UserMessage};

use crate::harness::bridge;
use crate::harness::process::BridgeProcess;
use crate::harness::vectors::key;

pub(crate) const LOG: &str = "[log]\nformat = 'json'\nlevel = 'debug'\nrepeat_limit = 100000";
pub(crate) const KEY: &str = "user-a-2048";

/// Returns a message that only claims its sender.
pub(crate) fn unsigned(sender: &SenderId, queue: &str) -> UserMessage {
    static NUMBER: AtomicU32 = AtomicU32::new(1);
    let mut security = SecurityHeader::default();
    let mut source = Guid::from_random([9; 16]);
    match sender {
        SenderId::Sid(sid) => security.set_user(sid),
        SenderId::QueueManager(guid) => {
            source = *guid;
            security.flags = 2;
            security.sender_id = SecurityItem::new(guid.to_wire().to_vec().into());
        }
        SenderId::None => {}
    }
    let mut message =
        bridge::message(source, &format!(r"TCP:127.0.0.1\{queue}"), NUMBER.fetch_add(1, Ordering::Relaxed));
    message.security = Some(security);
    message.properties.label = crate::harness::vectors::message(b"").properties.label;
    message
}

pub(crate) fn signed(sender: &SenderId, certificate: &Certificate, queue: &str) -> UserMessage {
    sign(unsigned(sender, queue), certificate)
}

pub(crate) fn sign(mut message: UserMessage, certificate: &Certificate) -> UserMessage {
    let signer = Signer { key: &key(KEY), certificate, hash: HashAlgorithm::Sha512, form: SignatureForm::Property };
    signer.sign(&mut message, SignatureVersion::V1, &mut rand::rng()).unwrap();
    message
}

/// Returns "admitted", "held", or the reason of the refusal.
pub(crate) async fn verdict(process: &BridgeProcess, message: &UserMessage) -> String {
    if bridge::send_packets(message.id().source, process.address, [(message.to_packet().unwrap(), true)]).await.is_err()
    {
        return "held".to_owned();
    }
    let id = message.id().to_string();
    let line = process.wait_for(|line| {
        line["message_id"] == id && (line["event"] == "message_refused" || line["event"] == "message_stored")
    });
    line["reason"].as_str().unwrap_or("admitted").to_owned()
}
