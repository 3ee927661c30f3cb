//! Checks the manual's examples against the code.

use msmq_bodies::{DecodedBody, OutputFormat, WriteFormat};
use test_support::bodies::{read, write};
use test_support::body_encoders::{datagram, envelope, utf16};

use crate::common::fixtures::fixtures;

/// Parses the table that starts with `head`. Each cell yields its first backquoted span, or its whole text if it has
/// none.
fn table(head: &str) -> Vec<Vec<&'static str>> {
    let lines = include_str!("../../../../docs/bodies.md").lines().skip_while(|line| !line.starts_with(head)).skip(2);
    let code = |cell: &'static str| cell.split('`').nth(1).unwrap_or(cell.trim());
    lines.map_while(|line| line.strip_prefix('|')).map(|line| line.split_terminator('|').map(code).collect()).collect()
}

fn sent(example: &str) -> (Vec<u8>, u32) {
    match example {
        "\"Zoë\"" => (utf16("Zoë"), 8),
        "CCur(12.34)" => (123_400_i64.to_le_bytes().into(), 6),
        "#2000-01-01 12:00#" => (36526.5f64.to_le_bytes().into(), 7),
        "True" => (vec![0xff; 2], 11),
        "01 02 ff" => (vec![1, 2, 0xff], 0x1011),
        "new Line { Count = 2, Price = 3.50m }" => (fixtures().find(|it| it.name == "binary line").unwrap().body, 768),
        "Place(7)" => (datagram(7, &envelope(b"\x40\x05Place\x40\x02id\x89\x07\x01")), 0),
        text => (text.into(), 0),
    }
}

#[test]
fn the_examples_towards_amqp_are_true() {
    let rows = table("| Sender |");
    assert!(rows.len() >= 10);
    for row in rows {
        let [_, example, form, text, json] = row.try_into().unwrap();
        let (body, body_type) = sent(example);
        for (wanted, expected) in [(OutputFormat::Text, text), (OutputFormat::Json, json)] {
            // A route with "json" lets nothing else pass.
            let fits = |read: &DecodedBody| wanted == OutputFormat::Text || read.content_type == "application/json";
            let Some(read) = read(&body, body_type, wanted).ok().filter(fits) else {
                assert_eq!(expected, "fails", "{example}");
                continue;
            };
            assert_eq!(String::from_utf8_lossy(&read.body), expected);
            assert_eq!(read.form.map_or("none", msmq_bodies::BodyFormat::name), form);
        }
    }
}

#[test]
fn the_examples_towards_msmq_are_true() {
    let mut rows = table("| `to.body` |");
    // The other formats are binary, so their rows only describe the result.
    rows.retain(|row| !["\"binary-string\"", "\"wcf\""].contains(&row[0]));
    assert_eq!(rows.len(), 3);
    for (row, target) in rows.into_iter().zip([WriteFormat::ActiveXString, WriteFormat::XmlString, WriteFormat::Xml]) {
        let [_, published, sent, body_type, _] = row.try_into().unwrap();
        let expected = match target {
            WriteFormat::ActiveXString => utf16(sent),
            _ => format!("<?xml version=\"1.0\"?>\n{sent}").into_bytes(),
        };
        let written = write(published.as_bytes(), target).unwrap();
        assert_eq!((written.body, written.body_type), (expected, body_type.parse().unwrap()));
    }
}
