//! Rebus from version 2: a JSON object of strings in UTF-8. `MassTransit` 2 writes the same form with other keys.

use std::fmt;

use serde::de::{Deserialize, Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Map, Value as Json};

use super::{FrameworkHeaders, HeaderParseError, MAX_HEADERS};

/// The key prefixes of the Rebus versions.
const PREFIXES: [&str; 2] = ["rbs2-", "rebus-"];

/// The key that `MassTransit` always writes.
pub(super) const CONTENT_TYPE: &str = "Content-Type";

/// Number of bytes of malformed JSON that are searched for a framework key.
const KEY_WITHIN: usize = 512;

/// Returns the result of [`read`] if the bytes look like a JSON object with a Rebus or `MassTransit` key.
pub(super) fn read_if_recognized(bytes: &[u8]) -> Option<Result<FrameworkHeaders, HeaderParseError>> {
    if !bytes.starts_with(b"{") {
        return None;
    }
    let value = first_value(bytes);
    let is_meant = match &value {
        Ok(JsonHeaders { pairs, .. }) => pairs.iter().any(|(key, _)| is_own(key)),
        Err(_) => names_own(bytes.get(..KEY_WITHIN).unwrap_or(bytes)),
    };
    is_meant.then(|| headers(value))
}

fn names_own(beginning: &[u8]) -> bool {
    PREFIXES.into_iter().chain([CONTENT_TYPE]).any(|own| {
        let quoted = format!("\"{own}");
        beginning.windows(quoted.len()).any(|bytes| bytes == quoted.as_bytes())
    })
}

pub(super) fn is_own(key: &str) -> bool {
    key == CONTENT_TYPE || PREFIXES.into_iter().any(|prefix| key.starts_with(prefix))
}

/// Parses the first JSON value, ignoring any bytes after it.
pub(super) fn read(bytes: &[u8]) -> Result<FrameworkHeaders, HeaderParseError> {
    headers(first_value(bytes))
}

fn headers(value: Result<JsonHeaders, serde_json::Error>) -> Result<FrameworkHeaders, HeaderParseError> {
    match value {
        Ok(JsonHeaders { too_many: true, .. }) => Err(HeaderParseError::TooMany),
        Ok(JsonHeaders { pairs, .. }) => Ok(pairs.into_iter().collect()),
        Err(error) if error.is_eof() => Err(HeaderParseError::CutOff),
        Err(error) => Err(HeaderParseError::Json { line: error.line(), column: error.column() }),
    }
}

fn first_value(bytes: &[u8]) -> Result<JsonHeaders, serde_json::Error> {
    JsonHeaders::deserialize(&mut serde_json::Deserializer::from_slice(bytes))
}

/// The members of a JSON object. Non-string values are kept as JSON text, and null as an empty string.
#[derive(Default)]
struct JsonHeaders {
    pairs: Vec<(String, String)>,
    too_many: bool,
}

impl<'de> Deserialize<'de> for JsonHeaders {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Members;
        impl<'de> Visitor<'de> for Members {
            type Value = JsonHeaders;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<M: MapAccess<'de>>(self, mut members: M) -> Result<JsonHeaders, M::Error> {
                let mut read = JsonHeaders::default();
                while let Some(key) = members.next_key::<String>()? {
                    if read.pairs.len() == MAX_HEADERS {
                        read.too_many = true;
                        members.next_value::<IgnoredAny>()?;
                        continue;
                    }
                    let value: &RawValue = members.next_value()?;
                    let text = match value.get() {
                        "null" => String::new(),
                        string if string.starts_with('"') => {
                            serde_json::from_str(string).map_err(serde::de::Error::custom)?
                        }
                        other => other.to_owned(),
                    };
                    read.pairs.push((key, text));
                }
                Ok(read)
            }
        }
        deserializer.deserialize_map(Members)
    }
}

/// Serializes the headers as a compact JSON object without a byte-order mark.
pub(super) fn write(headers: &FrameworkHeaders) -> Vec<u8> {
    let members: Map<String, Json> =
        headers.iter().map(|(key, value)| (key.to_owned(), Json::String(value.to_owned()))).collect();
    Json::Object(members).to_string().into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(json: &[u8]) -> Result<Vec<(String, String)>, HeaderParseError> {
        read(json).map(|headers| headers.iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }

    fn owned(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    /// Each form that senders are known to produce, with its expected headers.
    #[test]
    fn json_headers_are_parsed_and_trailing_bytes_are_ignored() {
        let message = r#"{"rbs2-msg-id":"9d4fd5b4-0b8c-4a4d-8a5c-1f0d1c1b7a11","rbs2-content-type":"application/json;charset=utf-8","rbs2-msg-type":"Shop.PlaceOrder, Shop"}"#;
        let expected = [
            ("rbs2-msg-id", "9d4fd5b4-0b8c-4a4d-8a5c-1f0d1c1b7a11"),
            ("rbs2-content-type", "application/json;charset=utf-8"),
            ("rbs2-msg-type", "Shop.PlaceOrder, Shop"),
        ];
        for behind in [b"".as_slice(), b"\0\0\0\0", b"\xFF\xFE garbage", b"}}", b"{\"rbs2-msg-id\":\"other\"}"] {
            assert_eq!(pairs(&[message.as_bytes(), behind].concat()).unwrap(), owned(&expected), "{behind:?}");
        }
        for (json, expected) in [
            ("{}", &[] as &[(&str, &str)]),
            (
                r#"{"a":null,"b":1.50,"c":true,"d":{"x":[1, 2]},"e":123456789012345678901234567890}"#,
                &[
                    ("a", ""),
                    ("b", "1.50"),
                    ("c", "true"),
                    ("d", r#"{"x":[1, 2]}"#),
                    ("e", "123456789012345678901234567890"),
                ],
            ),
            (r#"{"a":"1","b":"2","a":"3"}"#, &[("a", "3"), ("b", "2")]),
            ("{\"a\\u0000b\":\"\\\"\\ud83d\\ude00\\n\"}", &[("a\0b", "\"😀\n")]),
        ] {
            assert_eq!(pairs(json.as_bytes()).unwrap(), owned(expected), "{json}");
        }
    }

    #[test]
    fn invalid_json_headers_give_a_specific_error() {
        let deep = format!("{{\"a\":{}", "[".repeat(1_000_000));
        let many = |count: usize| format!("{{{}}}", vec!["\"a\":\"b\""; count].join(","));
        for (json, why) in [
            (r#"{"rbs2-msg-id":"9d4f"#.to_owned(), HeaderParseError::CutOff),
            (r#"{"rbs2-msg-id" "9d4f"}"#.to_owned(), HeaderParseError::Json { line: 1, column: 16 }),
            ("[1]".to_owned(), HeaderParseError::Json { line: 1, column: 0 }),
            ("\"text\"".to_owned(), HeaderParseError::Json { line: 1, column: 6 }),
            ("{\"a\":\"\\ud800\"}".to_owned(), HeaderParseError::Json { line: 1, column: 8 }),
            (deep, HeaderParseError::CutOff),
            (many(MAX_HEADERS + 1), HeaderParseError::TooMany),
        ] {
            assert_eq!(pairs(json.as_bytes()), Err(why), "{}", &json[..json.len().min(100)]);
        }
        assert_eq!(pairs(b"{\"a\":\"\xFF\"}"), Err(HeaderParseError::Json { line: 1, column: 7 }));
        assert!(pairs(many(MAX_HEADERS).as_bytes()).is_ok());
    }

    #[test]
    fn json_headers_are_written_without_whitespace() {
        let headers = owned(&[("rbs2-msg-id", "1"), ("custom", "\"\u{1}é")]).into_iter().collect();
        assert_eq!(String::from_utf8(write(&headers)).unwrap(), r#"{"rbs2-msg-id":"1","custom":"\"\u0001é"}"#);
    }
}
