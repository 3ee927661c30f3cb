//! Conversion between the `Message` class of `StandIn.cs` and MSMQ packets.

use base64ct::{Base64, Encoding};
use bytes::Bytes;
use mqbridge::internals::security::{
    Authenticity, BodyEncryptionKey, Certificate, Cipher, ClearBody, HashAlgorithm, Keyring, PrivateKey, Provider,
    SignatureForm, SignatureVersion, Signer,
};
use msmq::net::Clock;
use msmq::wire::{
    AckRequest, DeliveryMode, Guid, MessageClass, MessageId, OrderAckBody, QueueField, TransactionHeader, UserHeader,
    UserMessage, WideText,
};
use serde_json::{Value, json};

use crate::harness::vectors::{self, ANY_HASH, any_cipher};

pub(super) const USER: &str = "S-1-5-21-1-2-3-1104";
pub(super) const USER_CERTIFICATE: &str = "tests/fixtures/vectors/keys/user-a-1024-internal.der";
const USER_KEY: &str = "tests/fixtures/vectors/keys/user-a-1024.pem";
pub(super) const BRIDGE_KEY: &str = "tests/fixtures/vectors/keys/qm-local-2048.pem";

/// The key for which the bridge encrypts its answers.
pub(super) fn machine_key() -> PrivateKey {
    vectors::key("qm-other-1024")
}

pub(super) fn queue(name: &str) -> QueueField {
    QueueField::naming(&name.parse().unwrap(), Guid::NULL).unwrap()
}

pub(super) fn from_call(id: MessageId, call: &Value, body: Bytes) -> UserMessage {
    let text = |name: &str| call[name].as_str().unwrap();
    let number = |name: &str| call[name].as_u64().unwrap() as u32;
    let chosen = |name: &str| call[name].as_u64().map(|algorithm| algorithm as u32);
    let destination = queue(&text("name").replace(r".\private", r"DIRECT=OS:win01\private"));
    let mut message = UserMessage::new(id, Clock::start().unix_now() as u32, Guid::NULL, destination);
    message.base.set_priority(number("Priority") as u8);
    message.base.time_to_reach_queue = number("TimeToReachQueue");
    message.user.time_to_be_received = number("TimeToBeReceived");
    message.user.admin = call["AdministrationQueue"].as_str().map_or(QueueField::None, queue);
    message.user.response = call["ResponseQueue"].as_str().map_or(QueueField::None, queue);
    if message.user.response == message.user.admin {
        message.user.response = QueueField::SameAsAdmin;
    }
    if call["Recoverable"] == true {
        message.delivery = DeliveryMode::Recoverable;
    }
    if call["UseJournalQueue"] == true {
        message.user.flags |= UserHeader::POSITIVE_SOURCE_JOURNAL;
    }
    if call["UseDeadLetterQueue"] == true {
        message.user.flags |= UserHeader::NEGATIVE_SOURCE_JOURNAL;
    }
    let properties = &mut message.properties;
    properties.ack_request = AckRequest(number("AcknowledgeType") as u8);
    properties.app_specific = number("AppSpecific");
    if !text("CorrelationId").is_empty() {
        properties.correlation_id = text("CorrelationId").parse::<MessageId>().unwrap().to_wire();
    }
    properties.extension = Base64::decode_vec(text("Extension")).unwrap().into();
    properties.label = Some(WideText::from_text(text("Label")));
    properties.set_body(body, number("BodyType"));
    message.security.get_or_insert_default().set_user(&USER.parse().unwrap());

    let key = |file| PrivateKey::from_file(&std::fs::read(file).unwrap()).unwrap();
    if call["UseAuthentication"] == true {
        let certificate = Certificate::from_der(std::fs::read(USER_CERTIFICATE).unwrap().into()).unwrap();
        let hash = chosen("HashAlgorithm").map_or(HashAlgorithm::Sha512, |id| HashAlgorithm::from_calg(id).unwrap());
        let signer = Signer { key: &key(USER_KEY), certificate: &certificate, hash, form: SignatureForm::Property };
        signer.sign(&mut message, SignatureVersion::V1, &mut rand::rng()).unwrap();
    }
    // An empty label is signed, but need not be sent.
    message.properties.label.take_if(|label| label.units() == 0);
    if call["UseEncryption"] == true {
        // MS-MQQB 3.1.7.1.5 chooses AES. The request for RC4 plays a machine that does as it is asked.
        let (provider, cipher) = match chosen("EncryptionAlgorithm").and_then(Cipher::from_calg) {
            Some(Cipher::Rc4) => (Provider::Base, Cipher::Rc4),
            _ => (Provider::Aes, Cipher::Aes256),
        };
        let sealing = BodyEncryptionKey::generate(provider, cipher, key(BRIDGE_KEY).public(), &mut rand::rng());
        sealing.unwrap().seal(&mut message).unwrap();
    }
    message
}

/// Builds an order acknowledgment (MS-MQQB 2.2.4).
pub(super) fn order_ack(id: MessageId, header: &TransactionHeader) -> UserMessage {
    let TransactionHeader { sequence_id, sequence_number, previous_sequence_number, .. } = *header;
    let body = OrderAckBody { sequence_id, sequence_number, previous_sequence_number, reserved: [0; 20] };
    let destination = queue(&format!(r"DIRECT=TCP:127.0.0.1\{}", UserMessage::ORDER_QUEUE_NAME));
    let mut ack = UserMessage::new(id, Clock::start().unix_now() as u32, Guid::NULL, destination);
    ack.base.set_priority(0);
    ack.properties.class = MessageClass::ORDER_ACK;
    ack.properties.label = Some(WideText::from_text(UserMessage::ORDERING_LABEL));
    ack.properties.set_body(body.encode(), 0);
    ack
}

/// Builds an administration acknowledgment (MS-MQQB 3.1.7.15).
pub(super) fn administration_ack(id: MessageId, about: &UserMessage, class: MessageClass) -> UserMessage {
    let mut ack = UserMessage::new(id, Clock::start().unix_now() as u32, Guid::NULL, about.user.admin.clone());
    if about.is_recoverable() {
        ack.delivery = DeliveryMode::Recoverable;
    }
    ack.user.response = queue(&about.destination().unwrap().to_string());
    ack.properties.class = class;
    ack.properties.correlation_id = about.id().to_wire();
    if class.is_negative() && !about.is_encrypted() {
        ack.properties.set_body(about.properties.body.clone(), 0);
    }
    ack
}

pub(super) fn to_answer(message: &UserMessage) -> (Value, Bytes) {
    let properties = &message.properties;
    let security = message.security.as_ref();
    let decrypt = || ClearBody::open(message, &Keyring::new(&machine_key()), &any_cipher(), &mut rand::rng()).unwrap();
    let mut body = ClearBody::of(message).unwrap_or_else(decrypt);
    let authenticity = Authenticity::of(message, &mut body, &ANY_HASH).unwrap();
    let fields = json!({
        "Authenticated": authenticity.proof().is_some(),
        "EncryptionAlgorithm": properties.encryption_algorithm,
        "HashAlgorithm": properties.hash_algorithm,
        "UseEncryption": message.is_encrypted(),
        "AcknowledgeType": properties.ack_request.0,
        "Acknowledgment": properties.class.0,
        "AdministrationQueue": message.admin_queue().map(|queue| queue.to_string()),
        "AppSpecific": properties.app_specific,
        "BodyType": properties.body_type,
        "CorrelationId": MessageId::from_wire(properties.correlation_id).to_string(),
        "Extension": Base64::encode_string(&properties.extension),
        "Id": message.id().to_string(),
        "Label": properties.label.as_ref().map(WideText::to_text),
        "Priority": message.base.priority(),
        "SenderCertificate": security.map(|header| Base64::encode_string(&header.sender_certificate.data)),
        "SenderId": security.map(|header| Base64::encode_string(&header.sender_id.data)),
        "TimeToBeReceived": message.user.time_to_be_received,
    });
    (fields, body.plaintext().clone())
}
