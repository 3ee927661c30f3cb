//! Line ends and spaces that are data.

use msmq_bodies::{JsonShape, OutputFormat};
use serde_json::json;

use crate::common::converted;
use crate::common::xml::json_value;

#[test]
fn the_literal_shape_keeps_the_text_of_an_element_without_children() {
    let xml = "<a><b xml:space='preserve'><c xml:space='default'> 1 </c><d> </d></b><e>\r\n 2\r\n</e><f>\r</f></a>";
    let b = json!({"@xml:space": "preserve", "c": {"@xml:space": "default", "#text": " 1 "}, "d": " "});
    assert_eq!(json_value(xml, JsonShape::Literal, &[]), json!({"a": {"b": b, "e": "\r\n 2\r\n", "f": "\r"}}));
    assert_eq!(json_value("<Code>   42ABC</Code>", JsonShape::Literal, &[]), json!({"Code": "   42ABC"}));
}

#[test]
fn the_literal_shape_removes_layout() {
    let xml = "<a>\n <b>\n  <![CDATA[ 1]]>\n </b>\n <Lines>\n </Lines>\n <c>\n  2 <d/>\n </c>\n</a>";
    let expected = json!({"a": {"b": " 1", "Lines": [], "c": {"d": null, "#text": "2"}}});
    assert_eq!(json_value(xml, JsonShape::Literal, &["Lines/Line"]), expected);
}

#[test]
fn the_indentation_of_cdata_is_not_part_of_a_string() {
    for (xml, text) in [
        ("<string>\n <![CDATA[ a ]]>\n</string>", " a "),
        ("<string>&lt; <![CDATA[a]]> &gt;</string>", "< a >"),
        ("<string> </string>", " "),
    ] {
        assert_eq!(converted(xml.as_bytes(), 0, OutputFormat::Text), text);
    }
}
