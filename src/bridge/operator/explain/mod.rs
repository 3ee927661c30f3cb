//! `mqbridge route explain`: reports where a message to a queue would go and why, using the bridge's own routing code.
//!
//! An [`Explainer`] builds the same state from a configuration as a bridge does, but opens no ports or connections. It
//! passes an example message through admission and translation, without storing or publishing it. For
//! `mqbridge route rehearse` it does the same with the messages of a queue on Windows.

mod breakdown;
mod descriptions;
mod memory;
mod named;
mod protection;
mod pulled;
mod rehearsal;
mod stored;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use msmq::net::Clock;
use msmq::wire::{
    BaseHeader, DeliveryMode, FormatName, Frame, Guid, MessageId, Packet, QueueField, SecurityHeader, Sid,
    TransactionHeader, TxSequenceId, UserMessage, WideText,
};
use serde::Serialize;

pub(crate) use self::breakdown::{Breakdown, Extremes};
use self::memory::MemoryMedium;
pub use self::protection::ExampleEncryption;
pub(crate) use self::rehearsal::{Rehearsal, RehearsalFindings, RehearsedMessage};
pub(crate) use self::stored::StoredNames;
use crate::bridge::encryption::decryptor::BodyDecryptor;
use crate::bridge::encryption::protector::MessageProtector;
use crate::bridge::routes::admission::Admission;
use crate::bridge::routes::authentication_flags::AuthenticationFlags;
use crate::bridge::routes::registered::{QueueIdRecords, take_over};
use crate::bridge::routes::rejection::Rejection;
use crate::bridge::routes::replies::OwnQueues;
use crate::bridge::routes::{
    BodyHandling, FIRST_PRIVATE_ID, RouteEntry, RouteServices, RouteTable, RouteTableError, listed_access, private_id,
};
use crate::bridge::security_checks::SecurityChecker;
use crate::bridge::services::cpu_pool::CpuPool;
use crate::bridge::services::live::Reloadable;
use crate::bridge::services::peers::locator::Locator;
use crate::bridge::services::peers::return_addresses::ReturnAddresses;
use crate::bridge::services::queue_names::PREFIX;
use crate::bridge::services::stored_packet::PulledMessage;
use crate::bridge::translate::{
    ForwardedBody, ProcessedBody, add_pulled_headers, address_reply, example_to_amqp, mark_decrypted,
};
use crate::config::{Accepts, Config, Destination, ReturnRoute, TargetForm, check_sendable};
use crate::directory::{CacheMode, Directory, PathName, Unavailable};
use crate::security::{ClearBody, Keyring, SendKeyCache};
use crate::store::{Requester, Store, StoreError, StoreOptions};

const IS_FIXED: &str = "its to.queue is this name";
const FOLLOWS_REPLY_TO: &str = "it sends each message to the queue named in reply-to or msmq-response-queue";

/// Explains how messages would be routed under a configuration.
pub struct Explainer {
    admission: Admission,
    checker: SecurityChecker,
    cpu_pool: CpuPool,
    locator: Locator,
    return_routes: Vec<ReturnRoute>,
    /// The names of the routes whose queues have no number yet.
    unnumbered: BTreeSet<String>,
    /// The names of the routes that have `from.private_id` in their files.
    fixed: BTreeSet<String>,
    own: Guid,
    clock: Clock,
}

/// The properties of the example message whose routing is explained.
#[derive(Clone, Debug, Default)]
pub struct Example {
    /// The message label.
    pub label: Option<String>,
    /// The application-specific number (`AppSpecific`).
    pub app_specific: u32,
    /// The MSMQ body type.
    pub body_type: u32,
    /// The SID that the message claims as its sender.
    pub sender: Option<Sid>,
    /// The response queue.
    pub response_queue: Option<FormatName>,
    /// The delivery mode; defaults to one that the route accepts.
    pub delivery: Option<ExampleDelivery>,
    /// The GUID of the sending queue manager.
    pub machine: Option<Guid>,
    /// The local address that the sender connects to.
    pub called: Option<IpAddr>,
}

impl Example {
    fn called_address(&self) -> IpAddr {
        self.called.unwrap_or(IpAddr::from([127, 0, 0, 1]))
    }
}

/// The delivery mode of an example message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExampleDelivery {
    /// Express delivery: the sender keeps the message in memory.
    Express,
    /// Recoverable delivery: the sender keeps the message on disk.
    Recoverable,
    /// Recoverable delivery within a transaction.
    Transactional,
}

/// The explanation for one format name.
#[derive(Clone, Debug, Serialize)]
pub struct NameExplanation {
    /// The format name in its canonical spelling.
    pub format_name: String,
    /// What happens to a message sent to this name.
    pub verdict: Verdict,
    /// The reason for the verdict, as a sentence.
    pub because: String,
    /// The route that accepts the message.
    pub route: Option<RouteDescription>,
    /// The queue's admission rules, each with the class used to refuse a violation.
    pub admits: Vec<ExplanationRow>,
    /// The result for the example message.
    pub example: Option<ExampleOutcome>,
    /// How each kind of response queue maps to `reply-to`.
    pub replies: Vec<ExplanationRow>,
    /// What happens when a message cannot be forwarded.
    pub failures: Vec<ExplanationRow>,
    /// How the queue is reached, if it is on another machine.
    pub way: Option<RemoteDestination>,
    /// Caveats, such as behaviour that cannot be determined offline.
    pub notes: Vec<String>,
}

/// How the bridge treats a message sent to a format name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// A route accepts the message and forwards it to the broker.
    Taken,
    /// The queue is on another machine, and a route from a broker sends to it.
    LeadsElsewhere,
    /// The bridge refuses the message.
    Refused,
}

/// A description of the route that serves a queue.
#[derive(Clone, Debug, Serialize)]
pub struct RouteDescription {
    /// The route name.
    pub name: String,
    /// The MSMQ queue name.
    pub queue: String,
    /// The format names that senders can use besides the direct one.
    pub format_names: Vec<String>,
    /// The connector that the route publishes to.
    pub connector: String,
    /// The exchange that the route publishes to.
    pub exchange: String,
    /// The routing key template.
    pub routing_key: String,
    /// Whether the routing key is an address of AMQP 1.0.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_address: bool,
    /// The meaning of each placeholder in the routing key.
    pub placeholders: Vec<ExplanationRow>,
    /// `transparent` or `non-transparent`.
    pub mode: &'static str,
}

impl RouteDescription {
    pub(crate) const fn form(&self) -> TargetForm {
        if self.is_address { TargetForm::Address } else { TargetForm::RoutingKey }
    }
}

/// One row of an explanation: a subject and its description.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ExplanationRow {
    /// The subject of the row.
    pub what: String,
    /// The description of the subject.
    pub is: String,
    /// The acknowledgment class sent for a message that violates this rule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub class: Option<String>,
    /// The `outcome` value that logs and metrics use for such a refusal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outcome: Option<String>,
}

/// An AMQP property or header of the example message, and the source of its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ExplainedProperty {
    /// The property or header name.
    pub name: String,
    /// The value in the example message.
    pub value: String,
    /// The source of the value.
    pub from: String,
}

/// The result of routing the example message.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "kebab-case", tag = "becomes")]
pub enum ExampleOutcome {
    /// The message is published.
    Published {
        /// The target exchange.
        exchange: String,
        /// The routing key.
        routing_key: String,
        /// The AMQP properties.
        properties: Vec<ExplainedProperty>,
        /// The AMQP headers.
        headers: Vec<ExplainedProperty>,
    },
    /// The message is refused.
    Refused {
        /// The class of the negative acknowledgment.
        class: String,
        /// The `outcome` value in logs and metrics.
        outcome: String,
        /// The reason, as it would be logged.
        why: String,
    },
    /// The message is stored but cannot be translated to AMQP, so it is set aside.
    SetAside {
        /// Why the translation fails.
        why: String,
    },
    /// Admission cannot be decided now, so the message would stay with its sender.
    Held {
        /// Why no decision is possible.
        why: String,
    },
}

/// How the bridge reaches a queue on another machine.
#[derive(Clone, Debug, Serialize)]
pub struct RemoteDestination {
    /// The routes that send to the queue.
    pub routes: Vec<RemoteRoute>,
    /// How the machine's address is resolved.
    pub found_by: String,
    /// The machine's addresses, as far as they are known without a DNS query.
    pub addresses: Vec<String>,
}

/// A route to a queue of another machine.
#[derive(Clone, Debug, Serialize)]
pub struct RemoteRoute {
    /// The route name.
    pub name: String,
    /// The connector that the route consumes from.
    pub connector: String,
    /// The broker queue that the route consumes.
    pub queue: String,
    /// Why the route matches the format name.
    pub because: String,
    /// The outgoing queue in which the route's messages wait.
    pub outgoing_queue: String,
    /// Whether messages are signed and encrypted.
    pub protection: String,
    /// The body conversion, if one is configured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub body: Option<String>,
}

/// Returns a typical body for a body type, and the type of that body. An empty body would not be converted.
fn sample_body(body_type: u32) -> (&'static [u8], u32) {
    /// An empty string in .NET's binary form.
    const BINARY: &[u8] = b"\0\x01\0\0\0\xff\xff\xff\xff\x01\0\0\0\0\0\0\0\x06\x01\0\0\0\0\x0b";
    match body_type {
        0 => (b"<string/>", 0),
        768 => (BINARY, 768),
        _ => (b"a\0", 8),
    }
}

/// An error that prevents an explanation.
#[derive(Debug, thiserror::Error)]
pub enum ExplainError {
    /// The routes contradict each other.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Routes(Vec<RouteTableError>),
    /// The in-memory store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The directory is unavailable.
    #[error(transparent)]
    Directory(#[from] Unavailable),
}

impl From<Vec<RouteTableError>> for ExplainError {
    fn from(errors: Vec<RouteTableError>) -> Self {
        Self::Routes(errors)
    }
}

impl Explainer {
    /// Creates an explainer for a configuration, with the queue numbers and directory records that the bridge has stored.
    ///
    /// # Errors
    /// Fails if a bridge could not start with this configuration either.
    pub async fn new(
        mut config: Config,
        own: Guid,
        stored: &StoredNames,
        directory: Option<Arc<dyn Directory>>,
        clock: Clock,
    ) -> Result<Self, ExplainError> {
        /// This store never holds a message, so minimal limits suffice.
        const OPTIONS: StoreOptions =
            StoreOptions { quota: 1 << 20, history_lifetime: Duration::from_mins(1), history_rows: 1 };
        let store = Store::open_on(Arc::new(MemoryMedium::default()), OPTIONS)?;
        stored.copy_records(&store).await?;
        let records = QueueIdRecords::load(&store)?;
        let mut unnumbered = BTreeSet::new();
        let fixed: BTreeSet<String> = config
            .routes
            .iter()
            .filter(|route| route.from.private_id.is_some())
            .map(|route| route.name.clone())
            .collect();
        let of_file = directory.as_ref().filter(|directory| !directory.is_kept_elsewhere());
        for (index, route) in config.routes.iter_mut().enumerate() {
            let queue = route.queue_name().to_lowercase();
            let mut known = stored.numbers.get(&queue).map(|&id| private_id(id, &queue, &records));
            if let (None, Some(directory)) = (known, of_file) {
                let machine = route.owner(&config.queue_manager.name).to_owned();
                let path = PathName { machine, queue: route.from.queue.clone() };
                known = directory.queue_by_path(&path, CacheMode::Cached).await?.and_then(|queue| queue.private_id);
            }
            if route.from.private_id.is_none() && known.is_none() {
                unnumbered.insert(route.name.clone());
            }
            // If the number is unknown, use a placeholder that no real queue gets.
            let unknown = u32::MAX.saturating_sub(u32::try_from(index).unwrap_or(FIRST_PRIVATE_ID));
            route.from.private_id = route.from.private_id.or(known).or(Some(unknown));
        }
        let manager = &config.queue_manager;
        let listed = listed_access(&config.routes, &manager.name, directory.as_deref()).await?;
        let decryptor = BodyDecryptor::from_config(&config, Keyring::default(), clock);
        let checker = SecurityChecker::new(directory.clone(), decryptor.cpu_pool(), clock, Arc::default());
        let locator = Locator::new(directory.clone(), ReturnAddresses::load(&store)?).with_addresses(&config);
        let keys = SendKeyCache::new(config.key_cache.machines, config.key_cache.lifetime);
        let protector = MessageProtector::new(own, None, locator.clone(), keys, decryptor.cpu_pool(), clock);
        let own_queues = OwnQueues::from_config(&config);
        let route_services =
            RouteServices::from_config(&config, &own_queues, own, &store, &decryptor, &protector).await;
        let routes = RouteTable::build(&config, &route_services, &listed, &RouteTable::default(), |_| false)?;
        match &directory {
            Some(directory) if directory.is_kept_elsewhere() => {
                routes.foreign().learn_guids(directory.as_ref()).await;
                for route in routes.entries() {
                    // A failed lookup is reported later, when a message is explained.
                    let _ = route.ask(directory.as_ref(), CacheMode::Cached, clock).await;
                }
            }
            Some(directory) => {
                take_over(&routes, directory.as_ref(), &manager.name, |route| fixed.contains(&route.config.name));
            }
            None => {}
        }
        let admission = Admission::from_config(manager, own, Reloadable::new(routes));
        let return_routes = config.return_routes;
        Ok(Self {
            admission,
            checker,
            cpu_pool: decryptor.cpu_pool(),
            locator,
            return_routes,
            unnumbered,
            fixed,
            own,
            clock,
        })
    }

    /// Explains what happens to the example message if it is sent to `name`.
    ///
    /// # Errors
    /// Fails if the directory is unavailable.
    pub async fn explain(
        &self,
        name: &FormatName,
        example: &Example,
        encryption: ExampleEncryption,
    ) -> Result<NameExplanation, ExplainError> {
        let called = example.called_address();
        let rejection = match self.admission.find(name, called) {
            Ok(route) => return Ok(self.taken(name, &route, example, called, encryption).await),
            Err(rejection) => rejection,
        };
        if let Some(pulled) = self.pulled(name, example).await? {
            return Ok(pulled);
        }
        let undecided = self.admission.undecided_name(name, &rejection);
        match (self.way(name).await, undecided) {
            (Ok(Some(way)), _) if !self.admission.is_ours(name, called) => Ok(elsewhere(name, way, &rejection)),
            (_, Some(why)) => Ok(NameExplanation {
                because: why.clone(),
                example: Some(ExampleOutcome::Held { why }),
                ..refused(name, &rejection)
            }),
            (way, None) => way.map(|_| {
                let mut refused = refused(name, &rejection);
                refused.notes.extend(self.pulled_namesake(name));
                refused
            }),
        }
    }

    async fn taken(
        &self,
        name: &FormatName,
        route: &RouteEntry,
        example: &Example,
        called: IpAddr,
        encryption: ExampleEncryption,
    ) -> NameExplanation {
        let config = &route.config;
        let mut notes = descriptions::notes(config, &route.config.to.body);
        let mut format_names = route.format_names(self.own);
        // Every route has a `from.private_id` here, which would hide the directory's number.
        let registered = route.records.private_id_of(&route.path()).filter(|_| !self.fixed.contains(&config.name));
        for name in &mut format_names {
            if let (FormatName::Private { id, .. }, Some(registered)) = (name, registered) {
                *id = registered;
            }
        }
        if self.unnumbered.contains(&config.name) {
            notes.push("the queue gets its PRIVATE= number when the bridge first runs with this route".to_owned());
            format_names.retain(|name| !matches!(name, FormatName::Private { .. }));
        }
        let mut message = self.message(name, route, example);
        notes.extend(self.protect(&mut message, route, encryption).await);
        NameExplanation {
            format_name: name.to_string(),
            verdict: Verdict::Taken,
            because: match &route.computer {
                Some(computer) => format!(
                    "the bridge stands in for foreign computer {}, and a route has the queue",
                    computer.config.name
                ),
                None => self.because(name, called),
            },
            route: Some(descriptions::route(route, &format_names)),
            admits: descriptions::admits(route, self.admission.max_message()),
            example: Some(self.outcome(message, called).await),
            replies: descriptions::replies(&self.return_routes),
            failures: descriptions::failures(route),
            way: None,
            notes,
        }
    }

    /// Describes the rule by which the name refers to this machine.
    fn because(&self, name: &FormatName, called: IpAddr) -> String {
        match name {
            FormatName::Direct(direct) => match self.admission.names().why(direct, called) {
                Some(why) => format!("\"{}\" is {why}, and a route has the queue", direct.address),
                None => String::new(),
            },
            FormatName::Private { machine, id, .. } if machine.is_null() => {
                format!("a null GUID means this machine, and {id:08X} is the number of the queue")
            }
            FormatName::Private { machine, id, .. } => {
                format!("{machine} is this queue manager, and {id:08X} is the number of the queue")
            }
            _ => "a route has the public queue with this GUID".to_owned(),
        }
    }

    /// Builds the MSMQ message that a sender would send for the example.
    fn message(&self, name: &FormatName, route: &RouteEntry, example: &Example) -> UserMessage {
        const ANOTHER_MACHINE: &str = "the machine of an example";
        let now = u32::try_from(self.clock.unix_now()).unwrap_or(BaseHeader::INFINITE);
        let source = example.machine.unwrap_or_else(|| Guid::derived(self.own, ANOTHER_MACHINE));
        let machine = route.queue_manager(self.own);
        let destination = match name {
            FormatName::Private { id, .. } => QueueField::PrivateOnDestination(*id),
            name => QueueField::naming(name, machine).unwrap_or(QueueField::None),
        };
        let id = MessageId { source, ordinal: 1 };
        let mut message = UserMessage::new(id, now, machine, destination);
        let wanted = match route.config.from.accepts {
            Accepts::Transactional => ExampleDelivery::Transactional,
            Accepts::NonTransactional | Accepts::Both => ExampleDelivery::Recoverable,
        };
        message.delivery = match example.delivery.unwrap_or(wanted) {
            ExampleDelivery::Express => DeliveryMode::Express,
            ExampleDelivery::Recoverable => DeliveryMode::Recoverable,
            ExampleDelivery::Transactional => DeliveryMode::Transactional(TransactionHeader {
                flags: TransactionHeader::FIRST | TransactionHeader::LAST | 1 << 4,
                sequence_id: TxSequenceId { timestamp: now, ordinal: 1 },
                sequence_number: 1,
                previous_sequence_number: 0,
                connector_queue_manager: None,
            }),
        };
        let response = example.response_queue.as_ref().and_then(|queue| QueueField::naming(queue, machine));
        message.user.response = response.unwrap_or(QueueField::None);
        message.properties.label = example.label.as_deref().map(WideText::from_text);
        message.properties.app_specific = example.app_specific;
        if route.config.to.routing_key.is_reply_to() {
            message.properties.correlation_id = MessageId { source: self.own, ordinal: 1 }.to_wire();
        }
        message.properties.set_body(bytes::Bytes::new(), example.body_type);
        if let Some(sid) = &example.sender {
            message.security.get_or_insert_default().set_user(sid);
        }
        message
    }

    /// Passes a message through encoding, admission, the security checks and translation, like a real one.
    async fn outcome(&self, message: UserMessage, called: IpAddr) -> ExampleOutcome {
        let (message, size) = match over_the_wire(&message) {
            Ok(arrived) => arrived,
            Err(why) => return ExampleOutcome::Held { why },
        };
        let now = self.clock.unix_now();
        let route = match self.admission.judge(&message, size, called, now) {
            Ok(route) => route,
            Err(rejection) => return ExampleOutcome::refused(&rejection),
        };
        match self.check(&self.checker, &message, &route).await {
            Ok(marks) => self.translated(message, &route, marks, None),
            Err(why) => why.into(),
        }
    }

    /// Translates an admitted message.
    fn translated(
        &self,
        mut message: UserMessage,
        route: &RouteEntry,
        marks: AuthenticationFlags,
        pulled: Option<&PulledMessage>,
    ) -> ExampleOutcome {
        if route.config.to.body.conversion.is_some() {
            let (sample, body_type) = sample_body(message.properties.body_type);
            message.properties.set_body(sample.into(), body_type);
        }
        let is_decrypted = message.is_encrypted() && matches!(route.handling, BodyHandling::NonTransparent { .. });
        if is_decrypted {
            message.security.get_or_insert_default().flags &= !SecurityHeader::ENCRYPTED;
        }
        let contents = match (&route.handling, ClearBody::of(&message)) {
            (BodyHandling::NonTransparent { .. }, Some(body)) => ForwardedBody::Clear(body),
            _ => ForwardedBody::AsItCame,
        };
        match example_to_amqp(&message, route, self.clock.unix_now(), ProcessedBody { contents, marks }) {
            Ok(mut published) => {
                if is_decrypted && let Err(exposed) = mark_decrypted(&mut published, route) {
                    return ExampleOutcome::SetAside { why: exposed.to_string() };
                }
                if let Some(pulled) = pulled {
                    add_pulled_headers(pulled, &mut published.headers);
                }
                let to = &route.config.to;
                let requester = Requester::new(Some("{reply_to}"), Some("{correlation_id}"));
                match address_reply(
                    &mut published,
                    to,
                    requester.filter(|_| to.routing_key.is_reply_to()),
                    route.replies.now().brokers(),
                ) {
                    Ok(()) => descriptions::published(&published, to),
                    Err(unmatched) => ExampleOutcome::SetAside { why: unmatched.to_string() },
                }
            }
            Err(untranslatable) => ExampleOutcome::SetAside { why: untranslatable.to_string() },
        }
    }

    fn remote_route(route: &ReturnRoute, to: &str, because: String) -> RemoteRoute {
        RemoteRoute {
            name: route.name.clone(),
            connector: route.from.connector.clone(),
            queue: route.from.queue.clone(),
            because,
            outgoing_queue: format!("{PREFIX}{to}"),
            protection: descriptions::protection(route.protection),
            body: route.to.body.describe(),
        }
    }

    /// Returns how a queue on another machine is reached, or `None` if no route can send to it.
    async fn way(&self, name: &FormatName) -> Result<Option<RemoteDestination>, ExplainError> {
        if check_sendable(name).is_err() {
            return Ok(None);
        }
        let mut routes = Vec::new();
        let mut called = None;
        for route in &self.return_routes {
            let (to, because) = match &route.to.queue {
                Destination::Fixed(to) if is_same(to, name) => (to, IS_FIXED.to_owned()),
                Destination::Fixed(to) => {
                    let spellings = self.locator.spellings(to).await?;
                    if !spellings.iter().any(|spelling| is_same(spelling, name)) {
                        continue;
                    }
                    (to, format!("its to.queue is {to}, which is the same queue according to the directory"))
                }
                Destination::ReplyTo => (name, FOLLOWS_REPLY_TO.to_owned()),
            };
            called.get_or_insert(to);
            routes.push(Self::remote_route(route, &to.to_string(), because));
        }
        // Resolve the machine by the name configured in the route, as the route itself does.
        let Some(called) = called else { return Ok(None) };
        if let Some((name, addresses)) = self.locator.configured(called).await? {
            let found_by = format!("[addresses] lists the machine {name}");
            return Ok(Some(RemoteDestination {
                routes,
                found_by,
                addresses: addresses.iter().map(ToString::to_string).collect(),
            }));
        }
        let machine = self.locator.machine_for_address(called).await?;
        let found_by = match (&machine, called) {
            (Some(machine), _) => format!("the directory has the machine {}, {}", machine.name, machine.guid),
            (None, FormatName::Direct(direct)) => {
                format!(
                    "the machine is in neither [addresses] nor the directory; \"{}\" is resolved through DNS \
                     when connecting",
                    direct.address
                )
            }
            (None, FormatName::Private { machine, .. }) => format!(
                "queue manager {machine} is not in the directory; it can be reached only after it has sent a \
                 message to this bridge, or if a route pulls from it"
            ),
            (None, _) => "the queue is not in the directory, so its machine is unknown".to_owned(),
        };
        let addresses = machine.map(|machine| machine.addresses.iter().map(ToString::to_string).collect());
        Ok(Some(RemoteDestination { routes, found_by, addresses: addresses.unwrap_or_default() }))
    }
}

impl ExampleOutcome {
    fn refused(rejection: &Rejection) -> Self {
        let code = rejection.code();
        Self::Refused { class: code.class.to_string(), outcome: code.reason.to_owned(), why: rejection.to_string() }
    }
}

fn elsewhere(name: &FormatName, way: RemoteDestination, rejection: &Rejection) -> NameExplanation {
    NameExplanation {
        verdict: Verdict::LeadsElsewhere,
        because: "the queue is on another machine, and a route to MSMQ sends to it".to_owned(),
        way: Some(way),
        example: None,
        notes: std::iter::once(format!(
            "a message sent to this bridge under this name fails as {}: {rejection}",
            rejection.code().class
        ))
        .chain(left_with_sender(rejection))
        .collect(),
        ..refused(name, rejection)
    }
}

fn refused(name: &FormatName, rejection: &Rejection) -> NameExplanation {
    NameExplanation {
        format_name: name.to_string(),
        verdict: Verdict::Refused,
        because: rejection.to_string(),
        route: None,
        admits: Vec::new(),
        example: Some(ExampleOutcome::refused(rejection)),
        replies: Vec::new(),
        failures: Vec::new(),
        way: None,
        notes: left_with_sender(rejection).into_iter().collect(),
    }
}

fn left_with_sender(rejection: &Rejection) -> Option<String> {
    rejection.is_for_others().then(|| "a transactional message does not fail: it stays with its sender".to_owned())
}

/// MSMQ compares names without regard to case.
fn is_same(a: &FormatName, b: &FormatName) -> bool {
    a.to_string().eq_ignore_ascii_case(&b.to_string())
}

/// Encodes and decodes a message. Returns the decoded message and its size on the wire.
fn over_the_wire(message: &UserMessage) -> Result<(UserMessage, usize), String> {
    let packet = message.to_packet().map_err(|error| error.to_string())?;
    let size = packet.len();
    let frame = Frame::new(packet).map_err(|error| error.to_string())?;
    match Packet::decode(&frame).map_err(|error| error.to_string())? {
        Packet::User(message) => Ok((*message, size)),
        other => Err(format!("the example message was decoded as {}", other.name())),
    }
}
