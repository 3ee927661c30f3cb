//! Converts the calls of a WCF client to JSON.

use super::{Converter, Tag, UNKNOWN_ELEMENT, no_attributes};
use crate::json::JsonWriter;
use crate::schema::SchemaBody;
use crate::schema::error::{Effort, Failure};
use crate::schema::model::{Element, Model, Root};
use crate::wcf::{self, Envelopes, Floats};
use crate::xml::{Document, soap};
use crate::{BodyFormat, limits};

/// The class of a body that is a session.
pub(in crate::schema) const SESSION: &str = "Session";

const EXPORT_OPERATIONS: &str = "export the service contract with svcutil, without /dconly, and name the file of its \
    namespace, such as tempuri.org.xsd";

/// A session becomes an array, in which each call is an object with the name of its operation.
pub(in crate::schema) fn convert(model: &Model, body: &[u8]) -> Result<SchemaBody, Failure> {
    let mut envelopes = Envelopes::read(body, Floats::Wide)?;
    let mut json = JsonWriter::new(limits::expanded_size(body.len()));
    let mut effort = Effort::new();
    let mut action = None;
    let mut class = SESSION;
    let is_session = envelopes.is_session();
    if is_session {
        json.open('[')?;
    }
    while let Some(envelope) = envelopes.next()? {
        let document = Document::read(&envelope)?;
        action.get_or_insert_with(|| wcf::action(&document));
        let converter = Converter::new(model, &document, &mut json, &mut effort);
        let operation = Converter { has_wide_floats: true, ..converter }.envelope(model, is_session)?;
        if !is_session {
            class = &operation.class;
        }
    }
    if is_session {
        json.close(']')?;
    }
    Ok(SchemaBody { soap_action: action.flatten(), ..SchemaBody::new(json.into_text(), class, BodyFormat::Wcf) })
}

impl<'a> Converter<'_, 'a> {
    /// Writes the call in an envelope, and returns its operation.
    fn envelope<'r>(&mut self, model: &'r Model, is_session: bool) -> Result<&'r Root, Failure> {
        self.open(Document::ROOT)?;
        self.no_declared_headers()?;
        let body = self.open(soap::body_element(self.document)?)?;
        self.no_text(&body)?;
        let mut elements = self.document.elements(body.node);
        let (Some(call), None) = (elements.next(), elements.next()) else {
            return Err(Failure::new("has a SOAP body that is not one element"));
        };
        let tag = self.open(call)?;
        self.effort.charge(model.roots.len())?;
        // A message contract can put an object into the body without an element for the operation.
        let operation = model.operations.iter().chain(&model.roots).find(|root| tag.is(&root.element.name));
        let unknown = || Failure::quoting("calls an operation that the schema does not name", tag.local);
        let operation = operation.ok_or_else(|| unknown().advising(EXPORT_OPERATIONS))?;
        if is_session {
            self.json.open('{')?;
            self.json.key(&[&operation.element.name.local])?;
        }
        match &operation.parameter {
            Some(parameter) => self.only_parameter(&tag, operation, parameter)?,
            None => self.root(&tag, operation)?,
        }
        self.close_object(is_session)?;
        Ok(operation)
    }

    /// A header that the schema declares is a member of a message contract, which must not be dropped.
    fn no_declared_headers(&mut self) -> Result<(), Failure> {
        let Some(node) = soap::part(self.document, "Header") else { return Ok(()) };
        let outer = self.bindings.len();
        let headers = self.open(node)?;
        self.children(&headers, |this, _, header| {
            // Most headers are of WS-Addressing, whose namespace the schema lacks.
            let roots = header.namespace.map_or(&[][..], |_| &this.model.roots);
            this.effort.charge(roots.len())?;
            let Some(root) = roots.iter().find(|root| header.is(&root.element.name)) else { return Ok(()) };
            let failure = Failure::new("is a SOAP header, which has no place in the JSON");
            Err(failure.in_member(&root.element.name.local).advising("to.body = \"text\" gives the whole envelope"))
        })?;
        self.bindings.truncate(outer);
        Ok(())
    }

    fn only_parameter(&mut self, call: &Tag<'a>, operation: &Root, parameter: &Element) -> Result<(), Failure> {
        let in_call = |failure: Failure| failure.in_member(&operation.element.name.local);
        no_attributes(call).and_then(|()| self.no_text(call)).map_err(in_call)?;
        // `XmlSerializer` leaves out a parameter that is null.
        if self.document.elements(call.node).next().is_none() {
            return Ok(self.json.raw("null")?);
        }
        self.children(call, |this, index, child| match index {
            0 if child.is(&parameter.name) => this.root(&child, operation),
            _ => Err(in_call(Failure::quoting(UNKNOWN_ELEMENT, child.local))),
        })
    }
}
