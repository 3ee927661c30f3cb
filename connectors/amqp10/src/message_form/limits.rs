//! Refuses a message that exceeds a broker's limits before it is sent. Service Bus answers some such messages with an
//! error that asks for a retry.

use std::fmt::Display;

use connector_api::{DeliveryError, Value};

/// A broker's limits on everything but the body.
#[derive(Debug)]
pub(crate) struct Limits {
    /// The bytes in the name, and in the value, of one application property.
    pub(crate) property: usize,
    /// The bytes in all sections before the body.
    pub(crate) all_properties: usize,
    /// The UTF-16 units in a message id or group id.
    pub(crate) id: usize,
}

const SMALLER_HEADERS: &str = "set to.extension_limit = \"23 KiB\" or less, or send smaller headers";

impl Limits {
    pub(crate) fn check_ids(&self, message_id: &str, group_id: Option<&str>) -> Result<(), DeliveryError> {
        let length = |id: &str| id.encode_utf16().count();
        check("its message-id", length(message_id), "characters", self.id, "use a shorter id")?;
        let remedy = "choose a to.group_id with shorter values";
        check("its group-id (session id)", group_id.map_or(0, length), "characters", self.id, remedy)
    }

    /// Checks an application property in the form in which it is sent.
    pub(crate) fn check_property(&self, name: &str, value: &Value) -> Result<(), DeliveryError> {
        check("the name of one of its properties", name.len(), "bytes", self.property, SMALLER_HEADERS)?;
        let size = match value {
            Value::Text(text) => text.len(),
            other => other.table_size(),
        };
        let shown = &name[..name.floor_char_boundary(64)];
        check(format_args!("its property {shown:?}, as text,"), size, "bytes", self.property, SMALLER_HEADERS)
    }

    pub(crate) fn check_all_properties(&self, size: usize) -> Result<(), DeliveryError> {
        check("the set of its properties", size, "bytes", self.all_properties, SMALLER_HEADERS)
    }
}

fn check(what: impl Display, size: usize, unit: &str, limit: usize, remedy: &str) -> Result<(), DeliveryError> {
    if size <= limit {
        return Ok(());
    }
    Err(DeliveryError::Refused(format!("{what} has {size} {unit}, and the broker allows {limit}; {remedy}")))
}
