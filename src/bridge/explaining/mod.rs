//! Where a message to a queue would go and why, told by what decides it when messages come: `mqbridge route explain`.
//!
//! An [`Explainer`] has everything that a bridge has of a configuration, and neither ports nor connections. An example
//! message is made and goes the way of every other one, up to where it would be stored and where it would be published.

mod memory;
mod stored;
mod words;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;

use self::memory::Memory;
pub(crate) use self::stored::StoredNames;
use super::arriving::examination::{Examiner, NotAdmitted, Session};
use super::bodies::opener::{Asker, Repute};
use super::outgoing::Locator;
use super::outgoing::ReturnAddresses;
use super::routes::registered::{Records, take_over};
use super::routes::{FIRST_PRIVATE_ID, listed_access, private_id};
use super::running::{admission, foundation, opener};
use super::translate::{Contents, Found, to_amqp};
use super::{Admission, Live, Marks, Rejection, RouteEntry, RouteTable, RouteTableError, Sealer};
use crate::bridge::queue_names::PREFIX;
use crate::config::{Accepts, BodyConversion, BodyPolicy, Config, Destination, ReturnRoute, Settings, check_sendable};
use crate::directory::{Directory, PathName, Unavailable};
use crate::mqqb::wire::{
    BaseHeader, DeliveryMode, FormatName, Frame, Guid, MessageId, Packet, QueueField, Sid, TransactionHeader,
    TxSequenceId, UserMessage, WideText,
};
use crate::net::Clock;
use crate::security::{ClearBody, Keyring, SendKeyCache};
use crate::store::{Store, StoreError, StoreOptions};

/// Tells where messages would go.
pub struct Explainer {
    admission: Admission,
    examiner: Examiner,
    locator: Locator,
    return_routes: Vec<ReturnRoute>,
    /// The names of the routes whose queues have no number yet.
    unnumbered: BTreeSet<String>,
    /// The names of the routes that have `from.private_id` in their files.
    fixed: BTreeSet<String>,
    own: Guid,
    clock: Clock,
}

/// What the message is like of which somebody asks where it goes.
#[derive(Clone, Debug, Default)]
pub struct Example {
    /// Its label.
    pub label: Option<String>,
    /// Its application's number.
    pub app_specific: u32,
    /// The type of its body.
    pub body_type: u32,
    /// Who sends it, as it says itself.
    pub sender: Option<Sid>,
    /// Where answers go.
    pub response_queue: Option<FormatName>,
    /// How it is sent; as the route wants it when absent.
    pub delivery: Option<ExampleDelivery>,
    /// The queue manager that sends it.
    pub machine: Option<Guid>,
    /// The address of this machine that its sender connects to.
    pub called: Option<IpAddr>,
}

/// How an example is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExampleDelivery {
    /// In memory.
    Express,
    /// On disk.
    Recoverable,
    /// On disk and in a transaction.
    Transactional,
}

/// What is to be said of one name.
#[derive(Clone, Debug, Serialize)]
pub struct Element {
    /// The name in its canonical spelling.
    pub format_name: String,
    /// What becomes of a message to it.
    pub verdict: Verdict,
    /// Why, in a sentence.
    pub because: String,
    /// The route that takes it.
    pub route: Option<RouteShown>,
    /// What the queue takes, and as what everything else is refused.
    pub admits: Vec<Line>,
    /// What becomes of the example.
    pub example: Option<Outcome>,
    /// What reply-to becomes of which response queue.
    pub replies: Vec<Line>,
    /// What happens when it can't be forwarded.
    pub failures: Vec<Line>,
    /// The way there, for a queue of another machine.
    pub way: Option<Way>,
    /// What cannot be told here.
    pub notes: Vec<String>,
}

/// What becomes of a message to a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// A route takes it to the foreign system.
    Taken,
    /// It is a queue of another machine, and a route from a foreign system leads there.
    LeadsElsewhere,
    /// It is refused here.
    Refused,
}

/// The route of a queue.
#[derive(Clone, Debug, Serialize)]
pub struct RouteShown {
    /// Its name.
    pub name: String,
    /// Its queue.
    pub queue: String,
    /// All names that senders can use besides the direct one.
    pub format_names: Vec<String>,
    /// Where it leads.
    pub connector: String,
    /// There.
    pub exchange: String,
    /// How the routing key is made.
    pub routing_key: String,
    /// Whether the routing key is an address of AMQP 1.0.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_address: bool,
    /// What its placeholders stand for.
    pub placeholders: Vec<Line>,
    /// `transparent` or `non-transparent`.
    pub mode: &'static str,
}

/// Something, and what is so about it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Line {
    /// What.
    pub what: String,
    /// How it is.
    pub is: String,
    /// The class that a sender is told otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub class: Option<String>,
    /// The word in log and metrics for that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outcome: Option<String>,
}

/// A property or header of AMQP, and where it comes from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Origin {
    /// Its name.
    pub name: String,
    /// What the example has there.
    pub value: String,
    /// Where that comes from.
    pub from: String,
}

/// What becomes of the example.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "kebab-case", tag = "becomes")]
pub enum Outcome {
    /// It is published like this.
    Published {
        /// Which exchange.
        exchange: String,
        /// With which key.
        routing_key: String,
        /// With which properties.
        properties: Vec<Origin>,
        /// With which headers.
        headers: Vec<Origin>,
    },
    /// It is refused.
    Refused {
        /// What its sender is told.
        class: String,
        /// The word in log and metrics.
        outcome: String,
        /// The sentence of the log.
        why: String,
    },
    /// It is stored, and has no form on the other side: it is set aside.
    SetAside {
        /// Why.
        why: String,
    },
    /// Nobody can say: it would stay with its sender.
    Held {
        /// Why.
        why: String,
    },
}

/// The way to a queue of another machine.
#[derive(Clone, Debug, Serialize)]
pub struct Way {
    /// The routes that lead there.
    pub routes: Vec<WayRoute>,
    /// How the machine is found.
    pub found_by: String,
    /// Its addresses, as far as they are known without asking a name server.
    pub addresses: Vec<String>,
}

/// A route to a queue of another machine.
#[derive(Clone, Debug, Serialize)]
pub struct WayRoute {
    /// Its name.
    pub name: String,
    /// Its connector.
    pub connector: String,
    /// The queue there.
    pub queue: String,
    /// Why it leads there.
    pub because: String,
    /// The queue of this bridge that its messages wait in.
    pub outgoing_queue: String,
    /// What is done for what is inside.
    pub protection: String,
    /// What becomes of bodies, when they are converted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub body: Option<String>,
}

/// A body of the form that usually comes with a body type, and its own type. An empty one would not be converted.
fn sample_body(body_type: u32) -> (&'static [u8], u32) {
    /// An empty string in .NET's binary form.
    const BINARY: &[u8] = b"\0\x01\0\0\0\xff\xff\xff\xff\x01\0\0\0\0\0\0\0\x06\x01\0\0\0\0\x0b";
    match body_type {
        0 => (b"<string/>", 0),
        768 => (BINARY, 768),
        _ => (b"a\0", 8),
    }
}

/// Why nothing can be explained.
#[derive(Debug, thiserror::Error)]
pub enum Cannot {
    /// The routes contradict each other.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Routes(Vec<RouteTableError>),
    /// Memory.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The directory.
    #[error(transparent)]
    Directory(#[from] Unavailable),
}

impl From<Vec<RouteTableError>> for Cannot {
    fn from(errors: Vec<RouteTableError>) -> Self {
        Self::Routes(errors)
    }
}

impl Explainer {
    /// Of a configuration. `numbers` are those of private queues, by the queue's path in lower case, as far as they are known.
    ///
    /// # Errors
    /// When a bridge could not start with it either.
    pub async fn new(
        config: Config,
        own: Guid,
        numbers: &BTreeMap<String, u32>,
        directory: Option<Arc<dyn Directory>>,
        clock: Clock,
    ) -> Result<Self, Cannot> {
        Self::with_settings(config.into(), own, &StoredNames::of_numbers(numbers.clone()), directory, clock).await
    }

    /// [`Self::new`] with the options of the routes, and with what the bridge remembers of the directory.
    pub(crate) async fn with_settings(
        Settings { mut config, options }: Settings,
        own: Guid,
        stored: &StoredNames,
        directory: Option<Arc<dyn Directory>>,
        clock: Clock,
    ) -> Result<Self, Cannot> {
        /// None of the queues of this store ever has a message.
        const OPTIONS: StoreOptions =
            StoreOptions { quota: 1 << 20, history_lifetime: Duration::from_mins(1), history_rows: 1 };
        let store = Store::open_on(Arc::new(Memory::default()), OPTIONS)?;
        stored.copy_records(&store).await?;
        let records = Records::load(&store)?;
        let mut unnumbered = BTreeSet::new();
        let fixed: BTreeSet<String> = config
            .routes
            .iter()
            .filter(|route| route.from.private_id.is_some())
            .map(|route| route.name.clone())
            .collect();
        let of_file = directory.as_ref().filter(|directory| !directory.is_kept_elsewhere());
        for (index, route) in config.routes.iter_mut().enumerate() {
            let queue = options.foreign.queue_name(route).to_lowercase();
            let mut known = stored.numbers.get(&queue).map(|&id| private_id(id, &queue, &records));
            if let (None, Some(directory)) = (known, of_file) {
                let machine = options.foreign.machine_of(&route.name, &config.queue_manager.name).to_owned();
                let path = PathName { machine, queue: route.from.queue.clone() };
                known = directory.queue_by_path(&path).await?.and_then(|queue| queue.private_id);
            }
            if route.from.private_id.is_none() && known.is_none() {
                unnumbered.insert(route.name.clone());
            }
            // Where none is known it is one that no queue gets.
            let unknown = u32::MAX.saturating_sub(u32::try_from(index).unwrap_or(FIRST_PRIVATE_ID));
            route.from.private_id = route.from.private_id.or(known).or(Some(unknown));
        }
        let manager = &config.queue_manager;
        let listed = listed_access(&config.routes, &options, &manager.name, directory.as_deref()).await?;
        let opener = opener(&config, Keyring::default(), clock);
        let examiner = Examiner::new(directory.clone(), opener.processors(), clock, Arc::default());
        let locator = Locator::new(directory.clone(), ReturnAddresses::load(&store)?).with_addresses(&options);
        let keys = SendKeyCache::new(config.key_cache.machines, config.key_cache.lifetime);
        let sealer = Sealer::new(own, None, locator.clone(), keys, opener.processors(), clock);
        let foundation = foundation(&config, own, &store, (&opener, &sealer), &locator).await;
        let routes =
            RouteTable::build_with(config.routes, &options, &foundation, &listed, &RouteTable::default(), |_| false)?;
        match &directory {
            Some(directory) if directory.is_kept_elsewhere() => {
                routes.foreign().learn_guids(directory.as_ref()).await;
                for route in routes.entries() {
                    // What it can't say is said of each message.
                    let _ = route.ask(directory.as_ref(), false).await;
                }
            }
            Some(directory) => {
                take_over(&routes, directory.as_ref(), &manager.name, |route| fixed.contains(&route.config.name));
            }
            None => {}
        }
        let admission = admission(manager, own, &Live::new(routes));
        let return_routes = config.return_routes;
        Ok(Self { admission, examiner, locator, return_routes, unnumbered, fixed, own, clock })
    }

    /// What becomes of a message like the example to this name.
    ///
    /// # Errors
    /// When the directory can't be asked.
    pub async fn explain(&self, name: &FormatName, example: &Example) -> Result<Element, Cannot> {
        let called = example.called.unwrap_or(IpAddr::from([127, 0, 0, 1]));
        let rejection = match self.admission.find(name, called) {
            Ok(route) => return Ok(self.taken(name, &route, example, called).await),
            Err(rejection) => rejection,
        };
        let undecided = self.admission.undecided_name(name, &rejection);
        match (self.way(name).await, undecided) {
            (Ok(Some(way)), _) if !self.admission.is_ours(name, called) => Ok(elsewhere(name, way, &rejection)),
            (_, Some(why)) => {
                Ok(Element { because: why.clone(), example: Some(Outcome::Held { why }), ..refused(name, &rejection) })
            }
            (way, None) => way.map(|_| refused(name, &rejection)),
        }
    }

    async fn taken(&self, name: &FormatName, route: &RouteEntry, example: &Example, called: IpAddr) -> Element {
        let config = &route.config;
        let mut notes = words::notes(config);
        let mut format_names = route.format_names(self.own);
        // Every route has a `from.private_id` here, which would hide the directory's number.
        let registered = route.records.private_id_of(&route.path()).filter(|_| !self.fixed.contains(&config.name));
        for name in &mut format_names {
            if let (FormatName::Private { id, .. }, Some(registered)) = (name, registered) {
                *id = registered;
            }
        }
        if self.unnumbered.contains(&config.name) {
            notes.push("its queue gets the number for PRIVATE= when the bridge first runs with this route".to_owned());
            format_names.retain(|name| !matches!(name, FormatName::Private { .. }));
        }
        let message = self.message(name, route, example);
        Element {
            format_name: name.to_string(),
            verdict: Verdict::Taken,
            because: match &route.computer {
                Some(computer) => format!(
                    "the bridge stands in for foreign computer {}, and a route has the queue",
                    computer.config.name
                ),
                None => self.because(name, called),
            },
            route: Some(RouteShown {
                name: config.name.clone(),
                queue: route.queue_name.clone(),
                format_names: format_names.iter().map(ToString::to_string).collect(),
                connector: config.to.connector.clone(),
                exchange: config.to.exchange.clone(),
                routing_key: config.to.routing_key.to_string(),
                is_address: config.to.is_address,
                placeholders: words::placeholders(&config.to.routing_key),
                mode: words::mode(config.mode),
            }),
            admits: words::admits(route, self.admission.max_message()),
            example: Some(self.outcome(message, called).await),
            replies: words::replies(&self.return_routes),
            failures: words::failures(route),
            way: None,
            notes,
        }
    }

    /// Which rule makes the name one of this machine.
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
            _ => "the GUID is that of the queue".to_owned(),
        }
    }

    /// A message like the example, as it would come.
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
        message.properties.set_body(bytes::Bytes::new(), example.body_type);
        if let Some(sid) = &example.sender {
            message.security.get_or_insert_default().set_user(sid);
        }
        message
    }

    /// The way of every message: over the wire, past the admission and the examination, and into the other form.
    async fn outcome(&self, message: UserMessage, called: IpAddr) -> Outcome {
        let (mut message, size) = match over_the_wire(&message) {
            Ok(arrived) => arrived,
            Err(why) => return Outcome::Held { why },
        };
        let now = self.clock.unix_now();
        let route = match self.admission.judge(&message, size, called, now) {
            Ok(route) => route,
            Err(rejection) => return Outcome::refused(&rejection),
        };
        let marks = if Examiner::is_needed(&message, &route) {
            let (_open, mut session) = Session::begin();
            let asker = Asker::Sender { address: called, repute: Repute::Good };
            match self.examiner.examine(&message, &route, asker, &mut session).await {
                Ok(examined) => examined.marks,
                Err(NotAdmitted::Refused(rejection)) => return Outcome::refused(&rejection),
                Err(NotAdmitted::Later(why)) => return Outcome::Held { why },
            }
        } else {
            Marks::default()
        };
        if let Some(body) = route.config.to.body {
            let (sample, body_type) = sample_body(message.properties.body_type);
            if body.policy == BodyPolicy::SetAside
                && let Err(why) = msmq_bodies::read(sample, body_type, body.form)
            {
                return Outcome::SetAside { why: format!("its body can't be converted: {why}") };
            }
            message.properties.set_body(sample.into(), body_type);
        }
        let contents = match (&route.handling, ClearBody::of(&message)) {
            (super::Handling::NonTransparent { .. }, Some(body)) => Contents::Clear(body),
            _ => Contents::AsItCame,
        };
        match to_amqp(&message, &route, now, false, Found { contents, marks }) {
            Ok(published) => words::published(&published, route.config.to.is_address),
            Err(untranslatable) => Outcome::SetAside { why: untranslatable.to_string() },
        }
    }

    /// The way to a queue of another machine, when a route may lead there.
    async fn way(&self, name: &FormatName) -> Result<Option<Way>, Cannot> {
        if check_sendable(name).is_err() {
            return Ok(None);
        }
        let mut routes = Vec::new();
        let mut called = None;
        for route in &self.return_routes {
            let (to, because) = match &route.to.queue {
                Destination::Fixed(to) if is_same(to, name) => (to, "its to.queue is this name".to_owned()),
                Destination::Fixed(to) => {
                    let spellings = self.locator.spellings(to).await?;
                    if !spellings.iter().any(|spelling| is_same(spelling, name)) {
                        continue;
                    }
                    (to, format!("its to.queue is {to}, the same queue by the directory"))
                }
                Destination::ReplyTo => (name, "it leads wherever its messages say, in reply-to".to_owned()),
            };
            called.get_or_insert(to);
            routes.push(WayRoute {
                name: route.name.clone(),
                connector: route.from.connector.clone(),
                queue: route.from.queue.clone(),
                because,
                outgoing_queue: format!("{PREFIX}{to}"),
                protection: words::protection(route.protection),
                body: route.to.body.map(BodyConversion::<msmq_bodies::Target>::describe),
            });
        }
        // A route calls the machine by the name that it has itself.
        let Some(called) = called else { return Ok(None) };
        if let Some((name, addresses)) = self.locator.configured(called).await? {
            let found_by = format!("[addresses] has the machine {name}");
            return Ok(Some(Way { routes, found_by, addresses: addresses.iter().map(ToString::to_string).collect() }));
        }
        let machine = self.locator.machine(called).await?;
        let found_by = match (&machine, called) {
            (Some(machine), _) => format!("the directory has the machine {}, {}", machine.name, machine.guid),
            (None, FormatName::Direct(direct)) => {
                format!(
                    "neither [addresses] nor the directory has it; DNS is asked for \"{}\" when it is called",
                    direct.address
                )
            }
            (None, FormatName::Private { machine, .. }) => format!(
                "the directory does not have queue manager {machine}; only one that has sent something to this bridge is found"
            ),
            (None, _) => "the directory does not have the queue, so that nobody knows which machine has it".to_owned(),
        };
        let addresses = machine.map(|machine| machine.addresses.iter().map(ToString::to_string).collect());
        Ok(Some(Way { routes, found_by, addresses: addresses.unwrap_or_default() }))
    }
}

impl Outcome {
    fn refused(rejection: &Rejection) -> Self {
        let terms = rejection.terms();
        Self::Refused { class: terms.class.to_string(), outcome: terms.reason.to_owned(), why: rejection.to_string() }
    }
}

fn elsewhere(name: &FormatName, way: Way, rejection: &Rejection) -> Element {
    Element {
        verdict: Verdict::LeadsElsewhere,
        because: "it is a queue of another machine, and a route from a foreign system leads there".to_owned(),
        way: Some(way),
        example: None,
        notes: std::iter::once(format!(
            "a message that a machine sends here under this name is refused as {}: {rejection}",
            rejection.terms().class
        ))
        .chain(left_with_sender(rejection))
        .collect(),
        ..refused(name, rejection)
    }
}

fn refused(name: &FormatName, rejection: &Rejection) -> Element {
    Element {
        format_name: name.to_string(),
        verdict: Verdict::Refused,
        because: rejection.to_string(),
        route: None,
        admits: Vec::new(),
        example: Some(Outcome::refused(rejection)),
        replies: Vec::new(),
        failures: Vec::new(),
        way: None,
        notes: left_with_sender(rejection).into_iter().collect(),
    }
}

fn left_with_sender(rejection: &Rejection) -> Option<String> {
    rejection.is_for_others().then(|| "a transactional message is not refused: it stays with its sender".to_owned())
}

/// MSMQ compares names without regard to case.
fn is_same(a: &FormatName, b: &FormatName) -> bool {
    a.to_string().eq_ignore_ascii_case(&b.to_string())
}

/// What arrives of a message, and how many bytes it had.
fn over_the_wire(message: &UserMessage) -> Result<(UserMessage, usize), String> {
    let packet = message.to_packet().map_err(|error| error.to_string())?;
    let size = packet.len();
    let frame = Frame::new(packet).map_err(|error| error.to_string())?;
    match Packet::decode(&frame).map_err(|error| error.to_string())? {
        Packet::User(message) => Ok((*message, size)),
        other => Err(format!("the example became {}", other.name())),
    }
}
