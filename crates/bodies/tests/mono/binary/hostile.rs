//! Damaged copies of the bodies that Mono writes.

use msmq_bodies::JsonShape::{Literal, Stable};
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::TestRunner;
use serde::de::IgnoredAny;

use super::cases;
use crate::common::binary::json;

#[test]
fn damaged_bodies_give_json_or_a_reason() {
    let groups = ["literal", "collections", "values", "names", "shared", "long"];
    let bodies: Vec<_> = groups.into_iter().flat_map(cases).filter(|case| case.body.len() < 6000).collect();
    if bodies.is_empty() {
        return;
    }
    let config = test_support::seeds::properties(5000);
    // Small numbers are record types, ids and lengths.
    let changes = prop::collection::vec((any::<Index>(), prop_oneof![0..18_u8, any::<u8>()]), 1..4);
    let result = TestRunner::new(config).run(&(any::<Index>(), changes), |(case, changes)| {
        let mut body = case.get(&bodies).body.clone();
        for (at, byte) in changes {
            *at.get_mut(&mut body[17..]) = byte;
        }
        for text in [Literal, Stable].into_iter().filter_map(|shape| json(&body, shape).ok()) {
            prop_assert!(serde_json::from_str::<IgnoredAny>(&text).is_ok(), "{}", text);
        }
        Ok(())
    });
    result.unwrap();
}
