//! What a route requires of a message and its sender: ciphers, signatures, authorities and access lists.

use std::collections::BTreeMap;

use super::RouteTableError;
use super::rejection::AccessListSource;
use crate::config::{self, CipherChoice, Hash, Signature};
use crate::directory::{CacheMode, Directory, PathName, Unavailable};
use crate::security::{AccessList, CipherPolicy, HashAlgorithm, SignaturePolicy, SignatureVersion, Trust};

/// The directory's access control for a local queue.
#[derive(Clone, Debug)]
pub(crate) enum DirectoryAccess {
    /// A fixed access list, valid until the directory is reloaded.
    List(AccessList),
    /// The access list must be looked up for each message under this path.
    At(PathName),
}

/// The shortest RSA key that a route accepts without `rsa512`.
const KEY_BITS: usize = 1024;

fn shortest_key(choices: &[CipherChoice]) -> usize {
    if choices.contains(&CipherChoice::Rsa512) { CipherChoice::SHORT_KEY_BITS } else { KEY_BITS }
}

pub(super) fn ciphers(choices: &[CipherChoice]) -> CipherPolicy {
    let ciphers = choices.iter().filter_map(|choice| choice.cipher()).collect();
    CipherPolicy { ciphers, min_key_bits: shortest_key(choices) }
}

pub(super) fn signatures(from: &config::MsmqSource) -> SignaturePolicy {
    let min_hash = match from.min_hash {
        Hash::Md2 => HashAlgorithm::Md2,
        Hash::Md4 => HashAlgorithm::Md4,
        Hash::Md5 => HashAlgorithm::Md5,
        Hash::Sha1 => HashAlgorithm::Sha1,
        Hash::Sha256 => HashAlgorithm::Sha256,
        Hash::Sha512 => HashAlgorithm::Sha512,
    };
    let min_version = match from.min_signature {
        Signature::V1 => SignatureVersion::V1,
        Signature::V2 => SignatureVersion::V2,
        Signature::V3 => SignatureVersion::V3,
    };
    SignaturePolicy { min_hash, min_key_bits: shortest_key(&from.ciphers), min_version }
}

pub(super) fn trust(config: &config::Route) -> Result<Option<Trust>, RouteTableError> {
    if config.from.trust.is_empty() {
        return Ok(None);
    }
    let read = config::read_trust(&config.from.trust);
    read.map(Some).map_err(|why| RouteTableError::Trust { route: config.name.clone(), why })
}

/// Collects a route's access lists from its configuration and from the directory.
pub(super) fn access_lists(
    config: &config::Route,
    listed: Option<&DirectoryAccess>,
) -> Vec<(AccessListSource, AccessList)> {
    let of_route = config.from.senders.access_list().map(|list| (AccessListSource::Route, list));
    let of_directory = match listed {
        Some(DirectoryAccess::List(list)) => Some((AccessListSource::Directory, list.clone())),
        Some(DirectoryAccess::At(_)) | None => None,
    };
    of_route.into_iter().chain(of_directory).collect()
}

/// Returns the directory's access control for these routes on the queue manager `name`, keyed by lower-case queue path.
/// An external directory is not queried here: it may be unreachable at startup, and its answers change.
pub(in crate::bridge) async fn listed_access(
    routes: &[config::Route],
    name: &str,
    directory: Option<&dyn Directory>,
) -> Result<BTreeMap<String, DirectoryAccess>, Unavailable> {
    let mut listed = BTreeMap::new();
    let Some(directory) = directory else { return Ok(listed) };
    for route in routes.iter().filter(|route| route.from.in_directory) {
        let identity = route.queue_name().to_lowercase();
        let machine = route.owner(name).to_owned();
        let path = PathName { machine, queue: route.from.queue.clone() };
        if directory.is_kept_elsewhere() {
            // External directories do not list private queues.
            if !path.is_private() {
                listed.insert(identity, DirectoryAccess::At(path));
            }
            continue;
        }
        let Some(access) =
            directory.queue_by_path(&path, CacheMode::Cached).await?.and_then(|entry| entry.access.clone())
        else {
            continue;
        };
        listed.insert(identity, DirectoryAccess::List(access));
    }
    Ok(listed)
}
