//! What a WCF service reads from the calls that are written.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use msmq_bodies::{JsonShape, OutputFormat, ReadOptions, WcfOptions, WriteFormat, decode_body};
use test_support::bodies::read;
use test_support::body_encoders::datagram;

use super::{assert_received, received};
use crate::common::wcf_calls::{LISTS, PING, call, call_with, envelope, order};
use crate::common::writing::{lists, written};

fn other_namespaces(options: &mut WcfOptions) {
    options.member_namespaces = [("Address", "Common"), ("Counts", "System")].map(|(a, b)| (a.into(), b.into())).into();
}

#[test]
fn plain_json_arrives_complete() {
    let cases = [
        (
            r#""Id":7,"Customer":"x","Lines":[{"Price":3.50,"Count":2.0},null],"Tags":["a",null,""]"#,
            "Place[{Customer='x',Id=7,Lines=[{Count=2,Price=3.50},null],Tags=['a',null,'']}]",
        ),
        (
            r#""comment":" \r\n\u0000<𝄞","Unit Price":1e-05,"Id":1"#,
            r"Place[{Id=1,UnitPrice=0.00001,comment=' \13\10\0<𝄞'}]",
        ),
        (r#""Customer":" ","Tags":[],"Lines":null,"Unit Price":null,"Address":null"#, "Place[{Customer=' ',Tags=[]}]"),
        (r#""Matrix":[[1,2],[],null],"Boxes":[[{"Count":1}]]"#, "Place[{Boxes=[[{Count=1}]],Matrix=[[1,2],[],null]}]"),
        (r#""Lines":{"Line":[{},{}]},"Tags":{"string":"a"}"#, "Place[{Lines=[{},{}],Tags=['a']}]"),
        (r#""Stock":{"tea":2,"green tea":3}"#, "Place[{Stock={'tea':2,'green tea':3}}]"),
        (r#""Stock":[{"Value":2,"Key":"tea"}]"#, "Place[{Stock={'tea':2}}]"),
        (r#""Payer":{"$ref":"p"},"Buyer":{"$id":"p","Name":"Z"}"#, "Place[{Buyer={Name='Z'},Payer={Name='Z'}}]"),
        (
            r#""State":"Paid","Sent":"2024-05-06T07:08:09","Seal":"AQI=""#,
            "Place[{Seal=[1,2],Sent=2024-05-06T07:08:09,State=Paid}]",
        ),
        (
            r#""Address":{"@xmlns":"http://schemas.datacontract.org/2004/07/Common","Town":"Bonn"},"Id":1"#,
            "Place[{Address={Town='Bonn'},Id=1}]",
        ),
    ];
    assert_received(&cases.map(|(members, read)| ("datagram", call(&order(members)), read)));
}

#[test]
fn parameters_keep_their_order_and_need_no_data_namespace() {
    let simple = |json| call_with(json, |options| options.data_namespace = None).expect(json);
    let body = simple(r#"{"Rename":{"name":"n","id":7,"others":[1,2]}}"#);
    let text = String::from_utf8(read(&body, 0, OutputFormat::Text).unwrap().body.into()).unwrap();
    assert!(text.contains("<name>n</name><id>7</id><others"), "{text}");
    assert_received(&[
        ("datagram", body, "Rename['n',7,[1,2]]"),
        ("datagram", simple(r#"{"Rename":{"name":null,"id":7,"others":[]}}"#), "Rename[null,7,[]]"),
        ("datagram", simple(r#"{"Ping":null}"#), "Ping[]"),
        ("datagram", simple(r#"{"Place":{"order":null}}"#), "Place[null]"),
    ]);
}

#[test]
fn settings_describe_other_contracts() {
    let returns = |json, action: &str, namespace: Option<&str>| {
        call_with(json, |options| {
            options.address = Some("net.msmq://localhost/private/returns".into());
            options.action = Some(action.into());
            options.service_namespace = namespace.map(Into::into);
        })
    };
    let bodies = [
        (returns(r#"{"Return":{"id":1}}"#, "http://example.com/shop/IReturns/Return", None), "Return[1]"),
        (returns(r#"{"Cancel":{"id":1}}"#, "urn:cancel", Some("http://example.com/shop")), "Cancel[1]"),
        (returns(r#"{"Cancel":{"@xmlns":"http://example.com/shop","id":1}}"#, "urn:cancel", None), "Cancel[1]"),
        (
            call_with(&order(r#""Counts":[1,null],"Address":{"Town":"B"},"Id":1"#), other_namespaces),
            "Place[{Address={Town='B'},Counts=[1,null],Id=1}]",
        ),
        (
            call_with(&order(r#""Lines":[{"$type":"Gift","Count":1,"Card":"c"}]"#), |options| {
                options.keep_order = true;
            }),
            "Place[{Lines=[{Card='c',Count=1}]}]",
        ),
        (
            call_with(r#"{"Keep":{"bare":{"$type":"MoreBare","Name":"n","Ids":[1]},"id":2}}"#, |options| {
                options.data_namespace = Some(String::new());
            }),
            "Keep[{Ids=[1],Name='n'},2]",
        ),
    ];
    assert_received(&bodies.map(|(body, read)| ("datagram", body.expect(read), read)));
}

#[test]
fn the_values_of_a_dictionary_are_data_contracts() {
    let mut options = WcfOptions::default();
    options.action = Some("http://tempuri.org/IOrders/Place".into());
    options.address = Some("net.msmq://localhost/private/orders".into());
    options.data_namespace = Some("Shop".into());
    let entry = "ByNumber/KeyValueOfintLineoqmWvj_PW";
    let body = written(&order(r#""ByNumber":{"4":{"Price":1,"Count":2}}"#), WriteFormat::Wcf(options), &[entry]);
    assert_received(&[("datagram", body.unwrap(), "Place[{ByNumber={4:{Count=2,Price=1}}}]")]);
}

#[test]
fn text_of_every_length_arrives() {
    let names = [255, 256, 65_535, 65_536].map(|length| "x".repeat(length));
    let read = names.each_ref().map(|name| format!("Place[{{Customer='{name}'}}]"));
    let bodies = names.iter().map(|name| call(&order(&format!(r#""Customer":"{name}""#))));
    assert_received(&bodies.zip(&read).map(|(body, read)| ("datagram", body, read.as_str())).collect::<Vec<_>>());
}

#[test]
fn xml_is_an_operation_or_an_envelope() {
    let place = r#"<?xml version="1.0"?><!-- c -->
        <t:Place xmlns:t="http://tempuri.org/">
          <t:order xmlns="http://schemas.datacontract.org/2004/07/Shop"
              xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance">
            <Customer xml:space="preserve"> a&#xD;&amp;<![CDATA[<]]></Customer>
            <Id>7</Id> <Lines> <Line xsi:nil="1"/> </Lines>
            <Matrix xmlns:b="http://schemas.microsoft.com/2003/10/Serialization/Arrays">
              <b:ArrayOfint> <b:int>1</b:int> <b:int>2</b:int> </b:ArrayOfint>
            </Matrix>
          </t:order>
        </t:Place>"#;
    let headers = "<s:Header><Tenant xmlns='urn:x'>1</Tenant> <a:To>net.msmq://other/queue</a:To></s:Header>";
    let complete = envelope(&format!(
        "<s:Header><a:Action>http://tempuri.org/IOrders/Ping</a:Action><a:To>net.msmq://localhost/private/orders</a:To>\
         </s:Header><s:Body>{PING}</s:Body>"
    ));
    let unprefixed =
        format!("<Envelope xmlns='http://www.w3.org/2003/05/soap-envelope'><Body>{PING}</Body></Envelope>");
    assert_received(&[
        ("datagram", call(place), r"Place[{Customer=' a\13&<',Id=7,Lines=[null],Matrix=[[1,2]]}]"),
        ("datagram", call("<Rename><name>n</name><id>7</id></Rename>"), "Rename['n',7,null]"),
        ("datagram", call(&unprefixed), "Ping[]"),
        ("datagram", call(&envelope(&format!("{headers}<s:Body>{PING}</s:Body>"))), "Tenant Ping[]"),
        ("datagram", call_with(&complete, |options| *options = WcfOptions::default()).unwrap(), "Ping[]"),
        ("datagram", call_with(&complete, |options| options.action = Some("urn:other".into())).unwrap(), "Ping[]"),
    ]);
}

#[test]
fn the_service_checks_the_address_and_the_action() {
    let to = |address: &str| call_with(PING, |options| options.address = Some(address.into())).unwrap();
    assert_received(&[
        ("datagram", to("net.msmq://win01/private/orders"), "Ping[]"),
        ("datagram", to("net.msmq://localhost/private/other"), "!address"),
        ("datagram", call_with(PING, |options| options.action = Some("urn:other".into())).unwrap(), "!action"),
    ]);
}

#[test]
fn a_session_holds_one_call_or_several() {
    let session = |text: &str| call_with(text, |options| options.session = true).expect(text);
    let ping = envelope(&format!("<s:Body>{PING}</s:Body>"));
    assert_received(&[
        ("session", session(r#"{"Ping":{}}"#), "Ping[]"),
        ("session", session(r#"[{"Ping":{}},{"Place":{"order":{"Id":7}}}]"#), "Ping[] Place[{Id=7}]"),
        ("session", session(&format!("<Session>{ping}{ping}</Session>")), "Ping[] Ping[]"),
        ("datagram", call(r#"[{"Ping":{}}]"#), "Ping[]"),
    ]);
}

#[test]
fn what_is_read_from_a_client_writes_back_to_the_same_call() {
    const ORDER: &str = "Place[{Address={Town='Bonn'},Buyer={Name='Zoë'},Counts=[1,null],Customer='a\\13b',Id=7,\
        Lines=[{Count=2,Price=3.50},null],Matrix=[[1,2],[3]],Payer={Name='Zoë'},Seal=[1,2],Sent=2024-05-06T00:00:00,\
        State=Paid,Stock={'tea':2},Tags=['a',null],UnitPrice=1.5}]";
    let Some(answers) = received(&[("client", &[])]) else { return };
    let sent = datagram(7, &BASE64_STANDARD.decode(&answers[0]).expect(&answers[0]));
    let text = |wanted, options: &ReadOptions| {
        String::from_utf8(decode_body(&sent, 0, wanted, options).unwrap().body.into()).unwrap()
    };
    let mut stable = ReadOptions::default();
    (stable.shape, stable.lists) = (JsonShape::Stable, lists(&LISTS));
    let literal = text(OutputFormat::Json, &ReadOptions::default());
    assert_received(&[
        ("datagram", call(&text(OutputFormat::Text, &ReadOptions::default())), ORDER),
        ("datagram", call_with(&literal, |options| options.data_namespace = None).expect(&literal), ORDER),
        ("datagram", call_with(&text(OutputFormat::Json, &stable), other_namespaces).unwrap(), ORDER),
    ]);
}
