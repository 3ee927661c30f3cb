//! Writes the SOAP 1.2 envelope and the WS-Addressing headers by which a service finds the operation.

use super::WcfOptions;
use super::binary_xml::{ADDRESSING, BinaryWriter, SOAP, Tag};
use super::frame::Frame;
use crate::BodyEncodeError;

/// Adds an envelope whose body is what `body` writes.
pub(super) fn wrap(
    operation: &str,
    options: &WcfOptions,
    frame: &mut Frame,
    body: impl FnOnce(&mut BinaryWriter) -> Result<(), BodyEncodeError>,
) -> Result<(), BodyEncodeError> {
    let (action, address) = (options.action_of(Some(operation))?, address(options)?);
    let mut xml = frame.writer();
    let mut envelope = Tag::new("s", "Envelope");
    envelope.declare("s", SOAP);
    envelope.declare("a", ADDRESSING);
    xml.start(&envelope)?;
    xml.start(&Tag::new("s", "Header"))?;
    header(&mut xml, "Action", &action)?;
    header(&mut xml, "To", address)?;
    xml.end("")?;
    xml.start(&Tag::new("s", "Body"))?;
    body(&mut xml)?;
    xml.end("")?;
    xml.end("")?;
    frame.add(xml.bytes(), address)
}

pub(super) fn address(options: &WcfOptions) -> Result<&str, BodyEncodeError> {
    options.address.as_deref().ok_or_else(|| BodyEncodeError::new("a WCF call needs the service's address"))
}

/// Writes a WS-Addressing header.
pub(super) fn header(xml: &mut BinaryWriter, name: &str, value: &str) -> Result<(), BodyEncodeError> {
    let mut tag = Tag::new("a", name);
    tag.attributes.push(("s:mustUnderstand".into(), "1".into()));
    xml.require(&mut tag, "s", SOAP);
    xml.require(&mut tag, "a", ADDRESSING);
    xml.start(&tag)?;
    xml.end(value)
}
