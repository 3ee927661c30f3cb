use std::collections::HashMap;
use std::path::{Path, PathBuf};

use msmq::wire::{FormatName, Guid, QueuePath};

use super::body::{BodyConversion, BodyReading};
use super::connector::{Connectors, is_name};
use super::files::FileUse;
use super::foreign::{self, ForeignComputers};
use super::framework::Unpack;
use super::machines::PullSource;
use super::machines::section::Machines;
use super::machines::source::{self, PullDraft, PullingRoute};
use super::priority::PriorityRule;
use super::problem::{Escaped, Quoted, Severity, suggestion};
use super::process::{LogLevel, QueueManagerConfig};
use super::properties::AmqpProperties;
use super::raw::{Context, Document, Located, Section};
use super::replies::ResponseQueue;
use super::return_route::{self, ReturnRoute};
use super::routing_key::RoutingKeyTemplate;
use super::senders::{self, Senders};
use super::settings::{ReturnOptions, RouteOptions};
use super::shared::Shared;
use super::strength::{CipherChoice, Hash, Signature, read_key_forms};
use super::target::{Place, TargetForm};
use super::{queue_name, topology};

/// A route from an MSMQ queue of this machine to a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The route's name: its file name without `.toml`.
    pub name: String,
    /// The MSMQ queue and its admission rules.
    pub from: MsmqSource,
    /// The broker target and publishing options.
    pub to: AmqpTarget,
    /// Whether the bridge decrypts bodies or passes them on encrypted.
    pub mode: SecurityMode,
    /// The machine that bodies are re-encrypted for; `None` to publish them unencrypted. Never set on a transparent
    /// route.
    pub reseal: Option<Reseal>,
    /// Where a message goes that the broker refuses, or that can't be represented in AMQP.
    pub refused: FailureDestination,
    /// What happens to a message that the broker can't route to any queue.
    pub unroutable: Unroutable,
    /// Whether the bridge counts as ready only while this route works.
    pub required: bool,
}

impl Route {
    /// Returns a warning if an exchange in `[on_failure]` has a surprising effect.
    fn refusal_warning(&self) -> Option<&'static str> {
        self.refusal_exchanges().any(|name| name == self.to.exchange).then_some(
            "this is also to.exchange, so its consumers may get raw MSMQ packets; use an exchange for failed \
             messages alone",
        )
    }

    /// Returns the exchanges that `[on_failure]` names.
    pub(crate) fn refusal_exchanges(&self) -> impl Iterator<Item = &str> {
        let unroutable = match &self.unroutable {
            Unroutable::Retry | Unroutable::RetryUntilOthersPass => None,
            Unroutable::SetAside(place) => Some(place),
        };
        std::iter::once(&self.refused).chain(unroutable).filter_map(|place| match place {
            FailureDestination::Exchange(name) => Some(name.as_str()),
            FailureDestination::DeadLetter | FailureDestination::SubQueue(_) => None,
        })
    }
}

/// `[from]` of a route from MSMQ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MsmqSource {
    /// The queue, private or public, without a suffix.
    pub queue: QueuePath,
    /// The number of a private queue in `PRIVATE=` names. If `None`, the bridge assigns one and stores it.
    pub private_id: Option<u32>,
    /// The queue's GUID in `PUBLIC=` names. If `None`, see [`MsmqSource::guid_at`].
    pub guid: Option<Guid>,
    /// Whether the queue accepts transactional messages, non-transactional ones or both.
    pub accepts: Accepts,
    /// The kind of queue that senders are told of, by the directory or a framework's address. Without the key, it is
    /// not transactional, like a new queue on Windows.
    pub announced: Accepts,
    /// When a message is acknowledged to its sender.
    pub acknowledge: Acknowledge,
    /// Whether messages must be signed.
    pub authenticate: Authenticate,
    /// Whether messages must be encrypted, or must not be.
    pub privacy: Privacy,
    /// The permitted senders.
    pub senders: Senders,
    /// Whether the queue's directory entry also restricts senders and messages. If not, only the route's settings
    /// apply.
    pub in_directory: bool,
    /// The weakest hash accepted in a signature.
    pub min_hash: Hash,
    /// The oldest accepted signature version.
    pub min_signature: Signature,
    /// Files with the CAs that may issue external certificates. If empty, issuers are not checked.
    pub trust: Vec<PathBuf>,
    /// The accepted body ciphers, and `rsa512` to allow keys below 1024 bits.
    pub ciphers: Vec<CipherChoice>,
    /// Maximum bytes in the queue.
    pub quota: u64,
    /// What happens when the quota is reached.
    pub on_quota: OnQuota,
    /// What becomes of time limits.
    pub expiry: Expiry,
    /// Quota in bytes of the journal of forwarded messages; `None` for no journal.
    pub journal: Option<u64>,
}

impl MsmqSource {
    /// Returns the configured GUID, or else a stable one derived from the queue manager's GUID `own` and the queue's
    /// name.
    pub fn guid_at(&self, own: Guid) -> Guid {
        self.guid.unwrap_or_else(|| Guid::derived(own, &self.queue.to_string().to_lowercase()))
    }

    /// Returns whether the route needs a directory to verify senders. With `trust`, senders without a sender id are
    /// verified by a CA instead.
    pub fn is_proven_by_directory(&self) -> bool {
        self.authenticate == Authenticate::Required && self.trust.is_empty()
    }
}

/// `from.transactional`: the kinds of messages that a queue accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Accepts {
    /// Only non-transactional messages.
    NonTransactional,
    /// Only transactional messages.
    Transactional,
    /// Both kinds, which no Windows queue accepts.
    Both,
}

/// `from.ignore_expiry`: where the time limit of a message is enforced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// Without the key: on the bridge, and in the broker unless that could discard a message whose sender asks what
    /// became of it.
    Guarded,
    /// `false`: on the bridge and in the broker.
    Enforced,
    /// `true`: nowhere.
    Ignored,
}

/// `from.acknowledge`: when a message is acknowledged to its sender.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Acknowledge {
    /// When the message is on the bridge's disk.
    Stored,
    /// When the broker has confirmed the message or it is on the bridge's disk, whichever is first.
    #[default]
    Safe,
    /// When the broker has confirmed the message.
    Confirmed,
}

impl Acknowledge {
    /// Returns a description, worded to follow "acknowledges a message".
    pub(crate) const fn when(self) -> &'static str {
        match self {
            Self::Stored => "when it is on this disk",
            Self::Safe => "when the broker has confirmed it or it is on this disk",
            Self::Confirmed => "when the broker has confirmed it",
        }
    }
}

/// `from.authenticate`: whether messages must be signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authenticate {
    /// Unsigned messages pass as unauthenticated.
    Optional,
    /// Unsigned and unverified messages are refused.
    Required,
}

/// `from.privacy`: whether messages must be encrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Privacy {
    /// Encrypted and unencrypted messages are accepted.
    Optional,
    /// Encrypted messages are refused.
    None,
    /// Unencrypted messages are refused.
    Required,
}

/// `from.on_quota`: what happens when a queue is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnQuota {
    /// Sessions that send more are closed, and senders keep their messages.
    Hold,
    /// Messages are refused with `Q_EXCEED_QUOTA`, as in MSMQ.
    Refuse,
}

/// `[to]` of a route to AMQP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AmqpTarget {
    /// The connector's name.
    pub connector: String,
    /// The exchange; empty for the default exchange, which treats the routing key as a queue name.
    pub exchange: String,
    /// The template for the routing key.
    pub routing_key: RoutingKeyTemplate,
    /// Whether the connector speaks AMQP 1.0. Then `routing_key` is `to.address`, and `exchange` is empty.
    pub is_address: bool,
    /// The template for the AMQP 1.0 group id.
    pub group_id: Option<RoutingKeyTemplate>,
    /// The content type; if `None`, derived from the body type.
    pub content_type: Option<String>,
    /// The body conversion, if any. Never set on a transparent route.
    pub body: Option<BodyConversion<msmq_bodies::OutputFormat>>,
    /// Maximum number of published but unconfirmed messages.
    pub max_in_flight: u16,
    /// Whether a message is published only after the one before it was confirmed.
    pub strict_order: bool,
    /// Maximum size in bytes of an extension that is passed on as a header.
    pub extension_limit: u64,
    /// What happens to a message whose extension exceeds that limit.
    pub extension_policy: ExtensionPolicy,
    /// The framework whose headers in the extension become AMQP headers.
    pub unpack: Option<Unpack>,
}

/// `to.extension_policy`: what happens to a message whose extension is too large.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExtensionPolicy {
    /// Without the key: the message goes where `on_failure.refused` says, unless `to.unpack` has published all headers
    /// of the extension.
    Refuse,
    /// The message is published without the extension, with a header that gives its size.
    Omit,
    /// The message becomes a dead letter.
    DeadLetter,
}

/// `security.mode`: whether the bridge decrypts bodies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecurityMode {
    /// Bodies stay encrypted, and travel with the data that their receiver needs to decrypt them.
    Transparent,
    /// The bridge is the receiver: it decrypts bodies and verifies signatures.
    NonTransparent,
}

/// `security.reseal_for` and `security.reseal_as`: re-encryption of bodies for another machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reseal {
    /// The machine in the directory whose public key is used.
    pub machine: String,
    /// The format of the encrypted body.
    pub form: ResealForm,
}

/// `security.reseal_as`: the format of a re-encrypted body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResealForm {
    /// MSMQ's format with AES-256, and the headers of a transparent route.
    Msmq,
    /// A compact JWE with RSA-OAEP-256 and A256GCM.
    Jwe,
}

/// `on_failure.refused`: where a message goes that can't be forwarded, so that the next one proceeds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FailureDestination {
    /// The message becomes a dead letter, and its sender is notified.
    DeadLetter,
    /// The message moves to this sub-queue of its queue. Its sender is not notified.
    SubQueue(String),
    /// The message's packet is published to this exchange, and its sender is notified.
    Exchange(String),
}

impl FailureDestination {
    /// The sub-queue for refused messages if no other destination is configured or accepts them.
    pub(crate) const FAILED: &str = "failed";
}

/// `on_failure.unroutable`: what happens to a message that the broker can't route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unroutable {
    /// The route waits and retries, so no message is lost or overtaken.
    Retry,
    /// The route retries, but the message fails once the broker takes other routing keys. This is the default for a key
    /// that depends on the message.
    RetryUntilOthersPass,
    /// The message is set aside and the next one proceeds.
    SetAside(FailureDestination),
}

/// A route of either direction.
#[derive(Clone, Debug)]
pub(super) enum AnyRoute {
    ToAmqp(Box<Route>, Box<RouteOptions>),
    ToMsmq(Box<ReturnRoute>, Box<ReturnOptions>),
}

/// A parsed route file, with the positions that the checks across files need.
pub(super) struct RouteDraft {
    route: Option<AnyRoute>,
    name: String,
    file: PathBuf,
    /// The queue of this machine, if its name was valid.
    queue: Option<Located<QueuePath>>,
    /// The foreign computer that has the queue.
    computer: Option<String>,
    private_id: Option<Located<u32>>,
    guid: Option<Located<Guid>>,
    /// `Some` if the route has `from.machine`.
    pull: Option<PullDraft>,
    log_level: Option<LogLevel>,
}

/// The parts of the main file that a route is checked against; all `None` if it could not be read.
#[derive(Clone, Copy, Default)]
pub(super) struct RouteContext<'a> {
    pub(super) machine: Option<&'a QueueManagerConfig>,
    pub(super) connectors: Option<&'a Connectors>,
    pub(super) foreign: Option<&'a ForeignComputers>,
    pub(super) machines: Option<&'a Machines>,
    /// Whether there is a section `[directory]`.
    pub(super) has_directory: Option<bool>,
    /// Whether that is Active Directory.
    pub(super) has_domain: bool,
}

impl RouteContext<'_> {
    /// Reports an error for a key that needs a directory, if there is none.
    pub(super) fn need_directory(&self, section: &Section<'_>, key: &str, line: u32) {
        if self.has_directory == Some(false) {
            let text = "needs the receiver's public key, and there is no [directory] in the main file to look it up in";
            section.error(key, line, text.to_owned());
        }
    }
}

/// Reads one route file.
pub(super) fn read(document: &Document<'_>, root: &Section<'_>, surroundings: RouteContext<'_>) -> RouteDraft {
    let connectors = surroundings.connectors;
    let name = document.path.file_stem().map_or_else(String::new, |stem| stem.to_string_lossy().into_owned());
    if !is_name(&name) {
        let text = format!(
            "{} can't be the name of a route: use at most 64 ASCII letters, digits, \"-\" and \"_\"",
            Quoted(&name)
        );
        document.context.report(Severity::Error, document.path, None, None, text);
    }
    let (from, to) = (root.section("from"), root.section("to"));
    let security = root.section("security");
    let required = root.flag("required").map(|required| required.value);
    let shared = Shared::read(root);
    let mode = security
        .choice(
            "mode",
            &[("transparent", SecurityMode::Transparent), ("non-transparent", SecurityMode::NonTransparent)],
        )
        .map_or(SecurityMode::NonTransparent, |mode| mode.value);

    let mut draft = RouteDraft {
        route: None,
        name: name.clone(),
        file: document.path.to_owned(),
        queue: None,
        computer: None,
        private_id: None,
        guid: None,
        pull: None,
        log_level: root.choice("log_level", &LogLevel::WORDS).map(|level| level.value),
    };
    // If `from.connector` is missing, `[to]` shows the route's direction.
    if from.has("connector") || (to.has("queue") && !to.has("connector")) {
        let route = return_route::read(name, root, &security, mode, surroundings, required, shared);
        draft.route = route.map(|(route, options)| AnyRoute::ToMsmq(Box::new(route), Box::new(options)));
    } else {
        draft.pull = PullDraft::read(&from, surroundings.machines);
        if draft.pull.is_none() {
            (draft.queue, draft.computer) =
                read_queue(&from, mode, surroundings).map_or((None, None), |(queue, computer)| (Some(queue), computer));
        }
        draft.private_id = read_private_id(&from, draft.queue.as_ref());
        draft.guid = read_guid(&from, draft.queue.as_ref());
        let mut pull = draft.pull_source().cloned();
        let key_forms = read_key_forms(&from);
        let from = read_from_msmq(&from, &draft, surroundings, shared);
        if let (Some(pull), Some(from)) = (&mut pull, &from) {
            let is_known = from.accepts != Accepts::Both;
            pull.is_transactional = is_known.then_some(from.accepts == Accepts::Transactional);
        }
        let properties = AmqpProperties::read(&to);
        let priority = PriorityRule::read(&to, u8::MAX);
        let transactional_order = to.flag("transactional_order").is_none_or(|flag| flag.value);
        let translate_addresses = super::framework::read_translation(&to, "unpack");
        let (conversion, body) = BodyReading::read(&to, mode);
        // Pulling promises the order of the queue, and is too slow to gain much from a window.
        let to = read_to_amqp(&to, connectors, conversion, pull.as_ref().is_some_and(|pull| pull.exclusive));
        if let Some((from, to)) = from.as_ref().zip(to.as_ref()) {
            check_combinations(root, from, to, &properties);
        }
        let is_confirmed = from.as_ref().is_some_and(|from| from.acknowledge == Acknowledge::Confirmed);
        let routing_key = to.as_ref().map(|to| &to.routing_key);
        let (refused, unroutable, drop_unroutable) =
            read_on_failure(&root.section("on_failure"), is_confirmed, routing_key, shared);
        let options = RouteOptions {
            drop_unroutable,
            transactional_order,
            translate_addresses,
            body,
            key_forms,
            pull,
            properties,
            priority,
            exposed_broker: connectors.zip(to.as_ref()).and_then(|(all, to)| all.exposed.get(&to.connector).cloned()),
            declare: false,
        };
        let reseal = read_reseal(&security, mode, surroundings);
        let required = required.unwrap_or(true);
        let mut route =
            from.zip(to).map(|(from, to)| Route { name, from, to, mode, reseal, refused, unroutable, required });
        if let (Some(route), Some(_)) = (&mut route, &draft.pull) {
            source::adapt(route, root);
        }
        if let Some(text) = route.as_ref().and_then(Route::refusal_warning) {
            document.context.report(
                Severity::Warning,
                document.path,
                None,
                Some("on_failure".to_owned()),
                text.to_owned(),
            );
        }
        draft.route = route.map(|route| AnyRoute::ToAmqp(Box::new(route), Box::new(options)));
    }
    read_declare(root, draft.route.as_mut(), connectors);
    security.finish();
    root.finish();
    draft
}

/// Reports keys of a route from MSMQ that are valid alone, but not together.
fn check_combinations(root: &Section<'_>, from: &MsmqSource, to: &AmqpTarget, properties: &AmqpProperties) {
    if properties.correlation == Some(super::Correlation::MsmqId) && to.routing_key.is_reply_to() {
        let text = "a route with {reply_to} publishes replies, which get the id of their request; remove this key";
        root.section("to").key_error("correlation_id", text.to_owned());
    }
    if let (QueuePath::Public { name, .. }, Some(Unpack::Only(_))) = (&from.queue, to.unpack) {
        let text = format!("is a public queue, but the framework sends to 'private$\\{}'", Escaped(name));
        root.section("from").key_warning("queue", text);
    }
}

fn read_declare(root: &Section<'_>, route: Option<&mut AnyRoute>, connectors: Option<&Connectors>) {
    let (Some(flag), Some(route)) = (root.flag("declare").filter(|flag| flag.value), route) else { return };
    if matches!(route, AnyRoute::ToAmqp(route, _) if route.to.routing_key.is_reply_to()) {
        return root.error(
            "declare",
            flag.line,
            "requesters create their own reply queues; remove this line".to_owned(),
        );
    }
    if let Some(text) = topology::obstacle(route, connectors) {
        root.error("declare", flag.line, text);
    }
    match route {
        AnyRoute::ToAmqp(_, options) => options.declare = true,
        AnyRoute::ToMsmq(_, options) => options.declare = true,
    }
}

/// Reads `from.queue`. Also returns the foreign computer that has the queue.
fn read_queue(
    from: &Section<'_>,
    mode: SecurityMode,
    surroundings: RouteContext<'_>,
) -> Option<(Located<QueuePath>, Option<String>)> {
    let Some(text) = from.text("queue") else {
        if !from.has("queue") {
            from.missing("queue", "write the MSMQ queue of this machine, such as queue = 'private$\\orders'");
        }
        return None;
    };
    let computer = queue_name::machine_of(&text.value).and_then(|host| surroundings.foreign?.named(&host));
    let foreign = computer.zip(surroundings.machine).map(|(computer, bridge)| computer.as_queue_manager(bridge));
    let machine = foreign.as_ref().or(surroundings.machine);
    let queue = from.parsed("queue", &text, |text| {
        queue_name::parse_local(text, machine).map_err(|why| match queue_name::machine_of(text) {
            // Such a route is more likely meant for a consumer's computer than for an alias of the bridge.
            Some(host) if mode == SecurityMode::Transparent && queue_name::parse_local(text, None).is_ok() => {
                format!(
                    "{why}, or [foreign_computers.{}] to the main file if the bridge stands in for it",
                    Escaped(&host)
                )
            }
            _ => why.to_string(),
        })
    })?;
    if let Some(hint) = queue_name::doubt(&text.value, machine) {
        from.warning("queue", text.line, hint);
    }
    Some((queue, computer.map(|computer| computer.name.clone())))
}

fn read_private_id(from: &Section<'_>, queue: Option<&Located<QueuePath>>) -> Option<Located<u32>> {
    /// The number of `order_queue$` on every queue manager.
    const ORDER_QUEUE: u32 = 4;
    let id = from.integer("private_id", 1..=u64::from(u32::MAX))?;
    let value = u32::try_from(id.value).ok()?;
    if value == ORDER_QUEUE {
        from.error("private_id", id.line, "4 is the number of the queue manager's own order_queue$".to_owned());
    }
    if let Some(QueuePath::Public { .. }) = queue.map(|queue| &queue.value) {
        let text = "a public queue has no such number; write guid, or private$\\ before the queue's name".to_owned();
        from.error("private_id", id.line, text);
    }
    Some(Located { value, line: id.line, from_environment: id.from_environment })
}

fn read_guid(from: &Section<'_>, queue: Option<&Located<QueuePath>>) -> Option<Located<Guid>> {
    let text = from.text("guid")?;
    let guid = from.parsed("guid", &text, str::parse::<Guid>)?;
    if guid.value.is_null() {
        from.error("guid", guid.line, "the null GUID is not a valid identity".to_owned());
    }
    if let Some(QueuePath::Private { .. }) = queue.map(|queue| &queue.value) {
        from.error("guid", guid.line, "a private queue has no GUID of its own; write private_id".to_owned());
    }
    Some(guid)
}

fn read_from_msmq(
    from: &Section<'_>,
    draft: &RouteDraft,
    surroundings: RouteContext<'_>,
    shared: Shared,
) -> Option<MsmqSource> {
    let kinds = [("true", Accepts::Transactional), ("false", Accepts::NonTransactional), ("both", Accepts::Both)];
    let accepts = from.choice("transactional", &kinds).map(|accepts| accepts.value);
    let acknowledge = from.choice(
        "acknowledge",
        &[("stored", Acknowledge::Stored), ("safe", Acknowledge::Safe), ("confirmed", Acknowledge::Confirmed)],
    );
    let acknowledge = shared.acknowledge(from, acknowledge);
    let authenticate =
        from.choice("authenticate", &[("required", Authenticate::Required), ("optional", Authenticate::Optional)]);
    let privacy = from.choice(
        "privacy",
        &[("required", Privacy::Required), ("optional", Privacy::Optional), ("none", Privacy::None)],
    );
    let senders = from
        .texts("senders")
        .map_or(Senders::Everyone, |senders| senders::read(from, senders, surroundings.has_directory != Some(false)));
    let in_directory = from.flag("in_directory").is_none_or(|flag| flag.value);
    let min_hash = from.choice(
        "min_hash",
        &[
            ("md2", Hash::Md2),
            ("md4", Hash::Md4),
            ("md5", Hash::Md5),
            ("sha1", Hash::Sha1),
            ("sha256", Hash::Sha256),
            ("sha512", Hash::Sha512),
        ],
    );
    let min_signature =
        from.choice("min_signature", &[("1.0", Signature::V1), ("2.0", Signature::V2), ("3.0", Signature::V3)]);
    let ciphers = from.choices(
        "ciphers",
        &[
            ("aes128", CipherChoice::Aes128),
            ("aes192", CipherChoice::Aes192),
            ("aes256", CipherChoice::Aes256),
            ("rc2", CipherChoice::Rc2),
            ("rc4", CipherChoice::Rc4),
            ("rsa512", CipherChoice::Rsa512),
        ],
    );
    let quota = from.size("quota", 1 << 20..=1 << 50).map_or(1 << 30, |size| size.value);
    let on_quota = from.choice("on_quota", &[("hold", OnQuota::Hold), ("refuse", OnQuota::Refuse)]);
    let expiry = match from.flag("ignore_expiry").map(|flag| flag.value) {
        None => Expiry::Guarded,
        Some(false) => Expiry::Enforced,
        Some(true) => Expiry::Ignored,
    };
    let journal = read_journal(from);
    if journal.is_some() && acknowledge == Acknowledge::Confirmed {
        let text = "acknowledge = \"confirmed\" keeps no messages on this disk; remove the journal and publish to \
                    an exchange with a second queue, or write acknowledge = \"safe\"";
        from.key_error("journal", text.to_owned());
    }
    let trust = from.paths("trust", FileUse::Authorities);
    if from.is_empty_list("trust") {
        let text = "the list is empty, so no signer is trusted; list files with CA certificates, or remove the key to \
             accept any issuer";
        from.key_error("trust", text.to_owned());
    }
    from.finish();
    let pulled = draft.pull_source().map(|source| &source.queue.queue);
    Some(MsmqSource {
        queue: draft.queue.as_ref().map(|queue| &queue.value).or(pulled)?.clone(),
        private_id: draft.private_id.as_ref().map(|id| id.value),
        guid: draft.guid.as_ref().map(|guid| guid.value),
        accepts: accepts.unwrap_or(Accepts::Both),
        announced: accepts.unwrap_or(Accepts::NonTransactional),
        acknowledge,
        authenticate: authenticate.map_or(Authenticate::Optional, |authenticate| authenticate.value),
        privacy: privacy.map_or(Privacy::Optional, |privacy| privacy.value),
        senders,
        in_directory,
        min_hash: min_hash.map_or(Hash::Sha1, |hash| hash.value),
        min_signature: min_signature.map_or(Signature::V1, |version| version.value),
        trust: trust.into_iter().flatten().map(|file| file.value).collect(),
        ciphers: ciphers.map_or_else(
            || CipherChoice::DEFAULT.to_vec(),
            |ciphers| ciphers.into_iter().map(|cipher| cipher.value).collect(),
        ),
        quota,
        on_quota: on_quota.map_or(OnQuota::Hold, |on_quota| on_quota.value),
        expiry,
        journal,
    })
}

fn read_journal(from: &Section<'_>) -> Option<u64> {
    let wanted = from.flag("journal").is_some_and(|journal| journal.value);
    let quota = from.size("journal_quota", 1 << 20..=1 << 50);
    wanted.then(|| quota.map_or(1 << 30, |quota| quota.value))
}

fn read_to_amqp(
    to: &Section<'_>,
    connectors: Option<&Connectors>,
    body: Option<BodyConversion<msmq_bodies::OutputFormat>>,
    is_strict_by_default: bool,
) -> Option<AmqpTarget> {
    let connector = to.text("connector");
    match &connector {
        Some(connector) => check_connector(to, connector, connectors),
        None if !to.has("connector") => to.missing("connector", "write the name of a section [connectors.NAME]"),
        None => {}
    }
    let kind = connector.as_ref().and_then(|name| connectors?.kind_of(&name.value));
    let form = kind.map_or_else(|| TargetForm::guess(to), |kind| kind.target);
    let place = form.read(to);
    let content_type = to.text("content_type");
    if let Some(text) = content_type.as_ref().filter(|text| text.value.is_empty() || text.value.len() > 255) {
        to.error("content_type", text.line, "a content type has 1 to 255 bytes".to_owned());
    }
    let max_in_flight = to.integer("max_in_flight", 1..=65_535);
    let strict_order = to.flag("strict_order").map_or(is_strict_by_default, |flag| flag.value);
    let extension_limit = to.size("extension_limit", 0..=4 << 20).map_or(64 << 10, |size| size.value);
    let extension_policy =
        to.choice("extension_policy", &[("omit", ExtensionPolicy::Omit), ("dead-letter", ExtensionPolicy::DeadLetter)]);
    let unpack = to.choice("unpack", &Unpack::WORDS);
    to.finish();
    let Place { exchange, routing_key, group_id } = place?;
    Some(AmqpTarget {
        connector: connector?.value,
        exchange,
        routing_key,
        is_address: form == TargetForm::Address,
        group_id,
        content_type: content_type.map(|text| text.value),
        body,
        max_in_flight: max_in_flight.and_then(|number| u16::try_from(number.value).ok()).unwrap_or(512),
        strict_order,
        extension_limit,
        extension_policy: extension_policy.map_or(ExtensionPolicy::Refuse, |policy| policy.value),
        unpack: unpack.map(|unpack| unpack.value),
    })
}

pub(super) fn check_connector(section: &Section<'_>, connector: &Located<String>, connectors: Option<&Connectors>) {
    // Without a readable main file, the connectors are unknown.
    let Some(connectors) = connectors else { return };
    if connectors.names.contains(&connector.value) {
        return;
    }
    let names = connectors.names.iter().map(String::as_str);
    let hint = suggestion(&connector.value, names, "there are");
    section.error("connector", connector.line, format!("there is no connector {}{hint}", Quoted(&connector.value)));
}

fn read_reseal(security: &Section<'_>, mode: SecurityMode, surroundings: RouteContext<'_>) -> Option<Reseal> {
    let machine = security.text("reseal_for");
    let form = security.choice("reseal_as", &[("msmq", ResealForm::Msmq), ("jwe", ResealForm::Jwe)]);
    let Some(machine) = machine else {
        if let Some(form) = form.filter(|_| !security.has("reseal_for")) {
            security.error(
                "reseal_as",
                form.line,
                "needs reseal_for, which names the machine to encrypt for".to_owned(),
            );
        }
        return None;
    };
    if machine.value.is_empty() {
        security.error("reseal_for", machine.line, "write the name of a machine in the directory".to_owned());
    }
    if mode == SecurityMode::Transparent {
        let text = "a transparent route does not decrypt bodies, so it can't re-encrypt them; write mode = \
             \"non-transparent\"";
        security.error("reseal_for", machine.line, text.to_owned());
        return None;
    }
    surroundings.need_directory(security, "reseal_for", machine.line);
    Some(Reseal { machine: machine.value, form: form.map_or(ResealForm::Msmq, |form| form.value) })
}

/// Reads `[on_failure]`. The returned `bool` is true for `unroutable = "drop"`.
fn read_on_failure(
    section: &Section<'_>,
    is_confirmed: bool,
    routing_key: Option<&RoutingKeyTemplate>,
    shared: Shared,
) -> (FailureDestination, Unroutable, bool) {
    let is_for_replies = routing_key.is_some_and(RoutingKeyTemplate::is_reply_to);
    let refused = section.text("refused");
    let refused = refused.and_then(|text| section.parsed("refused", &text, |text| aside(text, "")));
    let unroutable = section.text("unroutable");
    let drops = unroutable.as_ref().is_some_and(|text| text.value == "drop");
    let unroutable = unroutable.filter(|_| !drops).and_then(|text| {
        section.parsed("unroutable", &text, |text| match text {
            "retry" => Ok(Unroutable::Retry),
            other => aside(other, "\"retry\", \"drop\", ").map(Unroutable::SetAside),
        })
    });
    if is_for_replies && unroutable.as_ref().is_some_and(|it| it.value == Unroutable::Retry) {
        let text =
            "with {reply_to}, one requester that has gone would block all replies; remove this key, or write \"drop\"";
        section.key_error("unroutable", text.to_owned());
    }
    if is_confirmed {
        const REMEDY: &str =
            "acknowledge = \"confirmed\" needs a place in the broker for such messages; write \"exchange:NAME\"";
        if !section.has("refused") && !shared.is_set() {
            section.missing("refused", REMEDY);
        }
        if refused.as_ref().is_some_and(|it| !matches!(it.value, FailureDestination::Exchange(_))) {
            section.key_error("refused", REMEDY.to_owned());
        }
        if unroutable
            .as_ref()
            .is_some_and(|it| !matches!(it.value, Unroutable::SetAside(FailureDestination::Exchange(_))))
        {
            section.key_error(
                "unroutable",
                format!("{REMEDY} or \"drop\", or remove the key to use the exchange of refused"),
            );
        }
    }
    section.finish();
    let refused = refused.map(|refused| refused.value).or_else(|| shared.refused());
    let refused = refused.unwrap_or_else(|| FailureDestination::SubQueue(FailureDestination::FAILED.to_owned()));
    let default = if is_confirmed || is_for_replies {
        Unroutable::SetAside(refused.clone())
    } else if routing_key.is_some_and(RoutingKeyTemplate::depends_on_message) {
        Unroutable::RetryUntilOthersPass
    } else {
        Unroutable::Retry
    };
    (refused, unroutable.map_or(default, |unroutable| unroutable.value), drops)
}

/// Parses `"dead-letter"`, `"exchange:NAME"` or a sub-queue name with its semicolon. `others` lists further valid
/// values for the error message.
fn aside(text: &str, others: &str) -> Result<FailureDestination, String> {
    if text == "dead-letter" {
        return Ok(FailureDestination::DeadLetter);
    }
    if let Some(name) = text.strip_prefix("exchange:") {
        // The default exchange would put raw packets into the queue with the route's name, which often holds its normal
        // messages.
        if name.is_empty() || name.len() > 255 || name.trim() != name {
            return Err(format!(
                "{} needs a name of 1 to 255 bytes after the colon, without spaces around it",
                Quoted(text)
            ));
        }
        return Ok(FailureDestination::Exchange(name.to_owned()));
    }
    let Some(name) = text.strip_prefix(';') else {
        return Err(format!(
            "{} is not {others}\"dead-letter\", \"exchange:NAME\" or the name of a sub-queue such as \";failed\"",
            Quoted(text)
        ));
    };
    queue_name::check_sub_queue(name).map_err(|why| format!("{} can't be a sub-queue: {why}", Quoted(text)))?;
    Ok(FailureDestination::SubQueue(name.to_lowercase()))
}

/// Checks for conflicts between routes: no two may receive for the same queue under any of its names.
pub(super) fn check_all(context: &Context<'_>, drafts: &[RouteDraft], surroundings: RouteContext<'_>) {
    let mut names: HashMap<String, &RouteDraft> = HashMap::new();
    let mut queues: HashMap<(Option<&str>, String), &RouteDraft> = HashMap::new();
    let mut private_ids: HashMap<(Option<&str>, u32), &RouteDraft> = HashMap::new();
    let mut guids: HashMap<Guid, &RouteDraft> = HashMap::new();
    for draft in drafts {
        let report = |line: Option<u32>, key: Option<&str>, what: String, other: &RouteDraft| {
            let text = format!("{what} of route {} ({})", Quoted(&other.name), other.file.display());
            context.report(Severity::Error, &draft.file, line, key.map(str::to_owned), text);
        };
        if let Some(other) = names.insert(draft.name.to_lowercase(), draft) {
            report(None, None, "the file's name differs only in case from that".to_owned(), other);
        }
        // Without the bridge's name, queues of different machines can't be distinguished.
        if surroundings.machine.is_some()
            && let Some(queue) = &draft.queue
            && let Some(other) = queues.insert((draft.computer.as_deref(), queue_name::identity(&queue.value)), draft)
        {
            report(Some(queue.line), Some("from.queue"), format!("{} is also the queue", queue.value), other);
        }
        if let Some(id) = &draft.private_id
            && let Some(other) = private_ids.insert((draft.computer.as_deref(), id.value), draft)
        {
            report(Some(id.line), Some("from.private_id"), format!("{} is also the number", id.value), other);
        }
        if let (Some(AnyRoute::ToAmqp(route, _)), Some(computer), Some(queue)) =
            (&draft.route, &draft.computer, &draft.queue)
            && let Some(text) = foreign::fault_of_route(route, computer)
        {
            context.report(Severity::Error, &draft.file, Some(queue.line), Some("from.queue".to_owned()), text);
        }
        if let Some(guid) = &draft.guid
            && let Some(other) = guids.insert(guid.value, draft)
        {
            report(Some(guid.line), Some("from.guid"), format!("{} is also the GUID", guid.value), other);
        }
    }
    if let Some(machine) = surroundings.machine {
        check_response_queues(context, machine, drafts, &queues);
    }
}

/// Checks that each `to.response_queue` is the queue of a route with `{reply_to}`, or one that a route pulls from.
fn check_response_queues(
    context: &Context<'_>,
    own: &QueueManagerConfig,
    drafts: &[RouteDraft],
    queues: &HashMap<(Option<&str>, String), &RouteDraft>,
) {
    for draft in drafts {
        let Some(AnyRoute::ToMsmq(_, options)) = &draft.route else { continue };
        let ResponseQueue::Named(FormatName::Direct(name)) = &options.replies.response_queue else { continue };
        let report =
            |text| context.report(Severity::Error, &draft.file, None, Some("to.response_queue".to_owned()), text);
        let mut sources = drafts.iter().filter(|other| other.pull.is_some()).map(RouteDraft::pull_source);
        // A route without a source has its own error.
        if sources.any(|source| source.is_none_or(|source| source.is_named(name))) {
            continue;
        }
        if !own.is_called(&name.address) && !queue_name::is_with_domain(&name.address, &own.name) {
            report(format!("DIRECT={name} is neither a queue of this bridge nor one that a route pulls from"));
            continue;
        }
        let is_usable =
            queues.get(&(None, queue_name::identity(&name.queue))).is_some_and(|other| match &other.route {
                Some(AnyRoute::ToAmqp(route, _)) => route.to.routing_key.is_reply_to(),
                // Its own errors are reported already.
                _ => true,
            });
        if !is_usable {
            let text = format!(
                "{} is not from.queue of a route with \"{{reply_to}}\" as its routing key or address",
                name.queue
            );
            report(text);
        }
    }
}

impl RouteDraft {
    /// Returns the route's name and its own log level, if it has one.
    pub(super) fn log_level(&self) -> Option<(String, LogLevel)> {
        self.log_level.map(|level| (self.name.clone(), level))
    }

    pub(super) fn pulling(&self) -> Option<PullingRoute<'_>> {
        Some((&self.name, &self.file, self.pull.as_ref()?))
    }

    /// Returns the route, its file and the name of its shared ledger, if it has one.
    pub(super) fn ledger(&self) -> Option<(&ReturnRoute, &Path, &str)> {
        let Some(AnyRoute::ToMsmq(route, options)) = &self.route else { return None };
        Some((route, &self.file, options.ledger.as_deref()?))
    }

    fn pull_source(&self) -> Option<&PullSource> {
        Some(&self.pull.as_ref()?.source.as_ref()?.value)
    }

    /// Returns the route's name and the foreign computer that has its queue, if any.
    pub(super) fn foreign_computer(&self) -> Option<(String, String)> {
        Some((self.name.clone(), self.computer.clone()?))
    }

    /// Returns the route, unless a required key was missing or invalid.
    pub(super) fn into_route(self) -> Option<AnyRoute> {
        self.route
    }
}
