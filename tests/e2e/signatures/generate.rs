//! Generates seeded random messages that cover every form of every signed field.

use bytes::Bytes;
use mqbridge::internals::security::{BodyEncryptionKey, Cipher, PrivateKey, Provider};
use msmq::wire::{
    AckRequest, AddressList, DeliveryMode, DirectField, Guid, ListName, MessageClass, MessageId, MultiQueueHeader,
    QueueField, UserMessage, WideText,
};

use super::specification::{QueueHashForm, ReferenceSignatureVersion, ReferenceSigner, fixture};
use crate::harness::sender::{now, source};

pub(super) const PRIVATE_ID: u32 = 0x2A;

pub(super) fn public_queue() -> Guid {
    Guid::derived(Guid::NULL, "a public queue")
}

pub(super) fn direct(name: &str) -> QueueField {
    QueueField::Direct(DirectField { name: WideText::from_text(name), ..DirectField::default() })
}

#[derive(Debug)]
pub(super) struct SignatureCase {
    pub(super) message: UserMessage,
    pub(super) plaintext: Bytes,
    pub(super) version: ReferenceSignatureVersion,
    pub(super) form: QueueHashForm,
}

pub(super) struct MessageGenerator {
    state: u64,
    key: BodyEncryptionKey,
}

impl MessageGenerator {
    pub(super) fn new(seed: u64) -> Self {
        let reader = PrivateKey::from_pem(str::from_utf8(&fixture("qm-other-1024.pem")).unwrap()).unwrap();
        let key =
            BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes256, reader.public(), &mut rand::rng()).unwrap();
        Self { state: seed, key }
    }

    pub(super) fn case(&mut self, ordinal: u32, receiver: Guid, signer: &ReferenceSigner) -> SignatureCase {
        let version =
            self.pick([ReferenceSignatureVersion::V1, ReferenceSignatureVersion::V2, ReferenceSignatureVersion::V3]);
        let form = self.pick([QueueHashForm::Property, QueueHashForm::Wire]);
        let is_encrypted = self.below(3) == 0;
        let (address, destination) = self.pick([
            (Guid::NULL, direct(r"OS:win01\private$\orders")),
            (Guid::NULL, direct(r"os:WIN01\PRIVATE$\Orders")),
            (receiver, QueueField::PrivateOnDestination(PRIVATE_ID)),
            (receiver, QueueField::Public(public_queue())),
        ]);
        // This exception is documented in `docs/message-form.md`.
        let may_be_on_destination = form == QueueHashForm::Property || !matches!(destination, QueueField::Public(_));
        let mut message = UserMessage::new(MessageId { source: source(), ordinal }, now(), address, destination);
        message.base.flags = self.below(8) as u16;
        message.delivery = self.pick([DeliveryMode::Express, DeliveryMode::Recoverable]);
        message.user.flags = (self.below(4) as u32) << 8;
        message.user.connector_type = self.pick([None, Some(Guid::NULL), Some(public_queue())]);
        message.user.admin = self.queue(may_be_on_destination);
        message.user.response = self.response(&message, may_be_on_destination);
        if self.below(2) == 0 {
            let (destination, administration, response) = (self.list(), self.list(), self.list());
            message.multi_queue =
                Some(MultiQueueHeader { destination, administration, response, ..Default::default() });
        }
        let properties = &mut message.properties;
        properties.ack_request = AckRequest(self.below(256) as u8);
        properties.class = MessageClass(self.pick([0, 1, 0x0123, 0x4000, 0x8006, 0xFFFF]));
        properties.correlation_id = self.correlation_id();
        properties.app_specific = self.pick([0, 1, 1 << 31, u32::MAX]);
        properties.label = self.label();
        let extension = self.bytes(300);
        properties.extension = self.pick([Bytes::new(), Bytes::from_static(b"valid UTF-8"), extension]);
        let plaintext = self.bytes(100);
        properties.set_body(plaintext.clone(), self.pick([0, 8, 30, 768, 0x1011, u32::MAX]));
        signer.sign(&mut message, version, form);
        if is_encrypted {
            self.key.seal(&mut message).unwrap();
        }
        SignatureCase { message, plaintext, version, form }
    }

    /// Picks a queue field. Acknowledgments are sent there, so every reachable machine belongs to the test.
    fn queue(&mut self, may_be_on_destination: bool) -> QueueField {
        self.pick([
            QueueField::None,
            QueueField::PrivateOnSource(7),
            if may_be_on_destination { QueueField::PrivateOnDestination(0xABC) } else { QueueField::None },
            QueueField::Public(Guid::derived(Guid::NULL, "unknown")),
            QueueField::Private { machine: source(), id: u32::MAX },
            direct(r"OS:win-a\private$\acks"),
            direct(r"os:WIN-A\PRIVATE$\Grüße"),
            direct("not a name"),
        ])
    }

    fn response(&mut self, message: &UserMessage, may_be_on_destination: bool) -> QueueField {
        use QueueField::{Private, PrivateOnDestination, PrivateOnSource};
        let user = &message.user;
        match (self.below(8), &user.admin, &user.destination) {
            (0, ..) => QueueField::SameAsAdmin,
            (1, PrivateOnSource(_) | PrivateOnDestination(_) | Private { .. }, _) => QueueField::PrivateOnAdminHost(3),
            (2, _, destination) => destination.clone(),
            (3, ..) => direct(self.pick([r"tcp:192.0.2.1\replies", "HTTP://web.example/msmq/private$/replies"])),
            _ => self.queue(may_be_on_destination),
        }
    }

    fn list(&mut self) -> AddressList {
        let names = [
            ListName::Public(public_queue()),
            ListName::Private { machine: source(), id: 5 },
            ListName::Direct(WideText::from_text(r"OS:win01\private$\orders")),
            ListName::Direct(WideText::from_text(r"OS:win02\odd")),
            ListName::DistributionList(source()),
        ];
        AddressList::new((0..self.below(4)).map(|_| self.pick(names.clone())))
    }

    fn correlation_id(&mut self) -> [u8; MessageId::SIZE] {
        let source = self.pick([Guid::NULL, source(), Guid::from_wire([0xFF; 16])]);
        MessageId { source, ordinal: self.pick([0, 1, u32::MAX]) }.to_wire()
    }

    /// Picks a label. A bridge refuses a signed message with a NUL in its label.
    fn label(&mut self) -> Option<WideText> {
        let text = |text: &str| Some(WideText::from_text(text));
        self.pick([
            None,
            text(""),
            text(" Grüße 🙂\r\n"),
            text(&"€".repeat(249)),
            WideText::from_wire(Bytes::from_static(b"a\0\x00\xD8b\0")),
            text("\u{FEFF}"),
        ])
    }

    fn bytes(&mut self, most: u64) -> Bytes {
        (0..self.below(most)).map(|_| self.below(256) as u8).collect()
    }

    fn pick<T, const N: usize>(&mut self, choices: [T; N]) -> T {
        choices.into_iter().nth(self.below(N as u64) as usize).unwrap()
    }

    /// Returns a number below `bound` from the high bits of a linear congruential generator.
    fn below(&mut self, bound: u64) -> u64 {
        self.state = self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.state >> 33) % bound
    }
}
