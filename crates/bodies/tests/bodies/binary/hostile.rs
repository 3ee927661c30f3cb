//! Bodies that no formatter writes, aimed at the stable shape and at deep graphs.

use msmq_bodies::JsonShape::{Literal, Stable};
use test_support::body_encoders::{boxed, class, nrbf, record};

use crate::common::binary::json;

const HUGE: u32 = 0x7fff_ffff;

fn reference(id: u32) -> Vec<u8> {
    record(9, &[id])
}

/// Returns objects that each refer to the next one twice. Copying them doubles the size at each step.
fn doubling(length: u32) -> Vec<Vec<u8>> {
    let mut records = vec![class(1, "A", &["Left", "Right"]), reference(2).repeat(2)];
    records.extend((2..length).flat_map(|id| [record(1, &[id, 1]), reference(id + 1).repeat(2)]));
    records.extend([record(1, &[length, 1]), vec![10, 10]]);
    records
}

#[test]
fn the_stable_shape_refuses_what_has_no_end() {
    let nested_arrays = (1..50_000).flat_map(|id| [record(16, &[id, 1]), reference(id % 49_999 + 1)]).collect();
    let node = [class(2, "Node", &["key", "value", "next"]), vec![10, 10], reference(2)].concat();
    let nulls = [record(16, &[2, HUGE]), record(14, &[HUGE])].concat();
    let words = [record(15, &[2, 100_000]), vec![15], vec![1; 400_000]].concat();
    for (records, because) in [
        (doubling(50), "larger than"),
        (nested_arrays, "100 deep"),
        (vec![class(1, "System.Collections.Specialized.ListDictionary", &["head"]), node], "larger than"),
        (vec![class(1, "System.Collections.ArrayList+ReadOnlyList", &["_list"]), reference(1)], "100 deep"),
        (vec![class(1, "System.Collections.ArrayList+ReadOnlyList", &["_list"]), nulls], "larger than"),
        (
            vec![class(1, "System.Collections.BitArray", &["m_array", "m_length"]), record(16, &[2, 0]), boxed(HUGE)],
            "more items",
        ),
        (
            vec![
                class(1, "System.ArraySegment`1", &["_array", "_offset", "_count"]),
                vec![10],
                boxed(HUGE),
                boxed(HUGE),
            ],
            "more items",
        ),
        (vec![class(1, "System.Numerics.BigInteger", &["_sign", "_bits"]), boxed(1), words], "32768 bits"),
    ] {
        let why = json(&nrbf(&records), Stable).map(|json| json.len()).expect_err(because).to_string();
        assert!(why.contains(because), "{why:?} lacks {because:?}");
    }
}

#[test]
fn the_literal_shape_writes_each_object_of_a_deep_graph_once() {
    assert_eq!(json(&nrbf(&doubling(5000)), Literal).unwrap().matches("$type").count(), 5000);
}

#[test]
fn a_member_cannot_collide_with_the_pieces_of_a_chain() {
    let mut records = vec![class(1, "A", &["$objects"])];
    records.extend((2..200).flat_map(|id| [reference(id), record(1, &[id, 1])]));
    records.push(vec![10]);
    assert!(json(&nrbf(&records), Literal).unwrap().starts_with(r#"{"$root":{"$type":"A","$objects":{"#));
}

#[test]
fn a_shared_dictionary_is_read_once() {
    let mut records = vec![record(16, &[1, 2000]), reference(2).repeat(2000)];
    records.extend([class(2, "System.Collections.Hashtable", &["Keys", "Values"]), reference(3).repeat(2)]);
    records.extend([record(16, &[3, 2000]), boxed(7).repeat(2000)]);
    let text = json(&nrbf(&records), Literal).unwrap();
    assert_eq!((text.matches("key").count(), text.matches("$ref").count()), (2000, 1999));
}
