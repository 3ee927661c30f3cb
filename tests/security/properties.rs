//! Property tests: signed messages verify, encrypted bodies decrypt, and no input causes a panic.

use std::sync::LazyLock;

use mqbridge::internals::security::{
    Authenticity, BadSignature, BodyEncryptionKey, Certificate, Cipher, ClearBody, HashAlgorithm, KeyForm, Keyring,
    PrivateKey, Provider, SignError, SignatureForm, SignatureVersion, Signer,
};
use msmq::wire::{MultiQueueSignature, SecurityHeader, SecurityItem, UserMessage};
use proptest::prelude::*;
use test_support::{corpus, strategies};

use crate::harness::oracles::security;
use crate::harness::vectors::{ANY_HASH, any_cipher, certificate, key, sent};

static USER: LazyLock<(PrivateKey, Certificate)> =
    LazyLock::new(|| (key("user-a-1024"), certificate("user-a-1024-internal")));
static RECEIVER: LazyLock<PrivateKey> = LazyLock::new(|| key("qm-local-512"));

/// Generates messages that are neither signed nor encrypted.
fn plain_message() -> impl Strategy<Value = UserMessage> {
    strategies::user_message().prop_map(|mut message| {
        if let Some(security) = &mut message.security {
            security.flags &= !SecurityHeader::ENCRYPTED;
            security.signature = SecurityItem::default();
            security.encryption_key = SecurityItem::default();
        }
        if let Some(multi_queue) = &mut message.multi_queue {
            multi_queue.signature = MultiQueueSignature::default();
        }
        message
    })
}

fn version() -> impl Strategy<Value = SignatureVersion> {
    prop_oneof![Just(SignatureVersion::V1), Just(SignatureVersion::V2), Just(SignatureVersion::V3)]
}

fn hash() -> impl Strategy<Value = HashAlgorithm> {
    use HashAlgorithm::{Md5, Sha1, Sha256, Sha512};
    prop_oneof![Just(Md5), Just(Sha1), Just(Sha256), Just(Sha512)]
}

fn cipher() -> impl Strategy<Value = (Provider, Cipher)> {
    let all = Provider::ALL.into_iter().flat_map(|provider| Cipher::ALL.map(|cipher| (provider, cipher)));
    let possible: Vec<_> = all.filter(|(provider, cipher)| provider.key_size(*cipher).is_some()).collect();
    prop::sample::select(possible)
}

proptest! {
    #![proptest_config(test_support::seeds::properties(128))]

    #[test]
    fn signed_messages_verify_and_altered_ones_do_not(
        mut message in plain_message(),
        version in version(),
        hash in hash(),
        wire in any::<bool>(),
        at in any::<prop::sample::Index>(),
    ) {
        let (key, certificate) = &*USER;
        let form = if wire { SignatureForm::Wire } else { SignatureForm::Property };
        let signer = Signer { key, certificate, hash, form };
        match signer.sign(&mut message, version, &mut rand::rng()) {
            Ok(()) => {}
            Err(SignError::NoLists) => {
                prop_assert_eq!(version, SignatureVersion::V3);
                return Ok(());
            }
            Err(SignError::NoName) => {
                prop_assert_eq!(form, SignatureForm::Property);
                return Ok(());
            }
            Err(other) => panic!("{other}"),
        }
        let message = sent(&message);
        let mut body = ClearBody::of(&message).unwrap();
        let authenticity = Authenticity::of(&message, &mut body, &ANY_HASH).unwrap();
        let proof = authenticity.proof().unwrap();
        prop_assert_eq!((proof.version(), proof.hash()), (version, hash));
        prop_assert_eq!(proof.certificate(), certificate);

        let mut altered = message;
        if altered.properties.body.is_empty() {
            altered.properties.body = vec![0].into();
        } else {
            let mut body = altered.properties.body.to_vec();
            let at = at.index(body.len());
            body[at] ^= 1;
            altered.properties.body = body.into();
        }
        let mut body = ClearBody::of(&altered).unwrap();
        let verified = Authenticity::of(&altered, &mut body, &ANY_HASH);
        prop_assert_eq!(verified, Err(BadSignature::HashDiffers));
    }

    #[test]
    fn encrypted_bodies_decrypt(
        mut message in plain_message(),
        (provider, cipher) in cipher(),
        body in prop::collection::vec(any::<u8>(), 0..200),
    ) {
        let receiver = &*RECEIVER;
        let sealing = BodyEncryptionKey::generate(provider, cipher, receiver.public(), &mut rand::rng()).unwrap();
        message.properties.set_body(body.clone().into(), 0);
        sealing.seal(&mut message).unwrap();
        let message = sent(&message);
        prop_assert!(message.is_encrypted());
        prop_assert_eq!(message.properties.allocation_body_size as usize, message.properties.body.len());
        if cipher != Cipher::Rc4 {
            prop_assert!(message.properties.body.len() > body.len());
        }
        let ring = Keyring::new(receiver);
        let opened = ClearBody::open(&message, &ring, &any_cipher(), &mut rand::rng()).unwrap();
        let with = opened.sealed_with().unwrap();
        prop_assert_eq!((with.provider, with.cipher, with.key_bits), (provider, cipher, 512));
        // RC2 keys have two interpretations, and about once in 100,000 cases the other one yields longer padding.
        if with.form == KeyForm::AsTransported {
            prop_assert_eq!(opened.plaintext(), &body);
        } else {
            prop_assert_eq!(cipher, Cipher::Rc2);
        }
    }

    #[test]
    fn arbitrary_bytes_satisfy_the_invariants(kind in any::<u8>(), bytes in prop::collection::vec(any::<u8>(), 0..2000)) {
        security::security(&[&[kind][..], &bytes].concat());
    }

    /// Mutated corpus entries reach deeper code than random bytes.
    #[test]
    fn mutated_corpus_inputs_satisfy_the_invariants(input in corpus::damaged("security")) {
        security::security(&input);
    }
}

#[test]
fn the_corpus_satisfies_the_invariants() {
    let corpus = corpus::read("security");
    assert!(corpus.len() > 20);
    for input in corpus {
        security::security(&input);
    }
}
