//! Converts between the XML of a .NET class and the JSON that System.Text.Json has for it, by the class's schema.
//!
//! `files` selects the files of a schema, and `compile` turns them into a `model` of the classes. `to_json` and `to_xml`
//! walk a body and the model together. Neither drops, rounds or invents a value: they fail, and name the member.
//! The `calls` of each do the same for the SOAP envelopes of WCF.

mod compile;
mod error;
mod files;
mod model;
mod naming;
mod selection;
mod simple;
mod temporal;
mod to_json;
mod to_xml;

use std::sync::Arc;

use self::error::Failure;
pub use self::error::{InvalidSchema, SchemaMismatch};
use self::model::Model;
use crate::decode_error::BodyDecodeError;
use crate::xml::Document;
use crate::{BodyFormat, Charset, CodePage, OutputFormat, WcfOptions, activex, nrbf, text, wcf, writing, xml};

/// The classes that an XML schema describes, as `xsd.exe` writes it for `XmlSerializer`, or `svcutil` for data contracts
/// and the operations of WCF. Cheap to clone.
///
/// ```
/// let xsd = br#"<schema xmlns="http://www.w3.org/2001/XMLSchema">
///   <element name="Order"><complexType><sequence><element name="Id" type="int"/></sequence></complexType></element>
/// </schema>"#;
/// let schema = msmq_bodies::Schema::parse(&[("order.xsd".to_owned(), xsd.to_vec())])?;
/// assert_eq!(schema.to_json(b"<Order><Id>7</Id></Order>", 0, None)?.body, br#"{"Id":7}"#);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schema(Arc<Model>);

/// A body that a [`Schema`] has converted.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SchemaBody {
    /// JSON or XML in UTF-8, or the frame of a WCF call.
    pub body: Vec<u8>,
    /// The name of the class that the JSON stands for. For a WCF call, that is the class of its only parameter if no
    /// other operation takes it, or else the name of the operation. For a session, it is `Session`.
    pub class: String,
    /// The format on the side of Windows: XML or WCF.
    pub form: BodyFormat,
    /// The action of a WCF call that has become JSON.
    pub soap_action: Option<String>,
    /// What the publisher of the JSON has probably meant to give, but the result lacks. It has no part of the body.
    pub warning: Option<String>,
    /// Whether the JSON has no value at all, although its class has members. `warning` names the likely reason.
    pub is_empty: bool,
}

impl SchemaBody {
    fn new(body: Vec<u8>, class: &str, form: BodyFormat) -> Self {
        Self { body, class: class.to_owned(), form, soap_action: None, warning: None, is_empty: false }
    }
}

impl Schema {
    /// Reads the schema in the first of `files`, which are names with contents. The others are the files beside it, of
    /// which it uses those that it imports or includes, and those that derive classes from its own.
    pub fn parse(files: &[(String, Vec<u8>)]) -> Result<Self, InvalidSchema> {
        files::with_selected(files, compile::compile).map(|model| Self(Arc::new(model)))
    }

    /// Returns the names of the files that the schema consists of.
    pub fn files(&self) -> &[String] {
        &self.0.files
    }

    /// Returns the names of the classes that a body can have.
    pub fn classes(&self) -> impl Iterator<Item = &str> {
        self.0.roots.iter().map(|root| root.class.as_str())
    }

    /// Returns the names of the elements that can be operations of a WCF service.
    pub fn operations(&self) -> impl Iterator<Item = &str> {
        self.0.operations.iter().map(|operation| operation.element.name.local.as_str())
    }

    /// Returns whether the classes are exported for `DataContractSerializer`, and not for `XmlSerializer`.
    pub fn has_data_contracts(&self) -> bool {
        self.0.has_data_contracts
    }

    /// Converts an MSMQ body with XML or with WCF calls to JSON. The XML may also be the content of a string from COM
    /// or .NET. `code_page` is that of [`ReadOptions`](crate::ReadOptions).
    pub fn to_json(
        &self,
        body: &[u8],
        body_type: u32,
        code_page: Option<CodePage>,
    ) -> Result<SchemaBody, SchemaMismatch> {
        let options = crate::ReadOptions { code_page, ..Default::default() };
        let converted = if activex::is_self_describing(body_type) || nrbf::is_binary(body) {
            let text = crate::decode_body(body, body_type, OutputFormat::Text, &options);
            match text {
                Ok(text) => self.xml_to_json(&text.body, None),
                Err(BodyDecodeError::Unsupported(_)) if nrbf::is_binary(body) => {
                    let failure = Failure::new("is an object from BinaryMessageFormatter, which has no XML schema");
                    Err(failure.advising("replace to.schema with shape = \"stable\""))
                }
                Err(error) => Err(error.into()),
            }
        } else if wcf::is_frame(body) {
            to_json::calls::convert(&self.0, body)
        } else {
            self.xml_to_json(body, code_page)
        };
        Ok(converted?)
    }

    fn xml_to_json(&self, body: &[u8], code_page: Option<CodePage>) -> Result<SchemaBody, Failure> {
        if !xml::is_xml(body) {
            return Err(BodyDecodeError::Unsupported("it is not XML, and a schema describes only XML".into()).into());
        }
        let text = text::decode_untyped(body, code_page)?.text;
        let document = Document::read(&text)?;
        match xml::quoted_xml(&document) {
            Some(quoted) => to_json::convert(&self.0, &Document::read(&quoted)?, body.len()),
            None => to_json::convert(&self.0, &document, body.len()),
        }
    }

    /// Converts JSON to XML. `type_names` are what the publisher has called the class, in the notation of any .NET
    /// framework. Without one, the members of the JSON decide. XML passes if its root element is a class of the schema.
    pub fn to_xml(
        &self,
        body: &[u8],
        charset: Option<Charset>,
        type_names: &[String],
    ) -> Result<SchemaBody, SchemaMismatch> {
        let text = writing::decode(body, charset).map_err(Failure::from)?;
        if xml::is_xml(text.as_bytes()) {
            let class = to_json::class_of(&self.0, &Document::read(&text).map_err(Failure::from)?)?;
            return Ok(SchemaBody::new(writing::passed_xml(body, &text), class, BodyFormat::Xml));
        }
        Ok(to_xml::convert(&self.0, &text, type_names)?)
    }

    /// Converts JSON to a call of a WCF service, or an array of calls to a session. `type_names` or the action name the
    /// operation. Of the `options`, the schema replaces all but the action, the address and `session`. A body that
    /// already is a call passes.
    pub fn to_wcf(
        &self,
        body: &[u8],
        charset: Option<Charset>,
        type_names: &[String],
        options: &WcfOptions,
    ) -> Result<SchemaBody, SchemaMismatch> {
        if wcf::is_frame(body) {
            let class = to_json::calls::convert(&self.0, body).map_or_default(|call| call.class);
            return Ok(SchemaBody::new(writing::passed_call(body).map_err(Failure::from)?, &class, BodyFormat::Wcf));
        }
        let json = charset.unwrap_or(Charset::UTF_8).decode(body).map_err(Failure::from)?;
        Ok(to_xml::calls::convert(&self.0, &json, type_names, options)?)
    }
}
