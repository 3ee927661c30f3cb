//! The lists that a route names, in both shapes.

use crate::common::xml::{SHAPES, json_text};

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
