//! `[from]` of a route from MSMQ: its queue, and what that admits.

use std::path::PathBuf;

use msmq::wire::{Guid, QueuePath};

use super::draft::{RouteContext, RouteDraft};
use super::route::SecurityMode;
use super::senders;
use super::senders::Senders;
use super::shared::Shared;
use super::strength::{CipherChoice, Hash, Signature, read_key_forms};
use crate::config::main_file::machines::PullSource;
use crate::config::main_file::process::QueueManagerConfig;
use crate::config::names::queue_name;
use crate::config::reading::files::FileUse;
use crate::config::reading::raw::{Located, Section};
use crate::security::KnownKeyForms;
use crate::text::Escaped;

/// `[from]` of a route from MSMQ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MsmqSource {
    /// The queue, private or public, without a suffix.
    pub queue: QueuePath,
    /// The foreign computer that has the queue, if the bridge itself has not.
    pub(crate) computer: Option<String>,
    /// `from.machine`: the route pulls from a queue on Windows, and no sender can address it.
    pub(crate) pull: Option<PullSource>,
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
    /// `key_salt` and `rc2_effective_bits`.
    pub(crate) key_forms: KnownKeyForms,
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

/// Reads `from.queue`. Also returns the foreign computer that has the queue.
pub(super) fn read_queue(
    from: &Section<'_>,
    mode: SecurityMode,
    route_context: RouteContext<'_>,
) -> Option<(Located<QueuePath>, Option<String>)> {
    let Some(text) = from.text("queue") else {
        if !from.has("queue") {
            from.missing("queue", "write the MSMQ queue of this machine, such as queue = 'private$\\orders'");
        }
        return None;
    };
    let computer = queue_name::machine_of(&text.value).and_then(|host| route_context.foreign?.named(&host));
    let foreign = computer.zip(route_context.machine).map(|(computer, bridge)| computer.as_queue_manager(bridge));
    let machine = foreign.as_ref().or(route_context.machine).map(QueueManagerConfig::names);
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

pub(super) fn read_private_id(from: &Section<'_>, queue: Option<&Located<QueuePath>>) -> Option<Located<u32>> {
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

pub(super) fn read_guid(from: &Section<'_>, queue: Option<&Located<QueuePath>>) -> Option<Located<Guid>> {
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

pub(super) fn read_from_msmq(
    from: &Section<'_>,
    draft: &RouteDraft,
    route_context: RouteContext<'_>,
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
        .map_or(Senders::Everyone, |senders| senders::read(from, senders, route_context.has_directory != Some(false)));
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
    let key_forms = read_key_forms(from);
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
    let is_transactional = accepts.filter(|it| *it != Accepts::Both).map(|it| it == Accepts::Transactional);
    Some(MsmqSource {
        queue: draft.queue.as_ref().map(|queue| &queue.value).or(pulled)?.clone(),
        computer: draft.computer.clone(),
        pull: draft.pull_source().map(|source| PullSource { is_transactional, ..source.clone() }),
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
        key_forms,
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
