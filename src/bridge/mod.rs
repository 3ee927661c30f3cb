//! Moves messages between MSMQ and a broker, in four stages that meet only in the store's queues.
//!
//! From MSMQ, `msmq_in` admits and stores each message, and `amqp_out` [`translate`]s and publishes it. Towards MSMQ,
//! `amqp_in` stores each delivery in an outgoing queue, and `msmq_out` sends it. ARCHITECTURE.md lists the layers below
//! and above these stages.

mod acks;
mod amqp_in;
mod amqp_out;
mod deliveries;
mod encryption;
mod explain;
mod ids;
mod msmq_in;
mod msmq_out;
mod peers;
mod queue_admin;
mod queues;
mod routes;
mod runtime;
mod services;
#[cfg(test)]
mod simulation;
mod status;
mod tap;
pub mod translate;

pub use crate::config::own_names::{OwnName, OwnNames};
pub use acks::Acknowledger;
pub(crate) use acks::consumed::ConsumedAcks;
pub use encryption::opener::{Opener, OpenerFigures};
pub use encryption::resealer::Resealer;
pub use encryption::sealer::{Credentials, Sealer};
pub(crate) use explain::StoredNames;
pub use explain::{Cannot, Element, Example, ExampleDelivery, Explainer, Line, Origin, Outcome, Verdict};
pub use ids::ordinals::Ordinals;
pub use msmq_in::ingress::Desk;
pub(crate) use queue_admin::ReadableBody;
pub use queue_admin::{
    AsideMessage, AsideQueue, BadCondition, BodyForm, BodyPreview, Condition, Disclosure, Export, Import, Imported,
    InternalQueues, Move, MoveOrder, Peek, PeekRow, Purge, QueueError, Record, RecordReason, Tally,
};
pub use queues::outgoing::Outgoing;
pub use queues::outgoing::state::OutgoingState;
pub use queues::outgoing::status::OutgoingStatus;
pub use routes::admission::Admission;
pub use routes::marks::Marks;
pub use routes::registered::QueueObject;
pub use routes::rejection::{Rejection, SendersList, Terms};
pub use routes::replies::{OwnQueues, ReplyAddresses};
pub use routes::{FIRST_PRIVATE_ID, Foundation, Handling, Listed, RouteEntry, RouteTable, RouteTableError};
pub use runtime::operations::Stopping;
pub use runtime::reload::{Changes, Differences, Plan, Refit, Renewal};
pub use runtime::{Bridge, KeySlots, Parts, StartError};
pub use services::live::Live;
pub use services::route_state::{RouteState, StateBoard};
pub use status::figures::{ConnectorFigures, DirectoryFigures, Figures, QueueFigures, RouteFigures, SessionFigures};
pub(crate) use status::problems::{FullStatus, Problem};
pub(crate) use status::refusals::{RecentRefusal, explain_refusal};
pub use status::report::{
    ConnectorStatus, DirectoryStatus, KeyCacheStatus, PrivateKeyStatus, QueueManagerStatus, QueueStatus, RefusalStatus,
    ReturnRouteStatus, RouteStatus, SessionStatus, StatusReport,
};
pub use status::{Readiness, View};
