//! The text of `route explain`: describes a route's admission rules, failure handling and AMQP mapping.

use connector_api::{GROUP_ID, Headers, MESSAGE_TYPE, Message, NO_PRIORITY, Value};
use msmq::wire::FormatName;

use super::{ExampleOutcome, ExplainedProperty, ExplanationRow, RouteDescription};
use crate::bridge::from_msmq::publishing::reply_attempts::MAX_ATTEMPTS;
use crate::bridge::routes::rejection::{AccessListSource, Rejection};
use crate::bridge::routes::{BodyHandling, RouteEntry};
use crate::config::{
    Accepts, Acknowledge, AmqpTarget, Authenticate, BodyReading, Destination, Expiry, ExtensionPolicy,
    FailureDestination, OnQuota, Placeholder, Privacy, Protection, Reseal, ResealForm, ReturnRoute, Route,
    RoutingKeyTemplate, SecurityMode, Senders, TargetForm, Unroutable,
};
use crate::security::{AccessDenied, BadSignature, Cipher, DecryptError, HashAlgorithm};

pub(super) fn line(what: &str, is: impl Into<String>) -> ExplanationRow {
    ExplanationRow { what: what.to_owned(), is: is.into(), class: None, outcome: None }
}

impl ExplanationRow {
    fn otherwise(mut self, rejection: &Rejection) -> Self {
        let code = rejection.code();
        self.class = Some(code.class.to_string());
        self.outcome = Some(code.reason.to_owned());
        self
    }
}

/// `format_names` are the queue's names besides the direct one.
pub(super) fn route(route: &RouteEntry, format_names: &[FormatName]) -> RouteDescription {
    let config = &route.config;
    RouteDescription {
        name: config.name.clone(),
        queue: route.queue_name.clone(),
        format_names: format_names.iter().map(ToString::to_string).collect(),
        connector: config.to.connector.clone(),
        exchange: config.to.exchange.clone(),
        routing_key: config.to.routing_key.to_string(),
        is_address: config.to.form == TargetForm::Address,
        placeholders: placeholders(&config.to.routing_key),
        mode: mode(config.mode),
    }
}

const fn mode(mode: SecurityMode) -> &'static str {
    match mode {
        SecurityMode::Transparent => "transparent",
        SecurityMode::NonTransparent => "non-transparent",
    }
}

fn placeholders(key: &RoutingKeyTemplate) -> Vec<ExplanationRow> {
    if key.is_reply_to() {
        return vec![line(&key.to_string(), "the reply-to of the request that the message correlates with")];
    }
    let mut lines: Vec<ExplanationRow> = Vec::new();
    // Render the template only to collect its placeholders.
    let _ = key.render(|placeholder| {
        let means = match placeholder {
            Placeholder::Label => "the message's label, up to a NUL",
            Placeholder::Queue => "the queue name, without private$\\",
            Placeholder::Class => "the message's class, as a number",
            Placeholder::AppSpecific => "the application-specific number",
            Placeholder::SenderMachine => "the GUID of the queue manager that originally sent the message",
        };
        let line = line(&format!("{{{}}}", placeholder.name()), means);
        if !lines.contains(&line) {
            lines.push(line);
        }
        String::new()
    });
    lines.extend(key.has_body_class().then(|| line("{body_class}", "the class that to.schema finds in the body")));
    lines
}

/// Describes the admission rules of a route's queue.
pub(super) fn admits(route: &RouteEntry, max_message: u32) -> Vec<ExplanationRow> {
    let from = &route.config.from;
    let name = || route.queue_name.clone();
    let transactional = match from.accepts {
        Accepts::Transactional => line("transactional", "only transactional messages")
            .otherwise(&Rejection::NotTransactionalMessage { name: name() }),
        Accepts::NonTransactional => line("transactional", "only non-transactional messages")
            .otherwise(&Rejection::NotTransactionalQueue { name: name() }),
        Accepts::Both => line("transactional", "transactional and non-transactional messages"),
    };
    let authenticate = match from.authenticate {
        Authenticate::Required if matches!(route.handling, BodyHandling::Transparent) => line(
            "authenticate",
            "only signed messages with a known certificate; the consumer verifies the signature of an encrypted body",
        )
        .otherwise(&Rejection::Unproven { signed: false }),
        Authenticate::Required => line("authenticate", "only signed messages from a verified sender")
            .otherwise(&Rejection::Unproven { signed: false }),
        Authenticate::Optional if matches!(route.handling, BodyHandling::Transparent) => line(
            "authenticate",
            "signed or unsigned; a signature must be valid, but is verified only if the body is not encrypted",
        )
        .otherwise(&Rejection::BadSignature(BadSignature::HashDiffers)),
        Authenticate::Optional => line("authenticate", "signed or unsigned; an invalid signature is always refused")
            .otherwise(&Rejection::BadSignature(BadSignature::HashDiffers)),
    };
    let privacy = match from.privacy {
        Privacy::Required => line("privacy", "only encrypted bodies").otherwise(&Rejection::NotEncrypted),
        Privacy::None => line("privacy", "only unencrypted bodies").otherwise(&Rejection::NotPrivate),
        Privacy::Optional => line("privacy", "encrypted or not"),
    };
    let mut lines = vec![transactional, authenticate, privacy, senders(route)];
    let weak = BadSignature::WeakHash { found: HashAlgorithm::Md5, least: route.signatures.min_hash };
    lines.push(
        line("min_hash", format!("signatures of {} or better", route.signatures.min_hash))
            .otherwise(&Rejection::BadSignature(weak)),
    );
    if let BodyHandling::NonTransparent { ciphers, .. } = &route.handling {
        let names: Vec<_> = ciphers.ciphers.iter().map(|cipher| cipher.name()).collect();
        let is = format!("{}, with RSA keys of {} bits or more", names.join(", "), ciphers.min_key_bits);
        lines.push(line("ciphers", is).otherwise(&Rejection::Unopened(DecryptError::Cipher(Cipher::Rc4))));
    }
    lines.extend(trust(route));
    lines.push(
        line("size", format!("packets of up to {max_message} bytes"))
            .otherwise(&Rejection::TooLarge { size: 0, limit: max_message }),
    );
    lines.push(if from.expiry == Expiry::Ignored {
        line("expiry", "expired messages are accepted (from.ignore_expiry)")
    } else {
        line("expiry", "only unexpired messages, allowing for queue_manager.clock_skew").otherwise(
            &Rejection::Expired {
                age: std::time::Duration::ZERO,
                limit: std::time::Duration::ZERO,
                aim: crate::bridge::routes::rejection::TimeLimitKind::ReachQueue,
            },
        )
    });
    lines.push(line("acknowledge", format!("the sender may discard its copy {}", from.acknowledge.when())));
    let quota = format!("{} bytes in the queue", from.quota);
    lines.push(match from.on_quota {
        _ if from.acknowledge == Acknowledge::Confirmed => line("quota", "none: senders keep unconfirmed messages"),
        OnQuota::Hold => {
            line("quota", format!("{quota}; above that, sessions are closed and senders keep their messages"))
        }
        OnQuota::Refuse => line("quota", quota).otherwise(&Rejection::QueueFull(String::new())),
    });
    lines
}

pub(super) fn trust(route: &RouteEntry) -> Option<ExplanationRow> {
    route.trust.is_some().then(|| line("trust", "external certificates only from the authorities in from.trust"))
}

pub(super) fn senders(route: &RouteEntry) -> ExplanationRow {
    let listed = match &route.config.from.senders {
        Senders::Everyone => "everyone".to_owned(),
        Senders::Listed(senders) => senders.join(", "),
    };
    let mut is = listed;
    let access = route.access.now();
    if access.iter().any(|(list, _)| *list == AccessListSource::Directory) {
        is.push_str("; further restricted by the access list of the [[queue]] in the directory");
    }
    if route.object.is_some() {
        is.push_str("; further restricted by the security descriptor of the queue object in Active Directory");
    }
    let line = line("senders", is);
    match access.first() {
        Some((list, _)) => {
            let denied = AccessDenied::NotAllowed;
            line.otherwise(&Rejection::AccessDenied { list: *list, denied })
        }
        None => line,
    }
}

/// Describes how response queues map to `reply-to`.
pub(super) fn replies(routes: &[ReturnRoute]) -> Vec<ExplanationRow> {
    let reply = |route: &ReturnRoute| {
        let what = match &route.to.queue {
            Destination::Fixed(name) => name.to_string(),
            Destination::ReplyTo => "any other response queue".to_owned(),
        };
        line(&what, format!("reply-to is {}, by the route {}", route.from.queue, route.name))
    };
    let (anywhere, fixed): (Vec<_>, Vec<_>) = routes.iter().partition(|route| route.to.queue == Destination::ReplyTo);
    let mut replies: Vec<ExplanationRow> = fixed.into_iter().chain(anywhere.into_iter().take(1)).map(reply).collect();
    if replies.is_empty() {
        replies.push(line("any response queue", "no reply-to: no route leads from a broker to an MSMQ queue"));
    }
    replies
}

/// Describes what happens to a message that cannot be forwarded, for each kind of failure.
pub(super) fn failures(entry: &RouteEntry) -> Vec<ExplanationRow> {
    let route = &entry.config;
    // Acknowledgments of a pulled message are the job of Windows.
    let notice = if entry.is_pulling() { "is not notified" } else { "is notified if it requested that" };
    let place = |aside: &FailureDestination| match aside {
        FailureDestination::DeadLetter => {
            format!("it is moved to system$;deadletter or deadxact, its sender {notice}, and the next message proceeds")
        }
        FailureDestination::SubQueue(name) => {
            format!(
                "it is moved to {};{name}, its sender is not notified, and the next message proceeds",
                entry.queue_name
            )
        }
        FailureDestination::Exchange(name) => format!(
            "its packet is published to exchange \"{name}\" with routing key \"{}\", its sender {notice}, \
             and the next message proceeds",
            route.name
        ),
    };
    let unroutable = match &route.unroutable {
        Unroutable::Drop => "it is dropped and counted, and the next message proceeds".to_owned(),
        Unroutable::RetryUntilOthersPass => {
            format!("the route retries; once the broker takes other routing keys, {}", place(&route.refused))
        }
        Unroutable::Retry => "the route retries; later messages wait behind it".to_owned(),
        Unroutable::SetAside(aside) => place(aside),
    };
    let is_for_replies = route.to.routing_key.is_reply_to();
    let mut rows = vec![
        line("the broker has no queue for it (on_failure.unroutable)", unroutable),
        line(
            "it cannot be translated to AMQP, or the broker refuses this message (on_failure.refused)",
            place(&route.refused),
        ),
        if is_for_replies {
            line(
                "the requester's queue is full, or a permission is missing (on_failure.refused)",
                format!("later replies wait during {MAX_ATTEMPTS} attempts; then {}", place(&route.refused)),
            )
        } else {
            line(
                "the broker queue is full, or the exchange or a permission is missing",
                "the route retries; later messages wait behind it",
            )
        },
        line(
            "the broker can't be reached",
            match route.from.acknowledge {
                _ if entry.is_pulling() => "the route pulls nothing, and the backlog stays on Windows",
                Acknowledge::Stored | Acknowledge::Safe => "it waits on disk, in order, without a time limit",
                Acknowledge::Confirmed => "it is not acknowledged, and its sender keeps it",
            },
        ),
        line("its extension is longer than to.extension_limit", long_extension(route, place)),
        line("its time limit ends in the broker", expiry_in_broker(entry)),
    ];
    let decrypts = route.mode == SecurityMode::NonTransparent && route.from.privacy != Privacy::None;
    if let Some(broker) = entry.config.to.exposed_broker.as_ref().filter(|_| decrypts && route.reseal.is_none()) {
        rows.push(line("it was sent encrypted", format!("it fails, because {broker}")));
    }
    let keeps_plaintext = route.reseal.is_some() || entry.is_pulling() && entry.config.to.exposed_broker.is_some();
    if keeps_plaintext && route.refusal_exchanges().next().is_some() {
        let failed = FailureDestination::SubQueue(FailureDestination::FAILED.to_owned());
        rows.push(line("its packet would show a confidential body in an exchange", place(&failed)));
    }
    if is_for_replies {
        let what = "it correlates with no remembered request that has a reply-to (on_failure.refused)";
        rows.insert(0, line(what, place(&route.refused)));
    }
    rows
}

fn long_extension(route: &Route, place: impl Fn(&FailureDestination) -> String) -> String {
    let limit = route.to.extension_limit;
    match route.to.extension_policy {
        ExtensionPolicy::Refuse if route.to.unpack.is_some() => {
            format!("over {limit} bytes, unless all its headers are unpacked: {}", place(&route.refused))
        }
        ExtensionPolicy::Refuse => format!("over {limit} bytes: {}", place(&route.refused)),
        ExtensionPolicy::Omit => {
            format!("over {limit} bytes it is forwarded without the extension, with the header msmq-extension-omitted")
        }
        ExtensionPolicy::DeadLetter => format!("over {limit} bytes: {}", place(route.dead_letters())),
    }
}

fn expiry_in_broker(route: &RouteEntry) -> &'static str {
    match route.config.from.expiry {
        Expiry::Ignored => "it stays, because it is published without its limit (from.ignore_expiry)",
        Expiry::Enforced => "the broker discards or dead-letters it",
        Expiry::Guarded if route.config.declare => {
            "a queue that the route has created dead-letters it; in any other it stays, with the header \
             msmq-deadline, if its sender asks for dead letters or a receipt"
        }
        Expiry::Guarded => {
            "it stays, with the header msmq-deadline, if its sender asks for dead letters or a receipt; otherwise \
             the broker discards or dead-letters it"
        }
    }
}

/// Describes route settings whose effect the example message does not show.
pub(super) fn notes(route: &Route, reading: &BodyReading) -> Vec<String> {
    let mut notes = Vec::new();
    if let Some(body) = route.to.body.conversion {
        notes.push(reading.describe(body));
    }
    if route.to.routing_key.is_reply_to() {
        notes.push("the example is a reply to a request that the bridge remembers".to_owned());
    }
    if let Some(unpack) = route.to.unpack {
        notes.push(format!(
            "framework headers in the extension become AMQP headers (to.unpack = \"{}\")",
            unpack.word()
        ));
    }
    if let Some(Reseal { machine, form }) = &route.reseal {
        notes.push(match form {
            ResealForm::Msmq => format!(
                "bodies are re-encrypted for {machine} in MSMQ's format, and carry the headers of a transparent \
                 route"
            ),
            ResealForm::Jwe => {
                format!("bodies are re-encrypted for {machine} as JWE, with the content type application/jose")
            }
        });
    }
    if route.mode == SecurityMode::Transparent {
        notes.push(
            "encrypted bodies and signatures pass through unchanged, with the headers msmq-encrypted, \
             msmq-dest-symm-key, msmq-encryption-alg, msmq-signature and msmq-sender-cert"
                .to_owned(),
        );
    }
    notes
}

/// Describes how a route to MSMQ signs and encrypts its messages.
pub(super) fn protection(protection: Protection) -> String {
    match protection {
        Protection::Transparent => {
            "passed through unchanged, with the signature and the cipher taken from its headers".to_owned()
        }
        Protection::Own { sign, encrypt } => {
            let sign = if sign.is_some() { "signed by this bridge" } else { "not signed" };
            match encrypt {
                Some(cipher) => format!("{sign}, encrypted with {}", cipher.name()),
                None => format!("{sign}, not encrypted"),
            }
        }
    }
}

/// Lists the AMQP properties and headers of a published message, each with the source of its value.
pub(super) fn published(message: &Message, to: &AmqpTarget) -> ExampleOutcome {
    let form = to.form;
    let mut properties = Vec::new();
    let mut property = |name: &str, value: Option<String>, from: &str| {
        let value = value.map(|value| ExplainedProperty { name: name.to_owned(), value, from: from.to_owned() });
        properties.extend(value);
    };
    property("message-id", Some(message.message_id.clone()), "the message's identifier");
    let correlation = if to.routing_key.is_reply_to() {
        "the request's correlation-id, else its message-id"
    } else {
        "the message's correlation id, else a request's own id; see to.correlation_id"
    };
    property("correlation-id", message.correlation_id.clone(), correlation);
    let reply_to = "from.queue of the route whose to.queue is the response queue, else {reply_to}";
    property("reply-to", message.reply_to.clone(), reply_to);
    let (timestamp, expiration) = match form {
        TargetForm::RoutingKey => ("timestamp", "expiration"),
        TargetForm::Address => ("creation-time", "ttl"),
    };
    property(timestamp, message.timestamp.map(|time| time.to_string()), "the sent time, by the sender's clock");
    let priority = message.headers.get(NO_PRIORITY).is_none().then(|| message.priority.to_string());
    let is_mapped = message.headers.get("msmq-priority").is_some();
    property("priority", priority, if is_mapped { "to.priority" } else { "the message's priority" });
    property("type", message.headers.get(MESSAGE_TYPE).map(shown), "to.type, else the class of each body by to.schema");
    match form {
        TargetForm::Address => {
            property("durable", Some(message.durable.to_string()), "false for express messages");
            property("subject", message.headers.get("msmq-label").map(shown), "the label");
            property("group-id", message.headers.get(GROUP_ID).map(shown), "to.group_id");
        }
        TargetForm::RoutingKey => {
            let durable = if message.durable { "2" } else { "1" };
            property(
                "delivery-mode",
                Some(durable.to_owned()),
                "2 for recoverable and transactional messages, 1 for express ones",
            );
        }
    }
    property(expiration, message.expiration.map(|time| time.to_string()), "the remaining time to be received");
    property("content-type", Some(message.content_type.clone()), "to.content_type, else by the body type or to.body");
    property("content-encoding", message.content_encoding.clone(), "the charset of a text");
    let mut headers = Vec::new();
    for (name, value) in
        message.headers.iter().filter(|(name, _)| ![GROUP_ID, MESSAGE_TYPE, NO_PRIORITY].contains(name))
    {
        let header =
            |shown_as, value| ExplainedProperty { name: shown_as, value: shown(value), from: origin(name).to_owned() };
        match (form, value) {
            (TargetForm::Address, Value::Table(table)) => {
                headers.extend(table.iter().map(|(key, value)| header(format!("{name}-{key}"), value)));
            }
            _ => headers.push(header(name.to_owned(), value)),
        }
    }
    ExampleOutcome::Published {
        exchange: message.address.exchange.clone(),
        routing_key: message.address.routing_key.clone(),
        properties,
        headers,
    }
}

/// Describes the source of a header's value.
fn origin(header: &str) -> &'static str {
    match header {
        "msmq-body-type" => "the type of the body",
        "msmq-body-crc" => "the checksum of the body",
        "msmq-body-form" => "the body format before to.body; here the usual one for the body type",
        "msmq-body-original" => "the encoding of the text before to.body",
        "msmq-body-unread" => "why to.body can't convert such a body",
        "msmq-label" => "the label",
        "msmq-app-specific" => "the application-specific number",
        "msmq-class" => "the class",
        "msmq-correlation-id" => "the correlation id that the message had in MSMQ",
        "msmq-message-id" => "the id that the message had in MSMQ",
        "msmq-destination" => "the destination queue, as the sender names it",
        "msmq-response-queue" => "the response queue, as the sender names it",
        "msmq-response-address" => "the reply-to that belongs to the response queue",
        "msmq-priority" => "the priority before to.priority",
        "msmq-admin-queue" => "the administration queue, as the sender names it",
        "msmq-source-machine" => "the queue manager that originally sent the message",
        "msmq-sender-id" => "the sender that the message claims",
        "msmq-authenticated" => "whether the bridge verified the signature and the certificate's owner",
        "msmq-certificate-verified" => "the signature was verified with a certificate that has no known owner",
        "msmq-certificate-checked" => "the certificate is known, and the consumer must verify the signature",
        "msmq-signature" => "the signature",
        "msmq-hash-alg" => "the hash algorithm of the signature",
        "msmq-sender-cert" => "the certificate of the signer",
        "msmq-signed-headers" => "the fields that the signature covers",
        "msmq-signature-version" => "the version of the signature that was verified",
        "msmq-transaction" => "the sender's transaction",
        "msmq-deadline" => "when the time to be received ends",
        "msmq-redelivered" => "whether it may have been published before",
        "msmq-extension" | "msmq-extension-omitted" => "the extension",
        "msmq-encrypted" => "whether the body is encrypted",
        "msmq-dest-symm-key" => "the symmetric key, encrypted for the consumer",
        "msmq-encryption-alg" => "the cipher",
        "msmq-privacy-level" => "the strength of the encryption",
        "msmq-pulled-from" => "the machine and queue that the route pulls from",
        "msmq-arrived" => "when the message reached that queue",
        "msmq-was-encrypted" => "whether the body was sent encrypted, and has been decrypted",
        "msmq-windows-authenticated" => "whether Windows has accepted the signature",
        name if name.starts_with("msmq-") => "the message",
        _ => "to.headers, or the headers of a framework",
    }
}

fn shown(value: &Value) -> String {
    match value {
        Value::Text(text) => text.clone(),
        Value::Table(table) => table_shown(table),
        other => format!("{other:?}"),
    }
}

fn table_shown(table: &Headers) -> String {
    let fields: Vec<_> = table.iter().map(|(name, value)| format!("{name} = {}", shown(value))).collect();
    format!("{{ {} }}", fields.join(", "))
}
