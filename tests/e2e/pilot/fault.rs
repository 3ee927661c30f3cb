//! Faults that can be injected into the individual checks (rows) of the pilot script.

use msmq::wire::{BaseHeader, MessageClass, UserMessage, WideText};

#[derive(Clone, Copy)]
pub(super) enum InjectedFault {
    /// Windows fails the `Send` call with this error.
    Error(&'static str),
    /// The message goes to this queue of the bridge instead.
    Misdirected(&'static str),
    /// The message is modified in transit, after signing and encryption.
    Altered(fn(&mut UserMessage)),
    /// Drops these classes from among the echo and its two acknowledgments.
    Lost(&'static [MessageClass]),
    /// Drops the echo of the row's message with this index, counted from 1.
    Gap(usize),
    FinalAckLost,
    /// Windows sends no administration acknowledgment of this class for an echo.
    Unreported(MessageClass),
    QuotaIgnored,
    /// Each short message takes as long as the bridge waits for the answer to a request.
    Slow,
}

pub(super) const ECHO: MessageClass = MessageClass::NORMAL;
pub(super) const SILENCE: InjectedFault =
    InjectedFault::Lost(&[ECHO, MessageClass::ACK_REACH_QUEUE, MessageClass::ACK_RECEIVE]);

const BODY: InjectedFault = InjectedFault::Altered(|message| {
    let mut body = message.properties.body.to_vec();
    let last = body.pop().unwrap_or_default();
    body.push(!last);
    message.properties.set_body(body.into(), message.properties.body_type);
});
const LABEL: InjectedFault = InjectedFault::Altered(|message| {
    let label = message.properties.label.as_mut().unwrap();
    *label = WideText::from_text(&label.to_text().replace('ä', "Ä"));
});
const EXTENSION: InjectedFault = InjectedFault::Altered(|message| message.properties.extension.truncate(255));
const BODY_TYPE: InjectedFault = InjectedFault::Altered(|message| message.properties.body_type = 0);
const CORRELATION: InjectedFault = InjectedFault::Altered(|message| message.properties.correlation_id[0] ^= 1);
const APPLICATION: InjectedFault = InjectedFault::Altered(|message| message.properties.app_specific = 0);
const PRIORITY: InjectedFault =
    InjectedFault::Altered(|message| message.base.set_priority(message.base.priority().min(6)));
const SLOW_CLOCK: InjectedFault = InjectedFault::Altered(|message| message.user.sent_time -= 86_400);
const NO_LIMIT: InjectedFault =
    InjectedFault::Altered(|message| message.user.time_to_be_received = BaseHeader::INFINITE);
const PROVIDER: InjectedFault = InjectedFault::Altered(|message| message.properties.privacy_level = 2);

/// Each row after "connection", with its fault, the expected end of its detail text, and a word of its probable cause.
pub(super) const FAULTS: [(&str, InjectedFault, &str, &str); 42] = [
    ("answer with the bridge's id", InjectedFault::Misdirected("pilot"), "an id of this machine", "routes"),
    ("express by DIRECT=OS", InjectedFault::Misdirected("other"), "refused: BadDestinationQueue", "routes"),
    ("recoverable by DIRECT=OS", SLOW_CLOCK, "refused: ReachQueueTimeout", "clocks"),
    ("transactional by DIRECT=OS", InjectedFault::Lost(&[ECHO]), "s: echo", "pilot-answers"),
    ("express by DIRECT=TCP", SILENCE, "s: ReachQueue, Receive, echo", "-ReplyTo"),
    (
        "recoverable by DIRECT=TCP",
        InjectedFault::Lost(&[ECHO, MessageClass::ACK_RECEIVE]),
        "s: Receive, echo",
        "unreachable",
    ),
    ("transactional by DIRECT=TCP", InjectedFault::Lost(&[MessageClass::ACK_RECEIVE]), "s: Receive", "withheld"),
    ("20 in one transaction", InjectedFault::Gap(19), "overtook 1 before it", "consumer"),
    ("transactional to Windows", InjectedFault::Gap(2), "overtook 1 before it", "consumer"),
    ("XML formatter", BODY, "changed: body", "changes"),
    ("ActiveX formatter", BODY_TYPE, "changed: body type", "changes"),
    ("binary formatter", BODY, "changed: body", "changes"),
    ("label in all scripts", LABEL, "changed: label", "changes"),
    ("no label", BODY, "changed: body", "changes"),
    ("extension in all scripts", EXTENSION, "changed: extension", "changes"),
    ("body of 0 bytes", BODY, "changed: body", "changes"),
    ("body of 1 KiB", APPLICATION, "changed: application value", "changes"),
    ("body of nearly 4 MiB", BODY, "changed: body", "changes"),
    ("priorities 0 to 7", PRIORITY, "changed: priority", "changes"),
    ("response queue alone", CORRELATION, "changed: correlation id", "changes"),
    ("time limits", NO_LIMIT, "changed: time to be received", "changes"),
    ("journal", InjectedFault::FinalAckLost, "no copy in the journal", "final"),
    ("dead-letter option", InjectedFault::Error("InsufficientResources"), "InsufficientResources", "quota"),
    ("unknown queue", InjectedFault::Misdirected("pilot"), "delivered instead of refused", "routes"),
    ("dead letter", InjectedFault::FinalAckLost, "no dead letter", "final"),
    ("arrival reported", InjectedFault::Unreported(MessageClass::ACK_REACH_QUEUE), "TCP:127.0.0.1", "firewall"),
    ("refusal reported", InjectedFault::Unreported(MessageClass::NACK_Q_EXCEED_QUOTA), "TCP:127.0.0.1", "full queue"),
    ("signed with SHA-512", CORRELATION, "refused: BadSignature", "certificate"),
    (
        "signed with SHA-256",
        InjectedFault::Altered(|message| message.security = None),
        "refused: BadSignature",
        "certificate",
    ),
    ("signed with SHA-1", APPLICATION, "refused: BadSignature", "certificate"),
    ("signed with MD5", BODY, "refused: BadSignature", "certificate"),
    ("signed without a label", BODY, "refused: BadSignature", "certificate"),
    ("encrypted with RC2", PROVIDER, "refused: BadEncryption", "key"),
    ("encrypted with RC4", BODY, "changed: body", "changes"),
    ("signed and encrypted", APPLICATION, "refused: BadSignature", "certificate"),
    ("transparent route", BODY, "changed: body", "changes"),
    ("signed via transparent route", InjectedFault::Misdirected("pilot"), "not authenticated", "changes"),
    ("signed 1.0 to Windows", InjectedFault::Misdirected("pilot"), "not authenticated", "changes"),
    ("signed 2.0 to Windows", InjectedFault::Lost(&[ECHO]), "s: echo", "refused the signature"),
    ("encrypted to Windows", InjectedFault::Misdirected("pilot"), "not encrypted", "changes"),
    ("signed by the account", InjectedFault::Misdirected("pilot-aes"), "not authenticated", "changes"),
    ("bridge with an empty state", InjectedFault::Gap(6), "overtook 1 before it", "consumer"),
];
