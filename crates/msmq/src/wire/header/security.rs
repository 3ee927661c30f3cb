use bytes::{BufMut, Bytes, BytesMut};

use crate::wire::reader::Reader;
use crate::wire::writer::{Write, size_field};
use crate::wire::{Guid, Malformed, Padding, Sid, WideText};

/// The header with the sender's identity, signature and certificate, and the key of an encrypted body (MS-MQMQ
/// 2.2.20.6).
///
/// The size fields determine which items are present, not `Flags.AI`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecurityHeader {
    /// The 16 flag bits as received.
    pub flags: u16,
    /// `SecurityID`: a SID or a queue manager's GUID.
    pub sender_id: SecurityItem,
    /// `EncryptionKey`: a SIMPLEBLOB (MS-MQQB 2.4.2).
    pub encryption_key: SecurityItem,
    /// `Signature`.
    pub signature: SecurityItem,
    /// `SenderCert`: an X.509 certificate.
    pub sender_certificate: SecurityItem,
    /// `ProviderInfo`: a provider type (4 bytes) and its name with the NUL.
    pub provider_info: SecurityItem,
}

/// One item of `SecurityData`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecurityItem {
    /// The item's bytes; empty if it is absent.
    pub data: Bytes,
    /// The padding to a multiple of 4 bytes.
    pub padding: Padding,
}

/// The identity that the sender of a message claims.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SenderId {
    /// ST 0: no sender id.
    None,
    /// ST 1: a user.
    Sid(Sid),
    /// ST 2: a queue manager.
    QueueManager(Guid),
}

impl SecurityHeader {
    /// Size of the fixed part.
    pub const FIXED_SIZE: usize = 2 /* Flags */ + 2 /* SenderIdSize */ + 2 /* EncryptionKeySize */
        + 2 /* SignatureSize */ + 4 /* SenderCertSize */ + 4 /* ProviderInfoSize */;
    /// Flags.AU: the message is authenticated.
    pub const AUTHENTICATED: u16 = 1 << 4;
    /// Flags.EB: the body is encrypted.
    pub const ENCRYPTED: u16 = 1 << 5;
    /// Flags.DE: the default provider was used.
    pub const DEFAULT_PROVIDER: u16 = 1 << 6;
    /// Flags.AI: `SecurityData` is present.
    pub const DATA_PRESENT: u16 = 1 << 7;

    /// Returns the sender id type (Flags.ST), 0 to 15.
    pub const fn sender_type(&self) -> u8 {
        (self.flags & 0xF) as u8
    }

    /// Returns the signature type (Flags.AS), 0 to 15.
    pub const fn signature_type(&self) -> u8 {
        (self.flags >> 8 & 0xF) as u8
    }

    /// Returns whether the body is encrypted.
    pub const fn is_encrypted(&self) -> bool {
        self.flags & Self::ENCRYPTED != 0
    }
}

impl SecurityHeader {
    /// `SenderCertSize` has 4 bytes, but its value must fit into 2.
    const MAX_CERTIFICATE_SIZE: u32 = 0xFFFF;

    /// Sets the sender id to this user, replacing any previous one.
    pub fn set_user(&mut self, user: &Sid) {
        self.flags = self.flags & !0xF | 1 | Self::DATA_PRESENT;
        self.sender_id = SecurityItem::new(user.as_wire().clone());
    }

    /// Returns the identity that the sender claims. This is separate from decoding, because an invalid claim refuses
    /// only the message and does not close the session.
    ///
    /// # Errors
    /// Fails on an unknown sender type, or a size that does not match the type.
    pub fn sender(&self) -> Result<SenderId, Malformed> {
        let id = &self.sender_id.data;
        match self.sender_type() {
            0 if id.is_empty() => Ok(SenderId::None),
            0 => Err(Malformed::size("SecurityHeader.SenderIdSize", id.len() as u64, 0, 0)),
            1 => match Sid::from_wire(id.clone()) {
                Some(sid) => Ok(SenderId::Sid(sid)),
                None => Err(Malformed::because("SecurityHeader.SecurityID", "not the size of a SID")),
            },
            2 => match <[u8; 16]>::try_from(&id[..]) {
                Ok(guid) => Ok(SenderId::QueueManager(Guid::from_wire(guid))),
                Err(_) => Err(Malformed::size("SecurityHeader.SenderIdSize", id.len() as u64, 16, 16)),
            },
            kind => Err(Malformed::value("SecurityHeader.Flags.ST", u64::from(kind))),
        }
    }

    /// Returns the type and name of the cryptographic provider from `ProviderInfo`, if present.
    pub fn provider(&self) -> Option<(u32, WideText)> {
        let (kind, name) = self.provider_info.data.split_first_chunk()?;
        let name = name.strip_suffix(&[0, 0]).unwrap_or(name);
        let name = WideText::from_wire(self.provider_info.data.slice_ref(name))?;
        Some((u32::from_le_bytes(*kind), name))
    }

    pub(in crate::wire) fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let start = reader.at();
        let flags = reader.u16("SecurityHeader.Flags")?;
        let sender_id = reader.u16("SecurityHeader.SenderIdSize")?;
        let encryption_key = reader.u16("SecurityHeader.EncryptionKeySize")?;
        let signature = reader.u16("SecurityHeader.SignatureSize")?;
        let certificate = reader.u32("SecurityHeader.SenderCertSize")?;
        let provider_info = reader.u32("SecurityHeader.ProviderInfoSize")?;
        if certificate > Self::MAX_CERTIFICATE_SIZE {
            let most = u64::from(Self::MAX_CERTIFICATE_SIZE);
            return Err(Malformed::size("SecurityHeader.SenderCertSize", u64::from(certificate), 0, most));
        }
        let mut item = |size: u32, field| {
            let data = reader.bytes(u64::from(size), field)?;
            Ok(SecurityItem { data, padding: reader.padding(start, field)? })
        };
        Ok(Self {
            flags,
            sender_id: item(sender_id.into(), "SecurityHeader.SenderIdSize")?,
            encryption_key: item(encryption_key.into(), "SecurityHeader.EncryptionKeySize")?,
            signature: item(signature.into(), "SecurityHeader.SignatureSize")?,
            sender_certificate: item(certificate, "SecurityHeader.SenderCertSize")?,
            provider_info: item(provider_info, "SecurityHeader.ProviderInfoSize")?,
        })
    }

    pub(in crate::wire) fn encode(&self, out: &mut BytesMut) -> Result<(), Malformed> {
        let short = |item: &SecurityItem, field| size_field::<u16>(item.data.len(), u16::MAX.into(), field);
        let start = out.len();
        out.put_u16_le(self.flags);
        out.put_u16_le(short(&self.sender_id, "SecurityHeader.SenderIdSize")?);
        out.put_u16_le(short(&self.encryption_key, "SecurityHeader.EncryptionKeySize")?);
        out.put_u16_le(short(&self.signature, "SecurityHeader.SignatureSize")?);
        out.put_u32_le(short(&self.sender_certificate, "SecurityHeader.SenderCertSize")?.into());
        let provider_size = self.provider_info.data.len();
        out.put_u32_le(size_field(provider_size, u32::MAX.into(), "SecurityHeader.ProviderInfoSize")?);
        for item in self.items() {
            out.put_slice(&item.data);
            out.pad(start, item.padding);
        }
        Ok(())
    }

    const fn items(&self) -> [&SecurityItem; 5] {
        [&self.sender_id, &self.encryption_key, &self.signature, &self.sender_certificate, &self.provider_info]
    }
}

impl SecurityItem {
    /// Creates an item. Padding is added when it is encoded.
    pub const fn new(data: Bytes) -> Self {
        Self { data, padding: Padding::NONE }
    }
}
