//! The format of `BinaryMessageFormatter`. Mono writes the bodies, in `fixtures/Binary.cs`.

mod graphs;
mod hostile;

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use msmq_bodies::JsonShape::{Literal, Stable};
use msmq_bodies::{JsonShape, OutputFormat, WriteFormat, WriteOptions, encode_body};
use tempfile::TempDir;
use test_support::bodies::read;
use testkit::Mono;

use crate::common::binary::json;
use crate::common::converted;

struct Case {
    group: String,
    name: String,
    body: Vec<u8>,
    expected: String,
}

fn compile(mono: &Mono) -> (TempDir, PathBuf) {
    let folder = tempfile::tempdir().unwrap();
    let program = folder.path().join("binary.exe");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/Binary.cs");
    let libraries = ["System.Messaging", "System.Data", "System.Numerics", "System.Xml"];
    mono.compile(source.as_ref(), &libraries, &program).unwrap();
    (folder, program)
}

fn output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the cases of a group, or none after recording a skip.
fn cases(group: &str) -> Vec<&'static Case> {
    static CASES: OnceLock<Vec<Case>> = OnceLock::new();
    let Some(mono) = testkit::require("mono", Mono::installed()) else { return Vec::new() };
    let all = CASES.get_or_init(|| {
        let (_folder, program) = compile(&mono);
        let east = output(mono.command(&program).arg("all").env("TZ", "Asia/Tokyo"));
        let west = output(mono.command(&program).arg("dates").env("TZ", "America/New_York"));
        let parse = |line: &str| {
            let [group, name, body, expected] =
                line.split('\t').map(str::to_owned).collect::<Vec<_>>().try_into().unwrap();
            Case { group, name, body: BASE64_STANDARD.decode(body).unwrap(), expected }
        };
        east.lines().chain(west.lines()).map(parse).collect()
    });
    let cases: Vec<_> = all.iter().filter(|case| case.group == group).collect();
    assert!(!cases.is_empty(), "{group}");
    cases
}

fn check(group: &str, shape: JsonShape, is_right: impl Fn(&str, &str) -> bool) {
    let mut wrong = Vec::new();
    for case in cases(group) {
        let got = json(&case.body, shape).unwrap_or_else(|why| why.to_string());
        if !is_right(&got, &case.expected) {
            wrong.push(format!("{}:\n  expected {:.300}\n  got      {got:.300}", case.name, case.expected));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_single_value_has_a_text() {
    for case in cases("text") {
        let read = read(&case.body, 768, OutputFormat::Text).unwrap();
        assert_eq!((&*read.body, read.content_type), (case.expected.as_bytes(), "text/plain"), "{}", case.name);
    }
}

#[test]
fn the_first_and_last_local_dates_are_read_from_east_and_west() {
    check("dates", Literal, str::eq);
    for case in cases("to binary") {
        // The array has one `Int64`, which is followed by the end record. Make it a `DateTime`.
        let mut body = case.body.clone();
        let primitive_type = body.len() - 10;
        body[primitive_type] = 13;
        assert_eq!(converted(&body, 768, OutputFormat::Json), case.expected);
    }
}

#[test]
fn the_literal_shape_has_true_values_and_no_spare_capacity() {
    check("literal", Literal, |got, part| got.contains(part));
}

#[test]
fn stable_collections_are_what_foreach_yields_at_every_size() {
    check("collections", Stable, str::eq);
}

#[test]
fn stable_values_are_plain() {
    check("values", Stable, str::eq);
}

#[test]
fn stable_names_have_no_generated_parts() {
    check("names", Stable, str::eq);
}

#[test]
fn the_stable_shape_copies_what_is_shared_and_refers_only_in_cycles() {
    check("shared", Stable, str::eq);
}

#[test]
fn mono_reads_a_string_and_writes_the_same_bytes() {
    let Some(mono) = testkit::require("mono", Mono::installed()) else { return };
    let (folder, program) = compile(&mono);
    // The lengths are on both sides of each step in the size of the length prefix.
    let long = [127, 128, 16_383, 16_384, (1 << 21) - 1, 1 << 21].map(|length| "a".repeat(length));
    let texts: Vec<_> = ["", "Zoë 世界 𝄞", " a\r\n\0b "].into_iter().chain(long.iter().map(String::as_str)).collect();
    let write = |text: &&str| {
        let written =
            encode_body(text.as_bytes(), "text/plain", &WriteOptions::new(WriteFormat::BinaryString)).unwrap();
        assert_eq!(written.body_type, 768);
        assert!(converted(&written.body, 768, OutputFormat::Text) == *text);
        BASE64_STANDARD.encode(written.body)
    };
    let bodies: Vec<_> = texts.iter().map(write).collect();
    let input = folder.path().join("input");
    fs::write(&input, bodies.join("\n")).unwrap();
    let answers = output(mono.command(&program).arg("strings").stdin(File::open(input).unwrap()));
    assert_eq!(answers.lines().count(), texts.len());
    for ((answer, text), body) in answers.lines().zip(texts).zip(bodies) {
        assert!(answer == format!("{}\t{body}", BASE64_STANDARD.encode(text)), "{text:.20} of {} bytes", text.len());
    }
}
