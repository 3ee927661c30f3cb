//! Mono's `XmlMessageFormatter` reads what is written.

use std::io::Write as _;
use std::process::Stdio;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use msmq_bodies::{OutputFormat, WriteFormat};
use test_support::bodies::{read, write};
use testkit::Mono;

use crate::common::fixtures::fixtures;

/// Encoded bodies survive a round trip through Mono's `XmlMessageFormatter` with the same JSON.
#[test]
fn mono_reads_what_is_written() {
    let folder = tempfile::tempdir().expect("a folder");
    let program = folder.path().join("bodies.exe");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/Bodies.cs");
    let Some(mono) = testkit::require("mono", Mono::installed()) else { return };
    let libraries = ["System.Messaging", "System.Data", "System.ServiceModel", "System.Runtime.Serialization"];
    mono.compile(source.as_ref(), &libraries, &program).expect("it compiles");

    let text = "a & <b> \r\n\t Zoë 𝄞 ]]> ";
    let mut bodies =
        vec![("System.String", write(text.as_bytes(), WriteFormat::XmlString), serde_json::to_string(text).unwrap())];
    for (name, class) in [
        ("xml object", "Shop.Parcel"),
        ("xml array", "System.Int32[]"),
        ("xml text", "System.String"),
        ("xml integer", "System.Int32"),
        ("xml boolean", "System.Boolean"),
        ("xml double", "System.Double"),
    ] {
        let fixture = fixtures().find(|fixture| fixture.name == name).expect(name);
        bodies.push((class, write(fixture.json.as_bytes(), WriteFormat::Xml), fixture.json.to_owned()));
    }
    let mut lines = String::new();
    for (class, body, _) in &bodies {
        let body = &body.as_ref().expect(class).body;
        lines.extend([class, "\t", &BASE64_STANDARD.encode(body), "\n"]);
    }
    let mut mono = mono.command(&program);
    mono.arg("read").stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut mono = mono.spawn().expect("Mono runs");
    mono.stdin.take().expect("its input").write_all(lines.as_bytes()).expect("it reads");
    let output = String::from_utf8(mono.wait_with_output().expect("it ends").stdout).expect("text");
    let answers: Vec<_> = output.lines().map(|line| BASE64_STANDARD.decode(line).expect("Base64")).collect();
    assert_eq!(answers.len(), bodies.len());
    for (answer, (class, _, json)) in answers.iter().zip(&bodies) {
        let again = read(answer, 0, OutputFormat::Json).expect(class);
        assert_eq!(String::from_utf8_lossy(&again.body), *json, "{class}");
    }
}
