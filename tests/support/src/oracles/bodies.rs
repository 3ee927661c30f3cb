//! Invariants of body conversion.

use std::sync::LazyLock;

use msmq_bodies::{
    BodyDecodeError, BodyFormat, Charset, CodePage, EncodedBody, JsonShape, Lists, OutputFormat, ReadOptions, Schema,
    SchemaMismatch, WcfOptions, WriteFormat, WriteOptions, decode_body, encode_body, is_xml, transcode,
};

use crate::bodies::read;

/// An entry of each form, with the names that the corpus uses.
const LISTS: [&str; 5] = ["Stops/string", "Lines/Line", "Order/Tags/string", "Parcel/Line[]", "v[]"];
const CODE_PAGES: [&str; 5] = ["1251", "1253", "932", "gb18030", "65001"];
const DEPTH: usize = 100;

/// Checks one input: the first byte is the body type, with 255 for a byte array, and the rest is the body. Its length
/// selects the code page.
pub fn bodies(input: &[u8]) {
    let Some((body_type, body)) = input.split_first() else { return };
    let body_type = if *body_type == u8::MAX { 0x1011 } else { (*body_type).into() };
    let code_page = CODE_PAGES[body.len() % CODE_PAGES.len()].parse().expect("a code page");
    reading(body, body_type, code_page);
    strings(body);
    documents(body);
    transcoding(body, code_page);
    schemas(body, body_type);
    calls(body);
}

/// A schema with the constructs that `xsd.exe` writes most.
pub const SHOP_SCHEMA: &str = r#"<xs:schema xmlns:xs="http://www.w3.org/2001/XMLSchema" xmlns:w="http://microsoft.com/wsdl/types/">
  <xs:element name="Order" nillable="true" type="Order"/>
  <xs:complexType name="Order">
    <xs:sequence>
      <xs:element minOccurs="1" maxOccurs="1" name="Id" type="xs:int"/>
      <xs:element minOccurs="0" maxOccurs="1" name="Customer" type="xs:string"/>
      <xs:element minOccurs="0" maxOccurs="1" name="State" type="State"/>
      <xs:element minOccurs="0" maxOccurs="1" name="Retries" type="xs:byte" default="3"/>
      <xs:element minOccurs="0" maxOccurs="1" name="Sent" type="xs:dateTime"/>
      <xs:element minOccurs="0" maxOccurs="1" name="Wait" type="w:TimeSpan"/>
      <xs:element minOccurs="0" maxOccurs="1" name="Lines" type="ArrayOfLine"/>
      <xs:element minOccurs="0" maxOccurs="unbounded" name="Note" type="xs:string"/>
    </xs:sequence>
    <xs:attribute name="Hash" type="xs:hexBinary"/>
  </xs:complexType>
  <xs:simpleType name="State">
    <xs:restriction base="xs:string"><xs:enumeration value="Open"/><xs:enumeration value="Paid"/></xs:restriction>
  </xs:simpleType>
  <xs:complexType name="ArrayOfLine">
    <xs:sequence><xs:element minOccurs="0" maxOccurs="unbounded" name="Line" nillable="true" type="Line"/></xs:sequence>
  </xs:complexType>
  <xs:complexType name="Line">
    <xs:sequence>
      <xs:element minOccurs="1" maxOccurs="1" name="Count" type="xs:int"/>
      <xs:element minOccurs="0" maxOccurs="1" name="Price" type="xs:decimal"/>
    </xs:sequence>
  </xs:complexType>
  <xs:complexType name="Gift">
    <xs:complexContent><xs:extension base="Line">
      <xs:sequence><xs:element minOccurs="0" maxOccurs="1" name="Card" type="xs:string"/></xs:sequence>
    </xs:extension></xs:complexContent>
  </xs:complexType>
</xs:schema>"#;

/// The operations of a WCF service that takes the classes of [`SHOP_SCHEMA`], as `svcutil` writes them.
pub const SERVICE_SCHEMA: &str = r#"<xs:schema xmlns:xs="http://www.w3.org/2001/XMLSchema"
    targetNamespace="http://tempuri.org/" elementFormDefault="qualified">
  <xs:import/>
  <xs:element name="Place"><xs:complexType><xs:sequence>
    <xs:element minOccurs="0" name="order" nillable="true" type="Order"/>
  </xs:sequence></xs:complexType></xs:element>
  <xs:element name="Cancel"><xs:complexType><xs:sequence>
    <xs:element minOccurs="0" name="order" nillable="true" type="Order"/>
  </xs:sequence></xs:complexType></xs:element>
  <xs:element name="Keep"><xs:complexType><xs:sequence>
    <xs:element minOccurs="0" name="line" nillable="true" type="Line"/>
  </xs:sequence></xs:complexType></xs:element>
  <xs:element name="Weigh"><xs:complexType><xs:sequence>
    <xs:element minOccurs="0" name="id" type="xs:int"/>
    <xs:element minOccurs="0" name="net" type="xs:float"/>
    <xs:element minOccurs="0" name="gross" type="xs:double"/>
  </xs:sequence></xs:complexType></xs:element>
  <xs:element name="Ping"><xs:complexType><xs:sequence/></xs:complexType></xs:element>
  <xs:element name="Tenant" nillable="true" type="xs:string"/>
</xs:schema>"#;

/// The input is a call for [`SERVICE_SCHEMA`], or the JSON of one.
fn calls(input: &[u8]) {
    static SERVICE: LazyLock<Schema> = LazyLock::new(|| {
        let files = [("service.xsd".to_owned(), SERVICE_SCHEMA.into()), ("shop.xsd".to_owned(), SHOP_SCHEMA.into())];
        Schema::parse(&files).expect("a schema")
    });
    convert_by(&SERVICE, input, 0);
    let mut options = WcfOptions::default();
    options.action = Some("http://tempuri.org/IOrders/Place".to_owned());
    options.address = Some("net.msmq://win01/private/orders".to_owned());
    options.session = true;
    if let Some(call) = SERVICE.to_wcf(input, None, &[], &options).ok().filter(|call| call.body != input) {
        assert_readable(&call.body, OutputFormat::Text);
        convert_by(&SERVICE, &call.body, 0);
    }
}

/// The input is a body for [`SHOP_SCHEMA`]. If it has a NUL, it is also a schema, followed by a body for that.
fn schemas(input: &[u8], body_type: u32) {
    static SHOP: LazyLock<Schema> =
        LazyLock::new(|| Schema::parse(&[("shop.xsd".to_owned(), SHOP_SCHEMA.into())]).expect("a schema"));
    if let Some(json) = convert_by(&SHOP, input, body_type) {
        let xml = SHOP.to_xml(&json, None, &[]).expect("its own JSON").body;
        SHOP.to_json(&xml, 0, None).expect("its own XML");
    }
    let mut parts = input.splitn(2, |byte| *byte == 0);
    if let (Some(schema), Some(body)) = (parts.next(), parts.next())
        && let Ok(schema) = Schema::parse(&[("input.xsd".to_owned(), schema.into())])
    {
        convert_by(&schema, body, 0);
    }
}

/// Converts a body in both directions. Returns its JSON if it is XML.
fn convert_by(schema: &Schema, body: &[u8], body_type: u32) -> Option<Vec<u8>> {
    let [json, xml] = [schema.to_json(body, body_type, None), schema.to_xml(body, None, &[])].map(|converted| {
        let fits = |why: &SchemaMismatch| assert!(why.to_string().len() < 8000, "a reason fits into a header");
        converted.inspect_err(fits).ok().map(|converted| converted.body)
    });
    if let Some(xml) = xml {
        assert_readable(&xml, OutputFormat::Text);
    }
    json.inspect(|json| assert!(serde_json::from_slice::<serde::de::IgnoredAny>(json).is_ok(), "JSON"))
}

fn lists() -> Lists {
    let mut lists = Lists::default();
    for entry in LISTS {
        lists.add(entry).expect("a list");
    }
    lists
}

fn reading(body: &[u8], body_type: u32, code_page: CodePage) {
    for (wanted, shape, has_settings) in [
        (OutputFormat::Text, JsonShape::Literal, false),
        (OutputFormat::Text, JsonShape::Stable, true),
        (OutputFormat::Json, JsonShape::Literal, false),
        (OutputFormat::Json, JsonShape::Literal, true),
        (OutputFormat::Json, JsonShape::Stable, false),
        (OutputFormat::Json, JsonShape::Stable, true),
    ] {
        let mut options = ReadOptions { shape, ..ReadOptions::default() };
        if has_settings {
            (options.lists, options.code_page) = (lists(), Some(code_page));
        }
        let message = match decode_body(body, body_type, wanted, &options) {
            Ok(message) => message,
            Err(why) => {
                assert!(why.to_string().len() < 2000, "a reason fits into a header");
                continue;
            }
        };
        assert!(message.soap_action.as_ref().is_none_or(|action| action.len() <= 1024), "an action fits into a header");
        let decoded = message;
        let text = str::from_utf8(&decoded.body).expect("UTF-8");
        let growth = if decoded.form == Some(BodyFormat::Wcf) { 32 } else { 16 };
        assert!(text.len() <= growth * body.len() + (1 << 20));
        let was_text = matches!(decoded.form, None | Some(BodyFormat::Text));
        if was_text {
            assert_eq!(decoded.form.is_none(), decoded.body == body, "only an unchanged body has no form");
        }
        match decoded.content_type {
            "application/json" => {
                serde_json::from_str::<serde::de::IgnoredAny>(text).expect("JSON");
                // The array of a session is one more level.
                assert!(was_text || depth(text) <= DEPTH + 1);
            }
            other if wanted == OutputFormat::Json => assert!(was_text && other == "text/plain"),
            "application/xml" => assert_readable(&decoded.body, OutputFormat::Text),
            other => assert_eq!(other, "text/plain"),
        }
    }
}

/// Returns the nesting depth of valid JSON.
fn depth(json: &str) -> usize {
    let (mut depth, mut deepest, mut is_string) = (0, 0, false);
    let mut bytes = json.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_string = !is_string,
            b'[' | b'{' if !is_string => depth += 1,
            b']' | b'}' if !is_string => depth -= 1,
            _ => {}
        }
        deepest = deepest.max(depth);
    }
    deepest
}

#[track_caller]
fn assert_readable(body: &[u8], wanted: OutputFormat) {
    match read(body, 0, wanted) {
        Ok(again) => {
            assert!(matches!(again.form, Some(BodyFormat::Xml | BodyFormat::Wcf)), "our own output: {again:?}");
        }
        Err(why) => assert!(matches!(why, BodyDecodeError::Excessive(_)), "our own output: {why}"),
    }
}

fn written(body: &[u8], options: &WriteOptions) -> Option<EncodedBody> {
    let result = encode_body(body, "text/plain", options);
    match &result {
        Ok(written) => assert!(written.body.len() <= 16 * body.len() + (1 << 20)),
        Err(why) => assert!(why.to_string().len() < 2000, "a reason fits into a line of the log"),
    }
    result.ok()
}

/// Returns the body if it is text that a string gives back unchanged: no mark, frame or padding is removed.
fn bare_text(body: &[u8]) -> Option<&str> {
    str::from_utf8(body)
        .ok()
        .filter(|text| !text.starts_with(['\u{feff}', '\u{fffe}', '\x0b']) && !text.ends_with('\0'))
}

/// Returns the string that a body holds.
fn string_in(body: &[u8], body_type: u32, options: &ReadOptions) -> String {
    let message = decode_body(body, body_type, OutputFormat::Json, options).expect("our own string");
    serde_json::from_slice(&message.body).expect("a JSON string")
}

fn strings(body: &[u8]) {
    for format in [WriteFormat::ActiveXString, WriteFormat::XmlString, WriteFormat::BinaryString] {
        let is_activex = format == WriteFormat::ActiveXString;
        let written = written(body, &WriteOptions::new(format));
        let text = if is_activex {
            // In UTF-16, these two letters have the bytes of `<?xm`.
            bare_text(body).filter(|text| !text.is_empty() && !text.contains("\u{3f3c}\u{6d78}"))
        } else {
            // The XML of a string is not wrapped again.
            str::from_utf8(body).ok().filter(|text| !text.starts_with('\u{feff}') && !text.contains("<string"))
        };
        if let Some(text) = text {
            let written = written.expect("any text is a string");
            assert_eq!(string_in(&written.body, written.body_type, &ReadOptions::default()), text);
        }
    }
}

fn documents(body: &[u8]) {
    let wcf = |session| {
        let mut call = WcfOptions::default();
        call.action = Some("http://tempuri.org/IOrders/".to_owned());
        call.address = Some("net.msmq://win01/private/orders".to_owned());
        call.data_namespace = Some("Shop".to_owned());
        (call.session, call.keep_order) = (session, session);
        WriteFormat::Wcf(call)
    };
    let xml = || WriteFormat::Xml;
    // A body that has the format may exceed what the bridge itself can read.
    let is_passed =
        |written: &EncodedBody| written.body == body || written.content_type.contains("xml") && is_xml(body);
    for (format, lists) in [(xml(), Lists::default()), (xml(), lists()), (wcf(false), lists()), (wcf(true), lists())] {
        let mut options = WriteOptions::new(format);
        options.lists = lists;
        if let Some(written) = written(body, &options).filter(|written| !written.body.is_empty() && !is_passed(written))
        {
            assert_readable(&written.body, OutputFormat::Text);
            assert_readable(&written.body, OutputFormat::Json);
        }
    }
}

fn transcoding(body: &[u8], code_page: CodePage) {
    let declared = str::from_utf8(body).ok().and_then(|text| Charset::declared(Some(text), Some(text)).ok()?);
    let options = ReadOptions { code_page: Some(code_page), ..ReadOptions::default() };
    for body_type in [8, 30] {
        if let Ok(encoded) = transcode(body, declared.unwrap_or(Charset::UTF_8), body_type, Some(code_page)) {
            assert!(encoded.len() <= 4 * body.len() + 100);
        }
        // After a letter, nothing in the text can declare or suggest another encoding.
        let Some(text) = bare_text(body).map(|text| format!("a{text}")) else { continue };
        match transcode(text.as_bytes(), Charset::UTF_8, body_type, Some(code_page)) {
            Ok(encoded) => assert_eq!(string_in(&encoded, body_type, &options), text),
            Err(why) => assert!(body_type == 30 && !text.is_ascii(), "{why}"),
        }
    }
}
