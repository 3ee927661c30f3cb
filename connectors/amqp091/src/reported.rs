//! The only place that makes the errors which stop a route. They carry just a text, so the bridge finds their cause and
//! remedy only if the [`Reporter`] has seen the fault.

use connector_api::{DeliveryError, Fault, InletError, Reporter};

pub(crate) fn retry(reporter: &Reporter, fault: Fault) -> DeliveryError {
    DeliveryError::retry(reporter.report(fault))
}

pub(crate) fn unroutable(reporter: &Reporter, fault: Fault) -> DeliveryError {
    DeliveryError::Unroutable { reason: reporter.report(fault) }
}

pub(crate) fn inlet(reporter: &Reporter, fault: Fault) -> InletError {
    InletError::new(reporter.report(fault))
}

/// The program is ending, which needs no remedy.
pub(crate) fn shutdown() -> DeliveryError {
    DeliveryError::retry("the async runtime has shut down")
}
