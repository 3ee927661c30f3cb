//! Lists that a route names.

use msmq_bodies::JsonShape;
use serde_json::{Value, json};

use super::serialized::Serialized;
use crate::common::xml::{SHAPES, json_value};

/// Returns the items that the fixtures have in a list of this length.
pub(super) fn items(count: usize, item: impl Fn(usize) -> Value) -> Value {
    (1..=count).map(item).collect()
}

#[test]
fn a_named_list_is_an_array_of_any_length() {
    let Some(mono) = Serialized::by_mono() else { return };
    for shape in SHAPES {
        for count in 0..=2 {
            let read = |name, lists: &[&str]| json_value(mono.body(&format!("{name} {count}")), shape, lists);
            let order = &read("order", &["Lines/Line", "Order/Tag[]"])["Order"];
            assert_eq!(order["Lines"], items(count, |n| json!({"Article": format!("w{n}")})));
            assert_eq!(order["Tag"], items(count, |n| json!(format!("w{n}"))));
            let numbers = items(count, |n| json!(n.to_string()));
            assert_eq!(read("array", &["ArrayOfInt/int"]), json!({"ArrayOfInt": numbers}));

            let [name, property] = match shape {
                JsonShape::Stable => ["Name", "Parts"],
                JsonShape::Literal => ["b:Name", "_x003C_Parts_x003E_k__BackingField"],
            };
            let parts = items(count, |n| json!({name: format!("w{n}")}));
            let basket = &read("basket", &["Basket/Parts/Part", "Counts/int"])["Basket"];
            assert_eq!([&basket["Parts"], &basket["Counts"]], [&parts, &numbers]);
            for entry in ["Customer/Parts/Part", "_x003C_Parts_x003E_k__BackingField/Part"] {
                assert_eq!(read("customer", &[entry])["Customer"][property], parts);
            }
        }
        let basket = json_value(mono.body("null basket"), shape, &["Parts/Part"]);
        assert_eq!(basket["Basket"].get("Parts"), Some(&Value::Null));
        assert_eq!(json_value(mono.body("null lists"), shape, &["Lines/Line"])["Order"].get("Lines"), None);
    }
}
