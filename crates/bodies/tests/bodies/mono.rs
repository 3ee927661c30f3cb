//! Bodies written by Mono's formatters (`fixtures/make.sh`), whose output matches that of .NET Framework.

use msmq_bodies::OutputFormat;
use test_support::bodies::read;

use crate::common::fixtures::{Fixture, fixtures};

#[test]
fn every_body_gives_its_json() {
    compare(OutputFormat::Json, |fixture| Some(fixture.json.to_owned()));
}

#[test]
fn every_body_gives_its_text_or_a_reason() {
    compare(OutputFormat::Text, |fixture| fixture.text.clone());
}

fn compare(wanted: OutputFormat, expected: impl Fn(&Fixture) -> Option<String>) {
    let mut wrong = Vec::new();
    for fixture in fixtures() {
        let got = read(&fixture.body, fixture.body_type, wanted)
            .map(|read| String::from_utf8(read.body.into_owned()).expect("UTF-8"));
        let expected = expected(&fixture);
        let right = match (&got, &expected) {
            (Ok(got), Some(expected)) => match expected.strip_prefix('*') {
                // An expectation marked with a star matches a substring.
                Some(part) => got.contains(part),
                None => got == expected,
            },
            (Err(_), None) => true,
            _ => false,
        };
        if !right {
            wrong.push(format!("{}:\n  expected {expected:?}\n  got      {got:?}", fixture.name));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
