//! Writes calls for WCF services that use `netMsmqBinding`.

use crate::{BodyEncodeError, Lists};

/// Describes the operation of a WCF service that a body calls.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct WcfOptions {
    /// The SOAP action, such as `http://tempuri.org/IOrders/Place`.
    pub action: Option<String>,
    /// The service's address, such as `net.msmq://win01/private/orders`.
    pub address: Option<String>,
}

/// Returns the framed envelope for `text`, which is XML or JSON.
pub(crate) fn write(_text: &str, _options: &WcfOptions, _lists: &Lists) -> Result<Vec<u8>, BodyEncodeError> {
    Err(BodyEncodeError::new("WCF is not supported"))
}
