//! The settings of a WCF call, and the defaults that follow from them.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::BodyEncodeError;

/// Describes the WCF service that a body calls.
///
/// JSON has the operation as its only member, and the parameters within it in the order of their declaration:
/// `{"Place":{"order":{"Id":7}}}`. Each array must be named in [`Lists`](crate::Lists), such as `Lines/Line` or
/// `Tags/string`. XML is the operation's element or a SOAP 1.2 envelope, and keeps its own namespaces and order.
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

impl WcfOptions {
    pub(super) fn action_of(&self, operation: Option<&str>) -> Result<Cow<'_, str>, BodyEncodeError> {
        match (self.action.as_deref(), operation) {
            (None | Some(""), _) => Err(BodyEncodeError::new("a WCF call needs an action")),
            (Some(action), _) if !action.ends_with('/') => Ok(action.into()),
            (Some(contract), Some(operation)) => Ok([contract, operation].concat().into()),
            (Some(_), None) => Err(BodyEncodeError::new("its SOAP body has no operation to complete the action")),
        }
    }

    /// Returns the namespace of an operation's element.
    pub(super) fn namespace_of(&self, operation: &str) -> Result<String, BodyEncodeError> {
        if let Some(namespace) = &self.service_namespace {
            return Ok(namespace.clone());
        }
        let action = self.action_of(Some(operation))?;
        let contract = action.strip_suffix(operation).and_then(|rest| rest.strip_suffix('/'));
        match contract.map(|contract| contract.rsplit_once('/').ok_or(contract)) {
            Some(Ok(("http://tempuri.org", _))) => Ok("http://tempuri.org/".to_owned()),
            Some(Ok((namespace, _))) if !namespace.is_empty() && !namespace.ends_with(":/") => Ok(namespace.to_owned()),
            // WCF's action for a contract without a namespace is `urn:contract/operation`.
            Some(Err(contract)) if contract.starts_with("urn:") => Ok(String::new()),
            _ => Err(BodyEncodeError::new(format!(
                "the service namespace is not set, and the action is not of the form namespace/contract/{operation}"
            ))),
        }
    }
}

/// Expands a C# namespace to the default namespace of its data contracts.
pub(super) fn contract_namespace(name: &str) -> Cow<'_, str> {
    if name.is_empty() || name.contains([':', '/']) {
        return name.into();
    }
    // .NET builds it as a URI, which escapes everything but ASCII.
    let escaped = name.bytes().map(|byte| match byte {
        ..0x80 => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    });
    format!("http://schemas.datacontract.org/2004/07/{}", escaped.collect::<String>()).into()
}
