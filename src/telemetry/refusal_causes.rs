//! Recent refusals, grouped by what an operator would have to change.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use msmq::Moment;
use msmq::net::Peer;
use msmq::wire::FormatName;
use parking_lot::Mutex;

use crate::config::Route;

/// Senders choose queue names and key lengths. Beyond this many causes for one route and outcome, the rest count as one.
const MAX_CAUSES: usize = 8;

/// The outcome of a message that has expired on its way.
pub(crate) const EXPIRED: &str = "expired";

/// A message that is at most this many seconds old shows that its sender's clock is right.
const ON_TIME: u64 = 60;

/// The remedy for a body that none of the bridge's keys decrypts.
pub(crate) const OTHER_KEY_REMEDY: &str = "for a retired or another bridge's key, add that key to \
    keys.former_key_files; for the consumer's key, set security.mode = \"transparent\"; otherwise see \"Bodies for \
    another key\" in the manual";

/// Outcome, cause and remedy. docs/events.md lists the outcomes with their classes.
#[rustfmt::skip]
const EXPLANATIONS: [(&str, &str, &str); 20] = [
    ("no-destination", "messages name no destination queue", "name a queue in the sending program"),
    ("unknown-queue", "no route has the queue", "add a route, or correct the queue name in the sending program"),
    ("other-host", "the queue name is for another host", "if that host is this machine, add its name to accept_as"),
    ("other-queue-manager", "messages are addressed to another queue manager", "if the bridge lost its state, restore a backup, or stop it and run mqbridge init --id with its former GUID, which deletes nothing; otherwise correct the address in the sender"),
    ("not-a-destination", "messages are addressed to a journal, dead-letter queue or sub-queue", "let the sending program leave out the part of the queue name from the semicolon on"),
    ("not-transactional-queue", "messages come in a transaction", "set from.transactional to true or \"both\""),
    ("not-transactional-message", "messages come without a transaction", "let the sender use a transaction, or set from.transactional = \"both\""),
    ("hop-count", "messages go round in a loop of MSMQ routing servers", "correct the MSMQ routing links in Active Directory"),
    ("expired", "messages expire before they arrive", "synchronise the sender's clock and the bridge's, or raise TimeToReachQueue"),
    ("too-large", "messages are larger than max_message", "raise max_message, up to 4 MiB, and restart the bridge"),
    ("bad-signature", "messages have an invalid signature", "find out whether they were changed on their way, or the sender signs with the wrong key or omits its certificate"),
    ("wrong-owner", "the certificate is not registered for the sender", "if the sender is genuine, register the certificate in Active Directory, or with mqbridge directory add-cert"),
    ("untrusted", "from.trust rejects the certificate", "renew the certificate, or add its authority to from.trust"),
    ("unproven", "messages are not signed by a known sender", "let the sender sign with a registered certificate, or, to admit unverified senders, set from.authenticate = \"optional\""),
    ("access-denied", "the sender has no permission", "if the sender should send, let it attach its SID, and add that SID to from.senders or to the queue's access list"),
    ("unopened", "bodies are encrypted for another key", OTHER_KEY_REMEDY),
    ("not-encrypted", "encryption is required", "let the sender encrypt the messages, or change from.privacy"),
    ("privacy", "encryption is forbidden", "let the sender stop encrypting, or change from.privacy"),
    ("queue-full", "the queue has no room within from.quota", "raise the quota, or find out why the queue does not drain"),
    ("unsendable", "messages from the broker can't be sent", "delivery_refused in the log has the reason"),
];

/// Returns the cause and the remedy for a refusal's `outcome` value.
pub(crate) fn explain_refusal(outcome: &str) -> Option<(&'static str, &'static str)> {
    EXPLANATIONS.iter().find(|(known, ..)| *known == outcome).map(|&(_, cause, remedy)| (cause, remedy))
}

/// The cause of a refusal and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RefusalAdvice {
    pub(crate) cause: String,
    pub(crate) remedy: String,
}

/// Why a message was refused, and what a reload would have to change.
#[derive(Clone, Debug)]
pub(crate) struct RefusalCause {
    pub(crate) outcome: &'static str,
    /// Replaces the general text of the outcome. Contains no label or body.
    pub(crate) advice: Option<RefusalAdvice>,
    pub(crate) setting: Option<RouteSetting>,
    pub(crate) dependency: Dependency,
}

/// The keys of a route that decided a refusal, and their values at that time.
#[derive(Clone, Debug)]
pub(crate) struct RouteSetting {
    read: fn(&Route) -> String,
    value: String,
}

/// What decided a refusal, besides the keys of a route from MSMQ.
#[derive(Clone, Debug)]
pub(crate) enum Dependency {
    Nothing,
    /// Whether a route has this queue.
    Destination(FormatName),
    /// The private keys, and the forms of keys that the route knows.
    Keys,
    /// The directory and the trusted authorities.
    Directory,
    /// The configuration of a route to MSMQ.
    ReturnRoute,
}

/// What became of a refused message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate<'a> {
    /// In this queue of the store, or else in the broker, with the reason that is stored beside it.
    Kept {
        queue: Option<&'a str>,
        reason: &'a str,
    },
    Discarded,
    LeftWithSender,
}

/// The refusals that have one cause.
#[derive(Clone, Debug)]
pub(crate) struct RefusalGroup {
    /// Empty if the messages matched no route.
    pub(crate) route: String,
    pub(crate) cause: RefusalCause,
    pub(crate) kept: u64,
    /// The queues of the store that they went to.
    pub(crate) queues: BTreeSet<String>,
    /// The digests of their stored reasons, by which each finds its group when it leaves.
    reasons: Arc<BTreeSet<u32>>,
    /// Those that were kept until an operator took them.
    pub(crate) released: u64,
    pub(crate) discarded: u64,
    pub(crate) left_with_sender: u64,
    /// The latest sender.
    pub(crate) sender: Option<Peer>,
    pub(crate) has_other_senders: bool,
    /// When the latest refusal was first sampled.
    pub(crate) last: Option<Moment>,
    /// The state of the dependency when the group was first sampled.
    pub(crate) dependency_state: Option<String>,
    /// Whether what caused the refusals has changed since the last one.
    pub(crate) is_corrected: bool,
}

/// By route, outcome and cause.
type Groups = BTreeMap<(String, &'static str), BTreeMap<String, RefusalGroup>>;

#[derive(Debug, Default)]
pub(crate) struct RefusalCauses {
    groups: Mutex<Groups>,
    /// Spares accepted messages the lock.
    has_expired: AtomicBool,
}

impl RefusalCause {
    /// Returns the cause and the remedy.
    pub(crate) fn in_words(&self) -> (&str, &str) {
        let advice = self.advice.as_ref().map(|advice| (advice.cause.as_str(), advice.remedy.as_str()));
        advice.or(explain_refusal(self.outcome)).unwrap_or((self.outcome, "see message_refused in the log"))
    }
}

impl RouteSetting {
    pub(crate) fn of(route: &Route, read: fn(&Route) -> String) -> Self {
        Self { read, value: read(route) }
    }

    pub(crate) fn is_same_in(&self, route: &Route) -> bool {
        (self.read)(route) == self.value
    }
}

impl RefusalCauses {
    /// Records that an operator has taken a kept message that has this stored reason.
    pub(crate) fn release(&self, route: &str, reason: &str) {
        let reason = digest(reason);
        let mut groups = self.groups.lock();
        let mut groups =
            groups.iter_mut().filter(|((own, _), _)| own == route).flat_map(|(_, causes)| causes.values_mut());
        if let Some(group) = groups.find(|group| group.kept > 0 && group.reasons.contains(&reason)) {
            group.limit_kept(group.kept - 1);
        }
    }

    pub(crate) fn note(&self, route: &str, cause: &RefusalCause, sender: Option<Peer>, fate: Fate<'_>) {
        let mut groups = self.groups.lock();
        let causes = groups.entry((route.to_owned(), cause.outcome)).or_default();
        let mut cause = cause.clone();
        let mut key = cause.advice.as_ref().map_or_default(|advice| advice.cause.to_lowercase());
        if causes.len() >= MAX_CAUSES && !causes.contains_key(&key) {
            (key, cause.advice) = (String::new(), None);
        }
        self.has_expired.fetch_or(cause.outcome == EXPIRED, Ordering::Relaxed);
        let group = causes.entry(key).or_insert_with(|| RefusalGroup {
            route: route.to_owned(),
            cause: cause.clone(),
            kept: 0,
            queues: BTreeSet::new(),
            reasons: Arc::default(),
            is_corrected: false,
            released: 0,
            discarded: 0,
            left_with_sender: 0,
            sender,
            has_other_senders: false,
            last: None,
            dependency_state: None,
        });
        *match fate {
            Fate::Kept { queue, reason } => {
                Arc::make_mut(&mut group.reasons).extend(queue.map(|_| digest(reason)));
                group.queues.extend(queue.map(str::to_owned));
                &mut group.kept
            }
            Fate::Discarded => &mut group.discarded,
            Fate::LeftWithSender => &mut group.left_with_sender,
        } += 1;
        group.has_other_senders |= group.sender_address() != sender.map(|peer| peer.address.ip());
        (group.cause, group.sender, group.last) = (cause, sender, None);
        if std::mem::take(&mut group.is_corrected) {
            group.dependency_state = None;
        }
    }

    /// Records that a sender's clock is right once one of its messages arrives on time. `age` is in seconds.
    pub(crate) fn note_arrival(&self, sender: IpAddr, age: impl FnOnce() -> u64) {
        if !self.has_expired.load(Ordering::Relaxed) || age() > ON_TIME {
            return;
        }
        self.retain(|group| {
            group.is_corrected |=
                group.cause.outcome == EXPIRED && !group.has_other_senders && group.sender_address() == Some(sender);
            true
        });
    }

    /// Forgets the groups that no longer apply, and returns the others.
    pub(crate) fn sample(&self, mut still_applies: impl FnMut(&mut RefusalGroup) -> bool) -> Vec<RefusalGroup> {
        let mut open = Vec::new();
        self.retain(|group| {
            let applies = still_applies(group);
            open.extend(applies.then(|| group.clone()));
            applies
        });
        open
    }

    fn retain(&self, mut keep: impl FnMut(&mut RefusalGroup) -> bool) {
        let mut groups = self.groups.lock();
        groups.retain(|_, causes| {
            causes.retain(|_, group| keep(group));
            !causes.is_empty()
        });
        let mut all = groups.values().flat_map(BTreeMap::values);
        self.has_expired
            .store(all.any(|group| group.cause.outcome == EXPIRED && !group.is_corrected), Ordering::Relaxed);
    }
}

impl RefusalGroup {
    pub(crate) fn needs_replay(&self) -> bool {
        self.kept > 0 && !self.queues.is_empty()
    }

    /// Records that at most this many of the messages are still kept.
    pub(crate) fn limit_kept(&mut self, most: u64) {
        self.released += self.kept.saturating_sub(most);
        self.kept = self.kept.min(most);
    }

    pub(crate) fn sender_address(&self) -> Option<IpAddr> {
        self.sender.map(|peer| peer.address.ip())
    }
}

/// Covers only the beginning, because a long reason is shortened for the store.
fn digest(reason: &str) -> u32 {
    crc32fast::hash(&reason.as_bytes()[..reason.len().min(512)])
}
