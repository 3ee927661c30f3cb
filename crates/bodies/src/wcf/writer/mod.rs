//! Writes calls for WCF services that use `netMsmqBinding` (MS-NMFMB): SOAP 1.2 in binary XML, within a frame.

mod binary_xml;
mod envelope;
mod frame;
mod from_json;
mod from_xml;
mod options;

use frame::Frame;
pub use options::WcfOptions;

use crate::{BodyEncodeError, Lists, limits};

/// Returns the framed envelopes for `text`, which is XML or JSON.
pub(crate) fn write(text: &str, options: &WcfOptions, lists: &Lists) -> Result<Vec<u8>, BodyEncodeError> {
    let mut frame = Frame::new(options.session, limits::result_size(text.len()));
    if text.trim_start().starts_with('<') {
        from_xml::write(text, options, &mut frame)?;
    } else {
        from_json::write(text, options, lists, &mut frame)?;
    }
    frame.finish()
}
