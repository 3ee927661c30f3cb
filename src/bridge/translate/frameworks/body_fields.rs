//! Replaces text fields at the top level of a JSON or XML body, and leaves every other byte as it is.

use std::fmt;
use std::ops::Range;

use quick_xml::Reader;
use quick_xml::escape::{escape, unescape};
use quick_xml::events::Event;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

/// Error: the body is neither a JSON object nor XML, in UTF-8.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Unreadable;

/// For each field, the place of its encoded value and its text. The last of a repeated field counts.
type Found = Vec<Option<(Range<usize>, String)>>;

/// Calls `replacement` with the index and text of each of `fields` that the body has; names are case-insensitive.
/// Returns the new body, or `None` if nothing was replaced.
pub(super) fn replace(
    body: &[u8],
    fields: &[&str],
    mut replacement: impl FnMut(usize, &str) -> Option<String>,
) -> Result<Option<Vec<u8>>, Unreadable> {
    let whole = str::from_utf8(body).map_err(|_| Unreadable)?;
    let text = whole.trim_start_matches('\u{FEFF}').trim_ascii_start();
    let (start, is_xml) = (whole.len() - text.len(), text.starts_with('<'));
    let found = if is_xml { in_xml(text, fields) } else { in_json(text, fields) }.ok_or(Unreadable)?;
    let edit = |(index, found): (usize, Option<(Range<usize>, String)>)| {
        let (place, old) = found?;
        let new = replacement(index, &old)?;
        let encoded = if is_xml { escape(new).into_owned() } else { serde_json::Value::String(new).to_string() };
        Some((start + place.start..start + place.end, encoded))
    };
    let mut edits: Vec<_> = found.into_iter().enumerate().filter_map(edit).collect();
    if edits.is_empty() {
        return Ok(None);
    }
    edits.sort_by_key(|(place, _)| place.start);
    let (mut edited, mut copied) = (Vec::with_capacity(body.len()), 0);
    for (place, encoded) in edits {
        edited.extend_from_slice(body.get(copied..place.start).ok_or(Unreadable)?);
        edited.extend_from_slice(encoded.as_bytes());
        copied = place.end;
    }
    edited.extend_from_slice(body.get(copied..).ok_or(Unreadable)?);
    Ok(Some(edited))
}

fn slot<'a, T>(found: &'a mut [T], fields: &[&str], name: &str) -> Option<&'a mut T> {
    found.get_mut(fields.iter().position(|field| field.eq_ignore_ascii_case(name))?)
}

fn in_json(text: &str, fields: &[&str]) -> Option<Found> {
    struct Members<'a>(&'a [&'a str]);
    impl<'de> Visitor<'de> for Members<'_> {
        type Value = Vec<Option<&'de str>>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object")
        }

        fn visit_map<M: MapAccess<'de>>(self, mut members: M) -> Result<Self::Value, M::Error> {
            let mut found = vec![None; self.0.len()];
            while let Some((name, value)) = members.next_entry::<String, &RawValue>()? {
                if let Some(slot) = slot(&mut found, self.0, &name) {
                    *slot = Some(value.get());
                }
            }
            Ok(found)
        }
    }
    let values = serde_json::Deserializer::from_str(text).deserialize_map(Members(fields)).ok()?;
    let locate = |encoded: &str| {
        // A raw value is a slice of the input.
        let start = encoded.as_ptr().addr().checked_sub(text.as_ptr().addr())?;
        Some((start..start + encoded.len(), serde_json::from_str(encoded).ok()?))
    };
    Some(values.into_iter().map(|value| value.and_then(locate)).collect())
}

fn in_xml(text: &str, fields: &[&str]) -> Option<Found> {
    let (mut reader, mut found) = (Reader::from_str(text), vec![None; fields.len()]);
    let mut is_in_root = false;
    loop {
        match reader.read_event().ok()? {
            Event::Start(child) if is_in_root => {
                let span = reader.read_to_end(child.name()).ok()?;
                if let Some(slot) = slot(&mut found, fields, child.local_name().as_ref()) {
                    let place = usize::try_from(span.start).ok()?..usize::try_from(span.end).ok()?;
                    let value = unescape(text.get(place.clone())?).ok()?.into_owned();
                    *slot = Some((place, value));
                }
            }
            Event::Start(_) => is_in_root = true,
            Event::End(_) => return Some(found),
            Event::Eof => return None,
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replaced(body: &str) -> Result<Option<String>, Unreadable> {
        let edited = replace(body.as_bytes(), &["to", "from"], |index, old| Some(format!("{index}&\"{old}")))?;
        Ok(edited.map(|edited| String::from_utf8(edited).unwrap()))
    }

    #[test]
    fn only_the_named_fields_of_the_top_level_change() {
        for (before, after) in [
            (
                "\u{FEFF} { \"From\" : \"a\\/é\",\r\n \"m\": {\"to\":\"x\", \"n\": 1.50}, \"to\":\"b\" }\0",
                "\u{FEFF} { \"From\" : \"1&\\\"a/é\",\r\n \"m\": {\"to\":\"x\", \"n\": 1.50}, \"to\":\"0&\\\"b\" }\0",
            ),
            (
                "\u{FEFF}<?xml version=\"1.0\"?><e><h/><m><to>é</to></m>\r\n<to>a&amp;b</to></e>",
                "\u{FEFF}<?xml version=\"1.0\"?><e><h/><m><to>é</to></m>\r\n<to>0&amp;&quot;a&amp;b</to></e>",
            ),
        ] {
            assert_eq!(replaced(before), Ok(Some(after.to_owned())));
        }
        for unchanged in ["{}", r#"{"to":null,"from":7}"#, "<e><to/></e>"] {
            assert_eq!(replaced(unchanged), Ok(None), "{unchanged}");
        }
    }

    #[test]
    fn other_bodies_are_unreadable_at_any_depth() {
        let deep = [format!("{{\"m\":{}", "[".repeat(100_000)), "<e>".repeat(100_000)];
        for body in ["", "[]", "text", r#"{"to":"a""#, "<e><to>a</e>", &deep[0], &deep[1]] {
            assert_eq!(replaced(body), Err(Unreadable));
        }
        assert_eq!(replace(b"{\"a\":\"\xFF\"}", &[], |_, _| None), Err(Unreadable));
    }
}
