//! WCF calls by a schema. `tests/e2e/recipes.rs` of the bridge lets WCF itself write and read them.

use msmq_bodies::{BodyFormat, OutputFormat, Schema, SchemaBody, WcfOptions};
use test_support::bodies::read;
use test_support::oracles::bodies::{SERVICE_SCHEMA, SHOP_SCHEMA};

use crate::common::wcf_calls::{call, call_with, envelope};
use crate::schema::parse;

const CONTRACT: &str = "http://tempuri.org/IOrders/";
const ADDRESS: &str = "net.msmq://win01/private/orders";

fn service() -> Schema {
    parse(&[SERVICE_SCHEMA, SHOP_SCHEMA]).unwrap()
}

fn to_json(frame: &[u8]) -> Result<SchemaBody, String> {
    service().to_json(frame, 0, None).map_err(|mismatch| mismatch.to_string())
}

fn to_wcf(json: &str, type_name: &str, action: &str) -> Result<SchemaBody, String> {
    let mut options = WcfOptions::default();
    options.action = Some(action.to_owned());
    options.address = Some(ADDRESS.to_owned());
    options.session = json.starts_with('[');
    service().to_wcf(json.as_bytes(), None, &[type_name.to_owned()], &options).map_err(|mismatch| mismatch.to_string())
}

fn text(frame: &[u8]) -> String {
    String::from_utf8(read(frame, 0, OutputFormat::Text).unwrap().body.into_owned()).unwrap()
}

/// Returns a call of the service, whose classes have no namespace.
fn operation(name: &str, parameters: &str) -> String {
    format!("<t:{name} xmlns:t='http://tempuri.org/'>{parameters}</t:{name}>")
}

#[test]
fn a_call_becomes_its_only_object_or_an_object_of_its_parameters() {
    let line = "<t:line><Count>2</Count></t:line>";
    for (name, parameters, class, json) in [
        ("Keep", line, "Line", r#"{"Count":2,"PriceSpecified":false}"#),
        ("Keep", "", "Line", "null"),
        ("Place", "<t:order xmlns:i='http://www.w3.org/2001/XMLSchema-instance' i:nil='true'/>", "Place", "null"),
        ("Weigh", "<t:id>7</t:id><t:net>0.5</t:net>", "Weigh", r#"{"id":7,"net":0.5}"#),
        ("Ping", "", "Ping", "{}"),
    ] {
        let converted = to_json(&call(&operation(name, parameters))).unwrap();
        assert_eq!((str::from_utf8(&converted.body).unwrap(), converted.class.as_str()), (json, class));
        assert_eq!((converted.form, converted.soap_action), (BodyFormat::Wcf, Some(format!("{CONTRACT}{name}"))));
    }
}

#[test]
fn a_float_and_a_double_in_the_same_record_keep_their_own_values() {
    let mut frame = call(&operation("Weigh", "<t:net>AAA</t:net><t:gross>AAA</t:gross>"));
    while let Some(text) = frame.windows(5).position(|record| record == b"\x99\x03AAA") {
        frame.splice(text..text + 5, [0x91].into_iter().chain(0.1_f32.to_le_bytes()));
    }
    assert_eq!(str::from_utf8(&to_json(&frame).unwrap().body), Ok(r#"{"net":0.1,"gross":0.10000000149011612}"#));
}

#[test]
fn a_session_is_an_array_that_names_each_operation_in_both_directions() {
    let calls = [operation("Weigh", "<t:id>7</t:id>"), operation("Ping", "")];
    for (count, json) in [(1, r#"[{"Weigh":{"id":7}}]"#), (2, r#"[{"Weigh":{"id":7}},{"Ping":{}}]"#)] {
        let session = format!("<Session>{}</Session>", calls[..count].concat());
        let converted = to_json(&call_with(&session, |options| options.session = true).unwrap()).unwrap();
        assert_eq!((str::from_utf8(&converted.body).unwrap(), converted.class.as_str()), (json, "Session"));

        // A forwarded session has the action of its first call.
        let written = to_wcf(json, "Session", &converted.soap_action.unwrap()).unwrap();
        assert_eq!(to_json(&written.body).unwrap().body, json.as_bytes());
        assert_eq!(text(&written.body).matches("IOrders/Ping<").count(), count - 1);
    }
}

#[test]
fn the_type_or_the_action_names_the_operation() {
    let order = r#"{"Id":7}"#;
    for (json, type_name, action, called) in [
        (order, "Cancel", CONTRACT, "Cancel"),
        (order, "Shop.Order, Shop", "http://tempuri.org/IOrders/Cancel", "Cancel"),
        (order, "Shop.OrderPlaced, Shop", "http://tempuri.org/IOrders/Place", "Place"),
        (r#"{"Count":1}"#, "urn:message:Shop:Line", CONTRACT, "Keep"),
        (r#"{"Count":1}"#, "Shop.Gift, Shop", CONTRACT, "Keep"),
        ("{}", "ping", CONTRACT, "Ping"),
    ] {
        let written = to_wcf(json, type_name, action).unwrap();
        let envelope = text(&written.body);
        assert!(envelope.contains(&format!(">{CONTRACT}{called}<")) && envelope.contains(ADDRESS), "{envelope}");
        assert!(envelope.contains(&format!(":{called} ")), "{envelope}");
        assert_eq!(envelope.contains("type=\"Gift\""), type_name.contains("Gift"));
        assert_eq!(written.warning, None);
    }
}

#[test]
fn json_that_could_call_the_wrong_operation_fails() {
    let order = r#"{"Id":7}"#;
    for (json, type_name, action, expected) in [
        (order, "Shop.Order, Shop", CONTRACT, "not one operation: \"Shop.Order, Shop\"; let the publisher name it"),
        (" []", "Place", CONTRACT, "is an array, which stands for a session; set to.wcf.session"),
        (order, "", CONTRACT, "does not show which operation"),
        (order, "Cancel", "http://tempuri.org/IOrders/Place", "the type of another operation than its action, Place"),
        (r#"{"Id":"x"}"#, "Place", CONTRACT, "Place.Id is not a whole number"),
        (r#"[{"Ping":{}},{"Pong":{}}]"#, "", CONTRACT, "Session[1] calls an operation that the schema does not name"),
        (r#"[{"Ping":{},"Place":{}}]"#, "", CONTRACT, "Session[0] is not an object with the name of one operation"),
        (r#"[{"Ping":{}},{"Weigh":{"id":1}}]"#, "", "urn:ping", "Session[1] calls a second operation"),
        ("[]", "", CONTRACT, "it has no WCF call"),
    ] {
        let why = to_wcf(json, type_name, action).unwrap_err();
        assert!(why.contains(expected), "{json}: {why}");
    }
    assert!(to_wcf(r#"[{"Weigh":{"id":1}},{"Weigh":{}},{"Ping":{}}]"#, "", CONTRACT).unwrap().is_empty);
}

#[test]
fn a_call_that_would_lose_a_value_fails() {
    let ping = operation("Ping", "");
    let with_header = |header: &str| envelope(&format!("<s:Header>{header}</s:Header><s:Body>{ping}</s:Body>"));
    for (xml, expected) in [
        (operation("Pong", ""), "\"Pong\"; export the service contract with svcutil, without /dconly"),
        (operation("Keep", "<t:line><Count>2</Count></t:line><t:more/>"), "Keep has an element"),
        (operation("Keep", "<t:line/>"), "Line.Count is missing"),
        (with_header(&operation("Tenant", "a")), "Tenant is a SOAP header"),
        (envelope(&format!("<s:Body>{ping}{ping}</s:Body>")), "not one element"),
    ] {
        let why = to_json(&call(&xml)).unwrap_err();
        assert!(why.contains(expected), "{xml}: {why}");
    }
    assert_eq!(to_json(&call(&with_header("<Trace xmlns='urn:other'/>"))).unwrap().body, b"{}");
}

#[test]
fn a_session_of_4_mib_is_converted_in_both_directions() {
    let calls = r#"{"Weigh":{"id":7}},"#.repeat(22_000);
    let json = format!(r#"[{calls}{{"Ping":{{}}}}]"#);
    let written = to_wcf(&json, "", CONTRACT).unwrap().body;
    assert!(written.len() > 3 << 20);
    assert!(to_json(&written).unwrap().body == json.as_bytes());
}

#[test]
fn the_element_of_a_reply_is_no_operation() {
    let element = |name: &str, member: &str, kind: &str| {
        let member = format!("<xs:element minOccurs='0' name='{member}' nillable='true' type='{kind}'/>");
        format!(
            "<xs:element name='{name}'><xs:complexType><xs:sequence>{member}</xs:sequence></xs:complexType></xs:element>"
        )
    };
    let further = [
        element("GetLine", "id", "xs:int"),
        element("GetLineResponse", "GetLineResult", "Line"),
        "<xs:element name='WeighResponse'><xs:complexType><xs:sequence/></xs:complexType></xs:element>".to_owned(),
        // A client's callback, which only has such a name.
        element("PingResponse", "delay", "xs:int"),
    ];
    let service = SERVICE_SCHEMA.replace("</xs:schema>", &(further.concat() + "</xs:schema>"));
    let schema = parse(&[&service, SHOP_SCHEMA]).unwrap();
    let operations: Vec<_> = schema.operations().collect();
    assert_eq!(operations, ["Place", "Cancel", "Keep", "Weigh", "Ping", "GetLine", "PingResponse"]);
    let call = call(&operation("Keep", "<t:line><Count>2</Count></t:line>"));
    assert_eq!(schema.to_json(&call, 0, None).unwrap().class, "Line");
    let mut options = WcfOptions::default();
    (options.action, options.address) = (Some(CONTRACT.to_owned()), Some(ADDRESS.to_owned()));
    let written = schema.to_wcf(br#"{"Count":2}"#, None, &["Line".to_owned()], &options).unwrap();
    assert!(text(&written.body).contains("IOrders/Keep<"));
}
