//! Records how a text from MSMQ was encoded, so that it can return in the same way.

use std::fmt;

use crate::text::{self, MllpFrame, Wrapping};
use crate::{BodyEncodeError, Charset};

/// No MSMQ message is longer.
const MOST_NULS: usize = 4 << 20;

/// The encoding that a text had before its conversion to UTF-8. It is displayed as a header's value, such as
/// `type=0; charset=UTF-8; bom`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OriginalText {
    /// The body type.
    pub body_type: u32,
    /// The charset.
    pub charset: Charset,
    wrapping: Wrapping,
}

impl OriginalText {
    pub(crate) fn of(body: &[u8], body_type: u32, charset: Charset) -> Self {
        Self { body_type, charset, wrapping: text::wrapping(body, charset) }
    }

    /// Parses the displayed form.
    pub fn parse(text: &str) -> Option<Self> {
        let parts = || text.split(';').map(str::trim);
        let value = |key: &str| parts().find_map(|part| part.strip_prefix(key));
        let wrapping = Wrapping {
            has_byte_order_mark: parts().any(|part| part == "bom"),
            frame: match value("mllp=") {
                Some("text") => Some(MllpFrame::InText),
                Some("bytes") => Some(MllpFrame::AroundBytes),
                _ => None,
            },
            nuls: value("nuls=").unwrap_or("0").parse().ok().filter(|nuls| *nuls <= MOST_NULS)?,
        };
        Some(Self { body_type: value("type=")?.parse().ok()?, charset: Charset::named(value("charset=")?)?, wrapping })
    }

    /// Returns the encoding without trailing NULs and MLLP frame, for another text than the one that had them.
    #[must_use]
    pub const fn unframed(self) -> Self {
        Self { wrapping: Wrapping { frame: None, nuls: 0, ..self.wrapping }, ..self }
    }

    /// Returns the text in its original encoding. Fails if it has a character that the encoding lacks.
    pub fn restore(self, text: &str) -> Result<Vec<u8>, BodyEncodeError> {
        let Wrapping { has_byte_order_mark, frame, nuls } = self.wrapping;
        let encoded = |part: &str| self.charset.encode(part);
        let mark = encoded(if has_byte_order_mark { "\u{feff}" } else { "" })?;
        let (start, end) = (MllpFrame::START, MllpFrame::END);
        let (before, after) = match frame {
            Some(MllpFrame::InText) => ([mark, encoded(start)?].concat(), encoded(end)?),
            Some(MllpFrame::AroundBytes) => ([start.as_bytes(), &mark].concat(), end.into()),
            None => (mark, Vec::new()),
        };
        Ok([before, encoded(text)?, after, vec![0; nuls]].concat())
    }
}

impl fmt::Display for OriginalText {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let Wrapping { has_byte_order_mark, frame, nuls } = self.wrapping;
        let mark = if has_byte_order_mark { "; bom" } else { "" };
        let frame = match frame {
            Some(MllpFrame::InText) => "; mllp=text",
            Some(MllpFrame::AroundBytes) => "; mllp=bytes",
            None => "",
        };
        write!(formatter, "type={}; charset={}{mark}{frame}", self.body_type, self.charset.name())?;
        if nuls > 0 { write!(formatter, "; nuls={nuls}") } else { Ok(()) }
    }
}
