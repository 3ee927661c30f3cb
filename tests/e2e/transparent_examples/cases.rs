//! Deliveries of a transparent route, genuine and altered, each with the answer that a consumer must give.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use lapin::types::{AMQPValue, ShortString};
use mqbridge::internals::security::SignatureVersion::{self, V1, V2, V3};
use mqbridge::internals::security::{
    Authenticity, BodyEncryptionKey, Cipher, ClearBody, Keyring, Provider, SignatureForm,
};
use msmq::wire::{FormatName, Guid, MultiQueueHeader, QueueField, SecurityItem, UserMessage, WideText};
use rsa::Pkcs1v15Sign;
use rsa::pkcs8::DecodePrivateKey;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use test_support::hex;
use testkit::SharedBroker;

use super::{TRANSPARENT, declared, output_of};
use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::broker::Publisher;
use crate::harness::process::{BridgeProcess, mqbridge};
use crate::harness::sender::{RawConnection, encoded, now, runtime};
use crate::harness::setup::{Builder, Setup};
use crate::harness::streaming_command::{ORDERS, key_file, send, signer};
use crate::harness::vectors::{self, TestVector};

const CONSUMER_KEY: &str = "qm-local-2048";
const BODY: &[u8] = b"an order that fills more than two blocks of AES";
const LABEL: &str = "order 4711";
const SIGNED_HEADERS: &str = "msmq-signed-headers";
/// The one reason for everything that depends on the private key.
const UNDISCLOSED: &str = "it is encrypted for another key, or does not match its signature";
const WRAPPED_KEY: &str = "msmq-dest-symm-key";

/// In the order in which one consumer must get them.
pub(super) static CASES: LazyLock<Vec<Case>> = LazyLock::new(|| {
    let vectors = vectors::vectors();
    let independent: Vec<_> = vectors.iter().filter(|vector| is_in_property_form(vector)).collect();
    assert_eq!(independent.len(), 9);
    let mut cases = Recorder::start(&independent);
    cases.independent_signatures(&independent);
    cases.versions_and_ciphers();
    cases.queue_lists(&vectors);
    cases.unusual_forms();
    cases.layouts();
    cases.send_command();
    cases.key_cache();
    cases.wrong_senders();
    cases.malformed_headers();
    cases.all
});

/// Returns the consumer's private key and the certificates that it trusts.
pub(super) fn consumer_files() -> [String; 3] {
    [&format!("{CONSUMER_KEY}.pem"), "partner-2048-external.der", "user-a-1024-internal.der"].map(key_file)
}

pub(super) struct Case {
    pub(super) name: String,
    pub(super) message: AmqpMessage,
    /// The content, or the reason for a refusal. Null stands for any reason.
    pub(super) answer: Value,
    /// Whether the consumer uses its private key, if that matters.
    pub(super) unwraps: Option<bool>,
}

#[derive(Clone)]
pub(super) struct AmqpMessage {
    pub(super) headers: BTreeMap<ShortString, AMQPValue>,
    pub(super) body: Vec<u8>,
}

impl AmqpMessage {
    fn with(&self, header: &str, value: AMQPValue) -> Self {
        let mut message = self.clone();
        message.headers.insert(header.into(), value);
        message
    }

    fn without(&self, header: &str) -> Self {
        let mut message = self.clone();
        message.headers.remove(header).unwrap();
        message
    }

    fn with_bytes(&self, header: &str, change: impl FnOnce(&mut Vec<u8>)) -> Self {
        let mut bytes = self.headers[header].as_byte_array().unwrap().as_slice().to_vec();
        change(&mut bytes);
        self.with(header, AMQPValue::ByteArray(bytes.into()))
    }

    fn with_body(&self, change: impl FnOnce(&mut Vec<u8>)) -> Self {
        let mut message = self.clone();
        change(&mut message.body);
        message
    }
}

/// Sends messages through a bridge, and collects the cases.
struct Recorder {
    all: Vec<Case>,
    ordinal: u32,
    queue: String,
    bridge: BridgeProcess,
    /// Gives the acknowledgments that the vectors request an address inside the test.
    _sender: BlockingMachine,
    _setup: Setup,
}

impl Recorder {
    fn start(vectors: &[&TestVector]) -> Self {
        let queue = declared();
        let mut sources: BTreeSet<_> = vectors.iter().map(|vector| route_source(&vector.message)).collect();
        sources.insert(r"queue = 'private$\orders'".to_owned());
        let to = format!("[to]\nconnector = 'rabbit'\nexchange = ''\nrouting_key = '{queue}'\n{TRANSPARENT}");
        // Without a directory, so that only the consumer knows the senders.
        let mut sender = BlockingMachine::new("win-a");
        sender.switch_on();
        let addresses = format!("[addresses]\nwin-a = '{}'", sender.address());
        let mut builder = Builder::with_broker(&SharedBroker::uri().unwrap()).table(&addresses);
        for (number, from) in sources.iter().enumerate() {
            builder = builder.route(&format!("route-{number}"), &format!("[from]\n{from}\n{to}"));
        }
        let setup = builder.build();
        let user = vectors::message(BODY).user;
        output_of(mqbridge(&["init", "--id", &user.queue_manager_address.to_string(), "--config"]).arg(setup.config()));
        Self { all: Vec::new(), ordinal: 0, queue, bridge: setup.spawn(), _sender: sender, _setup: setup }
    }

    fn independent_signatures(&mut self, vectors: &[&TestVector]) {
        for TestVector { name, message, expect, .. } in vectors {
            let key = (!message.is_encrypted()).then(|| new_key(Cipher::Aes256));
            let delivery = self.carry(message.clone(), key.as_ref());
            let answer = json!({
                "version": expect["signature"]["version"],
                "label": expect["properties"]["label"].as_str().unwrap_or_default(),
                "body": expect["plain_body"]["hex"],
            });
            self.add(name, delivery, answer);
        }
    }

    fn versions_and_ciphers(&mut self) {
        for version in [V1, V2, V3] {
            for cipher in [None, Some(Cipher::Aes128), Some(Cipher::Aes192), Some(Cipher::Aes256)] {
                let name = format!("{version} with {cipher:?}");
                let genuine = self.carry(signed(version, |_| {}), cipher.map(new_key).as_ref());
                self.alterations(&name, &genuine);
                self.add(&name, genuine, verified(version, LABEL, BODY));
            }
        }
    }

    fn alterations(&mut self, name: &str, genuine: &AmqpMessage) {
        let relabelled = genuine.with("msmq-label", AMQPValue::LongString("order 5711".into()));
        let relabel_packet = |packet: &mut Vec<u8>| {
            let label = WideText::from_text("4711");
            let at = packet.windows(8).position(|window| window == &label.as_wire()[..]).unwrap();
            packet[at] = b'5';
        };
        for (what, altered) in [
            ("an altered body", genuine.with_body(|body| body[0] ^= 1)),
            ("altered padding", genuine.with_body(|body| *body.last_mut().unwrap() ^= 1)),
            ("a label that is altered in both headers", relabelled.with_bytes(SIGNED_HEADERS, relabel_packet)),
            ("an altered label", relabelled),
            ("no label", genuine.without("msmq-label")),
        ] {
            self.refuse(&format!("{name} and {what}"), altered);
        }
    }

    fn queue_lists(&mut self, vectors: &[TestVector]) {
        for vector in vectors.iter().filter(|vector| vector.name.starts_with("header-multi-queue-")) {
            let message = signed(V3, |message| message.multi_queue.clone_from(&vector.message.multi_queue));
            let delivery = self.carry_encrypted(message);
            self.refuse("3.0 without its extension", delivery.without("msmq-extension"));
            self.add(&vector.name, delivery, verified(V3, LABEL, BODY));
        }
    }

    fn unusual_forms(&mut self) {
        for body in [Vec::new(), vec![16; 16], vec![b'x'; 3 << 20]] {
            let message = signed(V2, |message| message.properties.set_body(body.clone().into(), 0));
            let delivery = self.carry_encrypted(message);
            self.add(&format!("a body of {} bytes", body.len()), delivery, verified(V2, LABEL, &body));
        }
        for first in [signed(V1, |_| {}).security.unwrap().signature.data, vec![0; 4].into()] {
            let mut message = signed(V2, |_| {});
            let field = &mut message.security.as_mut().unwrap().signature;
            *field = SecurityItem::new(bytes::Bytes::from([first, field.data.clone()].concat()));
            let delivery = self.carry_encrypted(message);
            self.add("two signatures", delivery, verified(V2, LABEL, BODY));
        }
        let mut message = signed(V2, |message| {
            message.properties.label = Some(WideText::from_text(""));
            message.user.connector_type = Some(Guid::NULL);
        });
        message.properties.label = None;
        message.user.connector_type = None;
        let delivery = self.carry_encrypted(message);
        self.add("absent fields that are hashed as zeros", delivery, verified(V2, "", BODY));
        let delivery = self.carry_encrypted(signed(V2, |message| message.properties.label = None));
        self.add("absent fields that are not hashed", delivery, verified(V2, "", BODY));
    }

    /// Signs in each way that the specification leaves open, and that the bridge therefore accepts.
    fn layouts(&mut self) {
        let guid = Guid::derived(Guid::NULL, "win-b");
        let wide = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
        let private = QueueField::Private { machine: guid, id: 0xAB };
        let direct = QueueField::direct(&FormatName::parse_direct(r"OS:win-a\private$\reply").unwrap());
        let (name, label) = (wide("OS:win-a\\private$\\reply\0"), wide(&format!("{LABEL}\0")));
        let mut layouts = vec![
            (&private, wide(&format!("PRIVATE={guid:X}\\000000AB\0"))),
            (&private, wide(&format!("PRIVATE={guid:X}\\000000AB"))),
            (&private, wide(&format!("PRIVATE={guid:X}\\AB\0"))),
            (&private, wide(&format!("PRIVATE={guid}\\000000ab\0"))),
            (&private, wide(&format!("PRIVATE={guid}\\ab\0"))),
            (&private, private.to_wire().to_vec()),
            (&direct, [&wide("DIRECT="), &name[..name.len() - 2]].concat()),
            (&direct, direct.to_wire().to_vec()),
            (&direct, [&direct.to_wire()[..], &[0; 2]].concat()),
            (&direct, name[..name.len() - 2].to_vec()),
            (&direct, name.clone()),
        ];
        for (_, queue) in &mut layouts {
            *queue = [&label[..], queue].concat();
        }
        let admin = [wide("DIRECT="), name].concat();
        layouts.push((&direct, [&label[..label.len() - 2], &admin].concat()));
        layouts.push((&QueueField::SameAsAdmin, [&label[..], &admin].concat()));
        layouts.push((&QueueField::SameAsAdmin, [&label[..], &admin, &admin].concat()));
        let usual = (&direct, [&label[..], &admin].concat());
        let cases = layouts
            .iter()
            .map(|layout| (layout, ""))
            .chain(["big-endian", "bare", "ciphertext"].map(|it| (&usual, it)));
        for (number, ((response, ending), form)) in cases.enumerate() {
            let mut message = signed(V1, |_| {});
            message.user.admin = if **response == QueueField::SameAsAdmin { direct.clone() } else { QueueField::None };
            message.user.response = (*response).clone();
            new_key(Cipher::Aes256).seal(&mut message).unwrap();
            let body = if form == "ciphertext" { &message.properties.body[..] } else { BODY };
            let digest = Sha256::digest([&[0; 20], &7_u32.to_le_bytes()[..], body, ending].concat());
            let padding = if form == "bare" { Pkcs1v15Sign::new_unprefixed() } else { Pkcs1v15Sign::new::<Sha256>() };
            let key = rsa::PrivateKey::from_pkcs8_pem(str::from_utf8(&vectors::file("keys/user-a-1024.pem")).unwrap());
            let mut signature = key.unwrap().sign(padding, &digest).unwrap();
            if form != "big-endian" {
                signature.reverse();
            }
            message.security.as_mut().unwrap().signature = SecurityItem::new(signature.into());
            let received = vectors::sent(&message);
            let keys = Keyring::new(&vectors::key(CONSUMER_KEY));
            let mut body = ClearBody::open(&received, &keys, &vectors::any_cipher(), &mut rand::rng()).unwrap();
            assert!(Authenticity::of(&received, &mut body, &vectors::ANY_HASH).is_ok(), "layout {number}");
            let delivery = self.carry(message, None);
            self.add(&format!("layout {number}"), delivery, verified(V1, LABEL, BODY));
        }
    }

    fn send_command(&mut self) {
        let cipher = format!("aes256,{}", consumer_files()[0]);
        let replies = format!(r"PRIVATE={}\ab", Guid::derived(Guid::NULL, "win-b"));
        let options = ["--sign", &signer(), "--encrypt", &cipher, "--response-queue", &replies, "--body", "secret"];
        for label in ["", "Grüße 🙂"] {
            send(self.bridge.address, ORDERS, &[&options[..], &["--label", label]].concat());
            self.add("mqbridge send", self.take(), verified(V2, label, b"secret"));
        }
    }

    fn key_cache(&mut self) {
        let first = self.carry_encrypted(signed(V2, |_| {}));
        let renewed = self.carry_encrypted(signed(V2, |_| {}));
        let machine = Guid::derived(Guid::NULL, "win-b");
        let other = self.carry_encrypted(signed(V2, |message| message.user.source_queue_manager = machine));
        let good = verified(V2, LABEL, BODY);
        for (name, message, answer, unwraps) in [
            ("a machine's first key", &first, &good, true),
            ("another machine's key", &other, &good, true),
            ("the first key again", &first, &good, false),
            ("a forgery with a new key", &renewed.with_body(|body| body[0] ^= 1), &json!(UNDISCLOSED), true),
            ("the first key after the forgery", &first, &good, false),
            ("a renewed key", &renewed, &good, true),
            ("the renewed key again", &renewed, &good, false),
            ("the other machine's key again", &other, &good, false),
        ] {
            self.add(name, message.clone(), answer.clone()).unwraps = Some(unwraps);
        }
    }

    fn wrong_senders(&mut self) {
        let mut message = vectors::message(BODY);
        let unsigned = self.carry_encrypted(message.clone());
        self.refuse("an unsigned message", unsigned);
        let certificate = vectors::certificate("user-b-1024-internal");
        vectors::sign_with(&mut message, &vectors::key("user-b-1024"), &certificate, SignatureForm::Property);
        let untrusted = self.carry_encrypted(message);
        let trusted = AMQPValue::ByteArray(vectors::file("keys/user-a-1024-internal.der").to_vec().into());
        self.refuse("a trusted certificate of another key", untrusted.with("msmq-sender-cert", trusted));
        self.refuse("an untrusted certificate", untrusted);
    }

    fn malformed_headers(&mut self) {
        let genuine = self.carry_encrypted(signed(V3, |_| {}));
        for header in [SIGNED_HEADERS, WRAPPED_KEY, "msmq-signature", "msmq-sender-cert", "msmq-hash-alg"] {
            self.refuse(&format!("no {header}"), genuine.without(header));
            for value in [AMQPValue::Void, AMQPValue::LongLongInt(i64::MAX), AMQPValue::LongString("text".into())] {
                self.refuse(&format!("{header} is {value:?}"), genuine.with(header, value));
            }
        }
        for header in [SIGNED_HEADERS, WRAPPED_KEY, "msmq-signature"] {
            self.refuse(&format!("a short {header}"), genuine.with_bytes(header, |bytes| bytes.truncate(70)));
            self.refuse(&format!("a wrong {header}"), genuine.with_bytes(header, |bytes| bytes[20..].fill(0xFF)));
        }
        for (name, message) in [
            ("a wrong key", genuine.with_bytes(WRAPPED_KEY, |bytes| bytes[20] ^= 1)),
            ("wrong padding", genuine.with_body(|body| *body.last_mut().unwrap() ^= 1)),
            ("a wrong block", genuine.with_body(|body| body[0] ^= 1)),
        ] {
            self.add(name, message, json!(UNDISCLOSED));
        }
        self.refuse("no body", genuine.with_body(Vec::clear));
        self.refuse("an incomplete block", genuine.with_body(|body| body.push(0)));
        self.refuse("no headers", AmqpMessage { headers: BTreeMap::new(), ..genuine });
    }

    fn carry_encrypted(&mut self, message: UserMessage) -> AmqpMessage {
        self.carry(message, Some(&new_key(Cipher::Aes256)))
    }

    fn carry(&mut self, mut message: UserMessage, key: Option<&BodyEncryptionKey>) -> AmqpMessage {
        self.ordinal += 1;
        message.user.message_id = self.ordinal;
        message.user.sent_time = now();
        if let Some(key) = key {
            key.seal(&mut message).unwrap();
        }
        // `deliver` would wait for the session's acknowledgment, which takes ten seconds for an express message.
        let mut session = RawConnection::open(self.bridge.address);
        session.write(&encoded(&message));
        self.take()
    }

    fn take(&self) -> AmqpMessage {
        let uri = SharedBroker::uri().unwrap();
        let delivery =
            runtime().block_on(async { Publisher::connect(&uri).await.take(&self.queue, 1).await.remove(0).0 });
        AmqpMessage { headers: delivery.properties.headers().as_ref().unwrap().inner().clone(), body: delivery.data }
    }

    fn refuse(&mut self, name: &str, message: AmqpMessage) {
        self.add(name, message, Value::Null);
    }

    fn add(&mut self, name: &str, message: AmqpMessage, answer: Value) -> &mut Case {
        self.all.push(Case { name: name.to_owned(), message, answer, unwraps: None });
        self.all.last_mut().unwrap()
    }
}

/// Leaves out the vector that would send acknowledgments to an address outside the test.
fn is_in_property_form(TestVector { name, .. }: &TestVector) -> bool {
    name.starts_with("sig-property-") && name != "sig-property-2-direct"
}

fn route_source(message: &UserMessage) -> String {
    match &message.user.destination {
        QueueField::PrivateOnDestination(id) => format!("queue = 'private$\\q{id}'\nprivate_id = {id}"),
        QueueField::Public(guid) => format!("queue = 'q{guid}'\nguid = '{guid}'"),
        other => panic!("{other:?}"),
    }
}

/// Returns a message with a trusted signature. It names no sender, so the bridge needs no users in its directory.
fn signed(version: SignatureVersion, prepare: impl FnOnce(&mut UserMessage)) -> UserMessage {
    let mut message = vectors::message(BODY);
    message.security = None;
    message.multi_queue = (version == V3).then(MultiQueueHeader::default);
    prepare(&mut message);
    vectors::sign(&mut message, version);
    message
}

fn new_key(cipher: Cipher) -> BodyEncryptionKey {
    BodyEncryptionKey::generate(Provider::Aes, cipher, vectors::key(CONSUMER_KEY).public(), &mut rand::rng()).unwrap()
}

fn verified(version: SignatureVersion, label: &str, body: &[u8]) -> Value {
    json!({ "version": version.to_string(), "label": label, "body": hex::encode(body) })
}
