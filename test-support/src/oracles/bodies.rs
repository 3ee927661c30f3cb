//! Invariants of body conversion.

use msmq_bodies::{BodyDecodeError, OutputFormat, TargetFormat, read, write};

/// Checks one input: the first byte is the body type, and the rest is the body.
pub fn bodies(input: &[u8]) {
    let Some((body_type, body)) = input.split_first() else { return };
    for wanted in [OutputFormat::Text, OutputFormat::Json] {
        match read(body, (*body_type).into(), wanted) {
            Ok(read) if read.form.is_none() => assert_eq!(read.body, body),
            Ok(read) => {
                let text = str::from_utf8(&read.body).expect("UTF-8");
                assert!(text.len() <= 16 * body.len() + (1 << 20));
                if wanted == OutputFormat::Json {
                    serde_json::from_str::<serde::de::IgnoredAny>(text).expect("JSON");
                }
            }
            Err(why) => assert!(why.to_string().len() < 2000, "a reason fits into a header"),
        }
    }
    if let Some(text) = str::from_utf8(body).ok().filter(|text| !text.starts_with('\u{feff}')) {
        let written = write(body, TargetFormat::XmlString).expect("any text is a string");
        assert_eq!(read(&written.body, 0, OutputFormat::Text).expect("our own string").body, text.as_bytes());
    }
    if let Ok(written) = write(body, TargetFormat::Xml) {
        assert!(
            matches!(read(&written.body, 0, OutputFormat::Text), Ok(_) | Err(BodyDecodeError::Excessive(_))),
            "our own XML"
        );
    }
}
