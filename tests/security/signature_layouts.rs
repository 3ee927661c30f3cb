//! Signature fields with extra data. The Windows runtime passes its queue manager a 1.0 signature or four zero bytes,
//! followed by a 2.0 signature (MS-MQMP 3.1.5.2). Whether packets use the same layout is undocumented.

use SignatureVersion::{V1, V2, V3};
use bytes::Bytes;
use mqbridge::internals::security::{Authenticity, BadSignature, ClearBody, SignaturePolicy, SignatureVersion};
use msmq::wire::{QueueField, SecurityItem, UserMessage, WideText};

use crate::harness::vectors::{ANY_HASH, message, sent, sign, signed, vector};

fn signature(version: SignatureVersion) -> Bytes {
    signed(b"body", version).security.unwrap().signature.data
}

fn with_signature(parts: &[&[u8]]) -> UserMessage {
    let mut message = signed(b"body", V2);
    message.security.as_mut().unwrap().signature = SecurityItem::new(parts.concat().into());
    sent(&message)
}

fn verify(message: &UserMessage, policy: &SignaturePolicy) -> Result<Authenticity, BadSignature> {
    Authenticity::of(message, &mut ClearBody::of(message).unwrap(), policy)
}

/// Returns the version and position of the verified signature.
fn found(message: &UserMessage) -> (SignatureVersion, String) {
    let authenticity = verify(message, &ANY_HASH).unwrap();
    let proof = authenticity.proof().unwrap();
    (proof.version(), proof.described())
}

#[test]
fn a_signature_is_found_among_other_data_and_the_strongest_is_used() {
    let (one, two) = (signature(V1), signature(V2));
    let junk = [7; 128];
    for (parts, version, place) in [
        (&[&two[..]][..], V2, ""),
        (&[&[0; 4], &two], V2, " place=end"),
        (&[&[0; 4], &one], V1, " place=end"),
        (&[&one, &two], V2, " place=end"),
        (&[&two, &one], V2, " place=beginning"),
        (&[&one, &junk], V1, " place=beginning"),
        (&[&junk, &two], V2, " place=end"),
    ] {
        let sizes: Vec<_> = parts.iter().map(|part| part.len()).collect();
        assert_eq!(found(&with_signature(parts)), (version, format!("queues=property{place}")), "{sizes:?}");
    }
    // A policy that requires 2.0 ignores the accompanying 1.0 signature.
    let strong = SignaturePolicy { min_version: V2, ..ANY_HASH };
    assert!(verify(&with_signature(&[&one, &two]), &strong).is_ok());
    let weak = BadSignature::WeakVersion { found: V1, least: V2 };
    assert_eq!(verify(&with_signature(&[&one, &[7; 128]]), &strong), Err(weak));
}

#[test]
fn the_signature_of_the_lists_is_found_in_the_same_places() {
    let mut message = vector("sig-3-sha256-rsa-1024").message;
    let multi_queue = message.multi_queue.as_mut().unwrap();
    multi_queue.signature.value = [&[0; 4][..], &multi_queue.signature.value].concat().into();
    let (version, reading) = found(&message);
    assert_eq!(version, V3);
    assert!(reading.ends_with(" place=end"), "{reading}");
}

/// Bytes in an unknown format are not evidence that a message was altered.
#[test]
fn unknown_formats_are_unreadable_and_mismatched_signatures_are_invalid() {
    let unread = |message: &UserMessage, length| {
        let unread = verify(message, &ANY_HASH).unwrap_err();
        assert_eq!(unread, BadSignature::Length { found: length, modulus: 128 });
        assert!(unread.is_unread());
    };
    for length in [1, 4, 127, 129, 132, 256, 260, 0xFFFF] {
        unread(&with_signature(&[&vec![0; length]]), length);
    }
    // Unknown layouts.
    unread(&with_signature(&[&signature(V2), &[0; 4]]), 132);
    unread(&with_signature(&[&[0, 0, 0, 1], &signature(V2)]), 132);
    unread(&with_signature(&[&[7; 256], &signature(V2)]), 384);
    let other = signed(b"another body", V2).security.unwrap().signature.data;
    for parts in [&[&other[..]][..], &[&[0; 4], &other], &[&other, &[7; 128]], &[&other, &other]] {
        let wrong = verify(&with_signature(parts), &ANY_HASH).unwrap_err();
        assert_eq!(wrong, BadSignature::HashDiffers);
        assert!(!wrong.is_unread());
    }
    // A field of exactly the key's length is treated as a signature, here an invalid one.
    assert!(!verify(&with_signature(&[&[7; 128]]), &ANY_HASH).unwrap_err().is_unread());
    // The signature detects changes regardless of its position in the field.
    let mut altered = with_signature(&[&[0; 4], &signature(V2)]);
    altered.properties.app_specific += 1;
    assert_eq!(verify(&altered, &ANY_HASH), Err(BadSignature::HashDiffers));
    assert_eq!(verify(&message(b"body"), &ANY_HASH), Ok(Authenticity::Unsigned));
}

fn assert_alterations_are_refused(message: &UserMessage) {
    let alterations: [fn(&mut UserMessage); 4] = [
        |message| message.properties.set_body("other".into(), message.properties.body_type),
        |message| message.properties.label = Some(WideText::from_text("other")),
        |message| message.properties.app_specific += 1,
        |message| message.user.admin = QueueField::PrivateOnSource(99),
    ];
    for alter in alterations {
        let mut altered = message.clone();
        alter(&mut altered);
        assert_eq!(verify(&altered, &ANY_HASH), Err(BadSignature::HashDiffers));
    }
}

#[test]
fn an_absent_label_may_be_signed_as_nothing_or_as_the_empty_string() {
    for version in [V1, V2] {
        for (label, reading) in [(None, "queues=property"), (Some(""), "queues=property label=empty")] {
            let mut message = message(b"body");
            message.properties.label = label.map(WideText::from_text);
            sign(&mut message, version);
            message.properties.label = None;
            assert_eq!(found(&sent(&message)), (version, reading.to_owned()));
            assert_alterations_are_refused(&message);
        }
        let mut stripped = signed(b"body", version);
        stripped.properties.label = None;
        assert_eq!(verify(&stripped, &ANY_HASH), Err(BadSignature::HashDiffers));
    }
}

#[test]
fn four_zero_bytes_leave_the_signature_to_the_lists() {
    let mut message = vector("sig-3-sha512-rsa-1024").message;
    message.security.as_mut().unwrap().signature = SecurityItem::new(vec![0; 4].into());
    assert_eq!(found(&sent(&message)).0, V3);
    assert_alterations_are_refused(&message);
    message.security.as_mut().unwrap().signature = SecurityItem::new(vec![7; 128].into());
    assert!(verify(&message, &ANY_HASH).is_err());
}
