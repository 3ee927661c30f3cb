//! The only place that makes the errors which stop a route. They carry just a text, so the bridge finds their cause and
//! remedy only if the [`Reporter`] has seen the fault.

use connector_api::{DeliveryError, Fault, InletError, Reporter};

/// The bridge has closed it, which needs no remedy.
const CLOSED: &str = "the connector is closed";

pub(crate) fn retry(reporter: &Reporter, fault: Fault) -> DeliveryError {
    DeliveryError::retry(reporter.report(fault))
}

pub(crate) fn unroutable(reporter: &Reporter, fault: Fault) -> DeliveryError {
    DeliveryError::Unroutable { reason: reporter.report(fault) }
}

pub(crate) fn inlet(reporter: &Reporter, fault: Fault) -> InletError {
    InletError::new(reporter.report(fault))
}

pub(crate) fn closed_outlet() -> DeliveryError {
    DeliveryError::retry(CLOSED)
}

pub(crate) fn closed_inlet() -> InletError {
    InletError::new(CLOSED)
}

/// Returns the fault behind an error of [`retry`].
pub(crate) fn fault_of_retry(reporter: &Reporter, error: &DeliveryError) -> Option<Fault> {
    if let DeliveryError::Retry { reason } = error { Some(reporter.fault(reason)) } else { None }
}
