//! Warns of security settings that refuse every message, or a kind of message that the route seems to accept.

use std::collections::BTreeMap;

use super::Settings;
use super::route::{Authenticate, MsmqSource, Privacy, Route, SecurityMode};
use super::strength::{CipherChoice, Hash, ciphers_line};
use crate::mqqb::wire::SenderId;
use crate::security::Groups;

/// Returns the key and the text of each warning.
pub(super) fn warnings(route: &Route, has_directory: bool) -> impl Iterator<Item = (&'static str, String)> {
    let from = &route.from;
    let unverifiable = unverifiable(route).filter(|_| from.authenticate == Authenticate::Required).map(|effect| {
        format!(
            "{effect}; write authenticate = \"optional\" and let the consumer verify, or use security.mode = \
             \"non-transparent\""
        )
    });
    let found = [
        ("from.authenticate", unverifiable),
        ("from.ciphers", no_cipher(route)),
        ("from.min_hash", obsolete_hash(from)),
        ("from.senders", (!has_directory).then(|| unprovable_senders(from)).flatten()),
    ];
    found.into_iter().filter_map(|(key, text)| Some((key, text?)))
}

/// Returns notes on what the secure defaults refuse from senders with default settings, and how to allow it.
pub(crate) fn notes(config: &Settings) -> Vec<String> {
    const OF_DOTNET: [CipherChoice; 2] = [CipherChoice::Rc2, CipherChoice::Rc4];
    let mut by_line: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    // Windows has decrypted a pulled message, and a signature that the bridge can't verify does not refuse it.
    let listening: Vec<_> = config.routes.iter().filter(|route| config.options.pull(&route.name).is_none()).collect();
    for Route { name, from, mode, .. } in &listening {
        let decrypts = *mode == SecurityMode::NonTransparent && from.privacy != Privacy::None;
        if decrypts && !OF_DOTNET.iter().any(|cipher| from.ciphers.contains(cipher)) {
            by_line.entry(ciphers_line(from.ciphers.iter().copied().chain(OF_DOTNET))).or_default().push(name);
        }
    }
    let of_ciphers = by_line.into_iter().map(|(line, routes)| {
        format!(
            "rc2 and rc4, the only ciphers of System.Messaging, are refused by {}; to allow them, write {line}",
            some_routes(&routes)
        )
    });
    let of_directory = (config.directory.is_none() && !listening.is_empty()).then(|| {
        "without a [directory], signed messages with a sender SID (the default on Windows) are refused; to accept them, add \
         one and register the senders' certificates"
            .to_owned()
    });
    of_ciphers.chain(of_directory).collect()
}

fn some_routes(names: &[&str]) -> String {
    const SHOWN: usize = 5;
    match names.split_at_checked(SHOWN) {
        Some((first, rest)) if !rest.is_empty() => format!("routes {} and {} more", first.join(", "), rest.len()),
        _ => format!("route{} {}", if names.len() == 1 { "" } else { "s" }, names.join(", ")),
    }
}

/// Describes the effect of requiring signatures on a transparent route.
pub(crate) fn unverifiable(route: &Route) -> Option<String> {
    let effect = match (route.mode, route.from.privacy) {
        (SecurityMode::NonTransparent, _) | (_, Privacy::None) => return None,
        (SecurityMode::Transparent, Privacy::Required) => "the route admits nothing",
        (SecurityMode::Transparent, Privacy::Optional) => {
            "the route refuses every encrypted message (write privacy = \"none\" if that is intended)"
        }
    };
    Some(format!("a transparent route can't verify the signature of an encrypted message, so {effect}"))
}

fn no_cipher(route: &Route) -> Option<String> {
    let must_decrypt = route.mode == SecurityMode::NonTransparent && route.from.privacy == Privacy::Required;
    (must_decrypt && route.from.ciphers.iter().all(|choice| choice.cipher().is_none())).then(|| {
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
