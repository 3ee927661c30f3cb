use std::collections::BTreeMap;
use std::fmt;

use connector_api::QueueDeclaration;
use msmq::wire::{DirectName, FormatName, Protocol};

use crate::config::connector::uri_source::UriSource;
use crate::config::main_file::directory::DirectoryConfig;
use crate::config::main_file::process::{HttpConfig, KeysConfig};
use crate::config::reading::values::{Size, Time};
use crate::config::routes::amqp_target::ExtensionPolicy;
use crate::config::routes::framework::Unpack;
use crate::config::routes::msmq_source::{Accepts, Authenticate, Expiry, OnQuota, Privacy};
use crate::config::routes::on_failure::{FailureDestination, Unroutable};
use crate::config::routes::return_route::{Delivery, Destination, Protection, ReturnRoute};
use crate::config::routes::route::{Reseal, ResealForm, Route, SecurityMode};
use crate::config::routes::senders::Senders;
use crate::config::routes::strength::Signature;
use crate::config::routes::topology;
use crate::config::validated::Config;
use crate::text::Escaped;

impl Config {
    /// Returns a readable summary, with canonical names and defaults, and without secrets. It ends with notes on default
    /// senders that the routes refuse.
    pub fn summary(&self) -> impl fmt::Display {
        fmt::from_fn(move |f| {
            self.write_summary(f)?;
            note(self).map_or(Ok(()), |note| writeln!(f, "note: {note}"))
        })
    }

    fn write_summary(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { queue_manager, store, keys, directory, routes, return_routes, http, admin, .. } = self;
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
        for (machine, addresses) in self.addresses.iter() {
            writeln!(f, "  connects to {machine} at {}", list(addresses))?;
        }
        for computer in self.foreign.iter() {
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
        let machines: BTreeMap<_, _> = self.pulling_routes().map(|(_, it)| (&it.machine.name, &it.machine)).collect();
        for (name, machine) in machines {
            writeln!(f, "machine {name}: {machine}")?;
        }
        for (name, connector) in &self.connectors {
            let amqp = &connector.broker;
            write!(f, "connector {name}: {} at ", connector.kind().protocol)?;
            match &amqp.uris {
                UriSource::Given(uris) => write!(f, "{}", list(uris))?,
                UriSource::File(path) => write!(f, "the addresses in {}", path.display())?,
            }
            writeln!(f, ", heartbeat {}", Time(amqp.heartbeat))?;
            connector.amqp10().into_iter().try_for_each(|it| it.describe(f))?;
            if let Some(management) = &connector.management {
                writeln!(f, "  {management}")?;
            }
        }
        for route in routes {
            let machine = route.owner(&queue_manager.name);
            write_route(f, route, machine)?;
            write_declarations(f, route.declarations())?;
        }
        for route in return_routes {
            write_return_route(f, route)?;
            write_declarations(f, route.declarations())?;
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

fn write_route(f: &mut fmt::Formatter<'_>, route: &Route, machine: &str) -> fmt::Result {
    let Route { name, from, to, mode, reseal, .. } = route;
    if let Some(source) = &route.from.pull {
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
        SecurityMode::NonTransparent if route.from.pull.is_some() => {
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
    } else if let Some(broker) = route.to.exposed_broker.as_ref().filter(|_| *mode == SecurityMode::NonTransparent) {
        writeln!(f, "  a message that was sent encrypted fails, because {broker}")?;
    }
    write_forwarding(f, route)
}

fn write_forwarding(f: &mut fmt::Formatter<'_>, route: &Route) -> fmt::Result {
    let Route { from, to, refused, required, .. } = route;
    let full = match from.on_quota {
        _ if route.from.pull.is_some() => "then messages stay on Windows",
        OnQuota::Hold => "then sessions are closed",
        OnQuota::Refuse => "then new messages fail",
    };
    let in_flight = to.window();
    writeln!(f, "  holds at most {}, {full}; {in_flight} in flight", Size(from.quota))?;
    let effect = if route.from.pull.is_some() { "lets Windows delete" } else { "acknowledges" };
    writeln!(f, "  {effect} a message {}", from.acknowledge.when())?;
    let unroutable = match &route.unroutable {
        Unroutable::Drop => "dropped".to_owned(),
        Unroutable::RetryUntilOthersPass => "tried again until other keys pass".to_owned(),
        Unroutable::Retry => "tried again".to_owned(),
        Unroutable::SetAside(aside) => place(aside),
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
    if let Some(body) = to.body.conversion {
        writeln!(f, "  {}", route.to.body.describe(body))?;
    }
    if let Some(unpack) = to.unpack {
        let whose = match unpack {
            Unpack::Only(framework) => framework.word(),
            Unpack::Auto => "any known framework",
        };
        writeln!(f, "  headers of {whose} in the extension become headers of the message")?;
    }
    if route.to.translate_addresses {
        writeln!(f, "  endpoint addresses in them are translated for the broker")?;
    }
    for line in route.to.properties.describe().chain(route.to.priority.iter().map(ToString::to_string)) {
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

fn write_return_route(f: &mut fmt::Formatter<'_>, route: &ReturnRoute) -> fmt::Result {
    let ReturnRoute { name, from, to, protection, required, .. } = route;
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
    f.write_str(match (to.dead_letter, route.to.keep_expired) {
        (false, true) if !route.checks_arrival() => "\n  what expires on the bridge becomes a failed message\n",
        (true, _) | (false, true) => "\n  what can't be delivered becomes a failed message\n",
        (false, false) => "\n  what can't be delivered is dropped\n",
    })?;
    if !route.to.keep_message_id {
        writeln!(f, "  gives each message a new id in MSMQ")?;
    }
    if let Some(label) = &route.to.label {
        writeln!(f, "  sets the label {label:?}")?;
    }
    if let Some(priority) = &route.to.priority {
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
    if route.permits_plaintext {
        writeln!(f, "  also sends as plaintext what was once encrypted")?;
    }
    if route.signs() {
        writeln!(f, "  {}", route.signing.summary())?;
    }
    let settled = match route.settle_after() {
        Some(time) => format!("after {} at the latest", Time(time)),
        None => "only when the destination has acknowledged them".to_owned(),
    };
    writeln!(
        f,
        "  stops at {} for a destination; {} deliveries open, settled {settled}",
        Size(to.quota),
        from.prefetch,
    )?;
    if let Some(ledger) = &route.from.ledger {
        writeln!(f, "  records what it sends in the stream {ledger:?}, so that another bridge can take over")?;
    }
    if let Some(body) = to.body.describe() {
        writeln!(f, "  {body}")?;
    }
    if let Some(replies) = route.to.replies.describe() {
        writeln!(f, "  {replies}")?;
    }
    if to.carry_headers {
        writeln!(f, "  headers that MSMQ has no field for go into the extension")?;
    }
    if let Some(framework) = to.pack {
        writeln!(f, "  headers go into the extension in the format of {}", framework.word())?;
    }
    if route.to.translate_addresses {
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

/// Returns a note if signed messages from senders with default settings are refused.
fn note(config: &Config) -> Option<&'static str> {
    // A signature that the bridge can't verify does not refuse a pulled message.
    let listens = config.routes.iter().any(|route| route.from.pull.is_none());
    (listens && config.directory.is_none()).then_some(
        "without a [directory], signed messages with a sender SID (the default on Windows) are refused; to accept them, add \
         one and register the senders' certificates",
    )
}
