//! What a configuration means for a message, in words, and what each refusal would be.

use connector_api::{GROUP_ID, Headers, Message, Value};

use super::{Line, Origin, Outcome};
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::rejection::{Rejection, SendersList};
use crate::config::{
    Accepts, Acknowledge, Aside, Authenticate, Destination, ExtensionPolicy, OnQuota, Placeholder, Privacy, Protection,
    Reseal, ResealForm, ReturnRoute, Route, RoutingKeyTemplate, SecurityMode, Senders, Unroutable,
};
use crate::security::{AccessDenied, BadSignature, Cipher, HashAlgorithm, Unopened};

fn line(what: &str, is: impl Into<String>) -> Line {
    Line { what: what.to_owned(), is: is.into(), class: None, outcome: None }
}

impl Line {
    fn otherwise(mut self, rejection: &Rejection) -> Self {
        let terms = rejection.terms();
        self.class = Some(terms.class.to_string());
        self.outcome = Some(terms.reason.to_owned());
        self
    }
}

pub(super) const fn mode(mode: SecurityMode) -> &'static str {
    match mode {
        SecurityMode::Transparent => "transparent",
        SecurityMode::NonTransparent => "non-transparent",
    }
}

pub(super) fn placeholders(key: &RoutingKeyTemplate) -> Vec<Line> {
    let mut lines: Vec<Line> = Vec::new();
    // Rendering says which there are.
    let _ = key.render(|placeholder| {
        let means = match placeholder {
            Placeholder::Label => "the message's label, up to a NUL",
            Placeholder::Queue => "the queue's own name, without private$\\",
            Placeholder::Class => "the message's class, as a number",
            Placeholder::AppSpecific => "the application's number",
            Placeholder::SenderMachine => "the GUID of the queue manager that sent the message first",
        };
        let line = line(&format!("{{{}}}", placeholder.name()), means);
        if !lines.contains(&line) {
            lines.push(line);
        }
        String::new()
    });
    lines
}

/// What a queue takes.
pub(super) fn admits(route: &RouteEntry, max_message: u32) -> Vec<Line> {
    let from = &route.config.from;
    let name = || route.queue_name.clone();
    let transactional = match from.accepts {
        Accepts::Transactional => line("transactional", "only messages of a transaction")
            .otherwise(&Rejection::NotTransactionalMessage { name: name() }),
        Accepts::NonTransactional => line("transactional", "only messages outside a transaction")
            .otherwise(&Rejection::NotTransactionalQueue { name: name() }),
        Accepts::Both => line("transactional", "messages of a transaction and others"),
    };
    let authenticate = match from.authenticate {
        Authenticate::Required => line("authenticate", "only signed messages whose sender is proven")
            .otherwise(&Rejection::Unproven { signed: false }),
        Authenticate::Optional => line("authenticate", "signed or not; a wrong signature is refused all the same")
            .otherwise(&Rejection::BadSignature(BadSignature::HashDiffers)),
    };
    let privacy = match from.privacy {
        Privacy::Required => line("privacy", "only encrypted bodies").otherwise(&Rejection::NotEncrypted),
        Privacy::None => line("privacy", "only clear bodies").otherwise(&Rejection::NotPrivate),
        Privacy::Optional => line("privacy", "encrypted or not"),
    };
    let mut lines = vec![transactional, authenticate, privacy, senders(route)];
    if route.config.mode == SecurityMode::NonTransparent {
        let weak = BadSignature::WeakHash { found: HashAlgorithm::Md5, least: route.signatures.min_hash };
        lines.push(
            line("min_hash", format!("signatures of {} or better", route.signatures.min_hash))
                .otherwise(&Rejection::BadSignature(weak)),
        );
        if let crate::bridge::Handling::NonTransparent { ciphers, .. } = &route.handling {
            let names: Vec<_> = ciphers.ciphers.iter().map(|cipher| cipher.name()).collect();
            let is = format!("{}, under RSA keys of {} bits or more", names.join(", "), ciphers.min_key_bits);
            lines.push(line("ciphers", is).otherwise(&Rejection::Unopened(Unopened::Cipher(Cipher::Rc4))));
        }
    }
    if !from.trust.is_empty() {
        lines.push(line("trust", "external certificates only of the authorities in from.trust"));
    }
    lines.push(
        line("size", format!("packets of up to {max_message} bytes"))
            .otherwise(&Rejection::TooLarge { size: 0, limit: max_message }),
    );
    lines.push(if from.ignore_expiry {
        line("expiry", "expired messages, too (from.ignore_expiry)")
    } else {
        line("expiry", "messages in time, with queue_manager.clock_skew forgiven").otherwise(&Rejection::Expired {
            age: std::time::Duration::ZERO,
            limit: std::time::Duration::ZERO,
            aim: crate::bridge::routes::rejection::Aim::ReachQueue,
        })
    });
    lines.push(line("acknowledge", format!("a sender may forget its message {}", from.acknowledge.when())));
    let quota = format!("{} bytes in the queue", from.quota);
    lines.push(match from.on_quota {
        _ if from.acknowledge == Acknowledge::Confirmed => line("quota", "none: senders keep what is not confirmed"),
        OnQuota::Hold => {
            line("quota", format!("{quota}; beyond it sessions are closed, and senders keep what they have"))
        }
        OnQuota::Refuse => line("quota", quota).otherwise(&Rejection::QueueFull(String::new())),
    });
    lines
}

fn senders(route: &RouteEntry) -> Line {
    let listed = match &route.config.from.senders {
        Senders::Everyone => "everyone".to_owned(),
        Senders::Listed(senders) => senders.join(", "),
    };
    let mut is = listed;
    let access = route.access.now();
    if access.iter().any(|(list, _)| *list == SendersList::Directory) {
        is.push_str("; and only whom access of the [[queue]] in the directory lets in");
    }
    if route.object.is_some() {
        is.push_str("; and only whom the security descriptor of the queue's object in Active Directory lets in");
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

/// Which response queue becomes which reply-to.
pub(super) fn replies(routes: &[ReturnRoute]) -> Vec<Line> {
    let reply = |route: &ReturnRoute| {
        let what = match &route.to.queue {
            Destination::Fixed(name) => name.to_string(),
            Destination::ReplyTo => "any other response queue".to_owned(),
        };
        line(&what, format!("reply-to is {}, by the route {}", route.from.queue, route.name))
    };
    let (anywhere, fixed): (Vec<_>, Vec<_>) = routes.iter().partition(|route| route.to.queue == Destination::ReplyTo);
    let mut replies: Vec<Line> = fixed.into_iter().chain(anywhere.into_iter().take(1)).map(reply).collect();
    if replies.is_empty() {
        replies.push(line("any response queue", "no reply-to: no route leads from the foreign system to a queue"));
    }
    replies
}

/// What happens to what can't be forwarded.
pub(super) fn failures(entry: &RouteEntry) -> Vec<Line> {
    let route = &entry.config;
    let place = |aside: &Aside| match aside {
        Aside::DeadLetter => {
            "it becomes a dead letter, its sender is told when it asked, and the next one proceeds".to_owned()
        }
        Aside::SubQueue(name) => {
            format!("it goes into {};{name}, its sender is told nothing, and the next one proceeds", entry.queue_name)
        }
        Aside::Exchange(name) => format!(
            "its packet goes to exchange \"{name}\" with routing key \"{}\", its sender is told when it asked, and the next one proceeds",
            route.name
        ),
    };
    let unroutable = match &route.unroutable {
        _ if entry.options.drop_unroutable => "it is dropped and counted, and the next one proceeds".to_owned(),
        Unroutable::Retry => "the route waits and tries again; nothing overtakes it".to_owned(),
        Unroutable::SetAside(aside) => place(aside),
    };
    vec![
        line("the broker has no queue for it (on_failure.unroutable)", unroutable),
        line("it has no form in AMQP, or the broker refuses it for itself (on_failure.refused)", place(&route.refused)),
        line(
            "the queue there is full, or its exchange or a right is missing",
            "the route waits and tries again; nothing overtakes it",
        ),
        line(
            "the broker can't be reached",
            match route.from.acknowledge {
                Acknowledge::Stored | Acknowledge::Safe => "it waits on disk, in order, for as long as that takes",
                Acknowledge::Confirmed => "it is not acknowledged, and its sender keeps it",
            },
        ),
        line(
            "its extension is longer than to.extension_limit",
            match route.to.extension_policy {
                ExtensionPolicy::Omit => format!(
                    "over {} bytes it goes on without it, with the header msmq-extension-omitted",
                    route.to.extension_limit
                ),
                ExtensionPolicy::DeadLetter => {
                    format!("over {} bytes: {}", route.to.extension_limit, place(route.dead_letters()))
                }
            },
        ),
    ]
}

/// What the example does not show.
pub(super) fn notes(route: &Route) -> Vec<String> {
    let mut notes = Vec::new();
    if let Some(body) = route.to.body {
        notes.push(body.describe());
    }
    if let Some(unpack) = route.to.unpack {
        notes.push(format!(
            "headers that a framework keeps in the extension become headers of AMQP (to.unpack = \"{}\")",
            unpack.word()
        ));
    }
    if let Some(Reseal { machine, form }) = &route.reseal {
        notes.push(match form {
            ResealForm::Msmq => format!(
                "bodies are encrypted again for {machine}, as MSMQ does it: the headers of a transparent route come with them"
            ),
            ResealForm::Jwe => {
                format!("bodies are encrypted again for {machine}, as JWE: the content type is application/jose then")
            }
        });
    }
    if route.mode == SecurityMode::Transparent {
        notes.push(
            "encrypted bodies and signatures pass as they came, with the headers msmq-encrypted, msmq-dest-symm-key, \
                    msmq-encryption-alg, msmq-signature and msmq-sender-cert"
                .to_owned(),
        );
    }
    notes
}

/// What is done for what a route to MSMQ sends.
pub(super) fn protection(protection: Protection) -> String {
    match protection {
        Protection::Transparent => "passed on as it came, with the signature and the cipher in its headers".to_owned(),
        Protection::Own { sign, encrypt } => {
            let sign = if sign.is_some() { "signed by this bridge" } else { "not signed" };
            match encrypt {
                Some(cipher) => format!("{sign}, encrypted with {}", cipher.name()),
                None => format!("{sign}, not encrypted"),
            }
        }
    }
}

/// What a message has when it is published, and where each thing comes from.
pub(super) fn published(message: &Message, is_amqp10: bool) -> Outcome {
    let mut properties = Vec::new();
    let mut property = |name: &str, value: Option<String>, from: &str| {
        let value = value.map(|value| Origin { name: name.to_owned(), value, from: from.to_owned() });
        properties.extend(value);
    };
    property("message-id", Some(message.message_id.clone()), "the message's identifier");
    property("correlation-id", message.correlation_id.clone(), "the message's correlation id");
    property("reply-to", message.reply_to.clone(), "from.queue of the route whose to.queue is the response queue");
    let (timestamp, expiration) = if is_amqp10 { ("creation-time", "ttl") } else { ("timestamp", "expiration") };
    property(timestamp, message.timestamp.map(|time| time.to_string()), "when it was sent, by its sender's clock");
    property("priority", Some(message.priority.to_string()), "the message's priority");
    if is_amqp10 {
        property("durable", Some(message.durable.to_string()), "false for express messages");
        property("subject", message.headers.get("msmq-label").map(shown), "the label");
        property("group-id", message.headers.get(GROUP_ID).map(shown), "to.group_id");
    } else {
        let durable = if message.durable { "2" } else { "1" };
        property(
            "delivery-mode",
            Some(durable.to_owned()),
            "2 for recoverable and transactional messages, 1 for express ones",
        );
    }
    property(expiration, message.expiration.map(|time| time.to_string()), "what is left of its time to be received");
    property("content-type", Some(message.content_type.clone()), "to.content_type, else by the body type or to.body");
    let mut headers = Vec::new();
    for (name, value) in message.headers.iter().filter(|(name, _)| *name != GROUP_ID) {
        let header = |shown_as, value| Origin { name: shown_as, value: shown(value), from: origin(name).to_owned() };
        match value {
            Value::Table(table) if is_amqp10 => {
                headers.extend(table.iter().map(|(key, value)| header(format!("{name}-{key}"), value)));
            }
            _ => headers.push(header(name.to_owned(), value)),
        }
    }
    Outcome::Published {
        exchange: message.address.exchange.clone(),
        routing_key: message.address.routing_key.clone(),
        properties,
        headers,
    }
}

/// Where a header comes from.
fn origin(header: &str) -> &'static str {
    match header {
        "msmq-body-type" => "the type of the body",
        "msmq-body-form" => "what the body was before to.body; here the usual form for the body type",
        "msmq-body-unread" => "why to.body can't convert such a body",
        "msmq-label" => "the label",
        "msmq-app-specific" => "the application's number",
        "msmq-class" => "the class",
        "msmq-destination" => "the queue, as the sender names it",
        "msmq-response-queue" => "the response queue, as the sender names it",
        "msmq-admin-queue" => "the administration queue, as the sender names it",
        "msmq-source-machine" => "the queue manager that sent it first",
        "msmq-sender-id" => "the sender, as the message says itself",
        "msmq-authenticated" => "whether signature and owner were proven here",
        "msmq-certificate-verified" => "the bytes were proven by a certificate without owner",
        "msmq-signature-version" => "the version of the signature that was verified",
        "msmq-transaction" => "its transaction at the sender",
        "msmq-redelivered" => "whether it may have been published before",
        "msmq-extension" | "msmq-extension-omitted" => "the extension",
        "msmq-encrypted" => "whether the body is encrypted",
        _ => "the message",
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
