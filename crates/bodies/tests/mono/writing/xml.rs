//! What `XmlMessageFormatter` reads from the XML that is written.

use msmq_bodies::WriteFormat;
use test_support::bodies::write;

use super::assert_received;
use crate::common::writing::{LISTS, XML, written};

/// Checks the members of one class, in JSON and as .NET has them.
#[track_caller]
fn assert_members(class: &str, lists: &[&str], cases: &[(&str, &str)]) {
    let receiver = format!("Plain.{class}");
    let body = |members| written(&format!(r#"{{"{class}":{{{members}}}}}"#), XML, lists).expect(members);
    let cases: Vec<_> = cases.iter().map(|(members, read)| (receiver.as_str(), body(members), *read)).collect();
    assert_received(&cases);
}

#[test]
fn named_lists_arrive_with_their_items() {
    // `XmlSerializer` always creates a `List<T>`, but leaves an array null.
    let cases = [
        (r#""Lines":[{},{}]"#, "{Lines=[{},{}]}"),
        (r#""Lines":[{"Count":2}],"Spare":[]"#, "{Lines=[{Count=2}],Spare=[]}"),
        (r#""Lines":null,"Spare":null,"Note":null"#, "{Lines=[]}"),
        (r#""Lines":[null,{"$type":"Gift","Card":"x"}]"#, "{Lines=[null,{Card='x'}]}"),
        (r#""Lines":[{"@xsi:type":"Gift","Card":"x","Count":null}]"#, "{Lines=[{Card='x'}]}"),
        (r#""Lines":{"Line":[{},{}]},"Spare":{"Line":{}}"#, "{Lines=[{},{}],Spare=[{}]}"),
        (r#""Tags":["a",null,""],"Counts":[1.0,null]"#, "{Counts=[1,null],Lines=[],Tags=['a',null,'']}"),
        (r#""Matrix":[[1,2],[],null]"#, "{Lines=[],Matrix=[[1,2],[],null]}"),
        (r#""Boxes":[[{"Count":1}],[]]"#, "{Boxes=[[{Count=1}],[]],Lines=[]}"),
        (r#""Note":["a","b"]"#, "{Lines=[],Notes=['a','b']}"),
    ];
    assert_members("Order", &LISTS, &cases);
}

#[test]
fn a_list_or_a_scalar_can_be_the_root() {
    let body = |json, lists| written(json, XML, lists).expect(json);
    assert_received(&[
        ("Plain.Line[]", body(r#"{"ArrayOfLine":[{},{}]}"#, &["ArrayOfLine/Line"]), "[{},{}]"),
        ("Plain.Line[]", body("[{},null]", &["ArrayOfLine/Line", "Tags/string"]), "[{},null]"),
        ("Plain.Line[][]", body("[[{}],[]]", &["ArrayOfLine/Line", "ArrayOfArrayOfLine/ArrayOfLine"]), "[[{}],[]]"),
        ("System.Int32[][]", body(r#"{"ArrayOfArrayOfInt":[[1],[]]}"#, &[]), "[[1],[]]"),
        ("System.Double", body("7.0", &[]), "7"),
        ("System.Double", body("1e-05", &[]), "1E-05"),
        ("System.Int32", body(r#"{"int":7.0}"#, &[]), "7"),
        ("System.Decimal", body(r#"{"decimal":1e-05}"#, &[]), "0.00001"),
        ("System.Boolean", body("true", &[]), "True"),
        ("Plain.Order", body(r#"{"Order":null}"#, &[]), "null"),
    ]);
}

#[test]
fn numbers_suit_every_type_that_can_hold_them() {
    let cases = [
        (r#""@Id":7.0,"Int":7.0,"Nullable":-2e3,"Flag":1.0"#, "{Flag=True,Id=7,Int=7,Nullable=-2000}"),
        (r#""Long":9.223372036854775807e18"#, "{Long=9223372036854775807}"),
        (r#""Unsigned":18446744073709551615.0"#, "{Unsigned=18446744073709551615}"),
        (r#""Decimal":1e-05,"Double":1e-05"#, "{Decimal=0.00001,Double=1E-05}"),
        (r#""Decimal":3.50,"Double":1.5e300"#, "{Decimal=3.50,Double=1.5E+300}"),
        (r#""Decimal":7.9228162514264337593543950335E+28"#, "{Decimal=79228162514264337593543950335}"),
        (r#""Decimal":1e-28,"Double":2.5e-300"#, "{Decimal=0.0000000000000000000000000001,Double=2.5E-300}"),
        (r#""Text":"7.0","Int":-0.0"#, "{Text='7.0'}"),
    ];
    assert_members("Values", &[], &cases);
    assert!(write(br#"{"a":1e999999}"#, WriteFormat::Xml).unwrap().body.ends_with(b"<a>1e999999</a>"));
}

#[test]
fn null_suits_every_type() {
    let names = ["@Id", "Int", "Long", "Decimal", "Double", "Nullable", "Flag", "Text", "Date", "State", "Line"];
    let nulls = names.map(|name| format!(r#""{name}":null"#)).join(",");
    assert_members("Values", &[], &[(&nulls, "{}")]);
    let members = r#""@xmlns":"urn:shop","A":null,"B":[1],"C":3"#;
    assert_members("Sequence", &["B/int"], &[(members, "{B=[1],C=3}")]);
}

#[test]
fn nil_is_written_where_the_json_asks_for_it() {
    let cases = [
        (r#""Limit":null"#, "{Limit=5}"),
        (r#""Limit":{"@xsi:nil":true}"#, "{}"),
        (r#""@xmlns:xsi":"http://www.w3.org/2001/XMLSchema-instance","Limit":null"#, "{}"),
        (r#""@xmlns:i":"http://www.w3.org/2001/XMLSchema-instance","Limit":null"#, "{}"),
    ];
    assert_members("Preset", &[], &cases);
}

#[test]
fn strings_and_names_arrive_unchanged() {
    let cases = [
        (r#""Text":"""#, "{Text=''}"),
        (r#""Text":"  ""#, "{Text='  '}"),
        (r#""Text":"\n\t""#, r"{Text='\10\9'}"),
        (r#""Text":"\r\n""#, r"{Text='\13\10'}"),
        (r#""Text":" a\r]]> ""#, r"{Text=' a\13]]> '}"),
        (r#""@the label":" a\n\"<","Unit Price €":2,"1st":1"#, r#"{First=1,Label=' a\10"<',Price=2}"#),
        (r#""Unit_x0020_Price_x0020__x20AC_":2"#, "{Price=2}"),
    ];
    assert_members("Values", &[], &cases);
    assert_received(&[
        ("System.String", write(b" \n", WriteFormat::XmlString).unwrap().body, r"' \10'"),
        ("framework", written(r#"{"Values":{"Text":"\u000b\u0000"}}"#, XML, &[]).unwrap(), r"{Text='\11\0'}"),
    ]);
}

#[test]
fn a_prefix_may_be_declared_after_its_use_and_again_within() {
    let members = r#""@a:k":1,"@xmlns:a":"urn:a","@xml:space":"preserve","@xml:lang":"de","@b:absent":null,
        "b:c":{"@xmlns:b":"urn:b","@xmlns:a":"urn:c","@a:k":1,"@b:k":2},"a:d":1,"Int":7"#;
    assert_members("Values", &[], &[(members, "{Int=7}")]);
}
