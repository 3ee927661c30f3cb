//! The settings of a conversion.

use crate::{CodePage, Lists, WcfOptions};

/// How values are laid out in JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum JsonShape {
    /// The JSON follows the serialized data, so its shape can differ between two values of one type.
    #[default]
    Literal,
    /// One type always has one shape. Strings are untouched, standard collections are plain arrays and objects, and
    /// names have no generated parts.
    Stable,
}

/// The settings of [`decode_body`](crate::decode_body).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadOptions {
    /// How values are laid out in JSON.
    pub shape: JsonShape,
    /// The XML elements that are lists.
    pub lists: Lists,
    /// The code page of 8-bit text that does not declare its own. It applies to body type 30, and to untyped text that
    /// is not UTF-8. Without it, such text is read only if it is ASCII.
    pub code_page: Option<CodePage>,
}

/// The format that [`encode_body`](crate::encode_body) writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteFormat {
    /// Text for COM, VB6, VBScript and .NET's `ActiveXMessageFormatter`.
    ActiveXString,
    /// Text for `XmlMessageFormatter`, as an object of type `string`.
    XmlString,
    /// XML built from JSON; the inverse of reading.
    Xml,
    /// Text for `BinaryMessageFormatter`, as an object of type `string`.
    BinaryString,
    /// A call of a WCF service with `netMsmqBinding`, from XML or JSON.
    Wcf(WcfOptions),
}

impl WriteFormat {
    /// Returns whether the format holds a text, and not the values of JSON.
    pub const fn is_string(&self) -> bool {
        matches!(self, Self::ActiveXString | Self::XmlString | Self::BinaryString)
    }
}

/// The settings of [`encode_body`](crate::encode_body).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteOptions {
    /// The format to write.
    pub format: WriteFormat,
    /// The XML elements that are lists.
    pub lists: Lists,
    /// The AMQP `content-encoding` of the body; see [`Charset::declared`](crate::Charset::declared).
    pub content_encoding: Option<String>,
}

impl WriteOptions {
    /// Returns the default settings for a format.
    pub fn new(format: WriteFormat) -> Self {
        Self { format, lists: Lists::default(), content_encoding: None }
    }
}
