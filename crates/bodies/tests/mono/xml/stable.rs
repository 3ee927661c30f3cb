//! The stable shape of JSON.

use serde_json::{Value, json};

use super::lists::items;
use super::serialized::Serialized;
use crate::common::xml::stable;

#[test]
fn lists_that_the_xml_shows_are_arrays_of_any_length() {
    let Some(mono) = Serialized::by_mono() else { return };
    for count in 0..=2 {
        let read = |name| stable(mono.body(&format!("{name} {count}")));
        let numbers = items(count, |n| json!(n.to_string()));
        assert_eq!(read("array"), json!({"ArrayOfInt": numbers}));
        let entries = items(count, |n| json!({"Key": format!("w{n}"), "Value": n.to_string()}));
        assert_eq!(read("dictionary"), json!({"ArrayOfKeyValueOfstringint": entries}));
        for name in ["basket", "basket soap"] {
            let basket = &read(name)["Basket"];
            assert_eq!(basket["Counts"], numbers);
            assert_eq!(basket["Notes"], items(count, |n| json!(format!("w{n}"))));
            assert_eq!(basket["Sizes"], json!([{"Key": "a", "Value": numbers}]));
        }
    }
    assert_eq!(stable(mono.body("empty lines")), json!({"ArrayOfLine": [{}, null]}));
    assert_eq!(stable(mono.body("null basket"))["Basket"].get("Counts"), Some(&Value::Null));
}

#[test]
fn standard_collections_have_only_their_items() {
    let Some(mono) = Serialized::by_mono() else { return };
    let empty = json!({"Hashtable": [], "Jagged": [], "Queue": [], "ReadOnly": [], "Stack": []});
    assert_eq!(stable(mono.body("standard empty"))["Standard"], empty);
    let full = json!({
        "Hashtable": [{"Key": "a", "Value": "1"}], "Jagged": [[], ["1"]],
        "Queue": ["4", "5"], "ReadOnly": ["a"], "Stack": ["top", "bottom"],
    });
    assert_eq!(stable(mono.body("standard"))["Standard"], full);
    let contradictory = stable(mono.text("standard").replace("_size>2<", "_size>9<"));
    assert_eq!(["Queue", "Stack"].map(|name| &contradictory["Standard"][name]["_size"]), ["9", "9"]);
}

#[test]
fn strings_are_untouched_and_names_are_plain() {
    let Some(mono) = Serialized::by_mono() else { return };
    let strings = json!({"Strings": {
        "@Unit": "kg", "Empty": "", "Blank": " \t", "Padded": " a\r\n", "Null": null, "Boxed": "5",
        "Line": {"$type": "Gift", "Card": "Hi"}, "Id": ["1", "2"],
    }});
    assert_eq!(stable(mono.body("strings")), strings);
    assert_eq!(stable(mono.body("contract string")), " a ");
    assert_eq!(stable(mono.body("empty string")), json!({"string": ""}));
    assert_eq!(stable(mono.body("null lists")), json!({"Order": {}}));
    assert_eq!(
        stable(mono.body("customer 1")),
        json!({"Customer": {"Name": "Zoe", "Parts": {"Part": {"Name": "w1"}}}})
    );
}

#[test]
fn shared_strings_and_lists_are_repeated_and_objects_are_not() {
    let Some(mono) = Serialized::by_mono() else { return };
    let person = |id| json!({"$id": id, "Friends": [{"$ref": "2"}, {"$ref": "4"}], "Name": "Zoe"});
    assert_eq!(stable(mono.body("friends")), json!({"ArrayOfPerson": [person("2"), person("4")]}));
}

#[test]
fn the_tables_of_a_data_set_are_arrays() {
    let Some(mono) = Serialized::by_mono() else { return };
    assert_eq!(stable(mono.body("set empty")), json!({"DataSet": {"Order": [], "Note": []}}));
    let order = json!({"@id": "Order1", "@rowOrder": "0", "Id": "1", "Line": []});
    assert_eq!(stable(mono.body("set")), json!({"DataSet": {"Order": [order], "Note": []}}));
    let changed = &stable(mono.body("set changed"))["DataSet"];
    assert_eq!(changed["Order"][0]["Line"][0]["Article"], " ");
    assert_eq!(changed["$before"]["Line"][0]["Article"], "Tea");
    assert_eq!(changed["$errors"], json!({"Line": [{"@id": "Line1", "@Error": "blank"}]}));
    assert_eq!(stable(mono.body("table empty")), json!({"DataTable": {"Stock": []}}));
    assert_eq!(stable(mono.body("table"))["DataTable"]["Stock"][0]["Count"], "3");
}
