//! A received message as text and as JSON.

use std::fmt::Write as _;
use std::net::SocketAddr;

use msmq::net::Peer;
use msmq::wire::{DeliveryMode, MessageClass, MessageId, SenderId, UserMessage};
use serde::Serialize;
use serde_json::Value;

use crate::commands::decode::inspection::{AMBIGUOUS, DecodeOptions, check_signature};
use crate::commands::printed_body::PrintedBody;
use crate::security::Cipher;
use crate::text::Escaped;

/// A received message prepared for output. The field names are those of `--json`.
#[derive(Serialize)]
pub(super) struct PrintedMessage {
    message_id: String,
    queue: Option<String>,
    peer: SocketAddr,
    delivery: &'static str,
    priority: u8,
    /// `None` for a normal message.
    class: Option<String>,
    label: Option<String>,
    correlation_id: Option<String>,
    response_queue: Option<String>,
    admin_queue: Option<String>,
    sender_id: Option<String>,
    /// The signature check in the format of `decode`; `None` if the message is not signed.
    signature_check: Option<Value>,
    encryption: Option<Encryption>,
    body_type: u32,
    #[serde(flatten)]
    body: PrintedBody,
}

#[derive(Serialize)]
struct Encryption {
    cipher: &'static str,
    decrypted: bool,
    /// Why the body was not decrypted.
    why: Option<String>,
}

impl PrintedMessage {
    pub(super) fn new(message: &UserMessage, peer: Peer, options: &DecodeOptions) -> Self {
        let properties = &message.properties;
        let mut opened = options.open(message);
        let signature_check = check_signature(message, &mut opened);
        let (body, why) = match opened {
            Some(Ok(clear)) if clear.is_ambiguous() => {
                (PrintedBody::ciphertext(&properties.body), Some(AMBIGUOUS.to_owned()))
            }
            Some(Ok(clear)) => (PrintedBody::clear(clear.plaintext(), properties.body_type), None),
            Some(Err(why)) => (PrintedBody::ciphertext(&properties.body), Some(why.to_string())),
            None => (PrintedBody::ciphertext(&properties.body), Some("use --key to give the private key".to_owned())),
        };
        let cipher = Cipher::from_calg(properties.encryption_algorithm).map_or("unknown", Cipher::name);
        let correlation = MessageId::from_wire(properties.correlation_id);
        Self {
            message_id: message.id().to_string(),
            queue: message.destination_text(),
            peer: peer.address,
            delivery: match message.delivery {
                DeliveryMode::Express => "express",
                DeliveryMode::Recoverable => "recoverable",
                DeliveryMode::Transactional(_) => "transactional",
            },
            priority: message.base.priority(),
            class: (properties.class != MessageClass::NORMAL).then(|| properties.class.to_string()),
            label: properties.label.as_ref().map(ToString::to_string).filter(|label| !label.is_empty()),
            correlation_id: (correlation != MessageId::default()).then(|| correlation.to_string()),
            response_queue: message.response_queue_text(),
            admin_queue: message.admin_queue_text(),
            sender_id: message.security.as_ref().and_then(|security| match security.sender() {
                Ok(SenderId::Sid(sid)) => Some(sid.to_string()),
                Ok(SenderId::QueueManager(machine)) => Some(machine.to_string()),
                Ok(SenderId::None) | Err(_) => None,
            }),
            signature_check,
            encryption: message.is_encrypted().then_some(Encryption { cipher, decrypted: why.is_none(), why }),
            body_type: properties.body_type,
            body,
        }
    }

    pub(super) fn to_text(&self) -> String {
        let mut text = format!("message {}\n", self.message_id);
        for (name, value) in [
            ("queue", self.queue.as_deref()),
            ("from", Some(&self.peer.to_string())),
            ("delivery", Some(self.delivery)),
            ("class", self.class.as_deref()),
            ("label", self.label.as_deref()),
            ("answers", self.correlation_id.as_deref()),
            ("reply to", self.response_queue.as_deref()),
            ("acks to", self.admin_queue.as_deref()),
            ("sender", self.sender_id.as_deref()),
            ("signature", Some(&self.signature())),
            ("encryption", Some(&self.encryption())),
        ] {
            if let Some(value) = value {
                let _ = writeln!(text, "  {name:<12}{}", Escaped(value));
            }
        }
        text + &self.body.to_text()
    }

    fn signature(&self) -> String {
        let Some(check) = &self.signature_check else { return "none".to_owned() };
        let field = |name: &str| check.get(name).and_then(Value::as_str).unwrap_or_default();
        match check.get("genuine").and_then(Value::as_bool) {
            Some(true) => {
                format!("matches its certificate {} ({}, {})", field("certificate"), field("version"), field("hash"))
            }
            Some(false) => format!("INVALID: {}", field("why")),
            None => format!("not checked: {}", field("why")),
        }
    }

    fn encryption(&self) -> String {
        match &self.encryption {
            None => "none".to_owned(),
            Some(Encryption { cipher, why: None, .. }) => format!("{cipher}, decrypted"),
            Some(Encryption { cipher, why: Some(why), .. }) => format!("{cipher}, not decrypted: {why}"),
        }
    }
}
