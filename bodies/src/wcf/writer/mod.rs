//! Writes calls for WCF services that use `netMsmqBinding`.

use std::collections::BTreeMap;

use crate::{BodyEncodeError, Lists};

/// Describes the WCF service that a body calls.
///
/// JSON has the operation as its only member, and the parameters within it in the order of their declaration:
/// `{"Place":{"order":{"Id":7}}}`. Each array must be named in [`Lists`], such as `Lines/Line` or `Tags/string`. XML is
/// the operation's element or a SOAP 1.2 envelope, and keeps its own namespaces and order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct WcfOptions {
    /// The SOAP action, such as `http://tempuri.org/IOrders/Place`. If it ends with `/`, the name of the operation is
    /// appended. An envelope's own `Action` header takes precedence; every other body needs this setting.
    pub action: Option<String>,
    /// The service's address, such as `net.msmq://win01/private/orders`. The service compares the path with its own,
    /// ignoring case; by default it ignores the host. It replaces an envelope's `To` header; every other body needs
    /// this setting.
    pub address: Option<String>,
    /// The `Namespace` of the service contract, which is that of the operation and its parameters. By default it is
    /// derived from an action of the form `namespace/contract/operation`, without a final `/` except for
    /// `http://tempuri.org/`.
    pub service_namespace: Option<String>,
    /// The namespace of the data contracts, which JSON needs if a parameter is an object. A name without `:` or `/`,
    /// such as `Shop.Orders`, is a C# namespace and stands for `http://schemas.datacontract.org/2004/07/Shop.Orders`.
    /// The empty string is the empty namespace.
    pub data_namespace: Option<String>,
    /// Exceptions to `data_namespace`, in the same notation, by the name of a JSON member. Each applies to everything
    /// within that member, as `"@xmlns"` in its object does.
    pub member_namespaces: BTreeMap<String, String>,
    /// Whether data members keep the order of the JSON. By default they are sorted by name, which is what a data
    /// contract expects unless it has a base class or sets `Order`.
    pub keep_order: bool,
    /// Whether the service contract requires a session. A body is then one session, and may hold several calls: a JSON
    /// array, or envelopes within `<Session>`.
    pub session: bool,
}

/// Returns the framed envelope for `text`, which is XML or JSON.
pub(crate) fn write(_text: &str, _options: &WcfOptions, _lists: &Lists) -> Result<Vec<u8>, BodyEncodeError> {
    Err(BodyEncodeError::new("WCF is not supported"))
}
