//! Prepares a message exactly as the forwarder does, without a store or broker.

use std::sync::Arc;

use bytes::Bytes;
use connector_api::Message;
use msmq::net::Clock;

use super::late_admission::LateAdmission;
use super::preparation::{PrepareError, PublishPreparer};
use super::reading::DecodedMessage;
use crate::bridge::routes::RouteEntry;
use crate::bridge::services::cpu_pool::CpuPool;
use crate::bridge::tracking::requests::Requests;
use crate::store::{Position, StoredMessage};

pub(crate) struct DryRun {
    pub(crate) route: Arc<RouteEntry>,
    pub(crate) admission: LateAdmission,
    pub(crate) requests: Requests,
    pub(crate) cpu_pool: CpuPool,
    pub(crate) clock: Clock,
}

/// What the forwarder would do with a message.
pub(crate) enum DryOutcome {
    Published(Box<Message>),
    /// It would be kept as `on_failure` says, for this reason.
    Refused(String),
    /// It would wait, because something that the checks need is unavailable.
    Held(String),
}

impl DryRun {
    /// Prepares a frame as if it had just been stored.
    pub(crate) async fn outcome(&self, frame: Bytes) -> DryOutcome {
        let Self { route, admission, requests, cpu_pool, clock } = self;
        let stored = StoredMessage {
            position: Position::of_lowest_priority(0),
            frame,
            received_at: clock.unix_now(),
            may_be_repeated: false,
            marks: 0,
            reason: None,
        };
        let mut preparer = match PublishPreparer::begin(route, *clock, cpu_pool, requests, admission).await {
            Ok(preparer) => preparer,
            Err(why) => return DryOutcome::Held(why.to_string()),
        };
        match preparer.prepare(DecodedMessage::new(stored, None), false).await {
            Ok((message, _)) => DryOutcome::Published(Box::new(message)),
            Err(PrepareError::Undeliverable(message, _)) => DryOutcome::Refused(message.reason),
            Err(PrepareError::Later(fault)) => DryOutcome::Held(fault.reveal().reason.clone()),
        }
    }
}
