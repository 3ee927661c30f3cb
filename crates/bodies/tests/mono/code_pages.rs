//! Code pages in both directions, judged by Mono's `Encoding`, `XmlSerializer` and `XmlMessageFormatter`.

use std::fs;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use msmq_bodies::OutputFormat::{Json, Text};
use msmq_bodies::{Charset, CodePage, transcode};
use testkit::Mono;

use crate::common::converted;
use crate::common::text::{code_page, read_in};

const SAMPLES: [(&str, &str); 16] = [
    ("866", "Чай"),
    ("874", "ชา"),
    ("932", "緑茶 ソ表 ｶﾅ ①"),
    ("936", "绿茶"),
    ("949", "녹차 똠"),
    ("950", "綠茶 功"),
    ("1250", "Łódź"),
    ("1251", "Чай №5"),
    ("1252", "Käse 5 €"),
    ("1253", "Τσάι"),
    ("1254", "Çay ığ"),
    ("1255", "תה"),
    ("1256", "شاي"),
    ("1257", "Tēja"),
    ("28605", "Œuf 5 €"),
    ("65001", "Käse 🍵"),
];

#[test]
fn mono_agrees_on_every_code_page() {
    let Some(mono) = testkit::require("mono", Mono::installed()) else { return };
    let folder = tempfile::tempdir().unwrap();
    let (program, input) = (folder.path().join("code-pages.exe"), folder.path().join("input.tsv"));
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/CodePages.cs");
    mono.compile(source.as_ref(), &["System.Messaging"], &program).unwrap();

    let lines = SAMPLES.map(|(page, text)| {
        let encode = |text: &str, body_type, page: CodePage| {
            BASE64_STANDARD.encode(transcode(text.as_bytes(), Charset::UTF_8, body_type, Some(page)).unwrap())
        };
        let xml = format!("<?xml version=\"1.0\" encoding=\"utf-8\"?><string>{text}</string>");
        let bodies =
            [(text, 30), (&xml, 30), (&xml, 8)].map(|(text, body_type)| encode(text, body_type, code_page(page)));
        format!("{page}\t{text}\t{}\n", bodies.join("\t"))
    });
    fs::write(&input, lines.concat()).unwrap();
    let output = mono.command(&program).arg(&input).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let output = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.lines().count(), SAMPLES.len());
    for (line, (page, text)) in output.lines().zip(SAMPLES) {
        let [from_ansi, from_ansi_xml, from_wide_xml, ansi, xml] =
            line.split('\t').collect::<Vec<_>>().try_into().unwrap();
        assert_eq!([from_ansi, from_ansi_xml, from_wide_xml], [text; 3], "{page}");

        let [ansi, xml] = [ansi, xml].map(|body| BASE64_STANDARD.decode(body).unwrap());
        for body_type in [0, 30] {
            assert_eq!(read_in(page, &ansi, body_type, Text).unwrap(), text);
        }
        assert_eq!(converted(&xml, 0, Json), format!("\"{text}\""));
        let string = converted(&xml, 30, Text);
        assert!(string.starts_with("<?xml version=\"1.0\" encoding=\"utf-8\"?>"), "{string}");
        assert!(string.ends_with(&format!("<string>{text}</string>")), "{string}");
    }
}
