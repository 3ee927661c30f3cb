use std::collections::BTreeMap;
use std::fmt;

use connector_api::QueueDeclaration;
use msmq::wire::{DirectName, FormatName, Protocol};

use super::files::meant_as;
use super::problem::Escaped;
use super::process::{HttpConfig, KeysConfig};
use super::promise::BrokerFacts;
use super::resolved::UnroutablePolicy;
use super::return_route::{Delivery, Destination, Protection, ReturnRoute};
use super::route::{
    Accepts, Authenticate, Expiry, ExtensionPolicy, FailureDestination, OnQuota, Privacy, Reseal, ResealForm, Route,
    SecurityMode,
};
use super::senders::Senders;
use super::strength::Signature;
use super::values::{Size, Time};
use super::{Config, DirectoryConfig, Options, ReturnOptions, RouteOptions, Settings, Unpack, UriSource, topology};

/// A readable summary of a [`Config`], with canonical names and defaults, and without secrets.
pub struct Summary<'a>(pub &'a Config);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SummaryScope {
    Complete,
    /// Without promises and misnamed files, for a caller that prints them afterwards.
    Settings,
}

impl fmt::Display for Summary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, &Options::default(), SummaryScope::Complete)
    }
}

impl Settings {
    /// Returns the [`Summary`] including the options, with notes on default senders that the routes refuse.
    pub fn summary(&self) -> impl fmt::Display {
        self.summary_of(SummaryScope::Complete)
    }

    pub(crate) fn summary_of(&self, scope: SummaryScope) -> impl fmt::Display {
        fmt::from_fn(move |f| {
            Summary(&self.config).write(f, &self.options, scope)?;
            super::admissibility::note(self).map_or(Ok(()), |note| writeln!(f, "note: {note}"))
        })
    }
}

impl Summary<'_> {
    fn write(&self, f: &mut fmt::Formatter<'_>, options: &Options, scope: SummaryScope) -> fmt::Result {
        let is_complete = scope == SummaryScope::Complete;
        let Config { queue_manager, store, keys, directory, routes, return_routes, http, admin, warnings, .. } = self.0;
        write!(f, "queue manager {}", queue_manager.name)?;
        if !queue_manager.accept_as.is_empty() {
            write!(f, ", also named {}", queue_manager.accept_as.join(", "))?;
        }
        writeln!(f)?;
        if queue_manager.listen.is_empty() {
            writeln!(f, "  accepts no connections from senders")?;
        } else {
            writeln!(f, "  listens on {}", list(&queue_manager.listen))?;
        }
        if queue_manager.ping.is_empty() {
            writeln!(f, "  answers no pings")?;
        } else {
            writeln!(f, "  answers pings on {}", list(&queue_manager.ping))?;
        }
        if queue_manager.ping_first {
            writeln!(f, "  pings other machines before it connects to them")?;
        }
        writeln!(f, "  keeps at most {} in {}", Size(store.quota), queue_manager.state_dir.display())?;
        writeln!(f, "  is controlled by {}", admin.socket.display())?;
        if let Some(http) = http {
            write_http(f, http)?;
        }
        write_keys(f, keys)?;
        match directory {
            Some(DirectoryConfig::File(path)) => writeln!(f, "  knows users and machines from {}", path.display())?,
            Some(DirectoryConfig::Ldap(ldap)) => {
                writeln!(f, "  knows users and machines from {} at {}", ldap.base_dn, list(&ldap.uris))?;
            }
            None => {}
        }
        for (machine, addresses) in options.addresses.iter() {
            writeln!(f, "  connects to {machine} at {}", list(addresses))?;
        }
        for computer in options.foreign.iter() {
            write!(f, "foreign computer {}: GUID ", computer.name)?;
            match computer.guid {
                Some(guid) => write!(f, "{guid}")?,
                None if directory.is_some() => write!(f, "from the directory")?,
                None => write!(f, "chosen by the bridge (mqbridge route explain shows it)")?,
            }
            match &computer.public_key_file {
                Some(file) => writeln!(f, ", public key in {}", file.display())?,
                None => writeln!(f)?,
            }
        }
        let machines: BTreeMap<_, _> =
            options.pulling_routes().map(|(_, it)| (&it.machine.name, &it.machine)).collect();
        for (name, machine) in machines {
            writeln!(f, "machine {name}: {machine}")?;
        }
        for (name, connector) in self.0.all_connectors() {
            let amqp = connector.broker();
            write!(f, "connector {name}: {} at ", connector.kind().protocol)?;
            match &amqp.uris {
                UriSource::Given(uris) => write!(f, "{}", list(uris))?,
                UriSource::File(path) => write!(f, "the addresses in {}", path.display())?,
            }
            writeln!(f, ", heartbeat {}", Time(amqp.heartbeat))?;
            options.connector(&name).describe(f)?;
            if let Some(management) = options.management.get(&name) {
                writeln!(f, "  {management}")?;
            }
        }
        for route in routes {
            let machine = options.foreign.machine_of(&route.name, &queue_manager.name);
            let options = options.route(&route.name);
            write_route(f, route, &options, machine)?;
            write_declarations(f, route.declarations(&options))?;
            if is_complete {
                write!(f, "  promise: {}", route.promise(&options, BrokerFacts::default()))?;
            }
        }
        for route in return_routes {
            let options = options.return_route(&route.name);
            write_return_route(f, route, &options)?;
            write_declarations(f, route.declarations(&options))?;
            if is_complete {
                write!(f, "  promise: {}", route.promise(&options, BrokerFacts::default()))?;
            }
        }
        for warning in warnings.iter().filter(|_| is_complete) {
            if let Some(meant) = meant_as(&warning.file) {
                writeln!(f, "NOT READ: {}; rename it to {}", warning.file.display(), meant.display())?;
            }
        }
        Ok(())
    }
}

fn write_declarations(f: &mut fmt::Formatter<'_>, queues: Option<Vec<QueueDeclaration>>) -> fmt::Result {
    queues.into_iter().flatten().try_for_each(|queue| writeln!(f, "  {}", topology::describe(&queue)))
}

fn write_http(f: &mut fmt::Formatter<'_>, http: &HttpConfig) -> fmt::Result {
    if !http.page {
        return writeln!(f, "  serves health and metrics on http://{}", http.listen);
    }
    write!(f, "  serves health, metrics and a status page on http://{}", http.listen)?;
    if !http.hosts.is_empty() {
        write!(f, ", the page also as {}", http.hosts.join(", "))?;
    }
    match http.body_preview {
        Some(limit) => {
            writeln!(f, "; any client of the page sees labels and {} of each failed message's body", Size(limit as u64))
        }
        None => writeln!(f),
    }
}

fn write_keys(f: &mut fmt::Formatter<'_>, keys: &KeysConfig) -> fmt::Result {
    let KeysConfig { private_key_file, of_providers, former_key_files } = keys;
    if let Some(path) = private_key_file {
        writeln!(f, "  decrypts bodies with the key in {}", path.display())?;
    }
    for (provider, path) in of_providers {
        writeln!(f, "  has a key of its own for the {provider} provider in {}", path.display())?;
    }
    for path in former_key_files {
        writeln!(f, "  still decrypts bodies for the former key in {}", path.display())?;
    }
    Ok(())
}

fn write_route(f: &mut fmt::Formatter<'_>, route: &Route, options: &RouteOptions, machine: &str) -> fmt::Result {
    let Route { name, from, to, mode, reseal, .. } = route;
    if let Some(source) = &options.pull {
        writeln!(f, "route {name}: pulls DIRECT={} from machine {}", source.queue, source.machine.name)?;
        let readers = if source.exclusive { "as its only reader" } else { "beside other readers, so without order" };
        writeln!(f, "  reads the queue {readers}; locks at most {} at once", source.prefetch)?;
    } else {
        let direct = DirectName { protocol: Protocol::Os, address: machine.to_owned(), queue: from.queue.clone() };
        writeln!(f, "route {name}: {}", FormatName::Direct(direct))?;
    }
    write!(f, "  to {}, ", to.connector)?;
    to.describe(f)?;

    let accepts = match from.accepts {
        Accepts::NonTransactional => "non-transactional messages",
        Accepts::Transactional => "transactional messages",
        Accepts::Both => "messages of either kind",
    };
    let senders = match &from.senders {
        Senders::Everyone => "everyone".to_owned(),
        Senders::Listed(senders) => Escaped(&senders.join(", ")).to_string(),
    };
    let authenticate = match from.authenticate {
        Authenticate::Optional => "signed or not",
        Authenticate::Required => "signed",
    };
    let privacy = match from.privacy {
        Privacy::Optional => "encrypted or not",
        Privacy::None => "not encrypted",
        Privacy::Required => "encrypted",
    };
    writeln!(f, "  accepts {accepts} from {senders}, {authenticate}, {privacy}")?;
    if !from.trust.is_empty() {
        let files: Vec<_> = from.trust.iter().map(|file| file.display()).collect();
        writeln!(f, "  accepts signatures with external certificates only from the authorities in {}", list(&files))?;
    }
    match from.min_signature {
        Signature::V1 => {}
        Signature::V2 => f.write_str("  accepts signatures of 2.0 and later only\n")?,
        Signature::V3 => f.write_str("  accepts signatures of 3.0 only\n")?,
    }
    f.write_str(match mode {
        SecurityMode::Transparent => "  transparent: bodies and signatures pass unchanged\n",
        SecurityMode::NonTransparent if options.pull.is_some() => {
            "  signatures are verified; Windows has decrypted the bodies\n"
        }
        SecurityMode::NonTransparent => "  non-transparent: signatures are verified and bodies are decrypted\n",
    })?;
    if let Some(Reseal { machine, form }) = reseal {
        let form = match form {
            ResealForm::Msmq => "as MSMQ does it",
            ResealForm::Jwe => "as JWE",
        };
        writeln!(f, "  bodies are encrypted again for {machine}, {form}")?;
    } else if let Some(broker) = options.exposed_broker.as_ref().filter(|_| *mode == SecurityMode::NonTransparent) {
        writeln!(f, "  a message that was sent encrypted fails, because {broker}")?;
    }
    write_forwarding(f, route, options)
}

fn write_forwarding(f: &mut fmt::Formatter<'_>, route: &Route, options: &RouteOptions) -> fmt::Result {
    let Route { from, to, refused, required, .. } = route;
    let full = match from.on_quota {
        _ if options.pull.is_some() => "then messages stay on Windows",
        OnQuota::Hold => "then sessions are closed",
        OnQuota::Refuse => "then new messages fail",
    };
    let in_flight = to.window();
    writeln!(f, "  holds at most {}, {full}; {in_flight} in flight", Size(from.quota))?;
    let effect = if options.pull.is_some() { "lets Windows delete" } else { "acknowledges" };
    writeln!(f, "  {effect} a message {}", from.acknowledge.when())?;
    let unroutable = match route.unroutable_policy(options) {
        UnroutablePolicy::Drop => "dropped".to_owned(),
        UnroutablePolicy::Retry if route.fails_unbound_keys() => "tried again until other keys pass".to_owned(),
        UnroutablePolicy::Retry => "tried again".to_owned(),
        UnroutablePolicy::SetAside(aside) => place(aside),
    };
    let refused = place(refused);
    let extension = match to.extension_policy {
        ExtensionPolicy::Omit => "are left out",
        ExtensionPolicy::Refuse if to.unpack.is_some() => "fail unless all their headers are unpacked",
        ExtensionPolicy::Refuse | ExtensionPolicy::DeadLetter => "fail",
    };
    writeln!(
        f,
        "  what can't be published fails, and goes to {refused}\n  \
         unroutable messages: {unroutable}; extensions over {} {extension}",
        Size(to.extension_limit)
    )?;
    if let Some(body) = to.body {
        writeln!(f, "  {}", options.body.describe(body))?;
    }
    if let Some(unpack) = to.unpack {
        let whose = match unpack {
            Unpack::Only(framework) => framework.word(),
            Unpack::Auto => "any known framework",
        };
        writeln!(f, "  headers of {whose} in the extension become headers of the message")?;
    }
    if options.translate_addresses {
        writeln!(f, "  endpoint addresses in them are translated for the broker")?;
    }
    for line in options.properties.describe().chain(options.priority.iter().map(ToString::to_string)) {
        writeln!(f, "  {line}")?;
    }
    if let Some(quota) = from.journal {
        writeln!(f, "  keeps copies in its journal, at most {}", Size(quota))?;
    }
    if from.expiry == Expiry::Ignored {
        writeln!(f, "  delivers expired messages")?;
    }
    if !required {
        writeln!(f, "  the bridge counts as ready without this route")?;
    }
    Ok(())
}

fn place(aside: &FailureDestination) -> String {
    match aside {
        FailureDestination::DeadLetter => "system$;deadletter or deadxact".to_owned(),
        FailureDestination::SubQueue(name) => format!("the sub-queue \"{name}\""),
        FailureDestination::Exchange(name) => format!("exchange \"{name}\""),
    }
}

fn write_return_route(f: &mut fmt::Formatter<'_>, route: &ReturnRoute, options: &ReturnOptions) -> fmt::Result {
    let ReturnRoute { name, from, to, protection, required } = route;
    write!(f, "route {name}: queue \"{}\" of {} to ", from.queue, from.connector)?;
    match &to.queue {
        Destination::Fixed(queue) => writeln!(f, "{queue}")?,
        Destination::ReplyTo => writeln!(f, "the queue that each message names")?,
    }
    let delivery = match to.delivery {
        Some(Delivery::Express) => "express",
        Some(Delivery::Recoverable) => "recoverable",
        Some(Delivery::Transactional) => "transactional",
        None => "recoverable unless a message is published as transient",
    };
    write!(f, "  sends {delivery}")?;
    for (limit, aim) in [(to.time_to_reach_queue, "reach its queue"), (to.time_to_be_received, "be received")] {
        if let Some(limit) = limit {
            write!(f, ", with {} to {aim}", Time(limit))?;
        }
    }
    f.write_str(match (to.dead_letter, options.keep_expired) {
        (false, true) if !route.checks_arrival() => "\n  what expires on the bridge becomes a failed message\n",
        (true, _) | (false, true) => "\n  what can't be delivered becomes a failed message\n",
        (false, false) => "\n  what can't be delivered is dropped\n",
    })?;
    if !options.keep_message_id {
        writeln!(f, "  gives each message a new id in MSMQ")?;
    }
    if let Some(label) = &options.label {
        writeln!(f, "  sets the label {label:?}")?;
    }
    if let Some(priority) = &options.priority {
        writeln!(f, "  {priority}")?;
    }
    if to.journal {
        writeln!(f, "  keeps a copy of what was delivered")?;
    }
    match protection {
        Protection::Transparent => writeln!(f, "  transparent: bodies and signatures pass unchanged")?,
        Protection::Own { sign, encrypt } => {
            let sign = if sign.is_some() { "signed by the bridge" } else { "not signed" };
            match encrypt {
                Some(cipher) => writeln!(f, "  {sign}, encrypted for the destination with {cipher}")?,
                None => writeln!(f, "  {sign}, not encrypted")?,
            }
        }
    }
    if options.permits_plaintext {
        writeln!(f, "  also sends as plaintext what was once encrypted")?;
    }
    if route.signs() {
        writeln!(f, "  {}", options.signing.summary())?;
    }
    let settled = match route.settle_after(options) {
        Some(time) => format!("after {} at the latest", Time(time)),
        None => "only when the destination has acknowledged them".to_owned(),
    };
    writeln!(
        f,
        "  stops at {} for a destination; {} deliveries open, settled {settled}",
        Size(to.quota),
        from.prefetch,
    )?;
    if let Some(ledger) = &options.ledger {
        writeln!(f, "  records what it sends in the stream {ledger:?}, so that another bridge can take over")?;
    }
    if let Some(body) = options.body.describe(to) {
        writeln!(f, "  {body}")?;
    }
    if let Some(replies) = options.replies.describe() {
        writeln!(f, "  {replies}")?;
    }
    if to.carry_headers {
        writeln!(f, "  headers that MSMQ has no field for go into the extension")?;
    }
    if let Some(framework) = to.pack {
        writeln!(f, "  headers go into the extension in the format of {}", framework.word())?;
    }
    if options.translate_addresses {
        writeln!(f, "  endpoint addresses in them are translated for MSMQ")?;
    }
    let asked = [(to.acknowledgments.reach, "their arrival"), (to.acknowledgments.receive, "their being read")];
    let asked: Vec<_> = asked.iter().filter(|(wanted, _)| *wanted).map(|(_, what)| *what).collect();
    if !asked.is_empty() {
        writeln!(f, "  asks for acknowledgments of {}", asked.join(" and "))?;
    }
    if !required {
        writeln!(f, "  the bridge counts as ready without this route")?;
    }
    Ok(())
}

fn list<T: fmt::Display>(items: &[T]) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
