//! Every form of text that the bridge converts or sends, crossed with the reader of that form in Mono. The reader gets
//! the text, or the message fails with a remedy after which it does.

use std::fs::{self, File};

use base64ct::{Base64, Encoding};
use connector_api::IncomingMessage;
use msmq::wire::MessageProperties;
use tempfile::TempDir;
use test_support::body_encoders::utf16;
use test_support::machine::FakeQueueManager;
use test_support::thread_log;
use test_support::wait::until;
use testkit::Mono;

use crate::bodies::stdout;
use crate::harness::bridge::{arrived, message, send_as};
use crate::harness::sender::source;
use crate::harness::setup::{self, Setup, incoming, inward};

/// One text that windows-1252 has, and one that it lacks.
const TEXTS: [&str; 2] = ["Käse für Zoë", "Чай №5"];
const ACTIVEX: &str = "ActiveXMessageFormatter";

/// Each route to MSMQ, with the reader that it is meant for. An encoding stands for a `StreamReader`.
const ROUTES: [(&str, &str); 9] = [
    ("", "utf-8"),
    ("body_type = 'bstr'", ACTIVEX),
    ("body_type = 'lpstr'", ACTIVEX),
    ("code_page = 'windows-1252'", "windows-1252"),
    ("code_page = 'utf-8'", "utf-8"),
    ("body = 'activex-string'", ACTIVEX),
    ("body = 'xml-string'", "XmlMessageFormatter"),
    ("body = 'binary-string'", "BinaryMessageFormatter"),
    ("body = 'xml'", "XmlMessageFormatter for a class"),
];

/// The forms of `Texts.cs`, with the reader that each has on Windows.
const FORMS: [(&str, &str); 17] = [
    ("XmlMessageFormatter", "XmlMessageFormatter"),
    ("BinaryMessageFormatter", "BinaryMessageFormatter"),
    ("BSTR", ACTIVEX),
    ("LPWSTR", ACTIVEX),
    ("LPSTR", "code page"),
    ("utf-8", "utf-8"),
    ("utf-8+bom", "utf-8"),
    ("utf-16+bom", "utf-16"),
    ("utf-16BE+bom", "utf-16BE"),
    ("utf-16 in XmlMessageFormatter", ""),
    ("iso-8859-1 in XmlMessageFormatter", ""),
    ("utf-16 in BinaryMessageFormatter", ""),
    ("iso-8859-1 in BinaryMessageFormatter", ""),
    ("utf-16 in BSTR", "XmlDocument"),
    ("utf-16 in LPSTR", "XmlDocument"),
    ("utf-16 in utf-16+bom", "XmlDocument"),
    ("utf-8 in utf-8+bom", "XmlDocument"),
];

pub(crate) struct Program {
    mono: Mono,
    folder: TempDir,
}

impl Program {
    pub(crate) fn compile() -> Option<Self> {
        let program = Self { mono: testkit::require("mono", Mono::installed())?, folder: TempDir::new().unwrap() };
        let libraries = ["System.Messaging", "System.Runtime.Serialization"];
        let source = "tests/e2e/text_readers/Texts.cs".as_ref();
        program.mono.compile(source, &libraries, &program.folder.path().join("Texts.exe")).unwrap();
        Some(program)
    }

    fn run(&self, lines: impl IntoIterator<Item = String>) -> Vec<String> {
        let input = self.folder.path().join("input");
        let lines: Vec<_> = lines.into_iter().collect();
        fs::write(&input, lines.join("\n")).unwrap();
        let mut command = self.mono.command(&self.folder.path().join("Texts.exe"));
        let output = String::from_utf8(stdout(command.stdin(File::open(input).unwrap()))).unwrap();
        assert_eq!(output.lines().count(), lines.len());
        output.lines().map(str::to_owned).collect()
    }

    /// Returns what `reader` reads in a message.
    pub(crate) fn read(&self, reader: &str, message: &MessageProperties) -> String {
        self.run([format!("read\t{reader}\t{}\t{}", message.body_type, Base64::encode_string(&message.body))]).remove(0)
    }

    /// Fails unless the reader of each cell gets its text.
    fn judge(&self, cells: &[Cell]) {
        let line =
            |cell: &Cell| format!("read\t{}\t{}\t{}", cell.reader, cell.body_type, Base64::encode_string(&cell.body));
        let answers = self.run(cells.iter().map(line));
        let wrong = cells.iter().zip(answers).filter(|(cell, answer)| cell.text != answer);
        let wrong: Vec<_> =
            wrong.map(|(cell, answer)| format!("{}: {} gets {answer}", cell.name, cell.reader)).collect();
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    }
}

struct Cell {
    name: String,
    reader: String,
    text: &'static str,
    body_type: u32,
    body: Vec<u8>,
}

impl Cell {
    fn new(name: String, reader: &str, text: &'static str, body_type: u32, body: &[u8]) -> Self {
        Self { name, reader: reader.to_owned(), text, body_type, body: body.to_vec() }
    }
}

/// Sends a delivery through a route with the keys `to`. Returns the message, or the warning that it has failed.
async fn to_windows(to: &str, delivery: &IncomingMessage) -> Result<MessageProperties, String> {
    let mut machine = FakeQueueManager::new("win01");
    machine.switch_on().await;
    let setup = Setup::new("", &[("back", setup::route(&machine.queue("q"), "", to))]);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    thread_log::take_lines("");
    setup.system.put("out", delivery.clone());
    let has_ended = || !machine.inbox.messages().is_empty() || !setup.system.refused("out").is_empty();
    until("it has arrived or failed", has_ended).await;
    let warnings = thread_log::take_lines("WARN").concat();
    bridge.crash().await;
    let Some(message) = machine.inbox.messages().pop() else { return Err(warnings) };
    assert_eq!(warnings, "");
    Ok(message.properties)
}

async fn to_broker(to: &str, body: &[u8], body_type: u32) -> IncomingMessage {
    let setup = Setup::new("", &[("in", inward("in", "x", "") + to)]);
    let bridge = setup.start().await;
    let mut message = message(source(), r"OS:bridge01\private$\in", 1);
    message.properties.set_body(body.to_vec().into(), body_type);
    send_as(source(), bridge.address, [message]).await;
    let published = arrived(&setup.system, 1).await.remove(0);
    bridge.crash().await;
    IncomingMessage {
        body: published.body.bytes().clone(),
        content_type: Some(published.content_type),
        content_encoding: published.content_encoding,
        message_id: Some(published.message_id),
        headers: published.headers,
        ..incoming("")
    }
}

/// Returns a text as clients publish it: without a charset, as Spring does, with a parameter, and in UTF-16.
fn published(text: &str) -> [IncomingMessage; 4] {
    let delivery = |body: Vec<u8>, content_type: &str, encoding: Option<&str>| IncomingMessage {
        body: body.into(),
        content_type: Some(content_type.to_owned()),
        content_encoding: encoding.map(str::to_owned),
        ..incoming("")
    };
    [
        delivery(text.into(), "text/plain", None),
        delivery(text.into(), "text/plain", Some("UTF-8")),
        delivery(text.into(), "text/plain; charset=utf-8", None),
        delivery(utf16(text), "text/plain; charset=utf-16le", None),
    ]
}

#[tokio::test]
async fn every_reader_on_windows_gets_the_text_or_a_remedy_that_works() {
    let Some(program) = Program::compile() else { return };
    thread_log::install();
    let mut cells = Vec::new();
    for text in TEXTS {
        for (keys, reader) in ROUTES {
            let json = format!(r#"{{"Note":{{"Text":"{text}"}}}}"#);
            for delivery in published(if keys == "body = 'xml'" { &json } else { text }) {
                let name = format!("{keys:?}, {:?}, {:?}", delivery.content_type, delivery.content_encoding);
                let (sent, reader) = match to_windows(keys, &delivery).await {
                    // A string in UTF-16 has the body type of one.
                    Ok(sent) if keys.is_empty() && sent.body_type == 8 => (sent, ACTIVEX),
                    Ok(sent) => (sent, reader),
                    Err(cause) => {
                        let remedy = if reader == ACTIVEX { "body = \"activex-string\"" } else { "code_page" };
                        assert!(cause.contains(&format!("set to.{remedy}")), "{name}: {cause}");
                        let (keys, reader) =
                            if reader == ACTIVEX { (remedy, ACTIVEX) } else { ("code_page = 'utf-8'", "utf-8") };
                        (to_windows(keys, &delivery).await.unwrap(), reader)
                    }
                };
                cells.push(Cell::new(name, reader, text, sent.body_type, &sent.body));
            }
        }
    }
    program.judge(&cells);
}

#[tokio::test]
async fn every_text_from_windows_is_read_by_a_service_and_on_its_way_back() {
    let Some(program) = Program::compile() else { return };
    thread_log::install();
    let mut cells = Vec::new();
    for (text, code_page) in TEXTS.into_iter().zip(["windows-1252", "windows-1251"]) {
        let written = program.run(FORMS.map(|(form, _)| format!("write\t{form}\t{text}")));
        for ((form, reader), line) in FORMS.into_iter().zip(written) {
            let (body_type, body) = line.split_once('\t').unwrap();
            let body_type = body_type.parse().unwrap();
            let body = Base64::decode_vec(body).unwrap();
            let is_xml = form.contains(" in ");
            let converted = to_broker(&format!("body = 'text'\ncode_page = '{code_page}'"), &body, body_type).await;
            let service = if is_xml { "XmlDocument" } else { "utf-8" };
            cells.push(Cell::new(format!("{form} as text"), service, text, 0, &converted.body));
            if is_xml && reader.is_empty() {
                continue;
            }
            if body_type != 0 && !is_xml || form == "XmlMessageFormatter" {
                let json = to_broker(&format!("body = 'json'\ncode_page = '{code_page}'"), &body, body_type).await;
                cells.push(Cell::new(format!("{form} as JSON"), "JSON", text, 0, &json.body));
            }
            let sent = match to_windows("", &converted).await {
                Ok(sent) => sent,
                Err(cause) => {
                    assert!(cause.contains("set to.body"), "{form}: {cause}");
                    let keys = if body_type == 0 { "body = 'xml-string'" } else { "body = 'binary-string'" };
                    to_windows(keys, &converted).await.unwrap()
                }
            };
            let reader = if reader == "code page" { code_page } else { reader };
            cells.push(Cell::new(format!("{form} on its way back"), reader, text, sent.body_type, &sent.body));
        }
    }
    program.judge(&cells);
}

#[tokio::test]
async fn json_and_xml_that_are_published_as_strings_are_parsed_from_the_body_stream() {
    let Some(program) = Program::compile() else { return };
    thread_log::install();
    let mut cells = Vec::new();
    for text in TEXTS {
        let (json, xml) = (format!("\"{text}\""), format!("<Note><Text>{text}</Text></Note>"));
        // What a `StringWriter` of .NET writes.
        let declared = format!("<?xml version=\"1.0\" encoding=\"utf-16\"?>{xml}");
        for (keys, body, reader) in [
            ("", &json, "JSON"),
            ("", &xml, "XmlMessageFormatter for a class"),
            ("body = 'xml'", &xml, "XmlMessageFormatter for a class"),
            ("body = 'xml'", &declared, "XmlDocument"),
        ] {
            for delivery in &published(body)[..3] {
                let sent = to_windows(keys, delivery).await.unwrap();
                cells.push(Cell::new(format!("{keys:?}, {body}"), reader, text, sent.body_type, &sent.body));
            }
        }
    }
    program.judge(&cells);
}
