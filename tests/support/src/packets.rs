//! Packets for session tests, and a seeded random number generator.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use msmq::Moment;
use msmq::wire::{
    AckRequest, BaseHeader, DeliveryMode, DirectField, Frame, Guid, MessageClass, MessageProperties, Padding,
    QueueField, TransactionHeader, TxSequenceId, UserHeader, UserMessage, WideText,
};

/// Offset of `UserHeader.MessageID` in a packet.
const MESSAGE_ID: usize = 16 /* BaseHeader */ + 16 /* SourceQueueManager */ + 16 /* QueueManagerAddress */
    + 4 /* TimeToBeReceived */ + 4 /* SentTime */;

/// Encoded packets into which only the message id must be written.
pub struct PacketTemplates {
    express: Bytes,
    recoverable: Bytes,
}

impl PacketTemplates {
    pub fn new() -> Self {
        Self {
            express: encode(&message(DeliveryMode::Express)),
            recoverable: encode(&message(DeliveryMode::Recoverable)),
        }
    }

    pub fn message(&self, id: u32, recoverable: bool) -> Bytes {
        let template = if recoverable { &self.recoverable } else { &self.express };
        let mut bytes = BytesMut::from(template.as_ref());
        bytes[MESSAGE_ID..MESSAGE_ID + 4].copy_from_slice(&id.to_le_bytes());
        bytes.freeze()
    }
}

/// Returns a plain message.
pub fn message(delivery: DeliveryMode) -> UserMessage {
    let destination =
        DirectField { name: WideText::from_text("OS:bridge01\\private$\\orders"), padding: Padding::default() };
    UserMessage {
        base: BaseHeader { reserved: 0, flags: 3, time_to_reach_queue: BaseHeader::INFINITE },
        user: UserHeader {
            source_queue_manager: guid(7),
            queue_manager_address: Guid::NULL,
            time_to_be_received: BaseHeader::INFINITE,
            sent_time: 1_700_000_000,
            message_id: 1,
            flags: 0,
            destination: QueueField::Direct(destination),
            admin: QueueField::None,
            response: QueueField::None,
            connector_type: None,
        },
        delivery,
        security: None,
        properties: MessageProperties {
            ack_request: AckRequest(0),
            class: MessageClass::NORMAL,
            correlation_id: [0; 20],
            body_type: 0,
            app_specific: 0,
            allocation_body_size: 5,
            privacy_level: 0,
            hash_algorithm: 0,
            encryption_algorithm: 0,
            label: Some(WideText::from_text("a")),
            extension: Bytes::new(),
            body: Bytes::from_static(b"hello"),
            padding: Padding::default(),
        },
        debug: None,
        soap: None,
        multi_queue: None,
        trailer: Bytes::new(),
        session: None,
    }
}

/// Returns the delivery mode of the first message of a transactional sequence.
pub fn transactional() -> DeliveryMode {
    DeliveryMode::Transactional(TransactionHeader {
        flags: TransactionHeader::FIRST | TransactionHeader::LAST,
        sequence_id: TxSequenceId { timestamp: 1, ordinal: 1 },
        sequence_number: 1,
        previous_sequence_number: 0,
        connector_queue_manager: None,
    })
}

pub fn encode(message: &UserMessage) -> Bytes {
    let mut bytes = BytesMut::new();
    message.encode(&mut bytes).expect("the message is legal");
    bytes.freeze()
}

pub fn frame(bytes: Bytes) -> Frame {
    Frame::new(bytes).expect("one packet")
}

/// Returns a queue manager GUID for tests.
pub const fn guid(last: u8) -> Guid {
    Guid::from_wire([0x11, 0x22, 0x33, 0x44, 0x55, 0x66, 0x77, 0x88, 0x99, 0xAA, 0xBB, 0xCC, 0xDD, 0xEE, 0xFF, last])
}

/// A seeded `SplitMix64` random number generator.
pub struct SeededRng(u64);

impl SeededRng {
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    pub const fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    /// Returns a number below `bound`.
    pub const fn below(&mut self, bound: u64) -> u64 {
        if bound == 0 { 0 } else { self.next() % bound }
    }

    /// Returns a number from `least` to `most`, inclusive.
    pub const fn between(&mut self, least: u64, most: u64) -> u64 {
        least + self.below(most - least + 1)
    }

    /// Returns `true` with a probability of `percent` percent.
    pub const fn percent(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }
}

/// Returns the start time of tests. It is not zero, so that confusing a moment with a duration is noticed.
pub const fn start() -> Moment {
    Moment::from_start(Duration::from_secs(1000))
}
