//! Measures whether the causes of a decryption failure can be told apart by timing.
//!
//! Four kinds of undecryptable bodies are tried in random order, 20,000 times each (`MQBRIDGE_BENCH_TRIES`). Each kind
//! has two sets of 32 bodies, made in the same way. The difference between those sets is noise; only a larger
//! difference between kinds leaks information.

use std::hint::black_box;
use std::time::Instant;

use bytes::Bytes;
use criterion::Criterion;
use mqbridge::internals::security::{EncryptedBody, Keyring};
use msmq::wire::SecurityItem;
use rand::{Rng, RngExt};
use rsa::Pkcs1v15Encrypt;
use rsa::pkcs8::DecodePrivateKey;

use super::{key, message, pem, policy, sealing_key};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    RsaBlock,
    WrongKey,
    KeyLength,
    BodyPadding,
}

impl Kind {
    const ALL: [Self; 4] = [Self::RsaBlock, Self::WrongKey, Self::KeyLength, Self::BodyPadding];

    const fn title(self) -> &'static str {
        match self {
            Self::RsaBlock => "RSA block",
            Self::WrongKey => "wrong key",
            Self::KeyLength => "key length",
            Self::BodyPadding => "body padding",
        }
    }

    /// Whether the RSA block is well formed, which is what Bleichenbacher's attack needs to learn.
    const fn fails_in_rsa(self) -> bool {
        matches!(self, Self::RsaBlock | Self::WrongKey)
    }
}

const SETS: usize = 2;
const BODIES: usize = 32;
const BODY: usize = 96;

/// The bodies of one kind, and how long they took.
struct Set {
    kind: Kind,
    bodies: Vec<EncryptedBody>,
    times: Vec<f64>,
}

/// Makes bodies that are refused.
struct Forger {
    local: rsa::PublicKey,
    other: rsa::PublicKey,
    keyring: Keyring,
}

impl Forger {
    fn body(&self, kind: Kind) -> EncryptedBody {
        loop {
            let mut message = message(1, b"body");
            sealing_key(&key("qm-local-1024")).seal(&mut message).unwrap();
            let mut body = vec![0; BODY];
            rand::rng().fill_bytes(&mut body);
            message.properties.set_body(body.into(), 8);
            let item = &mut message.security.as_mut().unwrap().encryption_key;
            // The blob's header, and the value from its last octet to its first.
            let mut blob = item.data[..12].to_vec();
            blob.extend(self.value(kind).iter().rev());
            *item = SecurityItem::new(Bytes::from(blob));
            let sealed = EncryptedBody::of(&message, &policy()).unwrap();
            // Random bytes may have valid padding by chance.
            if sealed.open(&self.keyring.unwrap(&sealed, &mut rand::rng()), &policy()).is_err() {
                return sealed;
            }
        }
    }

    /// Below 2^1023, and so below every modulus.
    fn value(&self, kind: Kind) -> Vec<u8> {
        let mut random = rand::rng();
        let mut octets = [0; 128];
        loop {
            random.fill_bytes(&mut octets);
            let value = match kind {
                Kind::RsaBlock => Ok(octets.to_vec()),
                Kind::WrongKey => self.other.encrypt(&mut random, Pkcs1v15Encrypt, &octets[..32]),
                Kind::KeyLength => self.local.encrypt(&mut random, Pkcs1v15Encrypt, &octets[..16]),
                Kind::BodyPadding => self.local.encrypt(&mut random, Pkcs1v15Encrypt, &octets[..32]),
            };
            let value = value.unwrap();
            if value[0] < 0x80 {
                return value;
            }
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "a difference of means is no measurement of criterion's")]
#[expect(clippy::print_stdout, reason = "what it found")]
pub(super) fn compare(_: &mut Criterion) {
    let tries = std::env::var("MQBRIDGE_BENCH_TRIES").ok().and_then(|text| text.parse().ok()).unwrap_or(20_000);
    let public = |name| rsa::PrivateKey::from_pkcs8_pem(&pem(name)).unwrap().to_public_key();
    let keyring = Keyring::new(&key("qm-local-1024"));
    let forger = Forger { local: public("qm-local-1024"), other: public("qm-other-1024"), keyring: keyring.clone() };
    let mut sets: Vec<Set> = [Kind::ALL; SETS]
        .into_iter()
        .flatten()
        .map(|kind| Set { kind, bodies: Vec::with_capacity(BODIES), times: Vec::with_capacity(tries) })
        .collect();
    // Interleave the kinds, so that memory layout favours none of them.
    for _ in 0..BODIES {
        for set in &mut sets {
            set.bodies.push(forger.body(set.kind));
        }
    }
    let policy = policy();
    let mut order: Vec<usize> = (0..sets.len()).collect();
    for round in 0..tries / SETS {
        for at in (1..order.len()).rev() {
            order.swap(at, rand::rng().random_range(0..=at));
        }
        for at in &order {
            let Set { bodies, times, .. } = &mut sets[*at];
            let body = &bodies[round % BODIES];
            let began = Instant::now();
            let keys = keyring.unwrap(black_box(body), &mut rand::rng());
            assert!(black_box(body.open(&keys, &policy)).is_err());
            times.push(began.elapsed().as_secs_f64() * 1e6);
        }
    }
    let means: Vec<Mean> = sets
        .iter_mut()
        .enumerate()
        .map(|(number, Set { kind, times, .. })| {
            let mean = Mean::of(times);
            let set = number / Kind::ALL.len() + 1;
            println!("refusal, {}, set {set}: median {:.2} µs, mean {mean} µs", kind.title(), times[times.len() / 2]);
            mean
        })
        .collect();
    for (number, kind) in Kind::ALL.iter().enumerate() {
        let difference = means[number].less(&means[number + Kind::ALL.len()]);
        println!("refusal, {}: set 1 less set 2: {difference} µs", kind.title());
    }
    let of = |fails: bool| {
        let chosen = means.iter().zip(&sets).filter(|(_, set)| set.kind.fails_in_rsa() == fails);
        Mean::of_means(&chosen.map(|(mean, _)| *mean).collect::<Vec<_>>())
    };
    println!("refusal: what fails in RSA less what does not: {} µs", of(true).less(&of(false)));
}

/// A mean and its standard error.
#[derive(Clone, Copy)]
struct Mean {
    value: f64,
    error: f64,
}

impl Mean {
    /// Without the slowest tenth, which is the machine's other work.
    fn of(times: &mut Vec<f64>) -> Self {
        times.sort_by(f64::total_cmp);
        times.truncate(times.len() / 10 * 9);
        let count = times.len() as f64;
        let value = times.iter().sum::<f64>() / count;
        let variance = times.iter().map(|time| (time - value).powi(2)).sum::<f64>() / (count - 1.0);
        Self { value, error: (variance / count).sqrt() }
    }

    fn of_means(means: &[Self]) -> Self {
        let count = means.len() as f64;
        let value = means.iter().map(|mean| mean.value).sum::<f64>() / count;
        let error = means.iter().map(|mean| mean.error.powi(2)).sum::<f64>().sqrt() / count;
        Self { value, error }
    }

    fn less(&self, other: &Self) -> Self {
        Self { value: self.value - other.value, error: self.error.hypot(other.error) }
    }
}

impl std::fmt::Display for Mean {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:.2} ± {:.2}", self.value, self.error)
    }
}
