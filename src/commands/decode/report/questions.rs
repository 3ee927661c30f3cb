//! The open points of `docs/development/spec-notes.md`, each with a function that answers it for a packet.

use msmq::wire::{
    FinalAckBody, OrderAckBody, Packet, QueueField, SecurityHeader, SenderId, SessionHeader, UserKind, UserMessage,
};

use crate::commands::decode::inspection::{ANY_SIGNATURE, DecodeOptions};
use crate::security::{
    Authenticity, BadSignature, ClearBody, FormatNameLists, KeyForm, SignatureLayout, SignatureVersion,
    VerifiedSignature,
};

/// How a question is answered. The answer is `None` for a packet to which the question does not apply.
pub(super) enum AnswerRule {
    Packet(fn(&Packet) -> Option<String>),
    Message(fn(&UserMessage) -> Option<String>),
    Security(fn(&UserMessage, &SecurityHeader) -> Option<String>),
    /// Applies only to a signature that verifies.
    Signature(fn(&UserMessage, &VerifiedSignature) -> Option<String>),
    Verified,
    Opened,
}

/// Points that the report can't answer: behaviour over time or on receipt, and the alignment of lists and SOAP
/// sections.
pub(super) const NOT_EXAMINED: [&str; 11] =
    ["A-15", "A-16", "A-17", "A-18", "A-19", "A-24", "A-25", "A-26", "A-27", "A-34", "A-36"];

pub(super) const QUESTIONS: &[(&str, &str, AnswerRule)] = &[
    ("A-10", "Does PacketSize of a SessionAck count its SessionHeader?", AnswerRule::Packet(session_ack_size)),
    ("A-10, A-55", "Does PacketSize of a message count its SessionHeader?", AnswerRule::Message(message_size)),
    ("A-11", "Do bytes follow the last header?", AnswerRule::Message(|it| Some(yes_no(!it.trailer.is_empty())))),
    ("A-12, A-37", "How are order and final acknowledgments delivered?", AnswerRule::Message(ack_delivery)),
    ("A-13", "Which window is announced?", AnswerRule::Packet(window)),
    ("A-14, A-48", "How are recoverable messages acknowledged?", AnswerRule::Packet(recoverable_ack)),
    (
        "A-29",
        "Is AllocationBodySize larger than the body?",
        AnswerRule::Message(|it| Some(yes_no(has_spare_capacity(it)))),
    ),
    ("A-33", "Is QueueManagerAddress zero?", AnswerRule::Message(|it| Some(address(it)))),
    ("A-39", "Does LabelLength count characters and the NUL?", AnswerRule::Message(label_length)),
    ("A-43", "Which body types occur?", AnswerRule::Message(|it| Some(format!("0x{:X}", it.properties.body_type)))),
    ("A-44", "Which kinds of ResponseQueue occur?", AnswerRule::Message(response_kind)),
    ("A-45", "How is EstablishConnection filled?", AnswerRule::Packet(establish)),
    // Other packets are listed as unreadable.
    ("A-46", "Is the packet signature 4C 49 4F 52?", AnswerRule::Packet(|_| Some(yes_no(true)))),
    ("A-47", "Do requests for acknowledgments name an administration queue?", AnswerRule::Message(admin_queue)),
    ("A-28, A-35", "Which previous number do order and final acknowledgments name?", AnswerRule::Message(previous)),
    ("A-49", "Are unused bits of TransactionHeader set?", AnswerRule::Message(unused_bits)),
    ("A-01, A-30, A-31", "Do signatures verify with their certificates?", AnswerRule::Verified),
    ("A-01", "Which form has the signature?", AnswerRule::Signature(|_, proof| Some(signature_form(proof.reading())))),
    ("A-01", "Is the ciphertext signed instead of the plaintext?", AnswerRule::Signature(signed_body)),
    ("A-02, A-52", "How are queues written in the hash?", AnswerRule::Signature(hashed_queues)),
    ("A-03", "Is the label hashed with its NUL?", AnswerRule::Signature(hashed_label)),
    ("A-03", "Is an absent connector hashed as zeros?", AnswerRule::Signature(hashed_connector)),
    ("A-03", "Is the administration queue hashed again as response queue?", AnswerRule::Signature(hashed_response)),
    ("A-04", "Which lists does a 3.0 signature cover?", AnswerRule::Signature(hashed_lists)),
    ("A-05", "How long is the encrypted key with its header?", AnswerRule::Security(key_length)),
    ("A-06, A-07, A-08, A-09", "How are encrypted bodies decrypted?", AnswerRule::Opened),
    ("A-20", "Is SecurityHeader.Flags.AI set?", AnswerRule::Security(|_, header| Some(yes_no(has_data_flag(header))))),
    ("A-21", "Is the provider named?", AnswerRule::Security(provider)),
    ("A-22, A-53", "Where are signatures?", AnswerRule::Security(signature_places)),
    ("A-23, A-50", "Which algorithms and privacy levels are named?", AnswerRule::Message(|it| Some(algorithms(it)))),
    ("A-32", "Are messages to direct names signed or encrypted?", AnswerRule::Message(direct_protection)),
    ("A-51", "Who signs?", AnswerRule::Security(signer)),
    ("A-54", "Does a certificate come with a signature?", AnswerRule::Security(certificate)),
];

/// Returns one packet's answers, each with the index of its question.
pub(super) fn answers(packet: &Packet, options: &DecodeOptions) -> Vec<(usize, String)> {
    let message = if let Packet::User(message) = packet { Some(message.as_ref()) } else { None };
    let mut body = message.and_then(|message| options.open(message)).and_then(Result::ok);
    let signature = message.zip(body.as_mut()).map(|(message, body)| Authenticity::of(message, body, &ANY_SIGNATURE));
    let closed =
        if options.keys.is_some() { "unknown: the key does not decrypt the body" } else { "unknown without --key" };
    let answer = |ask: &AnswerRule| match ask {
        AnswerRule::Packet(ask) => ask(packet),
        AnswerRule::Message(ask) => ask(message?),
        AnswerRule::Security(ask) => ask(message?, message?.security.as_ref()?),
        AnswerRule::Signature(ask) => ask(message?, signature.as_ref()?.as_ref().ok()?.proof()?),
        AnswerRule::Verified if message?.is_signed() => signature.as_ref().map_or(Some(closed.to_owned()), verified),
        AnswerRule::Opened if message?.is_encrypted() => {
            Some(body.as_ref().and_then(opened).unwrap_or_else(|| closed.to_owned()))
        }
        AnswerRule::Verified | AnswerRule::Opened => None,
    };
    QUESTIONS.iter().enumerate().filter_map(|(place, (.., ask))| Some((place, answer(ask)?))).collect()
}

fn yes_no(is_so: bool) -> String {
    if is_so { "yes" } else { "no" }.to_owned()
}

fn session_header(packet: &Packet) -> Option<SessionHeader> {
    match packet {
        Packet::SessionAck(ack) => Some(ack.header),
        Packet::User(message) => Some(message.session?.header),
        Packet::Establish(_) | Packet::Parameters(_) => None,
    }
}

fn session_ack_size(packet: &Packet) -> Option<String> {
    let Packet::SessionAck(ack) = packet else { return None };
    Some(yes_no(ack.counted_in_packet_size))
}

fn message_size(message: &UserMessage) -> Option<String> {
    Some(yes_no(message.session?.counted_in_packet_size))
}

fn ack_delivery(message: &UserMessage) -> Option<String> {
    let delivery = if message.is_recoverable() { "recoverable" } else { "express" };
    (message.kind() != UserKind::Message).then(|| format!("{:?} {delivery}", message.kind()))
}

fn window(packet: &Packet) -> Option<String> {
    Some(match packet {
        Packet::Parameters(parameters) => format!("{} in the handshake", parameters.window_size),
        _ => format!("{} in a SessionHeader", session_header(packet)?.window_size),
    })
}

fn recoverable_ack(packet: &Packet) -> Option<String> {
    let header = session_header(packet)?;
    let reading = match (header.recoverable_ack_sequence_number, header.recoverable_ack_bits) {
        (0, 0) => return None,
        (0, _) => "number 0 with bits",
        (_, 0) => "a number without bits",
        (_, bits) if bits & 1 == 0 => "a number with bits, but not bit 0",
        _ => "a number with bit 0",
    };
    Some(reading.to_owned())
}

fn has_spare_capacity(message: &UserMessage) -> bool {
    message.properties.allocation_body_size as usize > message.properties.body.len()
}

const fn is_direct(message: &UserMessage) -> bool {
    matches!(message.user.destination, QueueField::Direct(_))
}

fn address(message: &UserMessage) -> String {
    let name = if is_direct(message) { "a direct name" } else { "another name" };
    format!("{} for {name}", yes_no(message.user.queue_manager_address.is_null()))
}

/// A packet that counts its label differently can't be decoded, so the answer is always yes.
fn label_length(message: &UserMessage) -> Option<String> {
    message.properties.label.is_some().then(|| yes_no(true))
}

fn response_kind(message: &UserMessage) -> Option<String> {
    (message.user.response != QueueField::None).then(|| format!("kind {}", message.user.response.type_code()))
}

fn establish(packet: &Packet) -> Option<String> {
    let Packet::Establish(establish) = packet else { return None };
    let padding = if establish.padding.iter().all(|byte| *byte == 0x5A) { "0x5A" } else { "other bytes" };
    Some(format!("ServerGuid {}, padded with {padding}", if establish.server.is_null() { "zero" } else { "set" }))
}

fn admin_queue(message: &UserMessage) -> Option<String> {
    (message.properties.ack_request.0 & 0xF != 0).then(|| yes_no(message.user.admin != QueueField::None))
}

fn previous(message: &UserMessage) -> Option<String> {
    let body = &message.properties.body;
    let numbers = match message.kind() {
        UserKind::OrderAck => OrderAckBody::decode(body).map(|it| (it.sequence_number, it.previous_sequence_number)),
        UserKind::FinalAck => FinalAckBody::decode(body).map(|it| (it.sequence_number, it.previous_sequence_number)),
        UserKind::Message => return None,
    };
    let reading = match numbers.ok()? {
        (0, _) => "is for number 0",
        // All interpretations agree on the first message.
        (1, 0) => return None,
        (_, 0) => "names 0",
        (number, previous) if previous == number - 1 => "names its number less one",
        _ => "names another number",
    };
    Some(format!("{:?} {reading}", message.kind()))
}

fn unused_bits(message: &UserMessage) -> Option<String> {
    Some(yes_no(message.transaction()?.flags >> 24 != 0))
}

fn verified(signature: &Result<Authenticity, BadSignature>) -> Option<String> {
    match signature {
        Ok(authenticity) => authenticity.proof().map(|it| format!("yes: version {}, {}", it.version(), it.hash())),
        Err(why) => Some(format!("no: {why}")),
    }
}

fn signature_form(reading: SignatureLayout) -> String {
    let order = if reading.big_endian { "big" } else { "little" };
    format!("{order}-endian, {} DigestInfo", if reading.digest_info { "with" } else { "without" })
}

fn signed_body(message: &UserMessage, proof: &VerifiedSignature) -> Option<String> {
    message.is_encrypted().then(|| yes_no(proof.reading().ciphertext))
}

fn hashed_queues(message: &UserMessage, proof: &VerifiedSignature) -> Option<String> {
    let has_queue = proof.version() == SignatureVersion::V2
        || message.user.admin != QueueField::None
        || message.user.response != QueueField::None;
    has_queue.then(|| proof.reading().to_string())
}

fn hashed_label(message: &UserMessage, proof: &VerifiedSignature) -> Option<String> {
    message.properties.label.is_some().then(|| yes_no(proof.reading().label_with_nul))
}

fn hashed_connector(message: &UserMessage, proof: &VerifiedSignature) -> Option<String> {
    let is_shown = proof.version() != SignatureVersion::V1 && message.user.connector_type.is_none();
    is_shown.then(|| yes_no(proof.reading().absent_connector_as_zeros))
}

fn hashed_response(message: &UserMessage, proof: &VerifiedSignature) -> Option<String> {
    (message.user.response == QueueField::SameAsAdmin).then(|| yes_no(proof.reading().same_as_admin_repeated))
}

fn hashed_lists(_: &UserMessage, proof: &VerifiedSignature) -> Option<String> {
    let lists = match proof.reading().lists {
        FormatNameLists::Destination => "the destinations",
        FormatNameLists::DestinationWithPadding => "the destinations with padding",
        FormatNameLists::All => "all three",
        FormatNameLists::AllWithPadding => "all three with padding",
    };
    (proof.version() == SignatureVersion::V3).then(|| lists.to_owned())
}

fn key_length(message: &UserMessage, header: &SecurityHeader) -> Option<String> {
    message.is_encrypted().then(|| format!("{} bytes", header.encryption_key.data.len()))
}

fn opened(body: &ClearBody) -> Option<String> {
    let sealed = body.sealed_with()?;
    let form = match sealed.form {
        _ if body.is_ambiguous() => "in an unknown form",
        KeyForm::AsTransported => "as transported",
        KeyForm::ZeroSalt => "with zero salt",
        KeyForm::Effective40 => "with 40 effective bits",
    };
    Some(format!("{}, {} provider, RSA of {} bits, key {form}", sealed.cipher, sealed.provider, sealed.key_bits))
}

const fn has_data_flag(header: &SecurityHeader) -> bool {
    header.flags & SecurityHeader::DATA_PRESENT != 0
}

fn protection(message: &UserMessage) -> Option<&'static str> {
    match (message.is_signed(), message.is_encrypted()) {
        (true, true) => Some("signed and encrypted"),
        (true, false) => Some("signed"),
        (false, true) => Some("encrypted"),
        (false, false) => None,
    }
}

fn provider(message: &UserMessage, header: &SecurityHeader) -> Option<String> {
    Some(format!("{} when {}", yes_no(!header.provider_info.data.is_empty()), protection(message)?))
}

fn signature_places(message: &UserMessage, header: &SecurityHeader) -> Option<String> {
    let in_lists = message.multi_queue.as_ref().map_or(0, |lists| lists.signature.value.len());
    let in_header = header.signature.data.len();
    message.is_signed().then(|| format!("{in_header} bytes in the security header, {in_lists} in the lists' header"))
}

fn algorithms(message: &UserMessage) -> String {
    let properties = &message.properties;
    let (hash, cipher, level) = (properties.hash_algorithm, properties.encryption_algorithm, properties.privacy_level);
    format!("hash 0x{hash:X}, cipher 0x{cipher:X}, level {level} when {}", protection(message).unwrap_or("plain"))
}

fn direct_protection(message: &UserMessage) -> Option<String> {
    protection(message).filter(|_| is_direct(message)).map(str::to_owned)
}

fn signer(message: &UserMessage, header: &SecurityHeader) -> Option<String> {
    let signer = match header.sender().ok()? {
        SenderId::None => "an unnamed sender",
        SenderId::Sid(_) => "a user",
        SenderId::QueueManager(_) => "a queue manager",
    };
    message.is_signed().then(|| signer.to_owned())
}

fn certificate(message: &UserMessage, header: &SecurityHeader) -> Option<String> {
    (!header.sender_certificate.data.is_empty()).then(|| yes_no(message.is_signed()))
}
