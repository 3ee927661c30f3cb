//! Limits against false sizes, cycles, deep nesting and small bodies that expand greatly.

use msmq_bodies::OutputFormat;
use test_support::bodies::read;
use test_support::body_encoders::{boxed, class, datagram, nrbf, record, sized};

use crate::common::fixtures::fixtures;
use crate::common::{assert_unread, converted};

const HUGE: u32 = 0x7fff_ffff;

#[test]
fn false_sizes_are_refused() {
    for (records, because) in [
        (vec![record(15, &[1, HUGE]), vec![9]], "middle of a record"),
        (vec![record(16, &[1, HUGE])], "record of type 11"),
        (vec![record(16, &[1, u32::MAX])], "negative"),
        (vec![record(16, &[1, 2]), record(14, &[3])], "more or fewer"),
        (vec![record(16, &[1, HUGE]), record(14, &[HUGE])], "larger than"),
        (vec![record(7, &[1]), record(2, &[3, HUGE, HUGE, 0]), vec![2]], "larger than"),
        (vec![record(6, &[1]), vec![0xff, 0xff, 0xff, 0xff, 7]], "middle of a record"),
        (vec![record(2, &[1]), record(0, &[HUGE])], "more members than"),
        (vec![class(1, "A", &vec![""; 200_000])], "more than 200000"),
        (vec![record(16, &[1, 1]), record(9, &[2])], "object 2"),
        (vec![record(16, &[1, 0]), record(16, &[1, 0])], "same id"),
    ] {
        assert_unread(&nrbf(&records), 768, because);
    }
}

#[test]
fn truncated_bodies_are_refused() {
    for fixture in fixtures().filter(|fixture| fixture.body.len() < 1000) {
        for end in 2..fixture.body.len() {
            assert!(
                read(&fixture.body[..end], fixture.body_type, OutputFormat::Json).is_err(),
                "{} at {end}",
                fixture.name
            );
        }
    }
}

#[test]
fn a_million_levels_are_refused() {
    assert_unread(&nrbf(&[record(16, &[1, 1]).repeat(1_000_000)]), 768, "100 deep");
    assert_unread(&b"<a>".repeat(1_000_000), 0, "100 deep");
    assert_unread(&datagram(7, &b"\x42\x0c".repeat(1_000_000)), 0, "100 deep");
}

/// Returns a ring of arrays, each with `width` references to the next.
fn ring(length: u32, width: u32) -> Vec<u8> {
    let link = |id| [record(16, &[id, width]), record(9, &[id % length + 1]).repeat(width as usize)];
    nrbf(&(1..=length).flat_map(link).collect::<Vec<_>>())
}

#[test]
fn cycles_and_shared_objects_are_written_once() {
    assert_eq!(converted(&ring(2, 1), 768, OutputFormat::Json), r#"{"$id":1,"$values":[[{"$ref":1}]]}"#);
    assert_eq!(converted(&ring(40, 2), 768, OutputFormat::Json).matches("$values").count(), 40);
    assert_unread(&ring(50_000, 1), 768, "100 deep");
}

#[test]
fn a_long_text_cannot_be_referred_to_without_end() {
    let uses = |id| {
        [record(16, &[id, 50_000]), record(9, &[3]).repeat(50_000), record(6, &[3]), sized("ë".repeat(50_000))].concat()
    };
    assert_unread(&nrbf(&[uses(1)]), 768, "larger than");
    // This produces no output, because the queue's head is past all the references.
    let queue = class(1, "System.Collections.Queue", &["_array", "_size", "_head"]);
    assert_unread(&nrbf(&[queue, record(9, &[2]), boxed(0), boxed(50_000), uses(2)]), 768, "too many references");
}
