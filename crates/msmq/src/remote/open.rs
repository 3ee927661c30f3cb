//! The parameters of `R_OpenQueue` (MS-MQRR 3.1.4.2).

use bytes::BufMut;

use super::{Access, RpcError, ndr};
use crate::wire::{DirectName, Guid, Protocol, QueuePath, QueueSuffix, SystemQueue};

// `QUEUE_FORMAT.m_qft` (MS-MQMQ 2.2.6).
const DIRECT: u8 = 3;
const SUBQUEUE: u8 = 8;

/// `QUEUE_FORMAT_FLAG_SYSTEM`, in `m_SuffixAndFlags` (MS-MQMQ 2.2.7).
const SYSTEM: u8 = 0x80;

/// A request to open a queue whose name is valid.
#[derive(Clone, Debug)]
pub(crate) struct OpenRequest {
    kind: u8,
    suffix_and_flags: u8,
    /// The direct name. It has no NUL, and its length fits 16 bits.
    name: String,
    access: Access,
    client: Guid,
    /// `fWorkgroup`. A server can be set to refuse clients that claim it (MS-MQRR note 19).
    pub(crate) is_workgroup: bool,
}

impl OpenRequest {
    pub(crate) fn new(queue: &DirectName, access: Access, client: Guid) -> Result<Self, RpcError> {
        if !matches!(queue.protocol, Protocol::Os | Protocol::Tcp) {
            return Err(RpcError::InvalidRequest("only a queue with a DIRECT=OS: or DIRECT=TCP: name can be read"));
        }
        let name = queue.to_text();
        if name.encode_utf16().count() >= u16::MAX.into() || name.contains('\0') {
            return Err(RpcError::InvalidRequest("the queue's name is too long or contains a NUL"));
        }
        let (kind, suffix_and_flags) = match &queue.queue {
            QueuePath::Private { suffix, .. } | QueuePath::Public { suffix, .. } => match suffix {
                None => (DIRECT, 0),
                Some(QueueSuffix::Journal) => (DIRECT, SYSTEM | 1),
                Some(QueueSuffix::SubQueue(_)) => (SUBQUEUE, 5),
            },
            QueuePath::System(SystemQueue::Journal) => (DIRECT, SYSTEM | 1),
            QueuePath::System(SystemQueue::DeadLetter) => (DIRECT, SYSTEM | 2),
            QueuePath::System(SystemQueue::TransactionalDeadLetter) => (DIRECT, SYSTEM | 3),
        };
        Ok(Self { kind, suffix_and_flags, name, access, client, is_workgroup: true })
    }

    /// Returns the other form of the request for a journal or dead-letter queue, in which only the flags have the suffix.
    ///
    /// MS-MQMQ 2.2.7 does not say whether the name repeats the suffix. The whole name is tried first, because no server
    /// can mistake it for the main queue.
    #[cfg(feature = "remote")]
    pub(crate) fn without_suffix_in_name(&self) -> Option<Self> {
        let (name, _) = self.name.rsplit_once(';').filter(|_| self.suffix_and_flags & SYSTEM != 0)?;
        Some(Self { name: name.to_owned(), ..self.clone() })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let name = ndr::utf16(&self.name);
        let count = name.len() as u32 / 2 + 1;
        let (access, share_mode) = match self.access {
            Access::Peek => (0x20, 0),
            Access::Receive => (1, 0),
            Access::ReceiveExclusive => (1, 1),
        };
        // QUEUE_FORMAT: type, suffix, reserved, then a union with its own copy of the type.
        let mut stub = vec![self.kind, self.suffix_and_flags, 0, 0, self.kind];
        let (pointer, offset) = (0x2_0000, 0);
        ndr::put_u32s(&mut stub, &[pointer, count, offset, count]);
        stub.put_slice(&name);
        stub.put_u16_le(0);
        ndr::put_u32s(&mut stub, &[access, share_mode]);
        stub.put_slice(&self.client.to_wire());
        stub.put_u32_le(1); // fNonRoutingServer
        stub.put_slice(&[6, 1]); // Major, Minor
        stub.put_u16_le(7601); // BuildNumber
        stub.put_u32_le(self.is_workgroup.into());
        stub
    }
}
