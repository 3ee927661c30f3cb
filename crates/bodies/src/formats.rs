//! The formats of bodies, and the results of converting them.

use std::borrow::Cow;
use std::fmt;

pub(crate) const BINARY: &str = "application/octet-stream";
pub(crate) const JSON: &str = "application/json";
pub(crate) const TEXT: &str = "text/plain";
pub(crate) const XML: &str = "application/xml";

/// The output format for reading a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutputFormat {
    /// Text in UTF-8, or XML.
    Text,
    /// The value as JSON.
    Json,
}

/// The detected format of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BodyFormat {
    /// COM, or .NET's `ActiveXMessageFormatter`: the body type identifies the content.
    ActiveX,
    /// `XmlMessageFormatter`, or anything else that writes XML.
    Xml,
    /// `BinaryMessageFormatter`.
    DotnetBinary,
    /// WCF's `netMsmqBinding`.
    Wcf,
    /// JSON or plain text that was not bare UTF-8: it had another encoding, a byte order mark, trailing NULs or an MLLP
    /// frame.
    Text,
}

impl BodyFormat {
    /// Returns the format's name in headers and logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::ActiveX => "activex",
            Self::Xml => "xml",
            Self::DotnetBinary => "dotnet-binary",
            Self::Wcf => "wcf",
            Self::Text => "text",
        }
    }
}

impl fmt::Display for BodyFormat {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

/// A body converted to text, XML or JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecodedBody<'a> {
    /// The converted body.
    pub body: Cow<'a, [u8]>,
    /// The MIME type of the converted body.
    pub content_type: &'static str,
    /// The original format; `None` if the body was already readable and is unchanged.
    pub form: Option<BodyFormat>,
    /// The SOAP action of a WCF call.
    pub soap_action: Option<String>,
    /// How the body was encoded, if it is a text that has only been decoded.
    pub original: Option<crate::OriginalText>,
}

impl<'a> DecodedBody<'a> {
    pub(crate) const fn of(body: Cow<'a, [u8]>, content_type: &'static str, form: Option<BodyFormat>) -> Self {
        Self { body, content_type, form, soap_action: None, original: None }
    }

    pub(crate) fn new(body: Vec<u8>, content_type: &'static str, form: BodyFormat) -> Self {
        Self::of(body.into(), content_type, Some(form))
    }
}

/// A body encoded for Windows programs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedBody {
    /// The encoded body.
    pub body: Vec<u8>,
    /// The body type to set on the message.
    pub body_type: u32,
    /// The MIME type of the encoded body.
    pub content_type: &'static str,
}
