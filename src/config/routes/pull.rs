//! Reads `[from]` of a pulling route, and checks the pulling routes against each other.

use std::collections::HashMap;
use std::net::Ipv6Addr;
use std::path::Path;

use msmq::wire::DirectName;

use super::msmq_source::{Accepts, Privacy};
use super::route::{Route, SecurityMode};
use super::strength::CipherChoice;
use crate::config::main_file::machines::queue::{ip_of, is_same_host};
use crate::config::main_file::machines::section::{MachineSection, Machines};
use crate::config::main_file::machines::{MachineConfig, PullSource, queue};
use crate::config::names::queue_name;
use crate::config::reading::problem::{Severity, suggestion};
use crate::config::reading::raw::{Context, Located, Section};
use crate::text::{Escaped, Quoted};

const PREFETCH: u16 = 32;
const MAX_PREFETCH: u64 = 256;

/// The keys of a listening route that a pulling route refuses, and why.
const DECIDED_BY_WINDOWS: [(&str, &str); 5] = [
    ("privacy", "the queue on Windows decides this, and Windows decrypts a body before it queues it"),
    ("private_id", "the queue on Windows has its own number, and no sender addresses a pulling route"),
    ("guid", "the queue on Windows has its own GUID, and no sender addresses a pulling route"),
    ("in_directory", "Windows manages the directory entry of its queue"),
    ("on_quota", "a pulling route at its quota leaves the messages on Windows"),
];

/// What is known of a route with `from.machine`, even if it has errors.
pub(in crate::config) struct PullDraft {
    /// The name of the machine's section, if there is one.
    machine: Option<String>,
    /// The source, with the line of `from.queue`.
    pub(in crate::config) source: Option<Located<PullSource>>,
}

impl PullDraft {
    /// Returns `None` if the route does not pull. `machines` is `None` if the main file could not be read.
    pub(in crate::config) fn read(from: &Section<'_>, machines: Option<&Machines>) -> Option<Self> {
        let name = from.text("machine");
        if !from.has("machine") {
            for key in ["exclusive", "prefetch"] {
                from.refuse(key, "belongs to a route that pulls from Windows; add from.machine, or remove this line");
            }
            return None;
        }
        for (key, why) in DECIDED_BY_WINDOWS {
            from.refuse(key, &format!("{why}; remove this line"));
        }
        let exclusive = from.flag("exclusive").is_none_or(|flag| flag.value);
        let prefetch = from.integer("prefetch", 1..=MAX_PREFETCH).and_then(|count| u16::try_from(count.value).ok());
        let section = name.zip(machines).and_then(|(name, machines)| find_machine(from, &name, machines));
        let machine = section.and_then(|section| section.config.as_ref());
        let source = read_queue(from, machine.zip(machines)).zip(machine).map(|(queue, machine)| {
            let prefetch = prefetch.unwrap_or(PREFETCH);
            queue.with(PullSource {
                machine: machine.clone(),
                queue: queue.value.clone(),
                exclusive,
                prefetch,
                is_transactional: None,
            })
        });
        Some(Self { machine: section.map(|section| section.name.clone()), source })
    }
}

fn find_machine<'a>(from: &Section<'_>, name: &Located<String>, machines: &'a Machines) -> Option<&'a MachineSection> {
    let found = machines.named(name.value.trim());
    if found.is_none() {
        let is_its_host = |it: &&MachineSection| it.config.as_ref().is_some_and(|it| it.is_called(&name.value));
        let hint = match machines.iter().find(is_its_host) {
            Some(section) => format!("; did you mean {}?", Quoted(&section.name)),
            None if machines.iter().next().is_none() => "; add a section [machines.NAME] to the main file".to_owned(),
            None => suggestion(&name.value, machines.iter().map(|section| section.name.as_str()), "there are"),
        };
        from.error("machine", name.line, format!("there is no machine {}{hint}", Quoted(&name.value)));
    }
    found
}

/// Without a valid machine, only checks the name.
fn read_queue(from: &Section<'_>, machine: Option<(&MachineConfig, &Machines)>) -> Option<Located<DirectName>> {
    if !from.has("queue") {
        from.missing("queue", "write the queue on that machine, such as queue = 'private$\\orders'");
    }
    let text = from.text("queue")?;
    let Some((machine, all)) = machine else {
        from.parsed("queue", &text, queue::parse_path);
        return None;
    };
    let is_another = |address: &str| all.iter().filter_map(|it| it.config.as_ref()).any(|it| it.is_called(address));
    let name = from.parsed("queue", &text, |text| queue::parse(text, machine, is_another))?;
    if let Some(hint) = queue_name::doubt(&text.value, None) {
        from.warning("queue", text.line, hint);
    }
    if name.value.address.parse::<Ipv6Addr>().is_ok() {
        let hint = format!(
            "Windows may not accept an IPv6 address in a queue's name; write 'DIRECT=OS:COMPUTER\\{}' with the machine's \
             computer name",
            Escaped(&name.value.queue.to_string())
        );
        from.warning("queue", text.line, hint);
    }
    Some(name)
}

/// Sets what Windows has decided for a pulling route, and reports the keys that do not fit one.
pub(in crate::config) fn adapt(route: &mut Route, root: &Section<'_>) {
    // An address for MassTransit must say whether the queue is transactional.
    if !root.section("to").has("translate_addresses") {
        let why =
            "the queue on Windows decides this, and a pulling route takes both kinds of messages; remove this line";
        root.section("from").refuse("transactional", why);
    }
    let source = &mut route.from;
    (source.accepts, source.privacy, source.in_directory) = (Accepts::Both, Privacy::Optional, false);
    // `rsa512` also admits signatures with short keys.
    let from = root.section("from");
    let ciphers = (!source.ciphers.contains(&CipherChoice::Rsa512)).then_some("ciphers");
    for key in ciphers.into_iter().chain(["key_salt", "rc2_effective_bits"]).filter(|key| from.has(key)) {
        let text = "has no effect on a pulling route, because Windows decrypts a body before it queues it";
        from.key_warning(key, text.to_owned());
    }
    if route.mode == SecurityMode::Transparent {
        let text = "a pulling route can't be transparent, because Windows decrypts a body before it queues it; remove \
                    this line, and use reseal_for if the broker must not see bodies";
        root.section("security").key_error("mode", text.to_owned());
    }
}

/// A pulling route's name, file and draft.
pub(in crate::config) type PullingRoute<'a> = (&'a str, &'a Path, &'a PullDraft);

/// Reports each route that pulls from the queue of an earlier one.
pub(in crate::config) fn check_queues(routes: &[PullingRoute<'_>], context: &Context<'_>) {
    let mut seen: HashMap<_, Vec<(&str, &Path, &MachineConfig)>> = HashMap::new();
    for &(name, file, draft) in routes {
        let Some(Located { value: source, line, .. }) = &draft.source else { continue };
        let machine = &source.machine;
        let host = machine.host.as_str();
        let short = if ip_of(host).is_some() { host } else { host.split('.').next().unwrap_or(host) };
        let key = (short.to_ascii_lowercase(), entry_port(machine), queue_name::identity(&source.queue.queue));
        let similar = seen.entry(key).or_default();
        if let Some((other, its_file, _)) = similar.iter().find(|(.., other)| is_same_host(&other.host, host)) {
            let text = format!(
                "{} on {host} is also the queue of route {} ({})",
                source.queue.queue,
                Quoted(other),
                its_file.display()
            );
            context.report(Severity::Error, file, Some(*line), Some("from.queue".to_owned()), text);
        } else {
            similar.push((name, file, machine));
        }
    }
}

/// Returns the port that distinguishes machines behind one address, as with port forwarding. MSMQ's own ports all lead
/// to the machine of the endpoint mapper.
fn entry_port(machine: &MachineConfig) -> u16 {
    const OF_MSMQ: [u16; 4] = [2103, 2105, 2114, 2116];
    machine.port.filter(|port| !OF_MSMQ.contains(port)).unwrap_or(machine.mapper_port)
}

/// Warns of the machines that none of `routes` names. `path` is the main file.
pub(in crate::config) fn check_use(
    machines: &Machines,
    routes: &[PullingRoute<'_>],
    path: &Path,
    context: &Context<'_>,
) {
    let used: Option<Vec<_>> = routes.iter().map(|(.., draft)| draft.machine.as_deref()).collect();
    // A route with an unknown machine probably means the unused one, and has its own error.
    if let Some(used) = used {
        machines.warn_of_unused(&used, path, context);
    }
}
