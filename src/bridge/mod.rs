//! What happens to a message, in folders in its order.
//!
//! From MSMQ: [`Desk`] judges what a session brings (`arriving`) and stores it; a forwarder for each route reads its queue in
//! order, [`translate`]s and hands over to the connector (`forwarding`). From the foreign system: an intake for each route stores
//! deliveries (`returning`), and a courier for each destination sends them (`outgoing`).

mod acknowledging;
mod arriving;
mod bodies;
mod dead_letters;
mod deliveries;
mod explaining;
mod forwarding;
mod internal;
mod outgoing;
mod queue_names;
mod returning;
mod rollback;
mod routes;
mod running;
#[cfg(test)]
mod simulation;
mod stored;
mod tapping;
pub mod translate;
mod watching;

pub use crate::config::own_names::{OwnName, OwnNames};
pub use acknowledging::Acknowledger;
pub(crate) use acknowledging::consumed::ConsumedAcks;
pub use acknowledging::ordinals::Ordinals;
pub use arriving::admission::Admission;
pub use arriving::desk::Desk;
pub use arriving::marks::Marks;
pub use arriving::rejection::{Rejection, SendersList, Terms};
pub use bodies::opener::{Opener, OpenerFigures};
pub use bodies::resealer::Resealer;
pub use bodies::sealer::{Credentials, Sealer};
pub(crate) use explaining::StoredNames;
pub use explaining::{Cannot, Element, Example, ExampleDelivery, Explainer, Line, Origin, Outcome, Verdict};
pub(crate) use internal::ReadableBody;
pub use internal::{
    AsideMessage, AsideQueue, BadCondition, BodyForm, BodyPreview, Condition, Disclosure, Export, Import, Imported,
    InternalQueues, Move, MoveOrder, Peek, Purge, QueueError, Record, RecordReason, Tally,
};
pub use outgoing::{Outgoing, OutgoingState};
pub use routes::registered::QueueObject;
pub use routes::replies::{OwnQueues, ReplyAddresses};
pub use routes::{FIRST_PRIVATE_ID, Foundation, Handling, Listed, RouteEntry, RouteTable, RouteTableError};
pub use running::live::Live;
pub use running::operations::Stopping;
pub use running::refit::{Changes, Differences, Plan, Refit, Renewal};
pub use running::{Bridge, KeySlots, Parts, StartError};
pub use watching::figures::{ConnectorFigures, DirectoryFigures, Figures, QueueFigures, RouteFigures, SessionFigures};
pub(crate) use watching::problems::{FullStatus, Problem};
pub(crate) use watching::refusals::{RecentRefusal, explain_refusal};
pub use watching::state::{RouteState, StateBoard};
pub use watching::status::{
    ConnectorStatus, DirectoryStatus, KeyCacheStatus, OutgoingStatus, PeekRow, PrivateKeyStatus, QueueManagerStatus,
    QueueStatus, RefusalStatus, ReturnRouteStatus, RouteStatus, SessionStatus, StatusReport,
};
pub use watching::{Readiness, View};
