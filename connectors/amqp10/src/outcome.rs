//! The meaning of the outcomes with which a broker settles a message.

use connector_api::{DeliveryError, Fault, FaultKind, Reporter};
use fe2o3_amqp::types::definitions::Error;
use fe2o3_amqp::types::messaging::DeliveryState;
use fe2o3_amqp::types::primitives::{Symbol, Value};

use crate::dialect::Dialect;
use crate::error::{BrokerError, NOT_FOUND};

impl Dialect {
    /// Maps a delivery state to a settlement; `None` if the state is not terminal.
    pub(crate) fn outcome(
        &self,
        state: &DeliveryState,
        to: &str,
        reporter: &Reporter,
    ) -> Option<Result<(), DeliveryError>> {
        let quoting = |cause: fn(&str) -> String, remedy| {
            Fault::quoting(to, |to| Fault::new(FaultKind::Other, cause(to), remedy).because(cause(to)))
        };
        Some(Err(match state {
            DeliveryState::Received(_) => return None,
            DeliveryState::Accepted(_) => return Some(Ok(())),
            // Only an exchange has bindings.
            DeliveryState::Released(_) if self.routes_by_bindings && to.starts_with("/queues/") => {
                DeliveryError::Unroutable(quoting(
                    |to| format!("the broker has no queue at {to:?}"),
                    "create it, or correct to.address",
                ))
            }
            DeliveryState::Released(_) if self.routes_by_bindings => DeliveryError::Unroutable(quoting(
                |to| format!("no queue is bound to {to:?}"),
                "create or bind the queue, or correct to.address",
            )),
            DeliveryState::Released(_) | DeliveryState::Modified(_) => DeliveryError::Retry(quoting(
                |to| format!("the broker released the message for {to:?}"),
                "check the queue, and the broker's log",
            )),
            DeliveryState::Rejected(rejected) if self.routes_by_bindings && rejected.error.is_none() => {
                let remedy = "let its consumers catch up, or raise its limit; start broker nodes that are down";
                DeliveryError::Retry(quoting(
                    |to| format!("a destination queue of {to:?} is full or not available"),
                    remedy,
                ))
            }
            DeliveryState::Rejected(rejected) => {
                let fault =
                    BrokerError::told(&format!("the broker rejected the message for {to:?}"), rejected.error.as_ref());
                let is_generic = fault.condition == "failed";
                let meant = self.failures.iter().find(|(text, _)| is_generic && fault.text().contains(text));
                if meant.is_some_and(|(_, condition)| *condition == NOT_FOUND) || (is_generic && self.is_temporary(to))
                {
                    DeliveryError::Unroutable(reporter.explain(fault.fault))
                } else if meant.is_some() || fault.is_transient() || rejected.error.as_ref().is_some_and(is_unavailable)
                {
                    DeliveryError::Retry(reporter.explain(fault.fault))
                } else {
                    DeliveryError::Refused(fault.to_string())
                }
            }
        }))
    }
}

/// RabbitMQ 4.3 rejects with `amqp:precondition-failed` and this reason while a queue is down.
fn is_unavailable(error: &Error) -> bool {
    let reason = error.info.as_ref().and_then(|info| info.get(&Symbol::from("reason")));
    matches!(reason, Some(Value::Symbol(Symbol(text)) | Value::String(text)) if text == "unavailable")
}
