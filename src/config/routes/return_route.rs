//! A route to MSMQ.

use std::time::Duration;

use msmq::wire::{FormatName, Protocol, QueuePath, QueueSuffix};

use super::body::BodyWriting;
use super::draft::{RouteContext, check_connector};
use super::framework::Framework;
use super::msmq_source::Acknowledge;
use super::priority::PriorityRule;
use super::replies::ReplyOptions;
use super::route::SecurityMode;
use super::shared::Shared;
use super::signing::SigningOptions;
use crate::config::connector::{Connectors, TargetForm};
use crate::config::main_file::process::QueueManagerConfig;
use crate::config::names::pasted_address::BrokerName;
use crate::config::names::queue_name::{
    check_destination, check_name, check_single, check_spelling, destination_misspelling, parse_with_hint,
};
use crate::config::names::{name_doubts, pasted_address};
use crate::config::reading::raw::Section;
use crate::security::{Cipher, SignatureForm};

/// A route from a broker queue to queues of other MSMQ machines.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent keys")]
pub struct ReturnRoute {
    /// The route's name: its file name without `.toml`.
    pub name: String,
    /// The broker queue to consume from.
    pub from: AmqpSource,
    /// The MSMQ destination and message options.
    pub to: MsmqTarget,
    /// How messages are signed and encrypted.
    pub protection: Protection,
    /// `security.sign_as` and `security.signature_version`.
    pub(crate) signing: SigningOptions,
    /// `security.keep_destination`: a signed message keeps the machine name that its sender wrote.
    pub keep_destination: bool,
    /// `security.encrypt = "none"`: a body that was once encrypted may be sent as plaintext.
    pub permits_plaintext: bool,
    /// Whether the bridge counts as ready only while this route works.
    pub required: bool,
    /// Whether the route creates its missing queue in the broker.
    pub declare: bool,
    /// `shared = true`.
    pub is_shared: bool,
}

impl ReturnRoute {
    /// Returns whether the bridge signs this route's messages.
    pub const fn signs(&self) -> bool {
        matches!(self.protection, Protection::Own { sign: Some(_), .. })
    }

    /// Returns whether the bridge checks the arrival of all its messages, which excludes signed ones.
    pub(in crate::config) const fn checks_arrival(&self) -> bool {
        self.to.checks_arrival && matches!(self.protection, Protection::Own { sign: None, .. })
    }
}

/// `[security]` of a route from AMQP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protection {
    /// Signature and encryption data arrive in the message's headers and are passed on unchanged.
    Transparent,
    /// The bridge signs and encrypts as the sender.
    Own {
        /// The signature form (`sign` and `signature_form`); `None` for unsigned messages.
        sign: Option<SignatureForm>,
        /// The cipher (`encrypt`); `None` for unencrypted messages.
        encrypt: Option<Cipher>,
    },
}

/// `[from]` of a route from AMQP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AmqpSource {
    /// The connector's name.
    pub connector: String,
    /// The broker queue.
    pub queue: String,
    /// When a delivery is settled: `Safe` or `Confirmed`.
    pub acknowledge: Acknowledge,
    /// The name of the stream that the bridges of this route share.
    pub ledger: Option<String>,
    /// Maximum number of unacknowledged deliveries.
    pub prefetch: u16,
    /// Time after which a delivery that is stored on disk is settled, even without the destination's acknowledgment.
    pub settle_after: Duration,
}

/// `[to]` of a route to MSMQ.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent keys")]
pub struct MsmqTarget {
    /// The destination queue.
    pub queue: Destination,
    /// The delivery mode; if `None`, recoverable unless the broker's message is transient.
    pub delivery: Option<Delivery>,
    /// How long a message may take to reach its queue; `None` for no limit.
    pub time_to_reach_queue: Option<Duration>,
    /// How long a message may take to be read; if `None`, the expiration of the broker's message.
    pub time_to_be_received: Option<Duration>,
    /// The MSMQ body type; if `None`, derived from the header or content type.
    pub body_type: Option<u32>,
    /// How bodies are converted.
    pub(crate) body: BodyWriting,
    /// The label of every message.
    pub label: Option<String>,
    pub(crate) priority: Option<PriorityRule>,
    /// `message_id = "keep"`.
    pub keep_message_id: bool,
    /// `response_queue` and `reply_timeout`.
    pub(crate) replies: ReplyOptions,
    /// Whether delivered messages are copied to the journal.
    pub journal: bool,
    /// Whether a message is copied there if the route may have invalidated its signature. Cleared by `journal = false`.
    pub journals_at_risk: bool,
    /// Whether a message that can't be delivered is kept as a dead letter.
    pub dead_letter: bool,
    /// Whether a message that expires on the bridge becomes one. Cleared by `dead_letter = false`.
    pub keep_expired: bool,
    /// The acknowledgment messages to request.
    pub acknowledgments: AckWanted,
    /// Whether the bridge asks Windows on its own account if messages reach their queue, and keeps copies until it knows.
    pub checks_arrival: bool,
    /// Whether properties that MSMQ has no field for go into the extension.
    pub carry_headers: bool,
    /// The framework format in which headers are written to the extension.
    pub pack: Option<Framework>,
    /// Whether endpoint addresses in those headers are rewritten for MSMQ.
    pub translate_addresses: bool,
    /// Maximum bytes queued for one destination.
    pub quota: u64,
}

/// `to.queue`: the destination of a route to MSMQ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Destination {
    /// The same queue for all messages.
    Fixed(FormatName),
    /// `{reply_to}`: the queue that each message names.
    ReplyTo,
}

/// `to.delivery`: the MSMQ delivery mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// Kept in memory; lost if a machine fails.
    Express,
    /// Stored on disk at every hop.
    Recoverable,
    /// Stored on disk at every hop, and delivered exactly once and in order.
    Transactional,
}

/// `to.ack`: the acknowledgment messages to request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AckWanted {
    /// Request an acknowledgment when the message reaches its queue.
    pub reach: bool,
    /// Request an acknowledgment when the message is read.
    pub receive: bool,
}

impl AckWanted {
    /// Returns whether any acknowledgment is requested.
    pub const fn any(self) -> bool {
        self.reach || self.receive
    }
}

/// MSMQ's `LONG_LIVED`: the default time to reach the queue.
const LONG_LIVED: Duration = Duration::from_hours(4 * 24);

const HIGHEST_PRIORITY: u8 = 7;

/// The default of `from.prefetch`.
const PREFETCH: u16 = 256;
/// Transactional deliveries stay open until the order acknowledgment, which Windows delays by 500 ms.
const TRANSACTIONAL_PREFETCH: u16 = 2048;

/// The placeholder for a destination that each message names.
const REPLY_TO: &str = "{reply_to}";

/// Body types that have a name: `VT_ARRAY | VT_UI1`, `VT_BSTR`, `VT_LPSTR`, `VT_LPWSTR` (MS-MQMQ 2.2.12).
const BODY_TYPES: [(&str, u32); 4] = [("bytes", 0x1011), ("bstr", 8), ("lpstr", 30), ("lpwstr", 31)];

/// Reads a route to MSMQ. Returns `None` if a key is missing or invalid.
pub(in crate::config) fn read(
    name: String,
    root: &Section<'_>,
    security: &Section<'_>,
    mode: SecurityMode,
    route_context: RouteContext<'_>,
    required: Option<bool>,
    shared: Shared,
) -> Option<ReturnRoute> {
    let (from, to) = (root.section("from"), root.section("to"));
    for section in [&from, &to] {
        section.refuse("transactional", "is for routes from MSMQ; write delivery = \"transactional\" in [to]");
    }
    let acknowledge = from.choice("acknowledge", &[("safe", Acknowledge::Safe), ("confirmed", Acknowledge::Confirmed)]);
    let acknowledge = shared.acknowledge(&from, acknowledge);
    let is_confirmed = acknowledge == Acknowledge::Confirmed;
    // Bridges share no history of used ids. A transparent route passes messages on unchanged.
    let keep = to.choice("message_id", &[("keep", true), ("new", false)]);
    let keep_message_id =
        keep.as_ref().map_or(!is_confirmed || mode == SecurityMode::Transparent, |choice| choice.value);
    let target = read_to_msmq(&to, mode, route_context, keep_message_id);
    if let Some(target) = &target {
        target.body.check(&to, &target.queue, target.body_type);
    }
    if let Some((Destination::Fixed(name), foreign)) =
        target.as_ref().map(|target| &target.queue).zip(route_context.foreign)
        && let Some(computer) = foreign.of_queue(name)
    {
        let text = format!(
            "{name} is a queue of foreign computer {}, which is this bridge; a route must lead to another machine",
            computer.name
        );
        to.key_error("queue", text);
    }
    let is_transactional = target.as_ref().is_some_and(|target| target.delivery == Some(Delivery::Transactional));
    if let Some(keep) = keep.filter(|keep| keep.value && is_transactional) {
        to.warning("message_id", keep.line, "has no effect: transactional messages always get a new id".to_owned());
    }
    if is_transactional && target.as_ref().is_some_and(|target| target.priority.is_some()) {
        to.key_error("priority", "MSMQ gives transactional messages priority 0; remove this line".to_owned());
    }
    let prefetch = if is_transactional { TRANSACTIONAL_PREFETCH } else { PREFETCH };
    let ledger = from.text("ledger");
    let source = read_from_amqp(&from, route_context.connectors, acknowledge, prefetch);
    if is_confirmed && target.as_ref().is_some_and(|target| target.queue == Destination::ReplyTo) {
        let why = "consumes only while the destination is reachable, and \"{reply_to}\" has many destinations; name one in \
                   to.queue";
        if shared.is_set() {
            root.key_error("shared", format!("a shared route {why}, or remove this line"));
        } else {
            from.key_error("acknowledge", format!("\"confirmed\" {why}, or write \"safe\""));
        }
    }
    let (protection, permits_plaintext) = read_protection(security, mode, route_context);
    let signs = matches!(protection, Protection::Own { sign: Some(_), .. });
    let signing = SigningOptions::read(security, signs, route_context);
    let keep_destination = read_keep_destination(security, mode, is_transactional);
    // A load balancer must not drop all bridges while one Windows machine is off.
    let required = required.unwrap_or(!shared.is_set());
    let mut route = ReturnRoute {
        name,
        from: source?,
        to: target?,
        protection,
        signing,
        keep_destination,
        permits_plaintext,
        required,
        declare: false,
        is_shared: shared.is_set(),
    };
    let implied = shared.ledger(&route.from.queue).filter(|_| is_transactional);
    let ledger = ledger.map(|it| ((&from, "ledger"), it)).or(implied.map(|it| ((root, "shared"), it)));
    route.from.ledger = ledger.map(|(key, ledger)| super::ledger::check(key, ledger, &route, route_context.connectors));
    Some(route)
}

fn read_keep_destination(security: &Section<'_>, mode: SecurityMode, is_transactional: bool) -> bool {
    const KEY: &str = "keep_destination";
    let Some(flag) = security.flag(KEY).filter(|flag| flag.value) else { return false };
    let why = match mode {
        SecurityMode::NonTransparent => "only a transparent route passes signatures on",
        SecurityMode::Transparent if is_transactional => {
            "a transactional message gets a new id, which invalidates a 2.0 signature anyway"
        }
        SecurityMode::Transparent => return true,
    };
    security.error(KEY, flag.line, format!("{why}; remove this line"));
    false
}

/// The returned `bool` is true for `encrypt = "none"`.
fn read_protection(security: &Section<'_>, mode: SecurityMode, route_context: RouteContext<'_>) -> (Protection, bool) {
    let sign = security.flag("sign").filter(|sign| sign.value);
    let ciphers = Cipher::ALL.map(|cipher| (cipher.name(), Some(cipher)));
    let encrypt = security.choice("encrypt", &[&ciphers[..], &[("none", None)]].concat());
    let permits_plaintext = encrypt.as_ref().is_some_and(|encrypt| encrypt.value.is_none());
    let encrypt = encrypt.and_then(|encrypt| Some(encrypt.with(encrypt.value?)));
    let form = [("property", SignatureForm::Property), ("wire", SignatureForm::Wire)];
    let form = security.choice("signature_form", &form);
    if mode == SecurityMode::Transparent {
        let both = "a transparent route passes signatures and encryption on unchanged; remove this key, or write mode \
             = \"non-transparent\"";
        for (key, line) in [("sign", sign.map(|sign| sign.line)), ("encrypt", encrypt.map(|encrypt| encrypt.line))] {
            if let Some(line) = line {
                security.error(key, line, both.to_owned());
            }
        }
        return (Protection::Transparent, permits_plaintext);
    }
    if let (Some(form), None) = (&form, &sign) {
        security.warning("signature_form", form.line, "has no effect without sign = true".to_owned());
    }
    if let Some(encrypt) = &encrypt {
        route_context.need_directory(security, "encrypt", encrypt.line);
    }
    let sign = sign.map(|_| form.map_or(SignatureForm::default(), |form| form.value));
    (Protection::Own { sign, encrypt: encrypt.map(|encrypt| encrypt.value) }, permits_plaintext)
}

fn read_from_amqp(
    from: &Section<'_>,
    connectors: Option<&Connectors>,
    acknowledge: Acknowledge,
    default_prefetch: u16,
) -> Option<AmqpSource> {
    let connector = from.text("connector");
    match &connector {
        Some(connector) => check_connector(from, connector, connectors),
        None if !from.has("connector") => {
            from.missing("connector", "write the name of a section [connectors.NAME] to consume messages from");
        }
        None => {}
    }
    let queue = from.text("queue");
    match &queue {
        // Queue names are short strings (AMQP 0-9-1, 4.2.5.3).
        Some(queue) if queue.value.is_empty() || queue.value.len() > 255 => {
            from.error("queue", queue.line, "the name of a queue has 1 to 255 bytes".to_owned());
        }
        None if !from.has("queue") => {
            from.missing("queue", "write the name of the AMQP queue, such as queue = \"replies\"");
        }
        Some(queue) => {
            let kind = connectors.zip(connector.as_ref()).and_then(|(all, name)| all.kind_of(&name.value));
            let is_plain = kind.is_some_and(|kind| kind.target == TargetForm::RoutingKey);
            pasted_address::warn(from, "queue", queue, if is_plain { BrokerName::Queue } else { BrokerName::Source });
        }
        None => {}
    }
    let prefetch = from.integer("prefetch", 1..=65_535);
    let settle_after = from.time("settle_after", Duration::from_secs(1)..=Duration::from_mins(25));
    from.finish();
    Some(AmqpSource {
        connector: connector?.value,
        queue: queue?.value,
        acknowledge,
        ledger: None,
        prefetch: prefetch.and_then(|number| u16::try_from(number.value).ok()).unwrap_or(default_prefetch),
        settle_after: settle_after.map_or(Duration::from_mins(1), |time| time.value),
    })
}

fn read_to_msmq(
    to: &Section<'_>,
    mode: SecurityMode,
    RouteContext { machine, machines, .. }: RouteContext<'_>,
    keep_message_id: bool,
) -> Option<MsmqTarget> {
    let translate_addresses = super::framework::read_translation(to, "pack");
    let replies = ReplyOptions::read(to, machine, machines);
    let (label, priority) = (super::properties::read_label(to), PriorityRule::read(to, HIGHEST_PRIORITY));
    let body = BodyWriting::read(to, mode);
    let queue = to.text("queue");
    if queue.is_none() && !to.has("queue") {
        to.missing(
            "queue",
            "write a format name, such as queue = 'DIRECT=OS:win01\\private$\\replies', or \"{reply_to}\"",
        );
    }
    let queue = queue.and_then(|text| {
        let hint = destination_misspelling(&text.value);
        let has_hint = hint.is_some();
        let queue = parse_with_hint(to, "queue", &text, hint, |text| destination(text, machine))?;
        let doubt = name_doubts::of_machine(&text.value).or_else(|| name_doubts::of_queue(&text.value));
        if let Some(doubt) = doubt.filter(|_| !has_hint && queue.value != Destination::ReplyTo) {
            to.warning("queue", text.line, doubt.to_string());
        }
        Some(queue)
    });
    let delivery = to.choice(
        "delivery",
        &[
            ("express", Delivery::Express),
            ("recoverable", Delivery::Recoverable),
            ("transactional", Delivery::Transactional),
        ],
    );
    let time_to_reach_queue = to.time_or_infinite("time_to_reach_queue");
    let time_to_be_received = to.time_or_infinite("time_to_be_received");
    let body_type = to.text("body_type").and_then(|text| to.parsed("body_type", &text, body_type));
    let journal = to.flag("journal").is_some_and(|flag| flag.value);
    let is_transactional = delivery.as_ref().is_some_and(|delivery| delivery.value == Delivery::Transactional);
    let dead_letter = to.flag("dead_letter").map_or(is_transactional, |flag| flag.value);
    let carry_headers = to.flag("carry_headers").is_some_and(|flag| flag.value);
    let pack = to.choice("pack", &Framework::WORDS);
    if let Some(pack) = pack.as_ref().filter(|_| carry_headers) {
        let text = "carry_headers = true fills the extension too, in another form; remove one of them";
        to.error("pack", pack.line, text.to_owned());
    }
    let reach_and_receive = to.choices("ack", &[("reach", true), ("receive", false)]).unwrap_or_default();
    let checks_arrival = !is_transactional && !to.has("ack");
    let quota = to.size("quota", 1 << 20..=1 << 50).map_or(1 << 30, |size| size.value);
    to.finish();
    Some(MsmqTarget {
        queue: queue?.value,
        delivery: delivery.map(|delivery| delivery.value),
        time_to_reach_queue: time_to_reach_queue.map_or(Some(LONG_LIVED), |time| time.value),
        time_to_be_received: time_to_be_received.and_then(|time| time.value),
        body_type: body_type.map(|body_type| body_type.value),
        body,
        label,
        priority,
        keep_message_id,
        replies,
        journal,
        journals_at_risk: !to.has("journal"),
        dead_letter,
        keep_expired: dead_letter || !to.has("dead_letter"),
        acknowledgments: AckWanted {
            reach: reach_and_receive.iter().any(|wanted| wanted.value),
            receive: reach_and_receive.iter().any(|wanted| !wanted.value),
        },
        checks_arrival,
        carry_headers,
        pack: pack.map(|pack| pack.value),
        translate_addresses,
        quota,
    })
}

fn body_type(text: &str) -> Result<u32, String> {
    let named = BODY_TYPES.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|(_, number)| *number);
    let number = || match text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
        Some(digits) => u32::from_str_radix(digits, 16).ok(),
        None => text.parse().ok(),
    };
    named.or_else(number).ok_or_else(|| {
        "is not a body type: \"bytes\", \"bstr\", \"lpstr\", \"lpwstr\" or a number such as \"0x1011\" is \
         expected"
            .to_owned()
    })
}

fn destination(text: &str, machine: Option<&QueueManagerConfig>) -> Result<Destination, String> {
    if text.eq_ignore_ascii_case(REPLY_TO) {
        return Ok(Destination::ReplyTo);
    }
    check_destination(text)?;
    let name: FormatName = text.parse().map_err(|error: msmq::wire::FormatNameError| error.to_string())?;
    // No queue can have such a name, so a warning would only lose messages.
    if let FormatName::Direct(direct) = &name
        && let QueuePath::Public { name: queue, .. } | QueuePath::Private { name: queue, .. } = &direct.queue
        && check_name(queue).is_err()
    {
        check_spelling(text).map_err(|error| error.to_string())?;
    }
    check_sendable(&name)?;
    if let (FormatName::Direct(direct), Some(machine)) = (&name, machine)
        && machine.is_called(&direct.address)
    {
        return Err(format!("{name} is a queue of this machine; a route must lead to another machine"));
    }
    Ok(Destination::Fixed(name))
}

/// Checks that the bridge can send to a queue.
///
/// # Errors
/// The name is read-only, a sub-queue, not a single queue, or uses an unsupported protocol.
pub(crate) fn check_sendable(name: &FormatName) -> Result<(), String> {
    let is_sub_queue = |path: &QueuePath| {
        matches!(
            path,
            QueuePath::Private { suffix: Some(QueueSuffix::SubQueue(_)), .. }
                | QueuePath::Public { suffix: Some(QueueSuffix::SubQueue(_)), .. }
        )
    };
    check_single(&name.to_text())?;
    match name {
        name if name.is_read_only() => Err(format!("{name} is a journal or dead-letter queue, which can't be sent to")),
        FormatName::Direct(direct) if is_sub_queue(&direct.queue) => {
            Err(format!("{name} is a sub-queue; other machines can't send to it"))
        }
        FormatName::Direct(direct) if matches!(direct.protocol, Protocol::Os | Protocol::Tcp) => Ok(()),
        FormatName::Direct(_) => {
            Err(format!("{name} names a protocol that this bridge does not support; use DIRECT=OS: or DIRECT=TCP:"))
        }
        FormatName::Public { suffix: None, .. } | FormatName::Private { suffix: None, .. } => Ok(()),
        _ => Err(format!("{name} is not one queue; DIRECT=, PRIVATE= and PUBLIC= names can be sent to")),
    }
}
