use std::collections::HashMap;
use std::path::PathBuf;

use crate::mqqb::wire::{Guid, QueuePath};

use super::address;
use super::body::{self, BodyConversion};
use super::connector::{AnyConnector, Connectors, is_name};
use super::files::FileUse;
use super::foreign::{self, ForeignComputers};
use super::framework::Unpack;
use super::problem::{Quoted, Severity, Visible, suggestion};
use super::process::QueueManagerConfig;
use super::queue_name;
use super::raw::{At, Context, Document, Section};
use super::return_route::{self, ReturnRoute};
use super::routing_key::RoutingKeyTemplate;
use super::senders::{self, Senders};
use super::settings::{ReturnOptions, RouteOptions};
use super::strength::{CipherChoice, Hash, Signature};
use super::topology;

/// A way from a queue of this machine to a foreign system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The name of its file, without `.toml`.
    pub name: String,
    /// Where messages come from.
    pub from: MsmqSource,
    /// Where they go.
    pub to: AmqpTarget,
    /// What the bridge may do with what is inside.
    pub mode: SecurityMode,
    /// Whom bodies are encrypted for again; `None` for in clear. Never on a transparent route.
    pub reseal: Option<Reseal>,
    /// Where a message goes that the foreign system refuses, or that has no form there.
    pub refused: Aside,
    /// What happens to a message that the foreign system has no place for.
    pub unroutable: Unroutable,
    /// Whether the bridge counts as ready only while this route works.
    pub required: bool,
}

impl Route {
    /// Where a message goes that has expired, or that `to.extension_policy` gives up.
    pub(crate) fn dead_letters(&self) -> &Aside {
        if self.from.acknowledge == Acknowledge::Confirmed { &self.refused } else { &Aside::DeadLetter }
    }

    /// What may surprise about the exchanges in `[on_failure]`.
    fn refusal_warning(&self) -> Option<&'static str> {
        if self.refusal_exchanges().any(|name| name == self.to.exchange) {
            return Some(
                "this is also to.exchange, so its consumers may get raw MSMQ packets; use an exchange for refusals alone",
            );
        }
        let reseals_clear_bodies = self.reseal.is_some() && self.from.privacy != Privacy::Required;
        (reseals_clear_bodies && self.refusal_exchanges().next().is_some()).then_some(
            "the exchange gets packets as they came, so clear bodies reach the broker in spite of reseal_for; \
             write from.privacy = \"required\"",
        )
    }

    /// The exchanges that `[on_failure]` names.
    pub(crate) fn refusal_exchanges(&self) -> impl Iterator<Item = &str> {
        let unroutable = match &self.unroutable {
            Unroutable::Retry => None,
            Unroutable::SetAside(place) => Some(place),
        };
        std::iter::once(&self.refused).chain(unroutable).filter_map(|place| match place {
            Aside::Exchange(name) => Some(name.as_str()),
            Aside::DeadLetter | Aside::SubQueue(_) => None,
        })
    }
}

/// `[from]` of a route from MSMQ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MsmqSource {
    /// The queue, private or public, without a suffix.
    pub queue: QueuePath,
    /// The number of a private queue in `PRIVATE=` names; given once and kept in the state when absent.
    pub private_id: Option<u32>,
    /// The identifier of the queue in `PUBLIC=` names; see [`MsmqSource::guid_at`] where it is absent.
    pub guid: Option<Guid>,
    /// Which kind of messages.
    pub accepts: Accepts,
    /// When a sender hears that its message is stored.
    pub acknowledge: Acknowledge,
    /// Whether messages must be signed.
    pub authenticate: Authenticate,
    /// Whether messages must be encrypted, or must not be.
    pub privacy: Privacy,
    /// Who may send.
    pub senders: Senders,
    /// Whether what the directory has of the queue counts: who may send, and which messages. Without that the route alone says
    /// it.
    pub in_directory: bool,
    /// The weakest hash of a signature that proves anything.
    pub min_hash: Hash,
    /// The version of a signature that covers enough.
    pub min_signature: Signature,
    /// Files with the authorities that external certificates may come from; none: whose they are is not looked at.
    pub trust: Vec<PathBuf>,
    /// The ciphers of bodies that are opened, and `rsa512` for keys below 1024 bits.
    pub ciphers: Vec<CipherChoice>,
    /// Bytes that may wait in the queue.
    pub quota: u64,
    /// What happens when that is full.
    pub on_quota: OnQuota,
    /// Whether expired messages are delivered.
    pub ignore_expiry: bool,
    /// Bytes of the journal, for copies of what was forwarded; `None` for no journal.
    pub journal: Option<u64>,
}

impl MsmqSource {
    /// The identifier of the queue at the queue manager `own`: the one that is fixed, else one made of that and of its name,
    /// so that it stays the same as long as both do.
    pub fn guid_at(&self, own: Guid) -> Guid {
        self.guid.unwrap_or_else(|| Guid::derived(own, &self.queue.to_string().to_lowercase()))
    }

    /// Whether only a directory can prove who its senders are. Authorities stand for senders without a sender id.
    pub fn is_proven_by_directory(&self) -> bool {
        self.authenticate == Authenticate::Required && self.trust.is_empty()
    }
}

/// `from.transactional`: which kind of messages a queue takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Accepts {
    /// Only those outside a transaction.
    NonTransactional,
    /// Only those of a transaction.
    Transactional,
    /// Either, which no queue of Windows does.
    Both,
}

/// `from.acknowledge`: when a sender hears that its message is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Acknowledge {
    /// When it is on this disk.
    Stored,
    /// When the broker has confirmed it or it is on this disk, whichever is first.
    #[default]
    Safe,
    /// When the broker has confirmed it.
    Confirmed,
}

impl Acknowledge {
    /// As the end of a sentence about a message.
    pub(crate) const fn when(self) -> &'static str {
        match self {
            Self::Stored => "when it is on this disk",
            Self::Safe => "when the broker has confirmed it or it is on this disk",
            Self::Confirmed => "when the broker has confirmed it",
        }
    }
}

/// `from.authenticate`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authenticate {
    /// Unsigned messages pass as unauthenticated.
    Optional,
    /// Unsigned and unproven messages are refused.
    Required,
}

/// `from.privacy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Privacy {
    /// Encrypted or not.
    Optional,
    /// Encrypted messages are refused.
    None,
    /// Clear messages are refused.
    Required,
}

/// `from.on_quota`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnQuota {
    /// Sessions that bring more are closed; senders keep what they have.
    Hold,
    /// Messages are refused as `Q_EXCEED_QUOTA`, as MSMQ does it.
    Refuse,
}

/// `[to]` of a route to AMQP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AmqpTarget {
    /// The connector's name.
    pub connector: String,
    /// The exchange; empty for the default one, which takes the routing key for a queue's name.
    pub exchange: String,
    /// How the routing key is made.
    pub routing_key: RoutingKeyTemplate,
    /// Whether the connector speaks AMQP 1.0. Then `routing_key` is `to.address`, and `exchange` is empty.
    pub is_address: bool,
    /// How the group id of AMQP 1.0 is made.
    pub group_id: Option<RoutingKeyTemplate>,
    /// The content type; by body type when absent.
    pub content_type: Option<String>,
    /// How bodies are converted; `None` for not at all. Never on a transparent route.
    pub body: Option<BodyConversion<msmq_bodies::Wanted>>,
    /// Messages that may be on their way to the broker unconfirmed.
    pub max_in_flight: u16,
    /// Whether a message is published only after the one before it was confirmed.
    pub strict_order: bool,
    /// Bytes of the longest extension that is passed on as a header.
    pub extension_limit: u64,
    /// What happens to a message with a longer one.
    pub extension_policy: ExtensionPolicy,
    /// Whose headers in the extension become headers of AMQP.
    pub unpack: Option<Unpack>,
}

/// `to.extension_policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExtensionPolicy {
    /// The message goes on without it, marked with the size of what is missing.
    Omit,
    /// The message becomes a dead letter.
    DeadLetter,
}

/// `security.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecurityMode {
    /// Encrypted bodies pass unopened, with what their receiver needs to open them.
    Transparent,
    /// The bridge is the receiver: it opens and verifies.
    NonTransparent,
}

/// `security.reseal_for` and `security.reseal_as`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reseal {
    /// The machine in the directory for whose key it is done.
    pub machine: String,
    /// In which form.
    pub form: ResealForm,
}

/// `security.reseal_as`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResealForm {
    /// As MSMQ does it, with AES of 256 bits, and the headers of a transparent route.
    Msmq,
    /// A compact JWE with RSA-OAEP-256 and A256GCM.
    Jwe,
}

/// `on_failure.refused`: where a message goes that can't be forwarded, so that the next one proceeds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Aside {
    /// It becomes a dead letter, and its sender is told.
    DeadLetter,
    /// Into this sub-queue of its queue. It is still there, and its sender is told nothing.
    SubQueue(String),
    /// Its packet is published to this exchange, and its sender is told.
    Exchange(String),
}

impl Aside {
    /// The sub-queue for refused messages when no other place is named, or takes them.
    pub(crate) const FAILED: &str = "failed";
}

/// `on_failure.unroutable`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unroutable {
    /// The route waits and tries again: nothing is lost, nothing overtakes.
    Retry,
    /// The message is set aside and the next one proceeds.
    SetAside(Aside),
}

/// A route of either direction.
#[derive(Clone, Debug)]
pub(super) enum AnyRoute {
    ToAmqp(Box<Route>, RouteOptions),
    ToMsmq(Box<ReturnRoute>, ReturnOptions),
}

/// A route as its file has it, with what the checks across files need.
pub(super) struct RouteDraft {
    route: Option<AnyRoute>,
    name: String,
    file: PathBuf,
    /// The queue, once its spelling was understood.
    queue: Option<At<QueuePath>>,
    /// The foreign computer that has the queue.
    computer: Option<String>,
    private_id: Option<At<u32>>,
    guid: Option<At<Guid>>,
}

/// What of the main file a route is checked against; nothing when that could not be read.
#[derive(Clone, Copy, Default)]
pub(super) struct Surroundings<'a> {
    pub(super) machine: Option<&'a QueueManagerConfig>,
    pub(super) connectors: Option<&'a Connectors>,
    pub(super) foreign: Option<&'a ForeignComputers>,
    /// Whether there is a section `[directory]`.
    pub(super) has_directory: Option<bool>,
}

impl Surroundings<'_> {
    /// Reports a key that is of no use without a directory.
    pub(super) fn need_directory(&self, section: &Section<'_>, key: &str, line: u32) {
        if self.has_directory == Some(false) {
            let text = "needs the receiver's public key, and there is no [directory] in the main file to look it up in";
            section.error(key, line, text.to_owned());
        }
    }
}

/// Reads one route file.
pub(super) fn read(document: &Document<'_>, root: &Section<'_>, surroundings: Surroundings<'_>) -> RouteDraft {
    let connectors = surroundings.connectors;
    let name = document.path.file_stem().map_or_else(String::new, |stem| stem.to_string_lossy().into_owned());
    if !is_name(&name) {
        let text = format!(
            "{} can't be the name of a route: it has letters, digits, \"-\" and \"_\" only, and at most 64 of them",
            Quoted(&name)
        );
        document.context.report(Severity::Error, document.path, None, None, text);
    }
    let (from, to) = (root.section("from"), root.section("to"));
    let security = root.section("security");
    let required = root.flag("required").is_none_or(|required| required.value);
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
    };
    // Whoever forgets where messages come from has said where they go.
    if from.has("connector") || (to.has("queue") && !to.has("connector")) {
        let route = return_route::read(name, root, &security, mode, surroundings, required);
        draft.route = route.map(|(route, options)| AnyRoute::ToMsmq(Box::new(route), options));
    } else {
        (draft.queue, draft.computer) =
            read_queue(&from, mode, surroundings).map_or((None, None), |(queue, computer)| (Some(queue), computer));
        draft.private_id = read_private_id(&from, draft.queue.as_ref());
        draft.guid = read_guid(&from, draft.queue.as_ref());
        let from = read_from_msmq(&from, &draft, surroundings);
        let transactional_order = to.flag("transactional_order").is_none_or(|flag| flag.value);
        let to = read_to_amqp(&to, connectors, mode);
        let is_confirmed = from.as_ref().is_some_and(|from| from.acknowledge == Acknowledge::Confirmed);
        let (refused, unroutable, drop_unroutable) = read_on_failure(&root.section("on_failure"), is_confirmed);
        let options = RouteOptions { drop_unroutable, transactional_order, ..RouteOptions::default() };
        let reseal = read_reseal(&security, mode, surroundings);
        let route =
            from.zip(to).map(|(from, to)| Route { name, from, to, mode, reseal, refused, unroutable, required });
        if let Some(text) = route.as_ref().and_then(Route::refusal_warning) {
            document.context.report(
                Severity::Warning,
                document.path,
                None,
                Some("on_failure".to_owned()),
                text.to_owned(),
            );
        }
        draft.route = route.map(|route| AnyRoute::ToAmqp(Box::new(route), options));
    }
    read_declare(root, draft.route.as_mut(), connectors);
    security.finish();
    root.finish();
    draft
}

fn read_declare(root: &Section<'_>, route: Option<&mut AnyRoute>, connectors: Option<&Connectors>) {
    let (Some(flag), Some(route)) = (root.flag("declare").filter(|flag| flag.value), route) else { return };
    if let Some(text) = topology::obstacle(route, connectors) {
        root.error("declare", flag.line, text);
    }
    match route {
        AnyRoute::ToAmqp(_, options) => options.declare = true,
        AnyRoute::ToMsmq(_, options) => options.declare = true,
    }
}

/// Also returns the foreign computer that has the queue.
fn read_queue(
    from: &Section<'_>,
    mode: SecurityMode,
    surroundings: Surroundings<'_>,
) -> Option<(At<QueuePath>, Option<String>)> {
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
                    Visible(&host)
                )
            }
            _ => why,
        })
    })?;
    if let Some(hint) = queue_name::doubt(&text.value, machine) {
        from.warning("queue", text.line, hint);
    }
    Some((queue, computer.map(|computer| computer.name.clone())))
}

fn read_private_id(from: &Section<'_>, queue: Option<&At<QueuePath>>) -> Option<At<u32>> {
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
    Some(At { value, line: id.line, from_environment: id.from_environment })
}

fn read_guid(from: &Section<'_>, queue: Option<&At<QueuePath>>) -> Option<At<Guid>> {
    let text = from.text("guid")?;
    let guid = from.parsed("guid", &text, str::parse::<Guid>)?;
    if guid.value.is_null() {
        from.error("guid", guid.line, "the null GUID identifies nothing".to_owned());
    }
    if let Some(QueuePath::Private { .. }) = queue.map(|queue| &queue.value) {
        from.error("guid", guid.line, "a private queue has no GUID of its own; write private_id".to_owned());
    }
    Some(guid)
}

fn read_from_msmq(from: &Section<'_>, draft: &RouteDraft, surroundings: Surroundings<'_>) -> Option<MsmqSource> {
    let accepts = from.choice(
        "transactional",
        &[("true", Accepts::Transactional), ("false", Accepts::NonTransactional), ("both", Accepts::Both)],
    );
    let acknowledge = from.choice(
        "acknowledge",
        &[("stored", Acknowledge::Stored), ("safe", Acknowledge::Safe), ("confirmed", Acknowledge::Confirmed)],
    );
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
    let ignore_expiry = from.flag("ignore_expiry").is_some_and(|flag| flag.value);
    let journal = read_journal(from);
    if journal.is_some() && acknowledge.as_ref().is_some_and(|it| it.value == Acknowledge::Confirmed) {
        let text = "acknowledge = \"confirmed\" keeps no messages on this disk; remove the journal and bind a second queue \
                    in the broker, or write acknowledge = \"safe\"";
        from.fault("journal", text.to_owned());
    }
    let trust = from.paths("trust", FileUse::Authorities);
    if from.is_empty_list("trust") {
        let text =
            "nobody is trusted; name files with certificates of authorities, or remove it to trust whoever signs";
        from.fault("trust", text.to_owned());
    }
    from.finish();
    Some(MsmqSource {
        queue: draft.queue.as_ref()?.value.clone(),
        private_id: draft.private_id.as_ref().map(|id| id.value),
        guid: draft.guid.as_ref().map(|guid| guid.value),
        accepts: accepts.map_or(Accepts::NonTransactional, |accepts| accepts.value),
        acknowledge: acknowledge.map(|acknowledge| acknowledge.value).unwrap_or_default(),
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
        ignore_expiry,
        journal,
    })
}

fn read_journal(from: &Section<'_>) -> Option<u64> {
    let wanted = from.flag("journal").is_some_and(|journal| journal.value);
    let quota = from.size("journal_quota", 1 << 20..=1 << 50);
    wanted.then(|| quota.map_or(1 << 30, |quota| quota.value))
}

fn read_to_amqp(to: &Section<'_>, connectors: Option<&Connectors>, mode: SecurityMode) -> Option<AmqpTarget> {
    let connector = to.text("connector");
    match &connector {
        Some(connector) => check_connector(to, connector, connectors),
        None if !to.has("connector") => to.missing("connector", "write the name of a section [connectors.NAME]"),
        None => {}
    }
    let config = connector.as_ref().and_then(|name| connectors?.configs.get(&name.value));
    let is_address = config.map_or(to.has("address"), |config| matches!(config, AnyConnector::Amqp10(_)));
    let (place, foreign_keys, their_type) = if is_address {
        (read_address(to).map(|address| (String::new(), address)), ["exchange", "routing_key"], "amqp091")
    } else {
        (read_exchange(to), ["address", "group_id"], "amqp10")
    };
    for key in foreign_keys.into_iter().filter(|key| to.has(key) && to.text(key).is_some()) {
        to.fault(key, format!("is for connectors of the type \"{their_type}\""));
    }
    let group_id = is_address.then(|| to.parsed("group_id", &to.text("group_id")?, str::parse::<RoutingKeyTemplate>));
    let content_type = to.text("content_type");
    if let Some(text) = content_type.as_ref().filter(|text| text.value.is_empty() || text.value.len() > 255) {
        to.error("content_type", text.line, "a content type has 1 to 255 bytes".to_owned());
    }
    let body = body::read(to, &body::TO_AMQP, mode);
    let max_in_flight = to.integer("max_in_flight", 1..=65_535);
    let strict_order = to.flag("strict_order").is_some_and(|flag| flag.value);
    let extension_limit = to.size("extension_limit", 0..=4 << 20).map_or(64 << 10, |size| size.value);
    let extension_policy =
        to.choice("extension_policy", &[("omit", ExtensionPolicy::Omit), ("dead-letter", ExtensionPolicy::DeadLetter)]);
    let unpack = to.choice("unpack", &Unpack::WORDS);
    to.finish();
    let (exchange, routing_key) = place?;
    Some(AmqpTarget {
        connector: connector?.value,
        exchange,
        routing_key,
        is_address,
        group_id: group_id.flatten().map(|template| template.value),
        content_type: content_type.map(|text| text.value),
        body,
        max_in_flight: max_in_flight.and_then(|number| u16::try_from(number.value).ok()).unwrap_or(512),
        strict_order,
        extension_limit,
        extension_policy: extension_policy.map_or(ExtensionPolicy::Omit, |policy| policy.value),
        unpack: unpack.map(|unpack| unpack.value),
    })
}

fn read_exchange(to: &Section<'_>) -> Option<(String, RoutingKeyTemplate)> {
    let exchange = to.text("exchange");
    match &exchange {
        // Exchange names are short strings (AMQP 0-9-1, 4.2.5.3).
        Some(exchange) if exchange.value.len() > 255 => {
            to.error("exchange", exchange.line, "the name of an exchange has at most 255 bytes".to_owned());
        }
        None if !to.has("exchange") => {
            to.missing(
                "exchange",
                "write exchange = \"\" for the default exchange, which takes the routing key for a queue",
            );
        }
        _ => {}
    }
    let routing_key = match to.text("routing_key") {
        Some(text) => to.parsed("routing_key", &text, str::parse::<RoutingKeyTemplate>).map(|template| template.value),
        None => "{queue}".parse().ok(),
    };
    Some((exchange?.value, routing_key?))
}

fn read_address(to: &Section<'_>) -> Option<RoutingKeyTemplate> {
    if !to.has("address") {
        to.missing("address", "write a queue's name, or for RabbitMQ \"/exchanges/NAME/KEY\"");
    }
    Some(to.parsed("address", &to.text("address")?, address::parse)?.value)
}

pub(super) fn check_connector(section: &Section<'_>, connector: &At<String>, connectors: Option<&Connectors>) {
    // Without a readable main file nobody knows which there are.
    let Some(connectors) = connectors else { return };
    if connectors.names.contains(&connector.value) {
        return;
    }
    let names = connectors.names.iter().map(String::as_str);
    let hint = suggestion(&connector.value, names, "there are");
    section.error("connector", connector.line, format!("there is no connector {}{hint}", Quoted(&connector.value)));
}

fn read_reseal(security: &Section<'_>, mode: SecurityMode, surroundings: Surroundings<'_>) -> Option<Reseal> {
    let machine = security.text("reseal_for");
    let form = security.choice("reseal_as", &[("msmq", ResealForm::Msmq), ("jwe", ResealForm::Jwe)]);
    let Some(machine) = machine else {
        if let Some(form) = form.filter(|_| !security.has("reseal_for")) {
            security.error(
                "reseal_as",
                form.line,
                "says how, and reseal_for does not say for which machine".to_owned(),
            );
        }
        return None;
    };
    if machine.value.is_empty() {
        security.error("reseal_for", machine.line, "write the name of a machine in the directory".to_owned());
    }
    if mode == SecurityMode::Transparent {
        let text = "a transparent route opens nothing that could be encrypted again; write mode = \"non-transparent\"";
        security.error("reseal_for", machine.line, text.to_owned());
        return None;
    }
    surroundings.need_directory(security, "reseal_for", machine.line);
    Some(Reseal { machine: machine.value, form: form.map_or(ResealForm::Msmq, |form| form.value) })
}

/// The flag is set for `unroutable = "drop"`.
fn read_on_failure(section: &Section<'_>, is_confirmed: bool) -> (Aside, Unroutable, bool) {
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
    if is_confirmed {
        const REMEDY: &str =
            "acknowledge = \"confirmed\" needs a place in the broker for such messages; write \"exchange:NAME\"";
        if !section.has("refused") {
            section.missing("refused", REMEDY);
        }
        if refused.as_ref().is_some_and(|it| !matches!(it.value, Aside::Exchange(_))) {
            section.fault("refused", REMEDY.to_owned());
        }
        if unroutable.as_ref().is_some_and(|it| !matches!(it.value, Unroutable::SetAside(Aside::Exchange(_)))) {
            section
                .fault("unroutable", format!("{REMEDY} or \"drop\", or remove the key to use the exchange of refused"));
        }
    }
    section.finish();
    let refused = refused.map_or_else(|| Aside::SubQueue(Aside::FAILED.to_owned()), |refused| refused.value);
    let default = if is_confirmed { Unroutable::SetAside(refused.clone()) } else { Unroutable::Retry };
    (refused, unroutable.map_or(default, |unroutable| unroutable.value), drops)
}

/// Reads `"dead-letter"`, `"exchange:NAME"` or the name of a sub-queue with its semicolon. `others` are words that would do, too.
fn aside(text: &str, others: &str) -> Result<Aside, String> {
    if text == "dead-letter" {
        return Ok(Aside::DeadLetter);
    }
    if let Some(name) = text.strip_prefix("exchange:") {
        // The default exchange would put packets into the queue that is called as the route is: often that of its messages.
        if name.is_empty() || name.len() > 255 || name.trim() != name {
            return Err(format!(
                "{} needs a name of 1 to 255 bytes after the colon, without spaces around it",
                Quoted(text)
            ));
        }
        return Ok(Aside::Exchange(name.to_owned()));
    }
    let Some(name) = text.strip_prefix(';') else {
        return Err(format!(
            "{} is not {others}\"dead-letter\", \"exchange:NAME\" or the name of a sub-queue such as \";failed\"",
            Quoted(text)
        ));
    };
    queue_name::check_sub_queue(name).map_err(|why| format!("{} can't be a sub-queue: {why}", Quoted(text)))?;
    Ok(Aside::SubQueue(name.to_lowercase()))
}

/// Checks what concerns several routes: no two may receive for the same queue, whatever it is called.
pub(super) fn check_all(context: &Context<'_>, drafts: &[RouteDraft], surroundings: Surroundings<'_>) {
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
        // Without knowing who we are, queues of two machines can't be told apart.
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
}

impl RouteDraft {
    /// The route's name, and the foreign computer that has its queue.
    pub(super) fn foreign_computer(&self) -> Option<(String, String)> {
        Some((self.name.clone(), self.computer.clone()?))
    }

    /// The route, when nothing was missing in its file.
    pub(super) fn into_route(self) -> Option<AnyRoute> {
        self.route
    }
}
