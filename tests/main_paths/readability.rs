//! Every kind of message, through every security setting of a route from MSMQ and of a route to MSMQ.

use std::collections::BTreeSet;

use bytes::Bytes;
use mqbridge::internals::security::{
    Authenticity, BodyEncryptionKey, Cipher, ClearBody, Jwe, Keyring, PrivateKey, Provider, PublicKey, ReceivedJwe,
    SignatureVersion,
};
use msmq::wire::{SecurityHeader, UserMessage, WideText};
use test_support::relay::relay;

use self::Encryption::{Jose, Msmq, Plain};
use self::Recipient::{Bridge, Receiver};
use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::broker::{Publisher, unique};
use crate::harness::key_rotation::{self, done, state};
use crate::harness::process::{BridgeProcess, RETURNING, return_route, route};
use crate::harness::sender::{deliver, message, runtime};
use crate::harness::setup::Setup;
use crate::harness::vectors::{self, ANY_HASH, any_cipher, sign};

const TRANSPARENT: &str = "mode = \"transparent\"";
const ROUTES_IN: [&str; 4] = ["", TRANSPARENT, "reseal_for = 'win01'", "reseal_for = 'win01'\nreseal_as = 'jwe'"];
const ROUTES_OUT: [&str; 5] = [
    "",
    "sign = true\nsign_as = 'anonymous'",
    "encrypt = 'aes256'",
    "sign = true\nsign_as = 'anonymous'\nencrypt = 'aes256'",
    TRANSPARENT,
];

/// The encryption of a message, whether it is signed, and its outcomes: a word for each of [`ROUTES_IN`], with a letter
/// for each of [`ROUTES_OUT`].
///
/// * `r`: the receiver reads the body. `s`: it also verifies a signature.
/// * `i`, `o`: the route in or the route out keeps the message.
/// * `b`: the body arrives encrypted for the bridge, as "Which routes fit together" in docs/encryption.md says.
#[rustfmt::skip]
const TABLE: [(Encryption, bool, [&str; 4]); 8] = [
    (Plain,          false, ["rsrsr", "rsrsr", "oooor", "rsrsr"]),
    (Plain,          true,  ["rsrsr", "rsrss", "oooos", "rsrsr"]),
    (Msmq(Bridge),   false, ["rsrsr", "oooob", "oooor", "rsrsr"]),
    (Msmq(Bridge),   true,  ["rsrsr", "oooob", "oooos", "rsrsr"]),
    (Msmq(Receiver), false, ["iiiii", "oooor", "iiiii", "iiiii"]),
    (Msmq(Receiver), true,  ["iiiii", "oooos", "iiiii", "iiiii"]),
    (Jose(Bridge),   false, ["rsrsb", "rsrsb", "oooob", "bbbbb"]),
    (Jose(Receiver), false, ["rsrsr", "rsrsr", "oooor", "rsrsr"]),
];

#[derive(Clone, Copy, Debug)]
enum Encryption {
    Plain,
    Msmq(Recipient),
    Jose(Recipient),
}

#[derive(Clone, Copy, Debug)]
enum Recipient {
    Bridge,
    Receiver,
}

#[derive(Clone, Copy, Debug)]
struct Cell {
    row: usize,
    route_in: usize,
    route_out: usize,
}

impl Cell {
    fn all() -> impl Iterator<Item = Self> {
        let routes = || {
            (0..ROUTES_IN.len()).flat_map(|route_in| (0..ROUTES_OUT.len()).map(move |route_out| (route_in, route_out)))
        };
        (0..TABLE.len())
            .flat_map(move |row| routes().map(move |(route_in, route_out)| Self { row, route_in, route_out }))
    }

    const fn number(self) -> u32 {
        (1000 + self.row * 100 + self.route_in * 10 + self.route_out) as u32
    }

    const fn outcome(self) -> char {
        TABLE[self.row].2[self.route_in].as_bytes()[self.route_out] as char
    }

    /// The outcome once all routes are transparent, and the kept messages have been replayed.
    const fn outcome_after_remedy(self) -> char {
        match self.outcome() {
            'i' => Self { route_in: 1, route_out: 4, ..self }.outcome(),
            'o' => Self { route_out: 4, ..self }.outcome(),
            outcome => outcome,
        }
    }
}

struct Site {
    setup: Setup,
    machine: BlockingMachine,
    /// The queue of each route out. A message selects one by its label.
    queues: [String; 5],
    bridge_key: PrivateKey,
    receiver_key: PrivateKey,
}

impl Site {
    fn new(uri: &str) -> Self {
        let setup = Setup::with_broker(uri, RETURNING, &[]);
        let receiver_key = vectors::key("qm-local-4096");
        let machine = crate::machine_with_key(&setup, &receiver_key);
        done(&setup, &["init"]);
        let queues = ROUTES_OUT.map(|_| unique("readable"));
        runtime().block_on(async {
            let publisher = Publisher::connect(uri).await;
            for queue in &queues {
                publisher.declare(queue, None).await;
            }
        });
        Self { bridge_key: key_rotation::key(&state(&setup, "qm.pem")), setup, machine, queues, receiver_key }
    }

    fn write_routes(&self, routes_in: [&str; 4], routes_out: [&str; 5]) {
        for (index, security) in routes_in.iter().enumerate() {
            let to = format!("content_type = 'application/jose'\n[security]\n{security}");
            self.setup.write(&format!("routes/in{index}.toml"), route(&format!("in{index}"), "", "{label}", "", &to));
        }
        for (index, security) in routes_out.iter().enumerate() {
            let plaintext = if security.contains("encrypt") { "" } else { "encrypt = 'none'" };
            let text = return_route(
                &self.queues[index],
                r"DIRECT=OS:win01\private$\q",
                "",
                &format!("[security]\n{security}\n{plaintext}"),
            );
            self.setup.write(&format!("routes/out{index}.toml"), text);
        }
    }

    fn message(&self, cell: Cell) -> UserMessage {
        let (encryption, is_signed, _) = TABLE[cell.row];
        let key = |recipient| match recipient {
            Bridge => self.bridge_key.public(),
            Receiver => self.receiver_key.public(),
        };
        let mut message = message(&format!("in{}", cell.route_in), cell.number());
        message.properties.app_specific = cell.number();
        message.properties.label = Some(WideText::from_text(&self.queues[cell.route_out]));
        if is_signed {
            message.security = Some(SecurityHeader::default());
            sign(&mut message, SignatureVersion::V1);
        }
        match encryption {
            Plain => {}
            Msmq(recipient) => {
                let key = BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes256, key(recipient), &mut rand::rng());
                key.unwrap().seal(&mut message).unwrap();
            }
            Jose(recipient) => {
                let jwe = Jwe::seal(&message.properties.body, key(recipient), &mut rand::rng()).unwrap();
                message.properties.set_body(jwe.as_str().to_owned().into(), 0);
            }
        }
        message
    }

    /// Waits for the messages that should arrive, and compares each with its expected outcome.
    fn assert_received(&self, expected: fn(Cell) -> char) {
        let cells: Vec<_> = Cell::all().filter(|cell| "rsb".contains(expected(*cell))).collect();
        let received = self.machine.wait_for(cells.len());
        assert_eq!(received.len(), cells.len());
        let own = Keyring::new(&self.receiver_key);
        let mut both = own.clone();
        both.put(Provider::Aes, self.bridge_key.clone());
        for cell in cells {
            let message = received.iter().find(|message| message.properties.app_specific == cell.number());
            let message = message.unwrap_or_else(|| panic!("{cell:?} is missing"));
            let (outcome, body) = match read(message, &own) {
                Some(body) => (if message.is_signed() { 's' } else { 'r' }, Some(body)),
                None => ('b', read(message, &both)),
            };
            assert_eq!((outcome, body), (expected(cell), Some(format!("body {}", cell.number()).into())), "{cell:?}");
        }
    }
}

/// Removes every layer of encryption, and verifies the signature if there is one. Returns `None` if a key is missing.
fn read(message: &UserMessage, keys: &Keyring) -> Option<Bytes> {
    let mut clear = ClearBody::open(message, keys, &any_cipher(), &mut rand::rng()).ok()?;
    assert_eq!(Authenticity::of(message, &mut clear, &ANY_HASH).unwrap().proof().is_some(), message.is_signed());
    let mut body = clear.plaintext().clone();
    while let Some(jwe) = ReceivedJwe::read(&body) {
        body = jwe.open(keys, PublicKey::MIN_JWE_BITS, &mut rand::rng()).unwrap()?.0.plaintext;
    }
    Some(body)
}

/// Asserts that exactly the cells that satisfy `applies` have logged `event`, and that it names the mode as the remedy.
fn assert_logged(bridge: &BridgeProcess, event: &str, applies: impl Fn(&Cell) -> bool) {
    let expected: BTreeSet<_> = Cell::all().filter(applies).map(Cell::number).collect();
    let logged = bridge.wait_for_events(event, expected.len()).into_iter().map(|line| {
        assert!(line["message"].as_str().unwrap().contains(TRANSPARENT), "{line}");
        let id = line["foreign_id"].as_str().or_else(|| line["message_id"].as_str()).unwrap();
        id.rsplit('\\').next().unwrap().parse().unwrap()
    });
    assert_eq!(logged.collect::<BTreeSet<u32>>(), expected, "{event}");
}

#[test]
fn every_message_is_read_by_its_receiver_or_kept_with_a_remedy_that_works() {
    let broker = crate::broker();
    let site = Site::new(&broker.uri());
    site.write_routes(ROUTES_IN, ROUTES_OUT);
    let bridge = site.setup.spawn();
    let relays = tokio::runtime::Runtime::new().unwrap();
    for route_in in 0..ROUTES_IN.len() {
        // One address would be throttled for its failed decryptions.
        let address = relays.block_on(relay([127, 0, 0, 2 + route_in as u8], bridge.address));
        let cells = Cell::all().filter(|cell| cell.route_in == route_in);
        deliver(address, &cells.map(|cell| site.message(cell)).collect::<Vec<_>>());
    }
    assert_logged(&bridge, "message_refused", |cell| cell.outcome() == 'i');
    assert_logged(&bridge, "delivery_refused", |cell| cell.outcome() == 'o');
    site.assert_received(Cell::outcome);
    assert_logged(&bridge, "jwe_not_decrypted", |cell| {
        let is_jwe = matches!(TABLE[cell.row].0, Jose(Receiver)) || ROUTES_IN[cell.route_in].contains("jwe");
        is_jwe && ROUTES_OUT[cell.route_out] != TRANSPARENT && "rsb".contains(cell.outcome())
    });

    site.write_routes([TRANSPARENT; 4], [TRANSPARENT; 5]);
    done(&site.setup, &["reload"]);
    done(&site.setup, &["queue", "replay", "failed"]);
    site.assert_received(Cell::outcome_after_remedy);
}
