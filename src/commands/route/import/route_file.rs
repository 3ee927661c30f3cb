//! Generates the route file for one queue of an inventory.

use std::collections::{BTreeSet, HashMap};

use icu_normalizer::DecomposingNormalizerBorrowed;
use msmq::wire::{NotASid, Sid};

use super::inventory::{AccessEntry, Privacy, Queue};
use crate::config::main_file::machines::queue::PulledQueueError;
use crate::config::names::queue_name::{check_name, parse_local};
use crate::config::names::queue_name_error::QueueNameError;
use crate::text::Escaped;

/// Why a queue of the inventory can't have a route.
#[derive(Debug, thiserror::Error)]
pub(super) enum RouteFileError {
    #[error("its name is not valid: {0}")]
    InvalidName(&'static str),
    #[error(transparent)]
    Queue(#[from] QueueNameError),
    #[error(transparent)]
    Pulled(#[from] PulledQueueError),
    #[error(transparent)]
    Sender(#[from] NotASid),
}

/// `MQSEC_WRITE_MESSAGE`, `GENERIC_ALL` and `GENERIC_WRITE`.
const SENDING: i64 = 0x4 | 0x1000_0000 | 0x4000_0000;
const NOBODY: &str = "S-1-0-0";
const EVERYONE: &str = "S-1-1-0";
const ANONYMOUS: &str = "S-1-5-7";

/// Returns a route name for each queue, after `prefix`. Empty or colliding names get a checksum of the queue's path.
pub(super) fn names(queues: &[Queue], prefix: &str) -> Vec<String> {
    /// A route's name has at most 64 characters, checksum included.
    const LONGEST: usize = 55;
    let plain = |queue: &Queue| {
        let mut name = slug(&queue.name);
        name.truncate(LONGEST.saturating_sub(prefix.len()));
        name
    };
    let mut uses = HashMap::<String, usize>::new();
    for queue in queues {
        *uses.entry(plain(queue)).or_default() += 1;
    }
    let unique = |queue: &Queue| match (plain(queue), crc32fast::hash(queue.path().to_lowercase().as_bytes())) {
        (name, checksum) if name.is_empty() => format!("queue-{checksum:08x}"),
        (name, _) if uses.get(&name) == Some(&1) => name,
        (name, checksum) => format!("{name}-{checksum:08x}"),
    };
    queues.iter().map(|queue| format!("{prefix}{}", unique(queue))).collect()
}

/// Reduces a name to lower-case ASCII letters, digits, `_` and `-`.
pub(super) fn slug(name: &str) -> String {
    let letters = without_accents(name);
    let words = letters.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-").to_ascii_lowercase()
}

fn without_accents(name: &str) -> String {
    let is_accent = |letter| ('\u{300}'..='\u{36F}').contains(&letter);
    DecomposingNormalizerBorrowed::new_nfd().normalize(name).replace(is_accent, "").replace('ß', "ss")
}

/// Returns the value of `from.queue`.
pub(super) fn from_queue(queue: &Queue) -> Result<String, RouteFileError> {
    check_name(&queue.name).map_err(RouteFileError::InvalidName)?;
    // Without a machine these would be read as a format name or as a framework's address.
    let needs_machine = !queue.private && queue.name.contains(['=', '@', ':']);
    Ok(if needs_machine { format!(".\\{}", queue.name) } else { queue.path() })
}

/// Returns the content of the route file, or why the queue can't have a route.
pub(super) fn text(queue: &Queue, route: &str, machine: &str, connector: &str) -> Result<String, RouteFileError> {
    let path = from_queue(queue)?;
    parse_local(&path, None)?;

    let mut file = RouteFileText::default();
    file.comment(&format!("The queue {} of {machine}. Resolve each DECIDE before you use this file.", queue.path()));
    file.line("\n# Creates the exchange, a quorum queue and its dead-letter queue in RabbitMQ if they are missing.");
    file.line("declare = true");
    file.line("\n[from]");
    if !queue.private {
        file.decide("Senders find a public queue through Active Directory: see mqbridge directory register --help.");
    }
    file.text("queue", &path);
    file.line(&format!("transactional = {}", queue.transactional));
    if queue.authenticate {
        file.decide("This needs a [directory] with the senders' certificates: see mqbridge directory add-cert --help.");
        file.text("authenticate", "required");
    }
    match queue.privacy {
        Privacy::Optional => {}
        Privacy::None => file.text("privacy", "none"),
        Privacy::Body => {
            file.decide("Senders need the bridge's key (mqbridge id).");
            file.text("privacy", "required");
        }
    }
    file.quota("quota", queue.quota_kib);
    if queue.journal {
        file.line("journal = true");
        file.quota("journal_quota", queue.journal_quota_kib);
    }
    file.senders(&queue.access)?;
    file.line("\n[to]");
    file.text("connector", connector);
    file.decide("Choose the exchange and the routing key. The queue in RabbitMQ gets the name of this file.");
    file.text("exchange", route);
    file.text("routing_key", route);
    Ok(file.finish())
}

#[derive(Default)]
pub(super) struct RouteFileText(String);

impl RouteFileText {
    pub(super) fn finish(self) -> String {
        self.0
    }

    pub(super) fn line(&mut self, line: &str) {
        self.0.extend([line, "\n"]);
    }

    pub(super) fn comment(&mut self, text: &str) {
        self.line(&format!("# {}", Escaped(text)));
    }

    pub(super) fn decide(&mut self, text: &str) {
        self.comment(&format!("DECIDE: {text}"));
    }

    pub(super) fn text(&mut self, key: &str, text: &str) {
        // The configuration would replace ${NAME} from the environment.
        self.line(&format!("{key} = {}", toml_edit::Value::from(text.replace("${", "$${"))));
    }

    fn quota(&mut self, key: &str, kib: Option<u32>) {
        const LEAST_KIB: u32 = 1024;
        match kib {
            None | Some(u32::MAX) => self.decide(&format!("Windows has no {key} here. The bridge's default is 1 GiB.")),
            Some(kib @ ..LEAST_KIB) => {
                self.comment(&format!("Windows has {kib} KiB, which is less than the bridge allows."));
                self.text(key, "1 MiB");
            }
            Some(kib) => self.text(key, &format!("{kib} KiB")),
        }
    }

    /// Writes `senders`. Admits no sender if the access list is unknown or has deny or conditional entries.
    fn senders(&mut self, access: &[AccessEntry]) -> Result<(), RouteFileError> {
        let (mut allowed, mut has_others) = (BTreeSet::new(), false);
        for AccessEntry { sid, name, kind, .. } in access.iter().filter(|entry| entry.mask & SENDING != 0) {
            let sid = sid.parse::<Sid>()?.to_string();
            self.comment(format!("Sending on Windows: {kind} {sid} {}", name.as_deref().unwrap_or("")).trim_end());
            if kind == "AccessAllowed" {
                allowed.insert(sid);
            } else {
                has_others = true;
            }
        }
        let senders = if has_others {
            self.decide(
                "A route can't deny a sender or set conditions. This list admits no sender: add the permitted \
                 ones.",
            );
            vec![NOBODY]
        } else if allowed.is_empty() {
            self.decide("The inventory shows no sender. This list admits no sender: add the permitted ones.");
            vec![NOBODY]
        } else if allowed.contains(EVERYONE) {
            if !allowed.contains(ANONYMOUS) {
                self.decide("Unlike Everyone on Windows, this also admits messages without a sender id.");
            }
            vec!["everyone"]
        } else {
            self.decide("Groups need a [directory], and local accounts mean nothing here.");
            allowed.iter().map(String::as_str).collect()
        };
        self.line(&format!("senders = {}", toml_edit::Array::from_iter(senders)));
        Ok(())
    }
}
