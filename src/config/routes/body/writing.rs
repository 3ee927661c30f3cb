//! How a route to MSMQ converts bodies.

use msmq::wire::FormatName;
use msmq_bodies::{CodePage, Lists, Schema, WcfOptions, WriteFormat, WriteOptions};

use super::{BodyConversion, BodyPolicy, UNCHANGED, read, read_code_page, read_lists, require_form, schema};
use crate::config::reading::raw::Section;
use crate::config::routes::return_route::Destination;
use crate::config::routes::route::SecurityMode;

/// The values of `to.body`. The settings of a WCF call are read after it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    ActiveXString,
    XmlString,
    BinaryString,
    Xml,
    Wcf,
}

const FORMS: [(&str, Option<Form>); 6] = [
    ("as-is", None),
    ("activex-string", Some(Form::ActiveXString)),
    ("xml-string", Some(Form::XmlString)),
    ("binary-string", Some(Form::BinaryString)),
    ("xml", Some(Form::Xml)),
    ("wcf", Some(Form::Wcf)),
];

const NO_OPERATIONS: &str = "it has no operation of a service; export the service contract with svcutil, without \
    /dconly, and name the file of its namespace, such as tempuri.org.xsd";

const FOR_DATA_CONTRACTS: &str =
    "; only DataContractSerializer reads that XML, so for XmlMessageFormatter export the schema with xsd.exe";

/// `to.body`, and the keys that refine it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BodyWriting {
    /// `None` if bodies are not converted.
    format: Option<WriteFormat>,
    pub(crate) policy: BodyPolicy,
    lists: Lists,
    pub(crate) code_page: Option<CodePage>,
    pub(crate) schema: Option<Schema>,
}

impl BodyWriting {
    /// Reads all keys for bodies.
    pub(in crate::config) fn read(to: &Section<'_>, mode: SecurityMode) -> Self {
        let BodyConversion { form, policy } = read(to, &FORMS, mode);
        let lists = read_lists(to);
        let code_page = read_code_page(to);
        let wcf = read_wcf(&to.section("wcf"), to.has("schema"));
        let is_xml = matches!(form, Some(Form::Xml | Form::Wcf));
        require_form(to, "lists", is_xml || lists.is_empty(), "\"xml\" or \"wcf\"");
        require_form(to, "wcf", form == Some(Form::Wcf), "\"wcf\"");
        require_form(to, "code_page", form.is_none(), "\"as-is\", because the other forms are Unicode");
        if code_page.is_some() && mode == SecurityMode::Transparent {
            to.key_error("code_page", UNCHANGED.to_owned());
        }
        let schema = schema::read(to, is_xml, "\"xml\" or \"wcf\"", &["lists"]);
        if form == Some(Form::Wcf) && schema.as_ref().is_some_and(|schema| schema.operations().next().is_none()) {
            to.key_error("schema", NO_OPERATIONS.to_owned());
        }
        let format = form.map(|form| match form {
            Form::ActiveXString => WriteFormat::ActiveXString,
            Form::XmlString => WriteFormat::XmlString,
            Form::BinaryString => WriteFormat::BinaryString,
            Form::Xml => WriteFormat::Xml,
            Form::Wcf => WriteFormat::Wcf(wcf),
        });
        Self { format, policy, lists, code_page, schema }
    }

    /// Reports settings that do not fit the rest of the target.
    pub(in crate::config) fn check(&self, to: &Section<'_>, queue: &Destination, body_type: Option<u32>) {
        const LPSTR: u32 = 30;
        if self.code_page.is_some() && body_type.is_some_and(|body_type| body_type != LPSTR) {
            to.key_error("code_page", "only body type 30 has a code page; remove this key or to.body_type".to_owned());
        }
        if let (Some(WriteFormat::Wcf(WcfOptions { address: None, .. })), Destination::Fixed(name)) =
            (&self.format, queue)
            && !matches!(name, FormatName::Direct(_))
        {
            let text = "only a DIRECT= name shows the service's address; add wcf.address = \"net.msmq://HOST/QUEUE\"";
            to.key_error("queue", text.to_owned());
        }
    }

    /// Returns the conversion that `to.body` selects.
    pub(crate) fn options(&self) -> Option<WriteOptions> {
        Some(WriteOptions { lists: self.lists.clone(), ..WriteOptions::new(self.format.clone()?) })
    }

    /// Describes the conversion, if there is one.
    pub(crate) fn describe(&self) -> Option<String> {
        let form = match &self.format {
            None => format!("text is encoded in {} (to.code_page)", self.code_page?),
            Some(WriteFormat::Wcf(_)) if let Some(schema) = &self.schema => {
                format!("JSON becomes a call of a WCF service by {} (to.body)", schema::describe_operations(schema))
            }
            Some(_) if let Some(schema) = &self.schema => {
                // The bridge never learns that the reader has thrown on XML for the other serializer.
                let reader = if schema.has_data_contracts() { FOR_DATA_CONTRACTS } else { "" };
                format!("JSON becomes XML by {} (to.body){reader}", schema::describe(schema))
            }
            Some(format) => format!("{} (to.body)", describe(format)),
        };
        let others = match self.policy {
            BodyPolicy::Pass => "pass unchanged",
            BodyPolicy::SetAside => "fail, and are rejected",
        };
        let is_xml = self.schema.is_none() && self.format == Some(WriteFormat::Xml);
        let lists = if is_xml { "; arrays become repeated elements unless to.lists names them" } else { "" };
        let reader =
            if self.code_page.is_some() { "; ActiveXMessageFormatter reads only ASCII in such text" } else { "" };
        Some(format!("{form}{lists}; other bodies {others}{reader}"))
    }
}

const fn describe(format: &WriteFormat) -> &'static str {
    match format {
        WriteFormat::ActiveXString => "text becomes a string for COM and ActiveXMessageFormatter",
        WriteFormat::XmlString => "text becomes a string for XmlMessageFormatter",
        WriteFormat::Xml => "JSON becomes XML",
        WriteFormat::BinaryString => "text becomes a string for BinaryMessageFormatter",
        WriteFormat::Wcf(_) => "JSON or XML becomes a call of a WCF service",
    }
}

fn read_wcf(wcf: &Section<'_>, has_schema: bool) -> WcfOptions {
    if has_schema {
        schema::refuse_replaced(wcf, &["service_namespace", "data_namespace", "member_namespaces", "keep_order"]);
    }
    let text = |key| wcf.text(key).map(|text| text.value);
    let flag = |key| wcf.flag(key).is_some_and(|flag| flag.value);
    let mut options = WcfOptions::default();
    options.action = text("action");
    options.address = text("address");
    options.service_namespace = text("service_namespace");
    options.data_namespace = text("data_namespace");
    options.keep_order = flag("keep_order");
    options.session = flag("session");
    let members = wcf.section("member_namespaces");
    for (member, line, namespaces) in members.named_texts() {
        match &namespaces[..] {
            [namespace] => drop(options.member_namespaces.insert(member.to_owned(), namespace.value.clone())),
            _ => members.error(member, line, "one namespace is expected".to_owned()),
        }
    }
    if options.action.as_ref().is_some_and(|action| action.trim().is_empty()) {
        wcf.key_error("action", "write the SOAP action, such as \"http://tempuri.org/IOrders/Place\"".to_owned());
    }
    let address = options.address.as_deref().map(str::to_ascii_lowercase);
    if address.is_some_and(|address| !address.starts_with("net.msmq://") || address.contains("/private$/")) {
        wcf.key_error("address", "write the service's address, such as \"net.msmq://win01/private/orders\"".to_owned());
    }
    wcf.finish();
    options
}
