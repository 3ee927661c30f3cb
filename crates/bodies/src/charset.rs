//! The names of encodings, and the charset that a publisher declares for a body.

use std::borrow::Cow;

use encoding_rs::Encoding;

use crate::xml::encoding::declared_as;
use crate::{BodyEncodeError, CodePage, activex, code_page, text};

/// The values of `content-encoding` for compressed bodies, from HTTP, Spring AMQP and compression libraries.
const COMPRESSIONS: [&str; 14] = [
    "br", "brotli", "bz2", "bzip2", "compress", "deflate", "gzip", "lz4", "lzma", "snappy", "xz", "zip", "zlib", "zstd",
];

/// The encoding of a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Charset {
    encoding: &'static Encoding,
    alias: Option<Alias>,
}

/// A charset that `encoding_rs` treats as a name of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Alias {
    /// Read as windows-1252, it would garble UTF-8 that has the wrong label.
    Ascii,
    /// Unlike UTF-16LE, it leaves the byte order to a mark.
    Utf16,
}

/// The error when the properties of a message show that its body cannot be read as text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CharsetError {
    /// The `content-encoding` names this compression.
    #[error("it is compressed with {0}")]
    Compressed(&'static str),
    /// The charset of this name is not supported.
    #[error("its charset {0:?} is unknown")]
    Unknown(String),
}

impl From<CharsetError> for BodyEncodeError {
    fn from(error: CharsetError) -> Self {
        Self::new(error.to_string())
    }
}

impl Charset {
    /// UTF-8.
    pub const UTF_8: Self = Self::new(encoding_rs::UTF_8);

    /// UTF-16 as Windows writes it.
    pub const UTF_16LE: Self = Self::new(encoding_rs::UTF_16LE);

    /// What all code pages have in common.
    pub(crate) const ASCII: Self = Self { encoding: encoding_rs::WINDOWS_1252, alias: Some(Alias::Ascii) };

    pub(crate) const fn new(encoding: &'static Encoding) -> Self {
        Self { encoding, alias: None }
    }

    /// Returns the charset in the `charset` parameter of the content type, or else in the `content-encoding`, where
    /// Spring AMQP and kombu put it. Values that are no charsets, such as `binary` or `base64`, declare nothing.
    ///
    /// ```
    /// use msmq_bodies::{Charset, CharsetError};
    ///
    /// assert_eq!(Charset::declared(Some("text/plain"), Some("UTF-8")), Ok(Some(Charset::UTF_8)));
    /// assert_eq!(Charset::declared(Some("text/plain"), Some("binary")), Ok(None));
    /// assert_eq!(Charset::declared(None, Some("gzip, UTF-8")), Err(CharsetError::Compressed("gzip")));
    /// ```
    pub fn declared(content_type: Option<&str>, content_encoding: Option<&str>) -> Result<Option<Self>, CharsetError> {
        // Spring puts a compression before the charset: `gzip, UTF-8`, or `gzip:UTF-8` in older versions.
        let mut codings = content_encoding.into_iter().flat_map(|list| list.split([',', ':'])).map(unquoted);
        if let Some(compression) = codings.clone().find_map(compression) {
            return Err(CharsetError::Compressed(compression));
        }
        let name = content_type.and_then(charset_parameter).or_else(|| codings.find(|name| is_charset_name(name)));
        name.map(|name| Self::named(name).ok_or_else(|| CharsetError::Unknown(name.to_owned()))).transpose()
    }

    /// Returns the charset of a body of type 30, if the body shows it or `code_page` names it.
    pub fn of_8_bit_text(body: &[u8], code_page: Option<CodePage>) -> Option<Self> {
        text::ansi_charset(body, code_page).ok()
    }

    /// Returns whether this is UTF-16, in either byte order.
    pub fn is_wide(self) -> bool {
        self.encoding == encoding_rs::UTF_16LE || self.encoding == encoding_rs::UTF_16BE
    }

    pub(crate) const fn encoding(self) -> &'static Encoding {
        self.encoding
    }

    /// Returns the standard name.
    pub fn name(self) -> &'static str {
        match self.alias {
            Some(Alias::Ascii) => "US-ASCII",
            Some(Alias::Utf16) => "UTF-16",
            None => self.encoding.name(),
        }
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        let encoding = encoding_named(name)?;
        let alias = if encoding == encoding_rs::UTF_16LE && compact(name) != "utf16le" {
            Some(Alias::Utf16)
        } else {
            is_ascii_name(name).then_some(Alias::Ascii)
        };
        Some(Self { encoding, alias })
    }

    /// Decodes a body. A byte order mark overrides the charset: under the name UTF-16, Java writes big-endian with a
    /// mark, Python little-endian with a mark, and .NET little-endian without.
    pub(crate) fn decode(self, body: &[u8]) -> Result<Cow<'_, str>, BodyEncodeError> {
        // The mark of little-endian UTF-32 starts with that of UTF-16.
        if body.starts_with(&[0xff, 0xfe, 0, 0]) {
            return Err(CharsetError::Unknown("UTF-32".to_owned()).into());
        }
        let (charset, body) =
            Encoding::for_bom(body).map_or((self, body), |(encoding, length)| (Self::new(encoding), &body[length..]));
        let text = charset.encoding.decode_without_bom_handling_and_without_replacement(body);
        text.filter(|text| charset.alias != Some(Alias::Ascii) || text.is_ascii())
            .ok_or_else(|| BodyEncodeError::about_form(format!("it is not valid {} text", charset.name())))
    }

    /// Encodes a text exactly, with an XML declaration that matches, or names the first character that the charset lacks.
    pub(crate) fn encode(self, text: &str) -> Result<Vec<u8>, BodyEncodeError> {
        if self.encoding == encoding_rs::UTF_16BE {
            return Ok(declared_as(text, "utf-16").encode_utf16().flat_map(u16::to_be_bytes).collect());
        }
        if self.encoding == encoding_rs::UTF_16LE {
            return Ok(activex::write_text(&declared_as(text, "utf-16")));
        }
        if self == Self::ASCII {
            let unknown =
                || BodyEncodeError::new("its text goes beyond ASCII, and nothing names the reader's code page");
            return text.is_ascii().then(|| declared_as(text, "utf-8").as_bytes().to_vec()).ok_or_else(unknown);
        }
        let code_page = CodePage::of(self.encoding);
        code_page.encode(&declared_as(text, code_page.xml_name()))
    }
}

/// Returns the encoding for a name as the web, Windows, Java, Python or Node spell it.
pub(crate) fn encoding_named(name: &str) -> Option<&'static Encoding> {
    let for_label = |label: &str| Encoding::for_label_no_replacement(label.as_bytes());
    let encoding = for_label(name).or_else(|| {
        if let Some(number) = code_page::number(name) {
            return code_page::encoding_numbered(number);
        }
        match compact(name).as_str() {
            "utf8" | "utf8sig" => Some(encoding_rs::UTF_8),
            "utf16" | "utf16le" | "ucs2" | "unicodelittle" | "unicodelittleunmarked" => Some(encoding_rs::UTF_16LE),
            "utf16be" | "unicodebig" | "unicodebigunmarked" => Some(encoding_rs::UTF_16BE),
            "usascii" => Some(encoding_rs::WINDOWS_1252),
            "shiftjis" => Some(encoding_rs::SHIFT_JIS),
            compact => for_label(compact).or_else(|| for_label(&name.replace('_', "-"))),
        }
    });
    // This one maps bytes to private characters, for scripts in browsers.
    encoding.filter(|encoding| *encoding != encoding_rs::X_USER_DEFINED)
}

/// Returns the name in lower case, without separators.
pub(crate) fn compact(name: &str) -> String {
    name.chars().filter(|letter| !matches!(letter, '-' | '_' | ' ')).map(|letter| letter.to_ascii_lowercase()).collect()
}

pub(crate) fn is_ascii_name(name: &str) -> bool {
    matches!(compact(name).as_str(), "ascii" | "usascii" | "ansix3.41968")
}

/// Returns whether a `content-encoding` is meant as a charset, supported or not.
fn is_charset_name(name: &str) -> bool {
    let compact = compact(name);
    let is_numbered = |family: &&str| {
        compact.strip_prefix(family).is_some_and(|rest| rest.starts_with(|first: char| first.is_ascii_digit()))
    };
    encoding_named(name).is_some() || ["utf", "ucs", "iso", "cp", "ibm", "windows"].iter().any(is_numbered)
}

fn compression(coding: &str) -> Option<&'static str> {
    let coding = coding.strip_prefix("x-").unwrap_or(coding);
    COMPRESSIONS.into_iter().find(|name| name.eq_ignore_ascii_case(coding))
}

fn charset_parameter(content_type: &str) -> Option<&str> {
    // A quoted value, such as a SOAP action, may contain `;` and `\"`.
    let (mut is_quoted, mut is_escaped) = (false, false);
    let parameters = content_type.split(move |letter| {
        is_quoted ^= letter == '"' && !is_escaped;
        is_escaped = is_quoted && letter == '\\' && !is_escaped;
        letter == ';' && !is_quoted
    });
    parameters
        .filter_map(|parameter| parameter.split_once('='))
        .find(|(name, _)| name.trim().eq_ignore_ascii_case("charset"))
        .map(|(_, value)| unquoted(value))
        .filter(|value| !value.is_empty())
}

fn unquoted(value: &str) -> &str {
    value.trim_matches([' ', '\t', '"', '\''])
}
