//! XML and WCF calls built from JSON or XML, and what .NET receivers read from them (`fixtures/Readers.cs`).

mod wcf;
mod xml;

use std::fs::{self, File};
use std::path::PathBuf;
use std::sync::OnceLock;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use testkit::Mono;

/// Returns what each receiver reads from its body, or `None` if Mono is missing.
fn received(bodies: &[(&str, &[u8])]) -> Option<Vec<String>> {
    static PROGRAM: OnceLock<Vec<u8>> = OnceLock::new();
    let mono = testkit::require("mono", Mono::installed())?;
    let folder = tempfile::tempdir().unwrap();
    let [program, input]: [PathBuf; 2] = ["readers.exe", "input"].map(|name| folder.path().join(name));
    // The bytes are kept instead of the file, because nothing would remove a static's folder.
    let compiled = PROGRAM.get_or_init(|| {
        // The compiler expands the pattern to the readers and their transport.
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/Readers*.cs");
        let libraries = ["System.Messaging", "System.ServiceModel", "System.Runtime.Serialization"];
        mono.compile(source.as_ref(), &libraries, &program).unwrap();
        fs::read(&program).unwrap()
    });
    fs::write(&program, compiled).unwrap();
    let lines = bodies.iter().map(|(receiver, body)| [receiver, "\t", &BASE64_STANDARD.encode(body), "\n"].concat());
    fs::write(&input, lines.collect::<String>()).unwrap();
    let output = mono.command(&program).stdin(File::open(input).unwrap()).output().unwrap();
    let answers: Vec<_> = String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect();
    assert_eq!(answers.len(), bodies.len(), "{answers:?} {}", String::from_utf8_lossy(&output.stderr));
    Some(answers)
}

/// Checks cases of a receiver, a body, and what the receiver must read.
#[track_caller]
fn assert_received(cases: &[(&str, Vec<u8>, &str)]) {
    let bodies: Vec<_> = cases.iter().map(|(receiver, body, _)| (*receiver, body.as_slice())).collect();
    let Some(answers) = received(&bodies) else { return };
    let wrong = cases.iter().zip(&answers).filter(|((.., expected), answer)| expected != answer);
    let wrong: Vec<_> =
        wrong.map(|((.., expected), answer)| format!("expected {expected}\n     got {answer}")).collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
