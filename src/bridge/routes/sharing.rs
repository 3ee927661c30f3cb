//! What a route to MSMQ knows of the other bridges on its queue. Its task writes this, and the status reads it.

use msmq::Moment;
use msmq::wire::MessageId;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

/// One bridge of a route with a shared ledger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BridgeStatus {
    pub(crate) name: String,
    pub(crate) guid: String,
    /// `active` or `standby`.
    pub(crate) role: String,
}

/// Something that would break the route's promise at the next failure.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Conflict {
    /// The route is not shared, and its queue has a second consumer.
    SecondConsumer,
    /// The queue has a consumer that does not show itself in the route's ledger.
    Stranger,
    /// The bridge of this name has this bridge's GUID.
    SameIdentity(String),
    Setting {
        bridge: String,
        key: String,
        theirs: String,
        own: String,
    },
    MissingIds,
    NearDeliveryLimit,
    AtDeliveryLimit,
}

#[derive(Debug, Default)]
pub(crate) struct SharingView {
    /// This bridge first. Empty while the route does not read its ledger.
    pub(crate) bridges: Vec<BridgeStatus>,
    pub(crate) conflicts: Vec<Conflict>,
    /// The first message that waits for a takeover, and why if that is more than a missing acknowledgment.
    pub(crate) takeover: Option<(MessageId, Option<String>)>,
    /// When the last delivery without an id came.
    pub(crate) missing_id_at: Option<Moment>,
}

#[derive(Debug, Default)]
pub(crate) struct SharingState {
    view: Mutex<SharingView>,
    /// The message whose takeover an operator has given up. It names a message, so that it can't affect a later takeover.
    pub(crate) given_up: watch::Sender<Option<MessageId>>,
}

impl SharingState {
    pub(crate) fn view(&self) -> MutexGuard<'_, SharingView> {
        self.view.lock()
    }
}
