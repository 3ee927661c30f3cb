//! What a schema refuses, and its limits. `tests/e2e/schemas.rs` of the bridge lets .NET judge what it accepts.

use msmq_bodies::Schema;
use test_support::body_encoders::utf16;
use test_support::oracles::bodies::SHOP_SCHEMA;

const XSI: &str = r#"xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance""#;

pub(super) fn parse(files: &[&str]) -> Result<Schema, String> {
    let files: Vec<_> =
        files.iter().zip('a'..).map(|(text, name)| (format!("{name}.xsd"), text.as_bytes().into())).collect();
    Schema::parse(&files).map_err(|invalid| invalid.to_string())
}

/// Returns a schema whose content begins in line 2.
pub(super) fn xsd(attributes: &str, content: &str) -> String {
    format!("<xs:schema xmlns:xs='http://www.w3.org/2001/XMLSchema' {attributes}>\n{content}</xs:schema>")
}

/// Returns a schema for an element `a` with this content.
fn class(content: &str) -> String {
    xsd("", &format!("<xs:element name='a'><xs:complexType>{content}</xs:complexType></xs:element>"))
}

fn shop() -> Schema {
    parse(&[SHOP_SCHEMA]).unwrap()
}

fn json(schema: &Schema, xml: &str) -> Result<String, String> {
    let converted = schema.to_json(xml.as_bytes(), 0, None).map_err(|mismatch| mismatch.to_string())?;
    Ok(String::from_utf8(converted.body).unwrap())
}

fn xml(schema: &Schema, json: &str) -> Result<String, String> {
    let converted = schema.to_xml(json.as_bytes(), None, &[]).map_err(|mismatch| mismatch.to_string())?;
    let xml = String::from_utf8(converted.body).unwrap();
    Ok(xml.replace("<?xml version=\"1.0\"?>\n", "").replace(&format!(" {XSI}"), ""))
}

#[test]
fn simple_values_are_converted_exactly_or_not_at_all() {
    for (kind, published, expected) in [
        ("int", "7.0", Some("7")),
        ("int", "\"7\"", Some("7")),
        ("int", "7.5", None),
        ("int", "2147483648", None),
        ("unsignedByte", "-0", Some("0")),
        ("unsignedByte", "-1", None),
        ("int", "true", None),
        ("decimal", "1e-5", Some("0.00001")),
        ("decimal", "\"70.00\"", Some("70.00")),
        ("decimal", "79228162514264337593543950336", None),
        ("decimal", "0.12345678901234567890123456789", None),
        ("decimal", "1e999999", None),
        ("double", "\"-Infinity\"", Some("-INF")),
        ("double", "1e999", None),
        ("float", "1e39", None),
        ("boolean", "\"yes\"", None),
        ("string", "12345", Some("12345")),
        ("string", "[]", None),
        ("dateTime", "\"2030-01-02T03:04+01:00\"", Some("2030-01-02T03:04:00+01:00")),
        ("dateTime", "\"2030-01-02\"", Some("2030-01-02T00:00:00")),
        ("dateTime", "\"2030-02-30T00:00:00\"", None),
        ("dateTime", "\"2030-01-02 03:04:05\"", None),
        ("dateTime", "\"2030-12-31T23:59:60Z\"", None),
        ("dateTime", "1700000000", None),
        ("date", "\"2030-01-02T00:00:00Z\"", Some("2030-01-02")),
        ("date", "\"2030-01-02T09:00:00\"", None),
        ("time", "\"0001-01-01T09:30:00.5\"", Some("09:30:00.5")),
        ("time", "\"2030-01-02T09:30:00\"", None),
        ("base64Binary", "\"AQ\"", None),
        ("w:guid", "\"0F8FAD5BD9CB469FA16570867728950E\"", Some("0f8fad5b-d9cb-469f-a165-70867728950e")),
        ("w:guid", "\"order-17\"", None),
        ("w:char", "\"ab\"", None),
        ("w:char", "\"🍵\"", None),
        ("w:TimeSpan", "\"PT90M\"", Some("PT1H30M")),
        ("w:TimeSpan", "\"P1M\"", None),
        ("w:TimeSpan", "\"00:00:00.00000001\"", None),
    ] {
        let kind = if kind.contains(':') { kind.to_owned() } else { format!("xs:{kind}") };
        let member = format!("<xs:element name='v' xmlns:w='http://microsoft.com/wsdl/types/' type='{kind}'/>");
        let schema = parse(&[&class(&format!("<xs:sequence>{member}</xs:sequence>"))]).unwrap();
        match (xml(&schema, &format!("{{\"v\":{published}}}")), expected) {
            (Ok(xml), Some(expected)) => assert_eq!(xml, format!("<a><v>{expected}</v></a>")),
            (Err(why), None) => assert!(why.starts_with("a.v is not "), "{kind} {published}: {why}"),
            (result, _) => panic!("{kind} {published}: {result:?}"),
        }
    }
}

#[test]
fn json_that_would_lose_a_value_fails_and_names_the_member() {
    for (published, expected) in [
        (r#"{"Id":7,"State":1}"#, "Order.State is a number, but the schema knows its enumeration only by name"),
        (r#"{"Id":7,"State":"Lost"}"#, "Order.State is not a value that the schema lists"),
        (r#"{"Customer":"a"}"#, "Order.Id is missing"),
        (r#"{"Id":null,"Customer":"a"}"#, "Order.Id is null"),
        (r#"{"Id":7,"Retries":null}"#, "Order.Retries is null"),
        (r#"{"Id":7,"id":8}"#, "Order.Id occurs twice"),
        (r#"{"Id":7,"Custmer":"a"}"#, "Order has a member that the schema does not name: \"Custmer\""),
        (r#"{"Id":7,"Lines":{"Count":1}}"#, "Order.Lines is not an array"),
        (r#"{"Id":7,"Lines":[{"Count":1},5]}"#, "Order.Lines[1] is not an object"),
        (r#"{"Id":7,"Lines":[{"Count":1},{"Count":"x"}]}"#, "Order.Lines[1].Count is not a whole number"),
        (r#"{"Id":7,"Lines":[{"$type":"Order"}]}"#, "Order.Lines[0] has a \"$type\" that is not one class"),
        (r#"{"Id":7,"Note":["a",null]}"#, "Order.Note[1] is null"),
        (r#"{"Order":{"Id":7}}"#, "has a member that the schema does not name: \"Order\""),
        (r#"{"Id":7,"Sent":"2030-01-01","SentSpecified":false}"#, "Order.Sent has a value, although it is not marked"),
        (r#"{"Id":7,"SentSpecified":true}"#, "Order.Sent is missing"),
        ("[1]", "Order is not an object"),
        ("null", "it is null"),
        ("", "it is not JSON"),
    ] {
        let why = xml(&shop(), published).unwrap_err();
        assert!(why.contains(expected), "{published}: {why}");
    }
}

#[test]
fn xml_that_would_lose_a_value_fails_and_names_the_member() {
    for (content, expected) in [
        ("", "Order.Id is missing"),
        ("<Id/>", "Order.Id is not a whole number"),
        ("<Id xsi:nil='true'/>", "Order.Id is nil"),
        ("<Id>7</Id><Id>8</Id>", "Order.Id occurs again"),
        ("<Id unit='x'>7</Id>", "Order.Id has an attribute that the schema does not name: \"unit\""),
        ("<Id xmlns='urn:other'>7</Id>", "Order has an element that the schema does not name in that place"),
        ("<Id>7</Id><New>1</New>", "in that place and namespace: \"New\""),
        ("<Id>7</Id><Customer xsi:nil='true'>a</Customer>", "Order.Customer is nil, and yet has text"),
        ("<Id>7</Id>stray", "Order has text"),
        ("<Id>7</Id><Customer><b>a</b></Customer>", "Order.Customer has an element"),
        ("<Id>7</Id><State>1</State>", "Order.State is not a value"),
        ("<Id>7</Id><Lines><Line xsi:type='Order'/></Lines>", "Order.Lines[0] has an xsi:type"),
        ("<Id>7</Id><Note/><State>Open</State><Note/>", "Order.Note occurs again"),
        (
            "<Id>7</Id><Lines xmlns:z='http://schemas.microsoft.com/2003/10/Serialization/' z:Id='1'><Line z:Ref='1'/></Lines>",
            "Order.Lines[0] refers to an object that contains it",
        ),
    ] {
        let why = json(&shop(), &format!("<Order {XSI}>{content}</Order>")).unwrap_err();
        assert!(why.contains(expected), "{content}: {why}");
    }
    for (body, expected) in [
        ("<Invoice/>", "root element"),
        ("<Order xmlns='urn:x'/>", "another namespace"),
        ("", "not XML"),
        ("{}", "not XML"),
        ("<Order>", "one complete"),
    ] {
        assert!(json(&shop(), body).unwrap_err().contains(expected), "{body}");
    }
}

#[test]
fn the_redacted_reason_names_the_member_and_quotes_nothing() {
    let mismatch = shop().to_xml(br#"{"Id":7,"Lines":[{"Count":1,"secret":1}]}"#, None, &[]).unwrap_err();
    assert_eq!(mismatch.redacted(), "Order.Lines[0] has a member that the schema does not name");
}

#[test]
fn other_languages_need_no_type_names_and_no_letter_case() {
    let published = r#"{"lines":[{"card":"Hi","COUNT":1}],"state":"paid","id":7,"unknown":null}"#;
    let lines = r#"<Lines><Line xsi:type="Gift"><Count>1</Count><Card>Hi</Card></Line></Lines>"#;
    assert_eq!(xml(&shop(), published).unwrap(), format!("<Order><Id>7</Id><State>Paid</State>{lines}</Order>"));
}

#[test]
fn an_empty_element_has_its_default_and_an_unspecified_zero_is_left_out() {
    assert!(json(&shop(), "<Order><Id>7</Id><Retries/></Order>").unwrap().contains(r#""Retries":3"#));
    let published =
        r#"{"Id":7,"Sent":"0001-01-01T00:00:00","SentSpecified":false,"Wait":"00:00:00","WaitSpecified":false}"#;
    assert_eq!(xml(&shop(), published).unwrap(), "<Order><Id>7</Id></Order>");
}

#[test]
fn an_unknown_type_name_is_ignored_only_if_the_schema_has_one_message() {
    let convert = |roots: &str| {
        let schema = SHOP_SCHEMA.replace("</xs:schema>", &format!("{roots}</xs:schema>"));
        let converted = parse(&[&schema]).unwrap().to_xml(br#"{"Id":7}"#, None, &["Shop.Refund, Shop".to_owned()]);
        converted.map(|converted| converted.class).map_err(|mismatch| mismatch.to_string())
    };
    assert_eq!(convert("<xs:element name='Line' type='Line'/><xs:element name='Gift' type='Gift'/>").unwrap(), "Order");
    let why = convert("<xs:element name='Ping'><xs:complexType/></xs:element>").unwrap_err();
    assert_eq!(why, "it is published with a type that is no class of the schema: \"Shop.Refund, Shop\"");
}

#[test]
fn xml_in_a_string_is_converted_too() {
    let order = "<?xml version=\"1.0\" encoding=\"utf-16\"?><Order><Id>7</Id><Customer>Zoë</Customer></Order>";
    let quoted = format!("<?xml version=\"1.0\"?><string>{}</string>", order.replace('<', "&lt;"));
    let binary = msmq_bodies::WriteOptions::new(msmq_bodies::WriteFormat::BinaryString);
    let binary = msmq_bodies::encode_body(order.as_bytes(), "", &binary).unwrap().body;
    let expected = json(&shop(), order).unwrap();
    for (body, body_type) in [(quoted.into(), 0), (utf16(order), 8), (utf16(order), 0), (binary, 768)] {
        assert_eq!(String::from_utf8(shop().to_json(&body, body_type, None).unwrap().body).unwrap(), expected);
    }
}

#[test]
fn content_without_a_form_in_json_fails_only_the_bodies_that_have_it() {
    let data_set = "<xs:complexType><xs:sequence><xs:element ref='xs:schema'/><xs:any/></xs:sequence></xs:complexType>";
    let members = format!("<xs:element name='d' minOccurs='0'>{data_set}</xs:element><xs:any minOccurs='0'/>");
    let schema = parse(&[&class(&format!("<xs:sequence>{members}</xs:sequence><xs:anyAttribute/>"))]).unwrap();
    assert_eq!(json(&schema, "<a/>").unwrap(), r#"{"d":null}"#);
    assert!(json(&schema, "<a><d><Table/></d></a>").unwrap_err().starts_with("a.d has an element"));
}

#[test]
fn what_the_tools_do_not_write_is_refused_with_its_line() {
    let cyclic =
        "<xs:complexType name='t'><xs:complexContent><xs:extension base='t'/></xs:complexContent></xs:complexType>";
    for (schema, expected) in [
        (class("\n<xs:all/>"), "a.xsd, line 3: xs:all at this place is not supported"),
        (class("<xs:sequence>\n\n<xs:group ref='g'/></xs:sequence>"), "line 4: xs:group"),
        (class("<xs:sequence maxOccurs='2'><xs:element name='b'/></xs:sequence>"), "repeated xs:sequence"),
        (class("<xs:complexContent><xs:restriction base='b'/></xs:complexContent>"), "xs:restriction"),
        (class("<xs:attribute name='b' type='xs:int' default='x'/>"), "the default \"x\""),
        (xsd("", "<xs:redefine schemaLocation='b.xsd'/>"), "line 2: xs:redefine"),
        (xsd("", "<xs:element name='a' substitutionGroup='b'/>"), "substitutionGroup"),
        (xsd("", "<xs:element name='a'><xs:key name='k'/></xs:element>"), "xs:key"),
        (xsd("", "<xs:simpleType name='t'><xs:union/></xs:simpleType>"), "xs:union"),
        (xsd("", "<xs:element name='a' type='Missing'/>"), "line 2: \"Missing\" of the namespace \"\" is not defined"),
        (xsd("", "<xs:element name='a b'/>"), "not a valid XML name"),
        (xsd("", "<xs:element name='a'/>\n<xs:element name='a'/>"), "line 3: \"a\" is declared twice"),
        (xsd("", cyclic), "derives from itself"),
        (xsd("", "<xs:import/>"), "line 2: a file cannot import its own namespace"),
        (xsd("targetNamespace='http://microsoft.com/wsdl/types/'", ""), "name the file that has the message's class"),
        (xsd("", ""), "no global xs:element"),
        (
            xsd("", "<xs:import namespace='urn:x' schemaLocation='http://127.0.0.1:1/x.xsd'/>"),
            "no .xsd file in the same",
        ),
        (xsd("", &"<a>".repeat(100_000)), "nested more than 100 deep"),
        (xsd("", "<a>"), "its XML is invalid"),
        (format!("<!DOCTYPE a [<!ENTITY e 'e'>]>{}", class("")), "DTD"),
        ("<Order/>".to_owned(), "not xs:schema"),
        ("class Order {}".to_owned(), "it is not XML"),
    ] {
        let why = parse(&[&schema]).unwrap_err();
        assert!(why.contains(expected), "{expected}: {why}");
    }
}

#[test]
fn an_import_is_found_by_its_namespace_and_among_several_by_its_file_name() {
    let main = |location| xsd("", &format!("<xs:import namespace='urn:x' {location}/>"));
    let [one, other] = ["b", "c"].map(|name| xsd("targetNamespace='urn:x'", &format!("<xs:element name='{name}'/>")));
    let classes = |files: &[&str]| parse(files).map(|schema| schema.classes().collect::<String>());
    assert_eq!(classes(&[&main(""), &class(""), &one, &one]).unwrap(), "b");
    assert!(classes(&[&main(""), &one, &other]).unwrap_err().contains("both b.xsd and c.xsd have the namespace"));
    assert_eq!(parse(&[&main(r"schemaLocation='..\old\C.xsd'"), &one, &other]).unwrap().files(), ["a.xsd", "c.xsd"]);
}

#[test]
fn included_files_form_one_schema_as_those_of_hl7_do() {
    let namespace = "targetNamespace='urn:hl7' xmlns='urn:hl7' elementFormDefault='qualified'";
    let message = "<xs:include schemaLocation='../common/B.XSD'/><xs:element name='ORU' type='ORU.CONTENT'/>
        <xs:complexType name='ORU.CONTENT'><xs:sequence><xs:element ref='OBX.3'/><xs:element ref='OBX.5'/></xs:sequence>
        </xs:complexType>";
    let fields = "<xs:include schemaLocation='a.xsd'/><xs:include schemaLocation='c.xsd'/>
        <xs:group name='unused'><xs:all/></xs:group>
        <xs:attributeGroup name='item'><xs:attribute name='Item' type='xs:string' fixed='571'/></xs:attributeGroup>
        <xs:element name='OBX.3'><xs:complexType><xs:simpleContent>
            <xs:extension base='ST'><xs:attributeGroup ref='item'/></xs:extension>
        </xs:simpleContent></xs:complexType></xs:element>
        <xs:element name='OBX.5' type='varies'/>";
    // This file has no namespace, so it takes that of the others.
    let types = "<xs:simpleType name='Text'><xs:restriction base='xs:string'/></xs:simpleType>
        <xs:simpleType name='ST'><xs:restriction base='Text'/></xs:simpleType>
        <xs:complexType name='unused'><xs:complexContent><xs:restriction base='xs:anyType'/></xs:complexContent>
        </xs:complexType>
        <xs:complexType name='varies'><xs:complexContent><xs:extension base='xs:anyType'/></xs:complexContent>
        </xs:complexType>";
    let other_message = xsd(namespace, "<xs:element name='ORU'/>");
    let schema = parse(&[&xsd(namespace, message), &xsd(namespace, fields), &xsd("", types), &other_message]).unwrap();
    assert_eq!(schema.files(), ["a.xsd", "b.xsd", "c.xsd"]);

    for (item, member) in [("", ""), (" Item=\"571\"", r#""Item":"571","#)] {
        let result = format!("<ORU xmlns=\"urn:hl7\"><OBX.3{item}>Hb</OBX.3><OBX.5>13.2</OBX.5></ORU>");
        let converted = json(&schema, &result).unwrap();
        assert_eq!(converted, format!(r#"{{"OBX.3":{{{member}"Value":"Hb"}},"OBX.5":{{"Value":"13.2"}}}}"#));
        assert_eq!(xml(&schema, &converted).unwrap(), result);
        let named = schema.to_xml(converted.as_bytes(), None, &["ORU.CONTENT".to_owned()]).unwrap();
        assert_eq!(named.class, "ORU.CONTENT");
    }
}

#[test]
fn an_include_that_cannot_be_followed_names_the_cause() {
    let include = "<xs:include schemaLocation='b.xsd'/>";
    let main = xsd("targetNamespace='urn:a'", &format!("{include}<xs:import namespace='urn:c'/>"));
    let second = xsd("targetNamespace='urn:c'", include);
    let only = xsd("", include);
    for (files, expected) in [
        (vec![&only], "a.xsd, line 2: the included file \"b.xsd\" is not among"),
        (vec![&only, &xsd("", "<a>")], "b.xsd: its XML is invalid"),
        (vec![&only, &xsd("targetNamespace='urn:b'", "")], "b.xsd has another targetNamespace"),
        (vec![&main, &xsd("", ""), &second], "c.xsd, line 2: b.xsd is used in two namespaces"),
    ] {
        let why = parse(&files.iter().map(|file| file.as_str()).collect::<Vec<_>>()).unwrap_err();
        assert!(why.contains(expected), "{expected}: {why}");
    }
}

#[test]
fn attribute_groups_cannot_expand_without_limit() {
    let with_groups = |groups: String| {
        let user = "<xs:element name='a'><xs:complexType><xs:attributeGroup ref='g0'/></xs:complexType></xs:element>";
        parse(&[&xsd("", &format!("{user}{groups}"))]).unwrap_err()
    };
    let group = |own: usize, next: usize| {
        format!(
            "<xs:attributeGroup name='g{own}'>{0}{0}</xs:attributeGroup>",
            format_args!("<xs:attributeGroup ref='g{next}'/>")
        )
    };
    assert!(with_groups(group(0, 0)).contains("contains itself"));
    let doubling = (0..60).map(|own| group(own, own + 1)).chain(["<xs:attributeGroup name='g60'/>".to_owned()]);
    assert!(with_groups(doubling.collect()).contains("more than 200000 members"));
}

#[test]
fn a_time_that_dotnet_framework_does_not_write_is_its_default() {
    let order = "<xs:element name='a'><xs:complexType><xs:sequence>
        <xs:element name='Wait' type='TimeSpan'/><xs:element name='Due' type='DateTimeOffset'/>
        </xs:sequence></xs:complexType></xs:element>";
    let types = "<xs:complexType name='TimeSpan'/><xs:complexType name='DateTimeOffset'/>";
    let schema = parse(&[&xsd("", &format!("{order}{types}"))]).unwrap();
    let defaults = r#"{"Wait":"00:00:00","Due":"0001-01-01T00:00:00+00:00"}"#;
    assert_eq!(json(&schema, "<a><Wait/><Due/></a>").unwrap(), defaults);
    for published in [defaults, r#"{"Wait":{},"Due":{}}"#] {
        assert_eq!(xml(&schema, published).unwrap(), "<a><Wait></Wait><Due></Due></a>");
    }
    for (member, value) in [("Wait", r#""00:00:00""#), ("Due", "0001")] {
        let published = defaults.replacen(value, &value.replace("00:00:00", "00:05:00").replace("0001", "2030"), 1);
        let why = xml(&schema, &published).unwrap_err();
        assert!(why.starts_with(&format!("a.{member} has a value, but the XmlSerializer of .NET Framework")), "{why}");
    }
}

/// A class with nothing but strings, one of them within a second class, and an optional enumeration.
fn lenient() -> Schema {
    let optional = "minOccurs='0' maxOccurs='1'";
    let content = format!(
        "<xs:element name='Order' type='Order'/>
        <xs:complexType name='Order'><xs:sequence>
            <xs:element {optional} name='Item' type='xs:string'/><xs:element {optional} name='To' type='Address'/>
            <xs:element {optional} name='State' type='State'/><xs:element {optional} name='Mark' type='Mark'/>
        </xs:sequence></xs:complexType>
        <xs:complexType name='Address'><xs:attribute name='Town' type='xs:string'/></xs:complexType>
        <xs:complexType name='Mark'/>
        <xs:simpleType name='State'>
            <xs:restriction base='xs:string'><xs:enumeration value='Open'/><xs:enumeration value='Paid'/></xs:restriction>
        </xs:simpleType>"
    );
    parse(&[&xsd("", &content)]).unwrap()
}

#[test]
fn an_enumeration_that_is_not_marked_specified_fails_unless_it_has_its_default() {
    for published in [r#"{"State":"Paid","StateSpecified":false}"#, r#"{"State":2,"StateSpecified":false}"#] {
        assert_eq!(
            xml(&lenient(), published).unwrap_err(),
            "Order.State has a value, although it is not marked Specified"
        );
    }
}

#[test]
fn a_value_that_the_publisher_has_probably_meant_draws_a_warning() {
    for (published, warning, is_empty) in [
        ("{}", Some("the class Order has members; the publisher has probably left out the fields"), true),
        (r#"{"$type":"Order","Other":null}"#, Some("the class Order has members"), true),
        (r#"{"To":{}}"#, Some("the class Address has members"), true),
        (r#"{"Item":"Tea","To":{}}"#, Some("the class Address has members"), false),
        (r#"{"State":"Open","StateSpecified":false}"#, None, false),
        (r#"{"State":0,"StateSpecified":false}"#, None, false),
        (r#"{"Item":null}"#, None, false),
        (r#"{"Mark":{}}"#, None, false),
    ] {
        let converted = lenient().to_xml(published.as_bytes(), None, &[]).unwrap();
        assert_eq!((converted.warning.is_some(), converted.is_empty), (warning.is_some(), is_empty), "{published}");
        assert!(converted.warning.unwrap_or_default().contains(warning.unwrap_or_default()), "{published}");
    }
    let why = xml(&shop(), "{}").unwrap_err();
    assert!(why.starts_with("Order.Id is missing; the publisher has probably left out the fields"), "{why}");
}

#[test]
fn a_body_for_the_other_serializer_names_the_other_tool() {
    let namespace = "http://schemas.datacontract.org/2004/07/Shop";
    let order = "<xs:complexType name='Order'/><xs:element name='Order' nillable='true' type='tns:Order'/>";
    let contract = parse(&[&xsd(&format!("targetNamespace='{namespace}' xmlns:tns='{namespace}'"), order)]).unwrap();
    for body in ["<Order/>", "<Renamed/>"] {
        assert!(json(&contract, body).unwrap_err().contains("XmlMessageFormatter, export the schema with xsd.exe"));
    }
    let why = json(&shop(), &format!("<Order xmlns='{namespace}'/>")).unwrap_err();
    assert!(why.contains("DataContractSerializer, export the schema with svcutil /dconly"), "{why}");
}

#[test]
fn a_publisher_can_name_an_array_a_generic_class_or_a_derived_class() {
    let list = "<xs:sequence><xs:element name='a' minOccurs='0' maxOccurs='unbounded' type='xs:int'/></xs:sequence>";
    let roots = [("ArrayOfOrder", list), ("ArrayOfInt", list), ("PageOfOrderSaTnBy87", ""), ("PageOfLine", "")];
    let roots = roots.map(|(name, content)| {
        format!("<xs:element name='{name}' type='{name}'/><xs:complexType name='{name}'>{content}</xs:complexType>")
    });
    let roots = format!("{}<xs:element name='Line' type='Line'/></xs:schema>", roots.concat());
    let schema = parse(&[&SHOP_SCHEMA.replace("</xs:schema>", &roots)]).unwrap();
    let convert = |name: &str, json: &str| schema.to_xml(json.as_bytes(), None, &[name.to_owned()]).unwrap();
    for (name, json, class) in [
        ("Shop.Order[], Shop", "[]", "ArrayOfOrder"),
        ("urn:message:Shop:Order[]", "[]", "ArrayOfOrder"),
        ("System.Collections.Generic.List`1[[Shop.Order, Shop]], mscorlib", "[]", "ArrayOfOrder"),
        ("Shop.Page`1[[Shop.Order, Shop, Version=1.0.0.0]], Shop", "{}", "PageOfOrderSaTnBy87"),
        ("urn:message:Shop:Page[[Shop:Line]]", "{}", "PageOfLine"),
    ] {
        assert_eq!(convert(name, json).class, class, "{name}");
    }
    // Its members alone would make it a line.
    assert!(String::from_utf8(convert("Shop.Gift, Shop", r#"{"Count":1}"#).body).unwrap().contains("type=\"Gift\""));
}

#[test]
fn small_objects_of_a_wide_class_stay_within_the_limits() {
    let schema = |member: &str| {
        let members = (0..5000)
            .map(|index| format!("<xs:element name='m{index}' minOccurs='0' {member}/>"))
            .collect::<Vec<_>>()
            .concat();
        let item = format!("<xs:complexType><xs:sequence>{members}</xs:sequence></xs:complexType>");
        let list = format!("<xs:sequence><xs:element name='b' maxOccurs='unbounded'>{item}</xs:element></xs:sequence>");
        parse(&[&class(&list)]).unwrap()
    };
    let objects = format!("{{\"b\":[{}{{}}]}}", "{},".repeat(10_000));
    assert!(
        json(&schema("type='xs:string'"), &format!("<a>{}</a>", "<b/>".repeat(1000)))
            .unwrap_err()
            .contains("larger than")
    );
    assert!(xml(&schema("nillable='true'"), &objects).unwrap_err().contains("larger than"));
    assert!(xml(&schema("type='xs:string'"), &objects).unwrap_err().contains("too many objects"));
}

#[test]
fn a_body_of_4_mib_is_converted_in_both_directions() {
    let line = "<Line><Count>2</Count><Price>3.50</Price></Line>";
    let order =
        format!("<Order><Id>7</Id><Retries>3</Retries><Lines>{}</Lines></Order>", line.repeat((4 << 20) / line.len()));
    assert!(xml(&shop(), &json(&shop(), &order).unwrap()).unwrap() == order);
}
