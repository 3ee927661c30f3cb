//! An independent implementation of MS-MQMQ 2.5 signatures, with both interpretations of the queue fields.

use bytes::Bytes;
use msmq::wire::{FormatName, QueueField, SecurityHeader, SecurityItem, UserMessage};
use rsa::pkcs1v15::Pkcs1v15Sign;
use rsa::pkcs8::DecodePrivateKey;
use sha2::{Digest, Sha256};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReferenceSignatureVersion {
    V1,
    V2,
    V3,
}

/// Whether queues are hashed as format names or in their packet encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum QueueHashForm {
    Property,
    Wire,
}

const CALG_SHA_256: u32 = 0x800C;

pub(super) fn fixture(name: &str) -> Vec<u8> {
    std::fs::read(format!("{}/tests/fixtures/vectors/keys/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

pub(super) struct ReferenceSigner {
    key: rsa::PrivateKey,
    certificate: Bytes,
}

impl ReferenceSigner {
    pub(super) fn new() -> Self {
        let key = rsa::PrivateKey::from_pkcs8_pem(str::from_utf8(&fixture("user-a-1024.pem")).unwrap()).unwrap();
        Self { key, certificate: fixture("user-a-1024-internal.der").into() }
    }

    /// Signs a message. A 3.0 signature is stored in the multi-queue header, if there is one.
    pub(super) fn sign(&self, message: &mut UserMessage, version: ReferenceSignatureVersion, form: QueueHashForm) {
        let value = self.signature(message, &message.properties.body, version, form);
        let mut security = SecurityHeader {
            flags: SecurityHeader::DATA_PRESENT | SecurityHeader::DEFAULT_PROVIDER,
            sender_certificate: SecurityItem::new(self.certificate.clone()),
            ..SecurityHeader::default()
        };
        match (version, &mut message.multi_queue) {
            (ReferenceSignatureVersion::V3, Some(lists)) => lists.signature.value = value,
            _ => security.signature = SecurityItem::new(value),
        }
        message.properties.hash_algorithm = CALG_SHA_256;
        message.security = Some(security);
    }

    /// Verifies by signing again and comparing, which works because PKCS #1 v1.5 is deterministic.
    pub(super) fn verifies(
        &self,
        message: &UserMessage,
        plaintext: &[u8],
        version: ReferenceSignatureVersion,
        form: QueueHashForm,
    ) -> bool {
        let Some(security) = &message.security else { return false };
        let value = match (version, &message.multi_queue) {
            (ReferenceSignatureVersion::V3, Some(lists)) if security.signature.data.is_empty() => {
                &lists.signature.value
            }
            (ReferenceSignatureVersion::V3, Some(_)) => return false,
            _ => &security.signature.data,
        };
        message.properties.hash_algorithm == CALG_SHA_256
            && security.sender_certificate.data == self.certificate
            && *value == self.signature(message, plaintext, version, form)
    }

    fn signature(
        &self,
        message: &UserMessage,
        plaintext: &[u8],
        version: ReferenceSignatureVersion,
        form: QueueHashForm,
    ) -> Bytes {
        let hash = Sha256::digest(signed_bytes(message, plaintext, version, form));
        let mut value = self.key.sign(Pkcs1v15Sign::new::<Sha256>(), &hash).unwrap();
        value.reverse();
        value.into()
    }
}

fn signed_bytes(
    message: &UserMessage,
    plaintext: &[u8],
    version: ReferenceSignatureVersion,
    form: QueueHashForm,
) -> Vec<u8> {
    let (user, properties) = (&message.user, &message.properties);
    let mut out = properties.correlation_id.to_vec();
    out.extend(properties.app_specific.to_le_bytes());
    out.extend(plaintext);
    if let Some(label) = &properties.label {
        out.extend(label.as_wire().iter().chain(&[0, 0]));
    }
    out.extend(match (&user.response, form) {
        (QueueField::SameAsAdmin, QueueHashForm::Property) => queue(&user.admin, message.admin_queue(), form),
        (response, _) => queue(response, message.response_queue(), form),
    });
    out.extend(queue(&user.admin, message.admin_queue(), form));
    if version == ReferenceSignatureVersion::V1 {
        return out;
    }
    if version == ReferenceSignatureVersion::V3 {
        out.extend(&properties.extension);
        out.extend(message.multi_queue.iter().flat_map(|lists| &lists.destination.format_name_list));
    }
    out.extend(user.source_queue_manager.to_wire());
    // Flags.JN is bit 8 and Flags.JP bit 9.
    let journal = (user.flags >> 8 & 3) as u8;
    out.extend([
        message.is_recoverable().into(),
        (message.base.flags & 7) as u8,
        journal,
        properties.ack_request.0 & 0x0F,
    ]);
    out.extend(properties.class.0.to_le_bytes());
    out.extend(properties.body_type.to_le_bytes());
    out.extend(user.connector_type.iter().flat_map(|connector| connector.to_wire()));
    if version == ReferenceSignatureVersion::V2 {
        out.extend(queue(&user.destination, message.destination(), form));
    }
    out
}

fn queue(field: &QueueField, name: Option<FormatName>, form: QueueHashForm) -> Vec<u8> {
    let wide = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    match (form, field, name) {
        (QueueHashForm::Wire, ..) => field.to_wire().to_vec(),
        (_, QueueField::Direct(direct), _) => [&wide("DIRECT=")[..], direct.name.as_wire(), &[0, 0]].concat(),
        (_, _, Some(FormatName::Public { queue, .. })) => wide(&format!("PUBLIC={queue:X}\0")),
        (_, _, Some(FormatName::Private { machine, id, .. })) => wide(&format!("PRIVATE={machine:X}\\{id:08X}\0")),
        _ => Vec::new(),
    }
}
