//! Records how a text from MSMQ was encoded, so that it can return in the same way.

use std::fmt;

use encoding_rs::{Encoding, UTF_16BE, UTF_16LE};

use crate::xml::encoding::declared_as;
use crate::{CodePage, activex, text};

/// The encoding that a text had before its conversion to UTF-8. It is displayed as a header's value, such as
/// `type=0; charset=UTF-8; bom`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OriginalText {
    body_type: u32,
    encoding: &'static Encoding,
    has_byte_order_mark: bool,
    is_trimmed: bool,
}

impl OriginalText {
    pub(crate) fn of(body: &[u8], body_type: u32, encoding: &'static Encoding) -> Self {
        let has_byte_order_mark = Encoding::for_bom(body).is_some_and(|(marked, _)| marked == encoding);
        Self { body_type, encoding, has_byte_order_mark, is_trimmed: text::is_trimmed(body, encoding) }
    }

    /// Parses the displayed form.
    pub fn parse(text: &str) -> Option<Self> {
        let parts = || text.split(';').map(str::trim);
        let value = |key: &str| parts().find_map(|part| part.strip_prefix(key));
        Some(Self {
            body_type: value("type=")?.parse().ok()?,
            encoding: crate::charset::encoding_named(value("charset=")?)?,
            has_byte_order_mark: parts().any(|part| part == "bom"),
            is_trimmed: parts().any(|part| part == "trimmed"),
        })
    }

    /// Returns whether the body also had trailing NULs or an MLLP frame, which [`Self::restore`] does not add again.
    pub const fn is_trimmed(self) -> bool {
        self.is_trimmed
    }

    /// Returns the text in its original encoding, with the body type and the name of the charset. Returns `None` if it
    /// has a character that the encoding lacks.
    pub fn restore(self, text: &str) -> Option<(Vec<u8>, u32, &'static str)> {
        let mark = if self.has_byte_order_mark { "\u{feff}" } else { "" };
        let marked = |name| [mark, &declared_as(text, name)].concat();
        let body = match self.encoding {
            encoding if encoding == UTF_16LE => activex::write_text(&marked("utf-16")),
            encoding if encoding == UTF_16BE => marked("utf-16").encode_utf16().flat_map(u16::to_be_bytes).collect(),
            encoding => {
                let code_page = CodePage::of(encoding);
                code_page.encode(&marked(code_page.xml_name())).ok()?
            }
        };
        Some((body, self.body_type, self.encoding.name()))
    }
}

impl fmt::Display for OriginalText {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let mark = if self.has_byte_order_mark { "; bom" } else { "" };
        let trimmed = if self.is_trimmed { "; trimmed" } else { "" };
        write!(formatter, "type={}; charset={}{mark}{trimmed}", self.body_type, self.encoding.name())
    }
}
