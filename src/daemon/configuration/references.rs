//! Checks that the names and keys that routes refer to exist in the directory.

mod no_sender;

use std::fmt::Write as _;
use std::path::PathBuf;

use msmq::wire::{FormatName, Sid};

use crate::config::reading::files::{MAX_FILE_SIZE, read_bytes};
use crate::config::reading::problem::suggestion;
use crate::config::{
    Config, Destination, ForeignComputer, Problem, Protection, Reseal, ResealForm, ReturnRoute, Route, Senders,
    Severity,
};
use crate::directory::file::{NameMatch, Snapshot, UserIndex, material};
use crate::directory::{Machine, PathName, remedy_for_unknown_destination};
use crate::security::{Cipher, PublicKey};
use crate::text::Quoted;

/// Returns a warning for each reference that the directory lacks. These are not errors, because the directory may
/// change while the bridge runs.
pub(super) fn inspect(config: &Config, snapshot: &Snapshot) -> Vec<Problem> {
    let references =
        ReferenceChecker { config, snapshot, users: UserIndex::new(snapshot.users().iter().map(AsRef::as_ref)) };
    let of_routes = config.routes.iter().flat_map(|route| references.of_route(route));
    let of_return_routes = config.return_routes.iter().filter_map(|route| references.of_return_route(route));
    let of_computers = config.foreign.iter().filter_map(|computer| {
        of_foreign_computer(config, computer, snapshot.machine_by_name(&computer.name).map(AsRef::as_ref))
    });
    of_routes.chain(of_return_routes).chain(of_computers).collect()
}

/// Compares a foreign computer with its entry in the directory.
pub(crate) fn of_foreign_computer(
    config: &Config,
    computer: &ForeignComputer,
    entry: Option<&Machine>,
) -> Option<Problem> {
    let name = &computer.name;
    let other_key = |entry: &Machine| {
        let file = computer.public_key_file.as_deref()?;
        let bytes = read_bytes(file, MAX_FILE_SIZE).map_err(|why| format!("{} {why}", file.display()));
        match bytes.and_then(|bytes| material::public_key(file, &bytes).map_err(|error| error.to_string())) {
            Ok(key) if entry.keys.named().any(|(_, known)| *known == key) => None,
            Ok(_) => Some(format!(
                "the directory does not have the key in {} for {name}, so senders can't encrypt for it",
                file.display()
            )),
            Err(why) => Some(why),
        }
    };
    let text = match entry {
        Some(entry) => computer.guid_conflict(entry.guid).or_else(|| other_key(entry))?,
        None if config.directory_file().is_none() => {
            format!(
                "the directory has no queue manager {name}, so only DIRECT= names reach it; run mqbridge directory register"
            )
        }
        None if computer.guid.is_none() => {
            format!(
                "the directory has no machine {name}; add it with mqbridge directory add-machine, or set guid \
                 here"
            )
        }
        None => return None,
    };
    let (file, key) = (config.source_files.first()?.clone(), Some(format!("foreign_computers.{name}")));
    Some(Problem { severity: Severity::Warning, file, line: None, key, text })
}

/// Returns one line for each route whose queue has an access list in the directory, listing the permitted senders.
pub(crate) fn senders(config: &Config, snapshot: &Snapshot) -> String {
    let mut text = String::new();
    for route in config.routes.iter().filter(|route| route.from.in_directory) {
        let path = path_of(config, route);
        let Some(access) = snapshot.queue_by_path(&path).and_then(|queue| queue.access.as_ref()) else { continue };
        let both = match route.from.senders {
            Senders::Everyone => "",
            Senders::Listed(_) => "; the route's own list must admit them too",
        };
        // Writing to a string does not fail.
        let _ = writeln!(text, "directory: {path} of route {} accepts messages from {access}{both}", route.name);
    }
    text
}

fn path_of(config: &Config, route: &Route) -> PathName {
    let machine = route.addressed_machine(&config.queue_manager.name).to_owned();
    PathName { machine, queue: route.from.queue.clone() }
}

struct ReferenceChecker<'a> {
    config: &'a Config,
    snapshot: &'a Snapshot,
    users: UserIndex<'a>,
}

impl ReferenceChecker<'_> {
    fn of_route(&self, route: &Route) -> Vec<Problem> {
        let mut found = Vec::new();
        if let Senders::Listed(listed) = &route.from.senders {
            let texts = listed.iter().filter_map(|sender| self.of_sender(sender));
            found.extend(texts.map(|text| route_warning(self.config, &route.name, "from.senders", text)));
        }
        if found.is_empty() {
            let nobody = no_sender::warning(route, &path_of(self.config, route), self.snapshot, &self.users);
            found.extend(nobody.map(|(key, text)| route_warning(self.config, &route.name, key, text)));
        }
        if let Some(text) = route.reseal.as_ref().and_then(|reseal| self.of_reseal(reseal)) {
            found.push(route_warning(self.config, &route.name, "security.reseal_for", text));
        }
        found
    }

    /// Checks a `senders` entry. A SID need not be in the directory, because unsigned messages are admitted by SID
    /// alone.
    fn of_sender(&self, sender: &str) -> Option<String> {
        if sender.parse::<Sid>().is_ok() {
            return None;
        }
        match self.users.whose_name(sender) {
            NameMatch::Known => None,
            NameMatch::UserWithoutDomain(sid) => Some(format!("{} is a user; write \"{sid}\"", Quoted(sender))),
            NameMatch::Nobodys { hint } => {
                Some(format!("no user in the directory is in a group {}{hint}", Quoted(sender)))
            }
        }
    }

    fn of_reseal(&self, Reseal { machine: name, form }: &Reseal) -> Option<String> {
        let Some(machine) = self.snapshot.machine_by_name(name) else {
            let names = self.snapshot.machines().iter().map(|machine| machine.name.as_str());
            let hint = suggestion(name, names, "there are");
            return Some(format!(
                "the directory has no machine {}, and the route will wait for it{hint}",
                Quoted(name)
            ));
        };
        let key = match form {
            ResealForm::Msmq => machine.key_for(Cipher::Aes256).map(drop),
            ResealForm::Jwe => match machine.key_for_jwe() {
                Ok(key) if key.bits() < PublicKey::MIN_JWE_BITS => return Some(short_for_jwe(name, key)),
                key => key.map(drop),
            },
        };
        key.err().map(|why| format!("{why}; the route will wait for one"))
    }

    fn of_return_route(&self, route: &ReturnRoute) -> Option<Problem> {
        let Protection::Own { encrypt: Some(cipher), .. } = route.protection else { return None };
        let Destination::Fixed(name) = &route.to.queue else { return None };
        let text = match self.machine_of(name) {
            Some(machine) => format!("{}; the route will wait for one", machine.key_for(cipher).err()?),
            None => format!(
                "the directory has no machine for {name}, and so no key for it; the route will wait for one: {}",
                remedy_for_unknown_destination(name, false)
            ),
        };
        Some(route_warning(self.config, &route.name, "security.encrypt", text))
    }

    /// Looks up the destination's machine in the same way as the bridge does for encryption.
    fn machine_of(&self, name: &FormatName) -> Option<&Machine> {
        let machine = match name {
            FormatName::Direct(direct) => self.snapshot.machine_by_name(&direct.address),
            FormatName::Private { machine, .. } => self.snapshot.machine_by_guid(*machine),
            FormatName::Public { queue, .. } => {
                self.snapshot.machine_by_name(&self.snapshot.queue_by_guid(*queue)?.path.machine)
            }
            _ => None,
        };
        machine.map(AsRef::as_ref)
    }
}

/// Returns a warning for a key shorter than RFC 7518 4.3 allows. The route still uses it, because the receiver has no
/// other.
fn short_for_jwe(machine: &str, key: &PublicKey) -> String {
    let (bits, least) = (key.bits(), PublicKey::MIN_JWE_BITS);
    format!(
        "the key of machine {} has {bits} bits, but JWE requires at least {least}; many libraries refuse to \
         decrypt with it",
        Quoted(machine)
    )
}

/// Creates a warning for a configuration key in a route's file.
pub(crate) fn route_warning(config: &Config, route: &str, key: &str, text: String) -> Problem {
    let is_it = |file: &&PathBuf| file.file_stem().is_some_and(|stem| stem == route);
    // Skip the main file, which may have the same name as a route.
    let file = config.source_files.iter().skip(1).find(is_it).cloned().unwrap_or_default();
    Problem { severity: Severity::Warning, file, line: None, key: Some(key.to_owned()), text }
}
