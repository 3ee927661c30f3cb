//! Signatures, bodies and senders that must be refused, each with the expected reason.

use bytes::{BufMut, Bytes, BytesMut};
use mqbridge::internals::security::{
    Access, AccessDenied, AccessEntry, AccessList, Authenticity, BadSignature, BodyEncryptionKey, Certificate,
    CertificateError, Cipher, CipherPolicy, ClearBody, DecryptError, DirectoryAnswer, EncryptError, EncryptedBody,
    Groups, HashAlgorithm, KeyError, KeyForm, Keyring, PrivateKey, Provider, SenderIdentity, SignError, SignatureForm,
    SignaturePolicy, SignatureVersion, Signer, Trustee, WrongOwner,
};
use msmq::wire::{FormatName, QueueField, SecurityItem, SenderId, UserMessage, WideText};
use rsa::pkcs8::DecodePublicKey;

use crate::harness::vectors::{
    ANY_HASH, SeededRng, any_cipher, certificate, certificate_der, certificate_with_exponent, file, key, keyring,
    message, sender_identity, sent, sign, signed, tagged, vector,
};

fn verify(message: &UserMessage) -> Result<Authenticity, BadSignature> {
    verify_with(message, &ANY_HASH)
}

fn verify_with(message: &UserMessage, policy: &SignaturePolicy) -> Result<Authenticity, BadSignature> {
    Authenticity::of(message, &mut ClearBody::of(message).unwrap(), policy)
}

fn with_certificate(certificate: Bytes) -> UserMessage {
    let mut message = signed(b"body", SignatureVersion::V2);
    message.security.as_mut().unwrap().sender_certificate = SecurityItem::new(certificate);
    message
}

fn open(message: &UserMessage) -> Result<ClearBody, DecryptError> {
    ClearBody::open(message, &keyring(), &any_cipher(), &mut rand::rng())
}

fn sealed(provider: Provider, cipher: Cipher, bits: usize, body: &[u8]) -> UserMessage {
    let receiver = key(&format!("qm-local-{bits}"));
    let sealing = BodyEncryptionKey::generate(provider, cipher, receiver.public(), &mut SeededRng::default()).unwrap();
    let mut message = message(body);
    sealing.seal(&mut message).unwrap();
    message
}

#[test]
fn a_certificate_without_signature_proves_nothing() {
    let mut message = signed(b"body", SignatureVersion::V2);
    message.security.as_mut().unwrap().signature = SecurityItem::default();
    assert_eq!(verify(&message), Ok(Authenticity::Unsigned));
    let owner = sender_identity(&message, &Authenticity::Unsigned, |_| panic!("nothing to ask")).unwrap();
    assert!(!owner.is_proven());
    assert!(matches!(owner.sender(), SenderId::Sid(_)));
}

/// Returns a DER certificate with a modulus of `bits` bits.
fn certificate_with_modulus(bits: usize) -> Bytes {
    certificate_der(bits, &[0x30, 0x00])
}

#[test]
fn an_unusable_certificate_is_refused_with_a_reason() {
    let bad = |certificate| verify(&with_certificate(certificate)).unwrap_err();
    assert_eq!(bad(Bytes::new()), BadSignature::NoCertificate);
    for junk in [&b"no certificate"[..], &vec![0x30; 0xFFFF], &vec![0; 0xFFFF], &[0x30, 0x84, 0xFF, 0xFF, 0xFF, 0xFF]] {
        let bad = bad(Bytes::copy_from_slice(junk));
        assert_eq!(bad, BadSignature::Certificate(CertificateError::NotX509));
        assert_eq!(bad.to_string(), "the certificate is not valid X.509");
    }
    let elliptic = bad(file("keys/user-a-p256-external.der"));
    assert_eq!(elliptic, BadSignature::Certificate(CertificateError::NotRsa));
    for bits in [16384, 8200, 504] {
        let error = CertificateError::Key(KeyError::Size(bits));
        assert_eq!(bad(certificate_with_modulus(bits)), BadSignature::Certificate(error));
    }
    // Trailing bytes make a valid certificate invalid.
    let mut longer = certificate("user-a-1024-internal").der().to_vec();
    longer.push(0);
    assert_eq!(bad(longer.into()), BadSignature::Certificate(CertificateError::NotX509));
    // The key size is limited because the sender controls the cost of verification.
    assert_eq!(bad(certificate_with_modulus(4096)), BadSignature::Length { found: 128, modulus: 512 });
    assert_eq!(bad(certificate_with_modulus(4104)), BadSignature::LongKey(4104));
    assert_eq!(bad(certificate_with_modulus(8192)), BadSignature::LongKey(8192));
    let with_exponent = |exponent: &[u8]| bad(certificate_with_exponent(1024, exponent, &[0x30, 0x00]));
    assert_eq!(with_exponent(&[1, 0xFF, 0xFF]), BadSignature::NotOpened(HashAlgorithm::Sha256));
    assert_eq!(with_exponent(&[2, 0, 1]), BadSignature::Exponent(0x20001));
    assert_eq!(with_exponent(&[0, 0xFF, 0xFF, 0xFF, 0xFF]), BadSignature::Exponent(u32::MAX));
}

#[test]
fn a_signature_with_the_wrong_length_is_refused_before_rsa() {
    for length in [0, 1, 127, 129, 256, 0xFFFF] {
        let mut message = signed(b"body", SignatureVersion::V2);
        message.security.as_mut().unwrap().signature = SecurityItem::new(vec![1; length].into());
        match length {
            0 => assert_eq!(verify(&message), Ok(Authenticity::Unsigned)),
            found => assert_eq!(verify(&message), Err(BadSignature::Length { found, modulus: 128 })),
        }
    }
    // The signature value is not less than the modulus.
    let mut message = signed(b"body", SignatureVersion::V2);
    message.security.as_mut().unwrap().signature = SecurityItem::new(vec![0xFF; 128].into());
    assert_eq!(verify(&message), Err(BadSignature::NotOpened(HashAlgorithm::Sha256)));
}

#[test]
fn hashes_are_refused_each_with_its_reason() {
    let with_hash = |calg| {
        let mut message = signed(b"body", SignatureVersion::V2);
        message.properties.hash_algorithm = calg;
        message
    };
    assert_eq!(verify(&with_hash(0x800D)), Err(BadSignature::UnknownHash(0x800D)));
    assert_eq!(verify(&with_hash(0x8001)), Err(BadSignature::ObsoleteHash(HashAlgorithm::Md2)));
    assert_eq!(verify(&with_hash(0x8002)), Err(BadSignature::ObsoleteHash(HashAlgorithm::Md4)));
    // The message declares a different hash algorithm than the signature uses.
    assert_eq!(verify(&with_hash(0x8004)), Err(BadSignature::NotOpened(HashAlgorithm::Sha1)));

    let policy =
        SignaturePolicy { min_hash: HashAlgorithm::Sha512, min_key_bits: 1024, min_version: SignatureVersion::V1 };
    let weak = BadSignature::WeakHash { found: HashAlgorithm::Sha256, least: HashAlgorithm::Sha512 };
    assert_eq!(verify_with(&signed(b"body", SignatureVersion::V2), &policy), Err(weak));
    let policy = SignaturePolicy { min_key_bits: 2048, ..SignaturePolicy::default() };
    let short = BadSignature::ShortKey { found: 1024, least: 2048 };
    assert_eq!(verify_with(&signed(b"body", SignatureVersion::V2), &policy), Err(short));
}

/// MSMQ hashes the concatenated fields, and a signature does not record its version.
#[test]
fn a_signature_does_not_pass_for_one_of_an_earlier_version() {
    let direct = |text| QueueField::direct(&FormatName::parse_direct(text).unwrap());
    let mut genuine = message(b"pay 1 EUR");
    genuine.user.destination = direct("OS:bridge01\\private$\\orders");
    (genuine.user.admin, genuine.user.response) = (QueueField::None, QueueField::None);
    sign(&mut genuine, SignatureVersion::V2);
    let wide = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    // The signed fields after the body: label, source, the flags from delivery to acknowledgments, class, type and
    // destination.
    let behind = [
        &wide("order 4711\0")[..],
        &genuine.user.source_queue_manager.to_wire(),
        &[1, genuine.base.priority(), 0, 0, 0, 0],
        &genuine.properties.body_type.to_le_bytes(),
        &wide("DIRECT=OS:bridge01\\private$\\orders\0"),
    ]
    .concat();
    let mut forged = genuine.clone();
    forged.user.destination = direct("OS:bridge01\\private$\\payments");
    assert_eq!(verify(&forged), Err(BadSignature::HashDiffers));
    let mut in_body = forged.clone();
    in_body.properties.label = None;
    in_body.properties.set_body([b"pay 1 EUR", &behind[..]].concat().into(), 8);
    assert!(verify(&in_body).is_ok(), "this is what the policy is against");
    let strong = SignaturePolicy { min_version: SignatureVersion::V2, ..ANY_HASH };
    let too_weak = BadSignature::WeakVersion { found: SignatureVersion::V1, least: SignatureVersion::V2 };
    assert_eq!(verify_with(&in_body, &strong), Err(too_weak.clone()));
    let mut in_label = forged;
    in_label.properties.label = WideText::from_wire(behind.into());
    assert_eq!(verify(&in_label), Err(BadSignature::LabelWithNul));

    assert!(verify_with(&genuine, &strong).is_ok());
    assert_eq!(verify_with(&signed(b"body", SignatureVersion::V1), &strong), Err(too_weak));
}

/// A message that an attacker altered and signed again under the original sender's SID.
#[test]
fn the_replacement_attack_fails_the_owner_check() {
    let attack = vector("bad-owner-replacement").message;
    let authenticity = verify(&attack).unwrap();
    let directory = crate::harness::vectors::VectorDirectory::read();
    let owner = sender_identity(&attack, &authenticity, |sender| directory.ask(sender));
    assert_eq!(owner, Err(WrongOwner::OtherCertificate));
}

#[test]
fn absent_and_unavailable_are_different_answers() {
    let message = signed(b"body", SignatureVersion::V1);
    let authenticity = verify(&message).unwrap();
    let own = [certificate("user-a-1024-internal").der().clone()];
    let owner = |answer| sender_identity(&message, &authenticity, |_| answer);

    assert_eq!(owner(DirectoryAnswer::Unknown), Err(WrongOwner::UnknownSender));
    assert_eq!(owner(DirectoryAnswer::Certificates(&[])), Err(WrongOwner::OtherCertificate));
    assert!(owner(DirectoryAnswer::Certificates(&own)).unwrap().is_proven());
    // The readable entries of a damaged list are still used.
    assert_eq!(owner(DirectoryAnswer::Damaged(&[])), Err(WrongOwner::DamagedRegistration));
    assert!(owner(DirectoryAnswer::Damaged(&own)).unwrap().is_proven());

    let mut nonsense = message.clone();
    nonsense.security.as_mut().unwrap().sender_id = SecurityItem::new(Bytes::from_static(&[1, 255, 0]));
    let owner = sender_identity(&nonsense, &authenticity, |_| panic!("there is nobody to ask for"));
    assert!(matches!(owner, Err(WrongOwner::Malformed(_))));
}

#[test]
fn signing_failures_have_a_reason() {
    let (own, certificate) = (key("user-a-1024"), certificate("user-a-1024-internal"));
    let sign = |key: &PrivateKey, hash, version| {
        let signer = Signer { key, certificate: &certificate, hash, form: SignatureForm::Wire };
        signer.sign(&mut message(b"body"), version, &mut rand::rng())
    };
    let sha = HashAlgorithm::Sha256;
    assert_eq!(sign(&key("user-b-1024"), sha, SignatureVersion::V1), Err(SignError::OtherKey));
    assert_eq!(sign(&own, sha, SignatureVersion::V3), Err(SignError::NoLists));
    let obsolete = SignError::ObsoleteHash(HashAlgorithm::Md4);
    assert_eq!(sign(&own, HashAlgorithm::Md4, SignatureVersion::V2), Err(obsolete));
    assert_eq!(sign(&own, sha, SignatureVersion::V2), Ok(()));
}

/// Every cause produces the same error, [`DecryptError::Closed`], with the same text.
#[test]
fn a_decryption_failure_does_not_reveal_its_cause() {
    let good = || sealed(Provider::Aes, Cipher::Aes256, 2048, b"two blocks with padding");
    assert_eq!(open(&good()).unwrap().plaintext(), &b"two blocks with padding"[..]);
    let with_key = |change: fn(&mut BytesMut)| {
        let mut message = good();
        let item = &mut message.security.as_mut().unwrap().encryption_key;
        let mut blob = BytesMut::from(&item.data[..]);
        change(&mut blob);
        item.data = blob.freeze();
        message
    };
    let with_body = |change: fn(&mut BytesMut)| {
        let mut message = good();
        let mut body = BytesMut::from(&message.properties.body[..]);
        change(&mut body);
        message.properties.body = body.freeze();
        message
    };
    let with_fields = |change: fn(&mut UserMessage)| {
        let mut message = good();
        change(&mut message);
        message
    };
    let other_machine = {
        let (other, mut chance) = (key("qm-other-1024"), SeededRng::default());
        let other = BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes256, other.public(), &mut chance);
        let mut message = message(b"the body");
        other.unwrap().seal(&mut message).unwrap();
        message
    };
    for (what, message) in vec![
        ("no key", with_key(BytesMut::clear)),
        ("a key shorter than its header", with_key(|blob| blob.truncate(11))),
        ("a key without value", with_key(|blob| blob.truncate(12))),
        ("a key one octet short", with_key(|blob| blob.truncate(blob.len() - 1))),
        ("a key one octet long, not zero", with_key(|blob| blob.put_u8(1))),
        ("a key of another type", with_key(|blob| blob[0] = 6)),
        ("a key by another exchange", with_key(|blob| blob[9] = 0x24)),
        ("another algorithm inside", with_key(|blob| blob[4] = 0x0E)),
        ("a damaged key", with_key(|blob| blob[20] ^= 1)),
        ("a key not below the modulus", with_key(|blob| blob[12..].fill(0xFF))),
        ("no body", with_body(BytesMut::clear)),
        ("not a multiple of the block", with_body(|body| body.truncate(15))),
        ("wrong padding", with_body(|body| body[15] ^= 0x80)),
        ("another level", with_fields(|message| message.properties.privacy_level = 3)),
        ("no level", with_fields(|message| message.properties.privacy_level = 0)),
        ("an unknown level", with_fields(|message| message.properties.privacy_level = 2)),
        ("an unknown algorithm", with_fields(|message| message.properties.encryption_algorithm = 0x6603)),
        ("another machine's key", other_machine),
    ] {
        assert_eq!(open(&message), Err(DecryptError::Closed), "{what}");
    }
    // Zero padding beyond the modulus length is a valid encoding.
    assert!(open(&with_key(|blob| blob.put_bytes(0, 20))).is_ok());
    assert_eq!(ClearBody::of(&good()), None, "an encrypted body is not taken for a clear one");
    let keyless = ClearBody::open(&good(), &Keyring::default(), &any_cipher(), &mut rand::rng());
    assert_eq!(keyless, Err(DecryptError::Closed));
}

/// Exactly the last blocks with invalid padding are refused. In CBC mode, flipping bits of a ciphertext block flips the
/// same bits of the next plaintext block, so the test can choose any padding.
#[test]
fn every_padding_is_validated() {
    for (provider, cipher, bits, block) in
        [(Provider::Aes, Cipher::Aes128, 1024, 16_usize), (Provider::Base, Cipher::Rc2, 512, 8)]
    {
        // A block of text and a block of padding.
        let good = sealed(provider, cipher, bits, &vec![b'x'; block]);
        for count in 0..=255_u8 {
            let mut message = good.clone();
            let mut body = BytesMut::from(&good.properties.body[..]);
            for (at, octet) in body[..block].iter_mut().enumerate() {
                // Set the last `count` bytes to `count` and the earlier ones to another value.
                let wanted = if at + usize::from(count) >= block { count } else { 0xEE };
                *octet ^= block as u8 ^ wanted;
            }
            message.properties.body = body.freeze();
            let opened = open(&message);
            if (1..=block).contains(&usize::from(count)) {
                let opened = opened.unwrap();
                assert_eq!(opened.plaintext().len(), 2 * block - usize::from(count), "{cipher} {count}");
                // Every padding byte is checked, not just the last.
                if count > 1 && cipher == Cipher::Aes128 {
                    let mut body = message.properties.body.to_vec();
                    body[block - usize::from(count)] ^= 1;
                    message.properties.body = body.into();
                    assert_eq!(open(&message), Err(DecryptError::Closed), "{count}");
                }
            } else if cipher == Cipher::Aes128 {
                assert_eq!(opened, Err(DecryptError::Closed), "{cipher} {count}");
            } else if let Ok(opened) = opened {
                // RC2 keys have two interpretations, and the other one may yield valid padding by chance.
                assert_ne!(opened.sealed_with().unwrap().form, KeyForm::AsTransported);
            }
        }
    }
}

/// RC4 accepts keys of any length, so the provider's key length must be enforced explicitly.
#[test]
fn a_key_of_the_wrong_length_is_refused() {
    let receiver = key("qm-local-1024").public().to_pem().unwrap();
    let receiver = rsa::PublicKey::from_public_key_pem(&receiver).unwrap();
    for (length, opens) in [(15, false), (16, true), (17, false), (0, false), (5, false)] {
        let mut message = sealed(Provider::Enhanced, Cipher::Rc4, 1024, b"body");
        let transported = receiver.encrypt(&mut SeededRng::default(), rsa::Pkcs1v15Encrypt, &vec![7; length]).unwrap();
        let item = &mut message.security.as_mut().unwrap().encryption_key;
        let blob = [&item.data[..12], &transported.iter().rev().copied().collect::<Vec<_>>()].concat();
        item.data = blob.into();
        assert_eq!(open(&message).is_ok(), opens, "{length}");
    }
}

#[test]
fn weak_ciphers_and_keys_need_a_policy_that_allows_them() {
    let aes = CipherPolicy::default();
    let open = |message: &UserMessage| ClearBody::open(message, &keyring(), &aes, &mut rand::rng());
    let rc2 = sealed(Provider::Enhanced, Cipher::Rc2, 1024, b"body");
    assert_eq!(open(&rc2), Err(DecryptError::Cipher(Cipher::Rc2)));
    let short = sealed(Provider::Aes, Cipher::Aes128, 512, b"body");
    assert_eq!(open(&short), Err(DecryptError::ShortKey { found: 512, least: 1024 }));
    assert!(open(&sealed(Provider::Aes, Cipher::Aes128, 1024, b"body")).is_ok());
    // Policies are per queue, and a key cached for another queue does not bypass them.
    let sealed = EncryptedBody::of(&short, &any_cipher()).unwrap();
    let (_, proven) = sealed.open(&keyring().unwrap(&sealed, &mut rand::rng()), &any_cipher()).unwrap();
    assert!(!format!("{proven:?}").is_empty());
    let keys = keyring().unwrap(&sealed, &mut rand::rng());
    assert!(matches!(sealed.open(&keys, &aes), Err(DecryptError::ShortKey { .. })));

    let receiver = key("qm-local-1024");
    let none = BodyEncryptionKey::generate(Provider::Base, Cipher::Aes128, receiver.public(), &mut rand::rng());
    let error = EncryptError::NoSuchCipher { provider: Provider::Base, cipher: Cipher::Aes128 };
    assert_eq!(none.unwrap_err(), error);
}

#[test]
fn former_keys_decrypt_until_they_are_retired() {
    let (former, new) = (key("qm-local-1024"), key("qm-other-1024"));
    let message = sealed(Provider::Aes, Cipher::Aes128, 1024, b"body");
    let mut ring = Keyring::new(&former);
    assert_eq!(ring.published(Provider::Aes), Some(former.public()));
    assert!(ring.put(Provider::Aes, new.clone()));
    assert_eq!(ring.published(Provider::Aes), Some(new.public()));
    assert_eq!(ring.published(Provider::Base), Some(former.public()));
    let open = |ring: &Keyring| ClearBody::open(&message, ring, &any_cipher(), &mut rand::rng());
    assert_eq!(open(&ring).unwrap().plaintext(), &b"body"[..]);
    let mut ring = Keyring::new(&new);
    assert_eq!(open(&ring), Err(DecryptError::Closed));
    assert!(ring.put(Provider::Aes, former.clone()));
    assert_eq!(open(&ring).unwrap().plaintext(), &b"body"[..]);
}

/// While two keys overlap, the wrong one may produce a plausible body: about 1% of the time with RC4.
#[test]
fn a_body_that_two_keys_seem_to_decrypt_gets_the_right_plaintext() {
    let (former, new) = (key("qm-local-1024"), key("qm-other-1024"));
    let mut ring = Keyring::new(&former);
    assert!(ring.put(Provider::Enhanced, new.clone()));
    let mut chance = SeededRng::default();
    for receiver in [former, new] {
        let mut ties = 0;
        for _ in 0..600 {
            let sealing = BodyEncryptionKey::generate(Provider::Enhanced, Cipher::Rc4, receiver.public(), &mut chance);
            let mut message = message(b"body");
            sealing.unwrap().seal(&mut message).unwrap();
            let body = EncryptedBody::of(&message, &any_cipher()).unwrap();
            let keys = ring.unwrap(&body, &mut chance);
            assert_eq!(body.open(&keys, &any_cipher()).unwrap().0.plaintext(), &b"body"[..]);
            ties += keys.operations() - 2;
        }
        assert!((1..30).contains(&ties), "{ties}");
    }
}

#[test]
fn a_certificate_may_be_as_long_as_its_field() {
    let attribute = |number: u16| {
        let name = number.to_string();
        tagged(0x30, &[tagged(0x06, &[0x55, 0x04, 0x03]), tagged(0x0C, name.as_bytes())].concat())
    };
    let names = (0..4000).rev().map(attribute).collect::<Vec<_>>().concat();
    let name = tagged(0x30, &tagged(0x31, &names));
    let certificate = Certificate::from_der(certificate_der(1024, &name)).unwrap();
    assert!(certificate.der().len() > 50_000);
    let unopened = verify(&with_certificate(certificate.der().clone()));
    assert_eq!(unopened, Err(BadSignature::NotOpened(HashAlgorithm::Sha256)));
}

/// Messages are signed before encryption, so a changed ciphertext fails the signature check.
#[test]
fn a_signature_covers_the_plaintext() {
    let receiver = key("qm-local-2048");
    let sealing =
        BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes256, receiver.public(), &mut rand::rng()).unwrap();
    let mut message = message(&[b'x'; 40]);
    sign(&mut message, SignatureVersion::V2);
    sealing.seal(&mut message).unwrap();
    assert_eq!(sealing.seal(&mut message), Err(EncryptError::Encrypted));
    let message = sent(&message);
    let mut body = open(&message).unwrap();
    let authenticity = Authenticity::of(&message, &mut body, &ANY_HASH).unwrap();
    let proof = authenticity.proof().unwrap();
    assert_eq!(proof.reading().to_string(), "queues=property");
    assert_eq!(proof.certificate(), &certificate("user-a-1024-internal"));

    let mut changed = message;
    let mut ciphertext = changed.properties.body.to_vec();
    ciphertext[0] ^= 1;
    changed.properties.body = ciphertext.into();
    let mut body = open(&changed).unwrap();
    assert_eq!(Authenticity::of(&changed, &mut body, &ANY_HASH), Err(BadSignature::HashDiffers));
}

#[test]
fn the_first_entry_that_concerns_the_sender_decides() {
    let anna = "S-1-5-21-1552933431-374529340-4150820168-1104";
    let owner =
        |message: &UserMessage| sender_identity(message, &Authenticity::Unsigned, |_| panic!("unsigned")).unwrap();
    let with_sid = owner(&message(b""));
    let mut anonymous = message(b"");
    anonymous.security = None;
    let anonymous = owner(&anonymous);
    let machine = owner(&vector("header-security-guid").message);

    let names = ["Orders-Senders".to_owned()];
    let sids = ["S-1-5-32-545".parse().unwrap()];
    let groups = Groups { names: &names, sids: &sids };
    let allow = |trustee: &Trustee| AccessEntry { access: Access::Allow, trustee: trustee.clone() };
    let deny = |trustee: &Trustee| AccessEntry { access: Access::Deny, trustee: trustee.clone() };
    let (everyone, user) = (Trustee::Everyone, Trustee::Sid(anna.parse().unwrap()));
    let world = Trustee::Sid("S-1-1-0".parse().unwrap());
    let group = Trustee::Group("orders-senders".to_owned());
    let group_sid = Trustee::Sid("S-1-5-32-545".parse().unwrap());
    let other = Trustee::Sid("S-1-5-21-1-2-3-4".parse().unwrap());

    let (denied, not_allowed, no_sid) =
        (Err(AccessDenied::Denied), Err(AccessDenied::NotAllowed), Err(AccessDenied::NoSenderId));
    for (entries, of_anna, of_others) in [
        (vec![], not_allowed.clone(), no_sid.clone()),
        (vec![allow(&everyone)], Ok(()), Ok(())),
        (vec![allow(&world)], Ok(()), Ok(())),
        (vec![allow(&user)], Ok(()), no_sid.clone()),
        (vec![allow(&group)], Ok(()), no_sid.clone()),
        (vec![allow(&group_sid)], Ok(()), no_sid.clone()),
        (vec![allow(&other)], not_allowed, no_sid.clone()),
        (vec![deny(&user), allow(&everyone)], denied.clone(), no_sid.clone()),
        (vec![deny(&other), allow(&everyone)], Ok(()), no_sid.clone()),
        (vec![allow(&user), deny(&group), allow(&everyone)], Ok(()), no_sid.clone()),
        (vec![deny(&group), allow(&user)], denied.clone(), no_sid.clone()),
        (vec![allow(&everyone), deny(&user)], Ok(()), Ok(())),
        (vec![deny(&everyone), allow(&user)], denied, no_sid),
    ] {
        let list = AccessList::new(entries);
        let permit = |owner: &SenderIdentity, groups| list.permit(owner.sender(), groups).map(drop);
        assert_eq!(permit(&with_sid, groups), of_anna, "{list:?}");
        assert_eq!(permit(&anonymous, Groups::default()), of_others, "{list:?}");
        let of_machines = of_others.map_err(|_| AccessDenied::QueueManager);
        assert_eq!(permit(&machine, Groups::default()), of_machines, "{list:?}");
    }
    assert!(AccessList::everyone().permit(anonymous.sender(), Groups::default()).is_ok());
    let list = AccessList::new([allow(&group)]);
    assert!(list.permit(with_sid.sender(), Groups::default()).is_err(), "only a member");
}

#[test]
fn nothing_secret_is_printed() {
    let body = open(&sealed(Provider::Aes, Cipher::Aes256, 1024, b"canary")).unwrap();
    let shown = format!("{body:?} {:?} {:?}", keyring(), certificate("user-a-1024-internal"));
    assert!(!shown.contains("canary") && !shown.contains("99, 97, 110"), "{shown}");
    assert!(shown.contains("ClearBody(6 bytes") && shown.contains("PrivateKey(4096 bits)"), "{shown}");
    assert!(Certificate::from_der(Bytes::new()).is_err());
}
