//! A record of the steps of remote reads, for a problem report.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

use super::RemoteError;
use super::error::Step;
use crate::remote::{PduSummary, Status};

/// How many of the first steps a trace keeps, and how many of the latest.
const KEPT_AT_EACH_END: usize = 32;
/// More PDUs in one direction of a step would break the protocol.
const MAX_PDUS: usize = 8;

/// Collects the steps of the connections to a [`RemoteMachine`](super::RemoteMachine), without tokens or data. It keeps
/// the first and the latest 32. Clones share the record, and only they are equal.
#[derive(Clone, Debug, Default)]
pub struct RemoteTrace(Arc<Mutex<Steps>>);

#[derive(Debug, Default)]
struct Steps {
    kept: VecDeque<TracedStep>,
    count: u64,
}

/// An attempt to connect, a bind or a call.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TracedStep {
    /// Counts the steps from 1. A gap shows that steps were left out.
    pub number: u64,
    /// What the step was for, such as `opening the queue`.
    pub purpose: String,
    /// The server's port.
    pub port: u16,
    /// The method's number, if it was a call.
    pub opnum: Option<u16>,
    /// The client's PDUs.
    pub sent: Vec<PduSummary>,
    /// The server's PDUs.
    pub received: Vec<PduSummary>,
    /// The code of a fault, or the method's result.
    pub status: Option<Status>,
    /// Why the step failed.
    pub error: Option<String>,
    /// Whether the step has ended. One that was cancelled has not.
    pub is_finished: bool,
}

impl RemoteTrace {
    /// Returns the steps that were kept, oldest first.
    pub fn steps(&self) -> Vec<TracedStep> {
        self.0.lock().kept.iter().cloned().collect()
    }

    fn begin(&self, step: Step, port: u16, opnum: Option<u16>) -> StepRecorder {
        let mut steps = self.0.lock();
        steps.count += 1;
        if steps.kept.len() == 2 * KEPT_AT_EACH_END {
            steps.kept.remove(KEPT_AT_EACH_END);
        }
        let number = steps.count;
        steps.kept.push_back(TracedStep {
            number,
            purpose: step.to_string(),
            port,
            opnum,
            sent: Vec::new(),
            received: Vec::new(),
            status: None,
            error: None,
            is_finished: false,
        });
        StepRecorder(Some((self.clone(), number)))
    }
}

impl PartialEq for RemoteTrace {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for RemoteTrace {}

/// Fills in one step as it happens, so that a cancelled one shows how far it got. The default records nothing.
#[derive(Default)]
pub(super) struct StepRecorder(Option<(RemoteTrace, u64)>);

impl StepRecorder {
    pub(super) fn begin(trace: Option<&RemoteTrace>, step: Step, port: u16, opnum: Option<u16>) -> Self {
        trace.map_or_default(|trace| trace.begin(step, port, opnum))
    }

    pub(super) fn sent(&self, bytes: &[u8]) {
        self.update(|step| PduSummary::all(bytes).for_each(|pdu| append(&mut step.sent, pdu)));
    }

    /// Records the whole PDUs at the start of `bytes`.
    pub(super) fn received(&self, bytes: &[u8]) {
        self.update(|step| {
            for pdu in PduSummary::all(bytes) {
                step.status = pdu.status.or(step.status);
                append(&mut step.received, pdu);
            }
        });
    }

    /// Records the result of a method, which is the end of its answer.
    pub(super) fn returned(&self, answer: &[u8]) {
        self.update(|step| step.status = answer.last_chunk().map(|code| Status::new(u32::from_le_bytes(*code))));
    }

    pub(super) fn finish<T>(self, result: Result<T, RemoteError>) -> Result<T, RemoteError> {
        self.update(|step| {
            (step.is_finished, step.error) = (true, result.as_ref().err().map(|error| error.cause.to_string()));
        });
        result
    }

    fn update(&self, change: impl FnOnce(&mut TracedStep)) {
        if let Some((trace, number)) = &self.0
            && let Some(step) = trace.0.lock().kept.iter_mut().rfind(|step| step.number == *number)
        {
            change(step);
        }
    }
}

fn append(pdus: &mut Vec<PduSummary>, pdu: PduSummary) {
    if !pdus.last_mut().is_some_and(|last| last.absorb(&pdu)) && pdus.len() < MAX_PDUS {
        pdus.push(pdu);
    }
}
