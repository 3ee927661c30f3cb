//! Finds routes that no sender can use, given the content of a directory file.

use msmq::wire::SenderId;

use crate::config::{Authenticate, Route};
use crate::directory::PathName;
use crate::directory::file::{Snapshot, UserIndex, groups};
use crate::security::{AccessList, Groups, Trustee};

/// Returns the configuration key and text of a warning if the route admits no sender. `path` is the route's queue.
pub(super) fn warning(
    route: &Route,
    path: &PathName,
    snapshot: &Snapshot,
    users: &UserIndex<'_>,
) -> Option<(&'static str, String)> {
    let from = &route.from;
    let of_directory =
        snapshot.queue_by_path(path).filter(|_| from.in_directory).and_then(|queue| queue.access.clone());
    let lists: Vec<_> = from.senders.access_list().into_iter().chain(of_directory).collect();
    let admits = |sender: &SenderId, name: Option<&str>, groups: Groups<'_>| {
        lists.iter().all(|list| list.permit_user(sender, name, groups).is_ok())
    };
    let is_closed = |list: &&AccessList| !list.entries().iter().any(|entry| entry.trustee.is_general());
    let candidates = match lists.iter().find(is_closed) {
        Some(list) => list.entries().iter().map(|entry| users.named_by(&entry.trustee)).collect(),
        None => vec![users.all()],
    };
    let admits_user = |must_sign: bool| {
        candidates.iter().copied().flatten().filter(|user| !must_sign || !user.certificates.is_empty()).any(|user| {
            let groups = Groups { names: &groups(user), sids: &user.group_sids };
            admits(&SenderId::Sid(user.sid.clone()), Some(&user.name), groups)
        })
    };
    let admits_anonymous = admits(&SenderId::None, None, Groups::default());
    // An unsigned message may claim any SID, also one that the directory does not have.
    let mut listed_sids = lists.iter().flat_map(AccessList::entries).filter_map(|entry| match &entry.trustee {
        Trustee::Sid(sid) => Some(SenderId::Sid(sid.clone())),
        Trustee::Everyone | Trustee::Group(_) => None,
    });
    if !(admits_anonymous || admits_user(false) || listed_sids.any(|sid| admits(&sid, None, Groups::default()))) {
        let text = format!("no sender is in both this list and the access list of {path}, so the route admits nothing");
        return Some(("from.senders", text));
    }
    let mut signing_machines = snapshot.machines().iter().filter(|machine| !machine.certificates.is_empty());
    let has_signer = from.authenticate == Authenticate::Optional
        || admits_anonymous && !from.trust.is_empty()
        || admits_user(true)
        || signing_machines.any(|machine| admits(&SenderId::QueueManager(machine.guid), None, Groups::default()));
    (!has_signer).then(|| {
        let text = "the directory has no certificate of a sender that may use this queue, so the route admits nothing; \
                    register one with mqbridge directory add-cert";
        ("from.authenticate", text.to_owned())
    })
}
