//! Users, machines and queues as `directory show` prints them.

use std::fmt::Write as _;
use std::sync::Arc;

use serde::Serialize;

use crate::commands::output::{escaped_line, write_escaped};
use crate::directory::file::Snapshot;
use crate::directory::{Machine, PublicKeys, Queue, User, digest};
use crate::security::AccessList;

/// Output of `directory show`. The field names are those of `--json`.
#[derive(Serialize)]
pub(super) struct DirectoryView {
    pub(super) users: Vec<UserView>,
    pub(super) machines: Vec<MachineView>,
    pub(super) queues: Vec<DirectoryQueueView>,
}

#[derive(Serialize)]
pub(super) struct UserView {
    sid: String,
    name: String,
    groups: Vec<String>,
    /// MD5 hashes, by which MSMQ's own directory lists certificates.
    certificates: Vec<String>,
}

#[derive(Serialize)]
pub(super) struct MachineView {
    guid: String,
    name: String,
    addresses: Vec<String>,
    keys: Vec<PublicKeyView>,
    certificates: Vec<String>,
}

#[derive(Serialize)]
struct PublicKeyView {
    provider: &'static str,
    bits: usize,
}

#[derive(Serialize)]
pub(super) struct DirectoryQueueView {
    path: String,
    guid: Option<String>,
    private_id: Option<u32>,
    /// `None` if the directory has no access list for the queue.
    pub(super) access: Option<Vec<String>>,
}

impl DirectoryView {
    pub(super) fn of(snapshot: &Snapshot) -> Self {
        Self {
            users: snapshot.users().iter().map(UserView::of).collect(),
            machines: snapshot.machines().iter().map(MachineView::of).collect(),
            queues: snapshot.queues().iter().map(DirectoryQueueView::of).collect(),
        }
    }
}

impl UserView {
    pub(super) fn of(user: &Arc<User>) -> Self {
        let User { sid, name, groups, group_sids, certificates, .. } = user.as_ref();
        Self {
            sid: sid.to_string(),
            name: name.clone(),
            groups: groups.iter().cloned().chain(group_sids.iter().map(ToString::to_string)).collect(),
            certificates: digests(certificates),
        }
    }
}

impl MachineView {
    pub(super) fn of(machine: &Arc<Machine>) -> Self {
        let Machine { guid, name, addresses, keys, certificates, .. } = machine.as_ref();
        Self {
            guid: guid.to_string(),
            name: name.clone(),
            addresses: addresses.iter().map(ToString::to_string).collect(),
            keys: shown_keys(keys),
            certificates: digests(certificates),
        }
    }
}

impl DirectoryQueueView {
    pub(super) fn of(queue: &Arc<Queue>) -> Self {
        let Queue { path, guid, private_id, access, .. } = queue.as_ref();
        Self {
            path: path.to_string(),
            guid: guid.map(|guid| guid.to_string()),
            private_id: *private_id,
            access: access.as_ref().map(shown_access),
        }
    }
}

/// Returns the entries of an access list without duplicates, which have no effect.
fn shown_access(access: &AccessList) -> Vec<String> {
    let mut shown: Vec<String> = Vec::new();
    for entry in access.entries().iter().map(ToString::to_string) {
        if !shown.contains(&entry) {
            shown.push(entry);
        }
    }
    shown
}

fn digests(certificates: &[bytes::Bytes]) -> Vec<String> {
    certificates.iter().map(|certificate| digest(certificate).to_string()).collect()
}

fn shown_keys(keys: &PublicKeys) -> Vec<PublicKeyView> {
    keys.named().map(|(provider, key)| PublicKeyView { provider, bits: key.bits() }).collect()
}

/// Formats one block of text for each entry, omitting empty fields.
pub(super) fn render(shown: &DirectoryView) -> String {
    let mut text = String::new();
    let list = |name: &str, items: &[String]| {
        if items.is_empty() { String::new() } else { escaped_line(&format!("  {name} {}", items.join(", "))) }
    };
    for user in &shown.users {
        let _ = write_escaped!(text, "user {} {}", user.name, user.sid);
        text += &list("groups", &user.groups);
        text += &list("certificates", &user.certificates);
    }
    for machine in &shown.machines {
        let _ = write_escaped!(text, "machine {} {}", machine.name, machine.guid);
        text += &list("addresses", &machine.addresses);
        let keys: Vec<_> = machine.keys.iter().map(|key| format!("{} {} bits", key.provider, key.bits)).collect();
        text += &list("keys", &keys);
        text += &list("certificates", &machine.certificates);
    }
    for queue in &shown.queues {
        let _ = write_escaped!(text, "queue {}", queue.path);
        text += &list("guid", queue.guid.as_slice());
        text += &list("private_id", queue.private_id.map(|id| id.to_string()).as_slice());
        match &queue.access {
            Some(access) if access.is_empty() => text += "  may send: nobody\n",
            Some(access) => text += &list("may send:", access),
            None => {}
        }
    }
    text
}
