//! Measures the key cache, decryption, and verifying and creating signatures.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a benchmark fails by panicking")]
#![allow(clippy::cast_precision_loss, reason = "counts of tries are small")]
#![allow(missing_docs, reason = "the macros of criterion make public items")]

mod key_cache;
mod refusals;

use std::hint::black_box;

use bytes::Bytes;
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use mqbridge::internals::security::{
    Authenticity, BodyEncryptionKey, Certificate, Cipher, CipherPolicy, ClearBody, EncryptedBody, HashAlgorithm,
    Keyring, PrivateKey, Provider, SignatureForm, SignaturePolicy, SignatureVersion, Signer,
};
use msmq::wire::{FormatName, Guid, MessageId, QueueField, UserMessage};

/// The allocator of the program.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const BODY_SIZES: [usize; 2] = [1024, 64 * 1024];

fn message(machine: u32, body: &[u8]) -> UserMessage {
    let direct = |text| QueueField::direct(&FormatName::parse_direct(text).unwrap());
    let id = MessageId { source: Guid::derived(Guid::NULL, &machine.to_string()), ordinal: 1 };
    let mut message = UserMessage::new(id, 1_753_805_055, Guid::NULL, direct(r"OS:bridge01\private$\orders"));
    message.user.response = direct(r"OS:win-a\private$\replies");
    message.properties.set_body(Bytes::copy_from_slice(body), 8);
    message
}

fn pem(file: &str) -> String {
    let path = format!("{}/tests/fixtures/vectors/keys/{file}.pem", env!("CARGO_MANIFEST_DIR"));
    std::fs::read_to_string(path).unwrap()
}

fn key(file: &str) -> PrivateKey {
    PrivateKey::from_pem(&pem(file)).unwrap()
}

fn policy() -> CipherPolicy {
    CipherPolicy { ciphers: Cipher::ALL.to_vec(), min_key_bits: 512 }
}

fn sealing_key(receiver: &PrivateKey) -> BodyEncryptionKey {
    BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes256, receiver.public(), &mut rand::rng()).unwrap()
}

fn bodies(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("security");
    for bits in [512, 1024, 2048, 4096] {
        let receiver = key(&format!("qm-local-{bits}"));
        let (keyring, sealing) = (Keyring::new(&receiver), sealing_key(&receiver));
        let mut message = message(1, b"body");
        sealing.seal(&mut message).unwrap();
        let sealed = EncryptedBody::of(&message, &policy()).unwrap();
        group.bench_function(BenchmarkId::new("unwrap a key, RSA", bits), |bencher| {
            bencher.iter(|| keyring.unwrap(black_box(&sealed), &mut rand::rng()));
        });
    }
    let receiver = key("qm-local-2048");
    let (keyring, sealing) = (Keyring::new(&receiver), sealing_key(&receiver));
    for size in BODY_SIZES {
        let clear = message(1, &vec![b'x'; size]);
        let mut message = clear.clone();
        sealing.seal(&mut message).unwrap();
        let sealed = EncryptedBody::of(&message, &policy()).unwrap();
        let keys = keyring.unwrap(&sealed, &mut rand::rng());
        group.throughput(Throughput::Bytes(size as u64));
        group.bench_function(BenchmarkId::new("open, AES-256", size), |bencher| {
            bencher.iter(|| black_box(&sealed).open(&keys, &policy()).unwrap());
        });
        group.bench_function(BenchmarkId::new("seal, AES-256", size), |bencher| {
            bencher.iter(|| sealing.seal(&mut black_box(&clear).clone()).unwrap());
        });
    }
    group.finish();
}

fn signatures(criterion: &mut Criterion) {
    let policy =
        SignaturePolicy { min_hash: HashAlgorithm::Sha1, min_key_bits: 1024, min_version: SignatureVersion::V1 };
    let mut group = criterion.benchmark_group("security");
    for bits in [1024, 2048] {
        let path = format!("{}/tests/fixtures/vectors/keys/user-a-{bits}-internal.der", env!("CARGO_MANIFEST_DIR"));
        let (key, certificate) =
            (key(&format!("user-a-{bits}")), Certificate::from_der(std::fs::read(path).unwrap().into()).unwrap());
        let signer =
            Signer { key: &key, certificate: &certificate, hash: HashAlgorithm::Sha512, form: SignatureForm::Property };
        let mut message = message(1, &[b'x'; 1024]);
        group.bench_function(BenchmarkId::new("sign 1 KiB", bits), |bencher| {
            bencher.iter(|| signer.sign(&mut message, SignatureVersion::V2, &mut rand::rng()).unwrap());
        });
        group.bench_function(BenchmarkId::new("verify 1 KiB", bits), |bencher| {
            bencher.iter(|| {
                let mut body = ClearBody::of(&message).unwrap();
                Authenticity::of(black_box(&message), &mut body, &policy).unwrap()
            });
        });
        // Worst case: the message is changed after signing, so verification tries every signature layout before it
        // fails.
        let mut altered = message.clone();
        altered.properties.correlation_id = [1; 20];
        group.bench_function(BenchmarkId::new("refuse 1 KiB", bits), |bencher| {
            bencher.iter(|| {
                let mut body = ClearBody::of(&altered).unwrap();
                Authenticity::of(black_box(&altered), &mut body, &policy).unwrap_err()
            });
        });
    }
    group.finish();
}

criterion_group!(benches, key_cache::compare, bodies, signatures, refusals::compare);
criterion_main!(benches);
