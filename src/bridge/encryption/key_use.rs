//! Records who encrypts for which private key, so that the operator can see when a former key is no longer needed.

use std::fmt;
use std::net::IpAddr;
use std::num::NonZeroUsize;
use std::sync::{Mutex, MutexGuard, PoisonError};

use lru::LruCache;
use serde::{Deserialize, Serialize};

use crate::mqqb::Moment;
use crate::mqqb::wire::Guid;
use crate::security::{KeyFingerprint, Keyring, PrivateKey, Provider};
use crate::telemetry::text::span;

/// Senders choose their GUIDs, so the table of each key needs a limit.
const MAX_SENDERS: NonZeroUsize = NonZeroUsize::MIN.saturating_add(4095);

/// Who has encrypted a message.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum KeyUser {
    Machine(Guid, IpAddr),
    /// Any publisher of JWEs to this route.
    Route(String),
}

/// The use of each private key since the bridge has loaded it.
#[derive(Debug, Default)]
pub(super) struct KeyUseTable(Mutex<Vec<Entry>>);

#[derive(Debug)]
struct Entry {
    key: KeyFingerprint,
    is_former: bool,
    loaded: Moment,
    last_used: Option<Moment>,
    senders: LruCache<KeyUser, LastUse>,
}

#[derive(Debug)]
struct LastUse {
    at: Moment,
    was_former: bool,
}

/// The use of one private key, as `status --json` shows it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct KeyUse {
    pub(crate) fingerprint: String,
    is_former: bool,
    loaded_for_s: u64,
    /// `None` if the key has not been used since it was loaded.
    last_used_s: Option<u64>,
    /// The senders that have used a former key, and no current one since. The latest comes first.
    pub(crate) senders: Vec<FormerKeySender>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FormerKeySender {
    sender: String,
    last_used_s: u64,
}

impl KeyUseTable {
    /// Keeps the records of the keys that `keyring` still has, and begins one for each new key.
    pub(super) fn set_keys(&self, keyring: &Keyring, now: Moment) {
        let mut entries = self.locked();
        let mut before = std::mem::take(&mut *entries);
        let entry = |private: &PrivateKey| {
            let key = private.fingerprint();
            let is_former = Provider::ALL.iter().all(|provider| keyring.published(*provider) != Some(private.public()));
            match before.iter().position(|entry| entry.key == key) {
                Some(index) => Entry { is_former, ..before.swap_remove(index) },
                None => Entry { key, is_former, loaded: now, last_used: None, senders: LruCache::sparse(MAX_SENDERS) },
            }
        };
        *entries = keyring.private_keys().into_iter().map(entry).collect();
    }

    /// Records a decrypted message, and warns when a sender first uses a key that has been replaced.
    pub(super) fn record(&self, key: KeyFingerprint, user: &KeyUser, now: Moment) {
        let mut entries = self.locked();
        let Some(entry) = entries.iter_mut().find(|entry| entry.key == key) else { return };
        let is_former = entry.is_former;
        entry.last_used = Some(now);
        let previous = entry.senders.put(user.clone(), LastUse { at: now, was_former: is_former });
        // A route has many publishers, so one that has the current key says nothing about the others.
        if !is_former && matches!(user, KeyUser::Machine(..)) {
            for former in entries.iter_mut().filter(|entry| entry.is_former) {
                former.senders.pop(user);
            }
        }
        drop(entries);
        if is_former && !previous.is_some_and(|previous| previous.was_former) {
            tracing::warn!(
                event = "former_key_used", fingerprint = %key, sender = %user,
                "a sender still encrypts for a former key; let it fetch the current key before you retire this one"
            );
        }
    }

    pub(super) fn report(&self, now: Moment) -> Vec<KeyUse> {
        let age = |moment: Moment| (now - moment).as_secs();
        let sender = |(user, last): (&KeyUser, &LastUse)| FormerKeySender {
            sender: user.to_string(),
            last_used_s: age(last.at),
        };
        let key_use = |entry: &Entry| KeyUse {
            fingerprint: entry.key.to_string(),
            is_former: entry.is_former,
            loaded_for_s: age(entry.loaded),
            last_used_s: entry.last_used.map(age),
            senders: if entry.is_former { entry.senders.iter().map(sender).collect() } else { Vec::new() },
        };
        self.locked().iter().map(key_use).collect()
    }

    fn locked(&self) -> MutexGuard<'_, Vec<Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl KeyUse {
    pub(crate) const fn role(&self) -> &'static str {
        if self.is_former { "former" } else { "current" }
    }

    pub(crate) fn last_use(&self) -> String {
        match self.last_used_s {
            Some(seconds) => format!("last used {} ago", span(seconds)),
            None => format!("not used by a sender since it was loaded {} ago", span(self.loaded_for_s)),
        }
    }

    /// Describes all keys in one line, for the log.
    pub(crate) fn summary(keys: &[Self]) -> String {
        keys.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
    }
}

impl fmt::Display for KeyUse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} key {}, {}", self.role(), self.fingerprint, self.last_use())
    }
}

impl fmt::Display for FormerKeySender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, {} ago", self.sender, span(self.last_used_s))
    }
}

impl fmt::Display for KeyUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Machine(guid, address) => write!(f, "{address} (machine {guid})"),
            Self::Route(route) => write!(f, "a publisher of route {route}"),
        }
    }
}
