//! The bodies that Mono's serializers write for `fixtures/XmlBodies.cs`.

use std::collections::HashMap;
use std::sync::OnceLock;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use testkit::Mono;

pub(crate) struct Serialized(HashMap<String, Vec<u8>>);

impl Serialized {
    /// Runs the program once for all tests. Records a skip and returns `None` without Mono.
    pub(crate) fn by_mono() -> Option<&'static Self> {
        static BODIES: OnceLock<Serialized> = OnceLock::new();
        let mono = testkit::require("mono", Mono::installed())?;
        Some(BODIES.get_or_init(|| Self::write(&mono)))
    }

    fn write(mono: &Mono) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let program = folder.path().join("bodies.exe");
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/XmlBodies.cs");
        let libraries = ["System.Messaging", "System.Data", "System.ServiceModel", "System.Runtime.Serialization"];
        mono.compile(source.as_ref(), &libraries, &program).unwrap();
        let output = mono.command(&program).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let lines = str::from_utf8(&output.stdout).unwrap().lines().map(|line| line.split_once('\t').unwrap());
        Self(lines.map(|(name, body)| (name.to_owned(), BASE64_STANDARD.decode(body).unwrap())).collect())
    }

    pub(crate) fn body(&self, name: &str) -> &[u8] {
        self.0.get(name).expect(name)
    }

    pub(crate) fn text(&self, name: &str) -> &str {
        str::from_utf8(self.body(name)).unwrap()
    }
}
