//! Moves messages between MSMQ and a broker, in five stages that meet only in the store's queues.
//!
//! `from_msmq` and `to_msmq` hold the stages of each direction. ARCHITECTURE.md lists the layers below and above them.

mod encryption;
mod from_msmq;
pub(crate) mod operator;
mod routes;
mod runtime;
mod security_checks;
mod services;
#[cfg(test)]
mod simulation;
mod to_msmq;
mod tracking;
pub mod translate;

pub use encryption::decryptor::{BodyDecryptor, DecryptionStats};
pub(crate) use encryption::key_use::KeyUse;
pub use encryption::protector::{Credentials, MessageProtector};
pub use encryption::reencryptor::Reencryptor;
pub(crate) use encryption::stored::KeyMatcher;
pub(crate) use from_msmq::pulling::probe::{BrowsedQueue, ProbeError, QueueProbe};
pub use from_msmq::receiving::ingress::Ingress;
pub(crate) use operator::explain::{
    Breakdown, Extremes, Rehearsal, RehearsalFindings, RehearsedMessage, RouteDescription,
};
pub use operator::explain::{
    Example, ExampleDelivery, ExampleEncryption, ExampleOutcome, ExplainError, ExplainedProperty, Explainer,
    ExplanationRow, NameExplanation, StoredNames, Verdict,
};
pub use operator::queue_admin::{
    BadCondition, BodyForm, BodyPreview, Condition, Disclosure, Export, Import, ImportCounts, Move, OperationCounts,
    Peek, PeekDetail, PeekedMessage, Purge, QueueAdmin, QueueError, Record, RecordReason, Replay, ReplayCounts,
    Selector, SetAsideMessage, SetAsideQueue,
};
pub(crate) use operator::queue_admin::{FailureGroup, ReadableBody, Summary, preview};
pub(crate) use operator::status::balances::Discards;
pub use operator::status::problems::Audience;
pub(crate) use operator::status::problems::Problem;
pub(crate) use operator::status::pulls::PullStatus;
pub(crate) use operator::status::refusals::RecentRefusal;
pub use operator::status::report::{
    BridgeMetrics, ConnectorStatus, DirectoryStatus, KeyCacheStatus, PrivateKeyStatus, QueueManagerStatus,
    QueueMetrics, QueueStatus, RefusalStatus, ReturnRouteStatus, RouteMetrics, RouteStatus, SessionStatus, Status,
};
pub use operator::status::{BridgeView, Readiness};
pub use routes::admission::Admission;
pub use routes::authentication_flags::AuthenticationFlags;
pub use routes::registered::QueueObject;
pub use routes::rejection::{AccessListSource, RefusalCode, Rejection};
pub use routes::replies::{OwnQueues, ReplyAddresses};
pub use routes::{
    BodyHandling, DirectoryAccess, FIRST_PRIVATE_ID, RouteEntry, RouteServices, RouteTable, RouteTableError,
};
pub(crate) use runtime::backlog::BacklogWarnings;
pub use runtime::reload::{ChangedNames, ReloadChanges, ReloadInput, ReloadPlan, Reloader};
pub use runtime::supervisor::Stopping;
pub use runtime::{Bridge, BridgeParts, KeySlots, StartError};
pub use services::balance::RouteBalance;
pub use services::live::Reloadable;
pub(crate) use services::pulled::{MAX_UNREADABLE_IN_A_ROW, PulledPacket};
pub(crate) use services::replay_command::config_option;
pub use services::route_state::{RouteState, RouteStates};
pub use tracking::acks::Acknowledger;
#[cfg(any(test, fuzzing))]
pub use tracking::deliveries::ledger::oracle::check_ledger;
pub use tracking::ids::ordinals::MessageIdAllocator;
pub use tracking::queues::outgoing::OutgoingQueues;
pub use tracking::queues::outgoing::state::OutgoingState;
pub use tracking::queues::outgoing::status::OutgoingStatus;

pub use crate::config::names::own_names::{OwnName, OwnNames};
