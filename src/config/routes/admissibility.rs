//! Warns of security settings that refuse every message, or a kind of message that the route seems to accept.

use msmq::wire::SenderId;

use super::msmq_source::{Authenticate, MsmqSource, Privacy};
use super::route::{Route, SecurityMode};
use super::strength::Hash;
use crate::security::Groups;

/// Returns the key and the text of each warning.
pub(in crate::config) fn warnings(route: &Route, has_directory: bool) -> impl Iterator<Item = (&'static str, String)> {
    let from = &route.from;
    let found = [
        ("to.connector", unpublishable(route)),
        ("from.ciphers", no_cipher(route)),
        ("from.min_hash", obsolete_hash(from)),
        ("from.senders", (!has_directory).then(|| unprovable_senders(from)).flatten()),
    ];
    found.into_iter().filter_map(|(key, text)| Some((key, text?)))
}

fn unpublishable(route: &Route) -> Option<String> {
    let broker = route.to.exposed_broker.as_ref().filter(|_| route.reseal.is_none() && must_decrypt(route))?;
    Some(format!("every message fails, because the route decrypts it, and {broker}"))
}

fn must_decrypt(route: &Route) -> bool {
    route.mode == SecurityMode::NonTransparent && route.from.privacy == Privacy::Required
}

fn no_cipher(route: &Route) -> Option<String> {
    (must_decrypt(route) && route.from.ciphers.iter().all(|choice| choice.cipher().is_none())).then(|| {
        "the list has no cipher and privacy is \"required\", so the route admits nothing; add a cipher such as \"aes256\""
            .to_owned()
    })
}

fn obsolete_hash(from: &MsmqSource) -> Option<String> {
    matches!(from.min_hash, Hash::Md2 | Hash::Md4).then(|| {
        "signatures with md2 and md4 are always refused, so this has the effect of \"md5\"; write that instead"
            .to_owned()
    })
}

/// Warns if no sender can pass both checks: `from.trust` verifies only senders without a SID, and `from.senders` admits
/// only those with one.
fn unprovable_senders(from: &MsmqSource) -> Option<String> {
    let admits_anonymous = from.senders.access_list()?.permit(&SenderId::None, Groups::default()).is_ok();
    (from.authenticate == Authenticate::Required && !from.trust.is_empty() && !admits_anonymous).then(|| {
        "these senders must sign with their SID, and there is no [directory] with their certificates, so the route admits \
         nothing; add [directory], or remove senders and rely on trust"
            .to_owned()
    })
}
