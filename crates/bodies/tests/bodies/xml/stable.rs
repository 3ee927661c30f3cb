//! The stable shape, without named lists.

use msmq_bodies::{BodyDecodeError, JsonShape, OutputFormat, decode_body};
use serde_json::json;
use test_support::body_encoders::datagram;

use crate::common::xml::{json_text, json_value, options, stable};

const NAMESPACES: &str =
    "xmlns:i='http://www.w3.org/2001/XMLSchema-instance' xmlns:z='http://schemas.microsoft.com/2003/10/Serialization/'";
const ARRAYS: &str = "xmlns:a='http://schemas.microsoft.com/2003/10/Serialization/Arrays'";

#[test]
fn no_data_is_lost_where_the_xml_is_unusual() {
    for (content, json) in [
        (
            "<b p:k='1' q:k='2' k='3' p:j='4' xml:lang='de'/>",
            r#"{"@p:k":"1","@q:k":"2","@k":"3","@j":"4","@xml:lang":"de"}"#,
        ),
        ("<b><N>1</N><_x003C_N_x003E_k__BackingField>2</_x003C_N_x003E_k__BackingField></b>", r#"{"N":["1","2"]}"#),
        ("<b k='1' i:nil='true'/>", r##"{"@k":"1","#text":null}"##),
        ("<b i:nil='true'>1</b>", r#""1""#),
        ("<b xmlns:i='urn:other' i:nil='true'/>", r#"{"@nil":"true"}"#),
        ("<b i:type='Colour'>Red</b>", r##"{"$type":"Colour","#text":"Red"}"##),
        ("<b i:type='ArrayOfLine'/>", "[]"),
        (
            "<b z:Type='Shop.Line' z:Assembly='Shop'><c z:Type='System.Int32'>1</c></b>",
            r#"{"$type":"Shop.Line","c":"1"}"#,
        ),
        ("<b>\n <c>1</c> x </b>", r##"{"c":"1","#text":" x "}"##),
        (&format!("<b {ARRAYS}><c>1</c></b>"), r#"{"c":"1"}"#),
        (&format!("<b {ARRAYS}><a:int>1</a:int><a:long>2</a:long></b>"), r#"{"int":"1","long":"2"}"#),
        ("<b z:Ref='9'/>", r#"{"$ref":"9"}"#),
    ] {
        let xml = format!("<r {NAMESPACES}>{content}</r>");
        assert_eq!(json_text(xml, JsonShape::Stable, &[]), format!(r#"{{"r":{{"b":{json}}}}}"#));
    }
}

#[test]
fn each_parameter_has_its_own_ids() {
    let parameter = |text| format!("<p><a z:Id='1'>{text}</a><b z:Ref='1' i:nil='true'/></p>");
    let soap = format!("<Envelope {NAMESPACES}><Body><Call>{}{}</Call></Body></Envelope>", parameter(1), parameter(2));
    let call = json!({"Call": {"p": [{"a": "1", "b": "1"}, {"a": "2", "b": "2"}]}});
    assert_eq!(stable(datagram(3, soap.as_bytes())), call);
}

#[test]
fn references_and_namespaces_cannot_multiply_the_work() {
    let doubling =
        |id: usize| format!("<l z:Id='{}' z:Size='2'>{}</l>", id + 1, format!("<l z:Ref='{id}'/>").repeat(2));
    let declarations = (0..300).map(|prefix| ARRAYS.replace(":a=", &format!(":p{prefix}=")));
    for (content, because) in [
        ("<l z:Id='1' z:Size='1'><l z:Ref='1'/></l>".to_owned(), "100 deep"),
        ((0..60).map(doubling).collect(), "too many references"),
        (
            format!("<s z:Id='1'><!--{}--></s>{}", "x".repeat(50_000), "<s z:Ref='1'/>".repeat(5000)),
            "too many references",
        ),
        (format!("<b {}/>", declarations.collect::<Vec<_>>().join(" ")), "too many namespaces"),
    ] {
        let xml = format!("<r {NAMESPACES}>{content}</r>");
        let read = decode_body(xml.as_bytes(), 0, OutputFormat::Json, &options(JsonShape::Stable, &[]));
        assert!(matches!(&read, Err(BodyDecodeError::Excessive(why)) if why.contains(because)), "{because}");
    }
}

const DIFFGRAM: &str = "d:diffgram xmlns:d='urn:schemas-microsoft-com:xml-diffgram-v1'";

/// They would share one key, so that the limit on the result would not bound the work for each row.
#[test]
fn tables_whose_names_have_a_prefix_are_ignored() {
    let nested = ["a:x", "b:x", "y"].map(|name| format!("<element name='{name}' maxOccurs='unbounded'/>")).concat();
    let set =
        format!("<r><schema><element name='t'>{nested}</element></schema><{DIFFGRAM}><s><t/></s></d:diffgram></r>");
    assert_eq!(stable(set), json!({"r": {"t": [{"y": []}]}}));
}

#[test]
fn references_do_not_lead_into_a_schema() {
    let set = format!("<r {NAMESPACES}><s><schema><a z:Id='1'>x</a></schema><{DIFFGRAM}/></s><b z:Ref='1'/></r>");
    assert_eq!(stable(set), json!({"r": {"s": {}, "b": {"$ref": "1"}}}));
}

#[test]
fn a_member_that_is_named_like_a_list_is_not_one() {
    let xml = b"<Hold><ArrayOfNames/><ArrayOfThings><Count>1</Count></ArrayOfThings></Hold>";
    assert_eq!(stable(xml), json!({"Hold": {"ArrayOfNames": "", "ArrayOfThings": {"Count": "1"}}}));
    let matrix = b"<a><Matrix><ArrayOfInt/><ArrayOfInt><int>1</int></ArrayOfInt></Matrix></a>";
    assert_eq!(json_value(matrix, JsonShape::Stable, &["Matrix/ArrayOfInt"]), json!({"a": {"Matrix": [[], ["1"]]}}));
}
