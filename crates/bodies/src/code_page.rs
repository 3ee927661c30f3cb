//! The code page of 8-bit text.

use std::fmt;
use std::str::FromStr;

use encoding_rs::{EncoderResult, Encoding};

use crate::{BodyEncodeError, Charset, charset};

/// The OEM code pages of Windows that `encoding_rs` lacks.
const OEM_PAGES: [u16; 16] = [437, 720, 737, 775, 850, 852, 855, 857, 858, 860, 861, 862, 863, 864, 865, 869];

/// The encoding in which a Windows program keeps 8-bit text.
///
/// It is parsed from a name or a number, such as `windows-1251`, `cp1251`, `1251`, `shift_jis` or `65001`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CodePage(&'static Encoding);

/// The error for a name that is not that of a supported code page.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name:?} {problem}; write a code page such as \"windows-1251\" or \"932\"")]
pub struct UnknownCodePage {
    name: String,
    problem: &'static str,
}

impl CodePage {
    /// Returns the standard name.
    pub fn name(self) -> &'static str {
        self.0.name()
    }

    pub(crate) const fn of(encoding: &'static Encoding) -> Self {
        Self(encoding)
    }

    /// Returns the charset of text in this code page.
    pub const fn charset(self) -> Charset {
        Charset::new(self.0)
    }

    /// Returns the name for an XML declaration that Windows reads.
    pub(crate) fn xml_name(self) -> &'static str {
        match self.name() {
            "UTF-8" => "utf-8",
            // To Windows, EUC-KR is only a subset of code page 949.
            "EUC-KR" => "ks_c_5601-1987",
            name => name,
        }
    }

    /// Encodes text exactly, or names the first character that the code page lacks.
    pub(crate) fn encode(self, text: &str) -> Result<Vec<u8>, BodyEncodeError> {
        let mut encoder = self.0.new_encoder();
        let (mut bytes, mut rest) = (Vec::new(), text);
        let unmappable = loop {
            // A character takes at most four bytes, so each round makes progress.
            bytes.reserve(rest.len() + 4);
            let (result, read) = encoder.encode_from_utf8_to_vec_without_replacement(rest, &mut bytes, true);
            match result {
                EncoderResult::InputEmpty => break None,
                EncoderResult::Unmappable(letter) => break Some(letter),
                EncoderResult::OutputFull => rest = &rest[read..],
            }
        };
        match self.first_substituted(text, &bytes).or(unmappable) {
            None => Ok(bytes),
            Some(letter) => {
                let number = u32::from(letter);
                Err(BodyEncodeError::new(format!("it contains {letter:?} (U+{number:04X}), which {self} lacks")))
            }
        }
    }

    /// Multi-byte encoders replace a few characters with similar ones: `¥` becomes a backslash in code page 932.
    fn first_substituted(self, text: &str, encoded: &[u8]) -> Option<char> {
        if self.0.is_single_byte() || self.0 == encoding_rs::UTF_8 {
            return None;
        }
        let decoded = self.0.decode_without_bom_handling(encoded).0;
        text.chars().zip(decoded.chars()).find(|(before, after)| before != after).map(|(before, _)| before)
    }
}

impl fmt::Display for CodePage {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

impl FromStr for CodePage {
    type Err = UnknownCodePage;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let problem = match charset::encoding_named(name) {
            Some(encoding) if encoding.is_ascii_compatible() && !charset::is_ascii_name(name) => {
                return Ok(Self(encoding));
            }
            Some(encoding) if encoding == encoding_rs::UTF_16LE || encoding == encoding_rs::UTF_16BE => {
                "is UTF-16, not an 8-bit code page"
            }
            _ if number(name).is_some_and(|number| OEM_PAGES.contains(&number)) => {
                "is an OEM code page, of which only 866 is supported"
            }
            _ => "is not a supported code page",
        };
        Err(UnknownCodePage { name: name.to_owned(), problem })
    }
}

/// Returns the number in a name such as `1251`, `cp1251` or `windows-1251`.
pub(crate) fn number(name: &str) -> Option<u16> {
    let name = charset::compact(name);
    let (family, digits) = name.split_at(name.find(|letter: char| letter.is_ascii_digit())?);
    let is_windows = matches!(family, "" | "cp" | "windows" | "win" | "xwindows" | "ms" | "ibm" | "oem" | "dos");
    digits.parse().ok().filter(|_| is_windows)
}

/// Returns the encoding for a code page identifier of Windows.
pub(crate) fn encoding_numbered(number: u16) -> Option<&'static Encoding> {
    let label = match number {
        866 => "ibm866",
        874 | 1250..=1258 => &format!("windows-{number}"),
        932 => "shift_jis",
        936 => "gbk",
        949 | 51949 => "euc-kr",
        950 => "big5",
        1200 => "utf-16le",
        1201 => "utf-16be",
        10000 => "macintosh",
        10007 => "x-mac-cyrillic",
        20866 => "koi8-r",
        21866 => "koi8-u",
        20932 | 51932 => "euc-jp",
        28591..=28599 | 28603 | 28605 => &format!("iso-8859-{}", number - 28590),
        54936 => "gb18030",
        65001 => "utf-8",
        _ => return None,
    };
    Encoding::for_label(label.as_bytes())
}
