//! JSON to XML, as `XmlMessageFormatter` reads it.

use crate::common::writing::{LISTS, XML, assert_refused, written};

#[test]
fn the_items_of_a_list_have_its_prefix() {
    let xml = written(r#"{"v":{"@xmlns:p":"urn:p","p:Tags":["a"]}}"#, XML, &LISTS).unwrap();
    assert!(xml.ends_with(b"<p:Tags><p:string>a</p:string></p:Tags></v>"));
}

#[test]
fn json_that_breaks_the_rules_of_namespaces_is_refused() {
    for (json, because) in [
        (r#"{"v":{"a:b":{}}}"#, "the prefix a is not declared"),
        (r#"{"v":{"a:b":1}}"#, "the prefix a is not declared"),
        (r#"{"a:Tags":[]}"#, "the prefix a is not declared"),
        (r#"{"v":{"@a:b":1}}"#, "the prefix a is not declared"),
        (r#"{"v":{"w":{"@xmlns:a":"urn:a"},"a:b":1}}"#, "the prefix a is not declared"),
        (r#"{"v":{"@xmlns:a":null,"a:b":1}}"#, "the prefix a is not declared"),
        (r#"{"a:b:c":{"@xmlns:a":"urn:a"}}"#, "not a valid XML name"),
        (r#"{"v":{"@xml:space":7}}"#, "xml:space must be"),
        (r#"{"v":{"@xmlns:a":""}}"#, "its namespace is empty"),
        (r#"{"v":{"@xmlns:xml":"urn:a"}}"#, "XML reserves"),
        (r#"{"v":{"@xmlns:xmlns":"urn:a"}}"#, "XML reserves"),
        (r#"{"v":{"@xmlns":"http://www.w3.org/2000/xmlns/"}}"#, "XML reserves"),
        (r#"{"v":{"@xmlns:a":"urn:a","@xmlns:b":"urn:a","@a:k":1,"@b:k":2}}"#, "under two prefixes"),
    ] {
        assert_refused(written(json, XML, &LISTS), because);
    }
}

#[test]
fn json_from_which_a_list_would_be_lost_is_refused() {
    for (json, because) in [
        (r#"{"Order":{"Tags":"a"}}"#, "Tags is named as a list"),
        (r#"{"Order":{"Lines":{"Count":1}}}"#, "Lines is named as a list"),
        (r#"{"Order":{"Lines":[[{}]]}}"#, "Line has a nested array"),
        (r#"{"ArrayOfLine":[{}]}"#, "\"ArrayOfLine/Item\""),
        (r#"{"Order":{"Lines":[{"$ref":1}]}}"#, "not a valid XML name"),
        (r#"{"Order":{"$type":"A","@xsi:type":"B"}}"#, "occurs twice"),
        ("[{}]", "the JSON is an array"),
    ] {
        assert_refused(written(json, XML, &LISTS), because);
    }
    assert_refused(written("[]", XML, &["ArrayOfA/A", "ArrayOfB/B"]), "the JSON is an array");
    let item = format!("a/{}", "b".repeat(1000));
    assert_refused(written(&format!(r#"{{"a":[{}1]}}"#, "1,".repeat(10_000)), XML, &[&item]), "larger than");
}
