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
pub(crate) mod translate;

pub(crate) use encryption::key_use::KeyUse;
pub use encryption::protector::Credentials;
pub(crate) use encryption::stored::KeyMatcher;
pub(crate) use from_msmq::pulling::probe::{BrowsedQueue, ProbeError, QueueProbe};
pub(crate) use operator::explain::{
    Breakdown, ExplainError, ExplanationRow, Extremes, Rehearsal, RehearsalFindings, RehearsedMessage,
    RouteDescription, StoredNames,
};
pub use operator::explain::{
    Example, ExampleDelivery, ExampleEncryption, ExampleOutcome, ExplainedProperty, Explainer, NameExplanation, Verdict,
};
pub(crate) use operator::queue_admin::{
    BadCondition, BodyPreview, Export, FailureGroup, Import, Peek, Purge, ReadableBody, RecordReason, Replay,
    SetAsideQueue, Summary, preview,
};
pub use operator::queue_admin::{
    BodyForm, Condition, Disclosure, ImportCounts, Move, OperationCounts, PeekDetail, PeekedMessage, QueueAdmin,
    QueueError, Record, ReplayCounts, Selector,
};
pub(crate) use operator::status::BridgeView;
pub use operator::status::Readiness;
pub(crate) use operator::status::balances::Discards;
pub use operator::status::problems::Audience;
pub(crate) use operator::status::problems::Problem;
pub(crate) use operator::status::pulls::PullStatus;
pub(crate) use operator::status::refusals::RecentRefusal;
pub(crate) use operator::status::report::{
    ConnectorStatus, DirectoryStatus, PrivateKeyStatus, QueueManagerStatus, RefusalStatus, RouteMetrics, SessionStatus,
};
pub use operator::status::report::{KeyCacheStatus, QueueStatus, RouteStatus, Status};
pub use operator::status::senders::{SenderList, SenderStatus};
pub use routes::FIRST_PRIVATE_ID;
pub use routes::rejection::RefusalCode;
pub(crate) use runtime::backlog::BacklogWarnings;
pub(crate) use runtime::reload::{ChangedNames, ReloadPlan, Reloader};
pub use runtime::reload::{ReloadChanges, ReloadInput};
pub(crate) use runtime::supervisor::Stopping;
pub use runtime::{Bridge, BridgeParts};
pub(crate) use runtime::{KeySlots, StartError};
pub use services::balance::RouteBalance;
pub(crate) use services::pulled::{MAX_UNREADABLE_IN_A_ROW, PulledPacket};
pub(crate) use services::replay_command::config_option;
#[cfg(fuzzing)]
pub use tracking::deliveries::ledger::oracle::check_ledger;
pub use tracking::ids::ordinals::MessageIdAllocator;
pub use tracking::queues::outgoing::status::OutgoingStatus;
