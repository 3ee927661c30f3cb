//! The lists that a route names, in both shapes.

use msmq_bodies::JsonShape;
use serde_json::{Value, json};

use super::serialized::Serialized;
use super::{SHAPES, json_text, json_value};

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
                _ => ["b:Name", "_x003C_Parts_x003E_k__BackingField"],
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

#[test]
fn an_entry_applies_only_where_it_says() {
    for (xml, lists, json) in [
        ("<a><l><i>1</i></l><b><l><i>2</i></l></b></a>", &["b/l/i"][..], r#"{"a":{"l":{"i":"1"},"b":{"l":["2"]}}}"#),
        ("<a><i>1</i><b><c>2</c></b></a>", &["i[]"], r#"{"a":{"i":["1"],"b":{"c":"2"}}}"#),
        ("<a><p:i>1</p:i><q:i>2</q:i><b/></a>", &["a/i[]", "b/i[]"], r#"{"a":{"i":["1","2"],"b":{"i":[]}}}"#),
        ("<l><r>\n</r><r><i>1</i></r></l>", &["l/r", "r/i"], r#"{"l":[[],["1"]]}"#),
        ("<n><n>1</n></n>", &["n[]"], r#"{"n":{"n":["1"]}}"#),
    ] {
        for shape in SHAPES {
            assert_eq!(json_text(xml, shape, lists), json);
        }
    }
}

#[test]
fn a_wrapper_with_other_data_stays_an_object() {
    for (xml, json) in [
        ("<l n='1'><i>a</i></l>", r#"{"l":{"@n":"1","i":["a"]}}"#),
        ("<l n='0'/>", r#"{"l":{"@n":"0","i":[]}}"#),
        ("<l><j>b</j></l>", r#"{"l":{"j":"b","i":[]}}"#),
        ("<l><i>a</i><j>b</j></l>", r#"{"l":{"i":["a"],"j":"b"}}"#),
        ("<l>text</l>", r##"{"l":{"i":[],"#text":"text"}}"##),
    ] {
        for shape in SHAPES {
            assert_eq!(json_text(xml, shape, &["l/i"]), json);
        }
    }
}
