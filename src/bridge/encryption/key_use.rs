//! Records who encrypts for which private key, so that the operator can see when a former key is no longer needed.

use std::fmt;
use std::net::IpAddr;
use std::num::NonZeroUsize;

use lru::LruCache;
use msmq::Moment;
use msmq::wire::Guid;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::security::{KeyFingerprint, Keyring, PrivateKey, Provider};
use crate::text::span;

/// Senders choose their GUIDs, so the table of each key needs a limit.
const MAX_SENDERS: NonZeroUsize = NonZeroUsize::MIN.saturating_add(4095);

/// A sender that has been silent for this long no longer keeps a key from being retired, because it may never return.
const RECENT_S: u64 = 3600;

/// How many senders a refusal names.
const NAMED_SENDERS: usize = 10;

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
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct KeyUse {
    pub(crate) fingerprint: String,
    is_former: bool,
    loaded_for_s: u64,
    /// `None` if the key has not been used since it was loaded.
    last_used_s: Option<u64>,
    /// The senders that have used a former key, and no current one since. The latest comes first.
    pub(crate) senders: Vec<KeySender>,
    /// The last few senders of a current key.
    #[serde(default)]
    latest_senders: Vec<KeySender>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct KeySender {
    sender: String,
    last_used_s: u64,
}

impl KeyUseTable {
    /// Keeps the records of the keys that `keyring` still has, and begins one for each new key.
    pub(super) fn set_keys(&self, keyring: &Keyring, now: Moment) {
        let mut entries = self.0.lock();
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
        let mut entries = self.0.lock();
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
        let sender =
            |(user, last): (&KeyUser, &LastUse)| KeySender { sender: user.to_string(), last_used_s: age(last.at) };
        let key_use = |entry: &Entry| KeyUse {
            fingerprint: entry.key.to_string(),
            is_former: entry.is_former,
            loaded_for_s: age(entry.loaded),
            last_used_s: entry.last_used.map(age),
            senders: if entry.is_former { entry.senders.iter().map(sender).collect() } else { Vec::new() },
            latest_senders: if entry.is_former {
                Vec::new()
            } else {
                entry.senders.iter().take(NAMED_SENDERS).map(sender).collect()
            },
        };
        self.0.lock().iter().map(key_use).collect()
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

    /// Says who still needs the key and what to do about it, if a sender has used it recently and no newer key since.
    pub(crate) fn recent_use(&self) -> Option<String> {
        let recent = self.senders.iter().chain(&self.latest_senders).filter(|sender| sender.last_used_s < RECENT_S);
        let mut names: Vec<_> = recent.clone().take(NAMED_SENDERS).map(ToString::to_string).collect();
        let more = recent.count() - names.len();
        if more > 0 {
            names.push(format!("and {more} more"));
        }
        let remedy = if self.is_former {
            "Let them fetch the current key, or wait until they have not used this one for an hour"
        } else {
            "The running bridge does not have the new key yet, so run \"mqbridge reload\", and publish that key"
        };
        (!names.is_empty()).then(|| format!("senders still encrypt for it: {}. {remedy}", names.join("; ")))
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

impl fmt::Display for KeySender {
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_former_key_is_in_use_until_its_senders_have_moved_or_been_silent_for_an_hour() {
        let [old, new] = [
            include_str!("../../../tests/fixtures/vectors/keys/qm-local-1024.pem"),
            include_str!("../../../tests/fixtures/vectors/keys/qm-other-1024.pem"),
        ]
        .map(|pem| PrivateKey::from_pem(pem).unwrap());
        let mut keyring = Keyring::new(&old);
        for provider in Provider::ALL {
            keyring.put(provider, new.clone());
        }
        let at = |minutes| Moment::default() + Duration::from_mins(minutes);
        let table = KeyUseTable::default();
        table.set_keys(&keyring, at(0));
        let recent_use = |minutes| table.report(at(minutes)).iter().find(|key| key.is_former).unwrap().recent_use();
        assert_eq!(recent_use(0), None);

        let machine = KeyUser::Machine(Guid::from_random([1; 16]), [192, 0, 2, 1].into());
        table.record(old.fingerprint(), &KeyUser::Route("out".to_owned()), at(0));
        table.record(old.fingerprint(), &machine, at(30));
        assert!(recent_use(59).is_some_and(|text| text.contains("192.0.2.1") && text.contains("route out")));
        assert!(recent_use(60).is_some_and(|text| text.contains("192.0.2.1") && !text.contains("route out")));
        table.record(new.fingerprint(), &machine, at(60));
        assert_eq!(recent_use(60), None);
    }
}
