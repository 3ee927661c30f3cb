//! Writes calls for the service in `fixtures/Readers.cs`.

use msmq_bodies::{BodyEncodeError, WcfOptions, WriteFormat};

use super::writing::written;

pub(crate) const LISTS: [&str; 8] = [
    "Lines/Line",
    "Tags/string",
    "Matrix/ArrayOfint",
    "Boxes/ArrayOfLine",
    "Counts/int",
    "Stock/KeyValueOfstringint",
    "others/long",
    "Ids/int",
];

pub(crate) const SOAP: &str =
    r#"xmlns:s="http://www.w3.org/2003/05/soap-envelope" xmlns:a="http://www.w3.org/2005/08/addressing""#;

pub(crate) const PING: &str = r#"<Ping xmlns="http://tempuri.org/"/>"#;

/// Writes a call with the settings of the service in `Readers.cs`, after `change` has been applied to them.
pub(crate) fn call_with(text: &str, change: impl FnOnce(&mut WcfOptions)) -> Result<Vec<u8>, BodyEncodeError> {
    let mut options = WcfOptions::default();
    options.action = Some("http://tempuri.org/IOrders/".into());
    options.address = Some("net.msmq://localhost/private/orders".into());
    options.data_namespace = Some("Shop".into());
    change(&mut options);
    written(text, WriteFormat::Wcf(options), &LISTS)
}

pub(crate) fn call(text: &str) -> Vec<u8> {
    call_with(text, |_| {}).expect(text)
}

pub(crate) fn order(members: &str) -> String {
    format!(r#"{{"Place":{{"order":{{{members}}}}}}}"#)
}

pub(crate) fn envelope(content: &str) -> String {
    format!("<s:Envelope {SOAP}>\n{content}\n</s:Envelope>")
}
