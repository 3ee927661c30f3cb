//! Converts JSON to the calls of a WCF service.
//!
//! The publisher or the route must name the operation. The members never decide, because `Place` and `Cancel` may well
//! take the same object.

use super::{Writer, members_of, names, unwrapped};
use crate::json_index::{JsonIndex, Value};
use crate::schema::SchemaBody;
use crate::schema::error::Failure;
use crate::schema::model::{Model, Root};
use crate::schema::naming::{self, Named};
use crate::schema::to_json::calls::SESSION;
use crate::{BodyFormat, Lists, WcfOptions, wcf};

const NAME_THE_OPERATION: &str = "let the publisher name it in the property type, or end to.wcf.action with its name";
const ARRAY_WITHOUT_SESSION: &str = "set to.wcf.session, or put a list into an object with the name of its parameter";

pub(in crate::schema) fn convert(
    model: &Model,
    text: &str,
    type_names: &[String],
    options: &WcfOptions,
) -> Result<SchemaBody, Failure> {
    let json = JsonIndex::read(text)?;
    let (value, in_envelope) = unwrapped(&json)?;
    let no_action = || Failure::new("has no SOAP action").advising("set to.wcf.action");
    let action = options.action.as_deref().ok_or_else(no_action)?;
    let (contract, last) = action.split_at(action.rfind('/').map_or(0, |slash| slash + 1));
    let of_action = model.operations.iter().find(|operation| operation.element.name.local == last);
    // An operation without a namespace must not get one from the action.
    let mut options = WcfOptions { service_namespace: Some(String::new()), ..options.clone() };

    let mut writer = Writer::new(model, &json, text.len());
    writer.xml.push_str("<Session>");
    let class = if json.value(value) == Value::Array {
        if !options.session {
            return Err(Failure::new("is an array, which stands for a session").advising(ARRAY_WITHOUT_SESSION));
        }
        // The action of a forwarded session is that of its first call.
        if of_action.is_some() {
            options.action = Some(contract.to_owned());
        }
        writer.session(value, of_action.is_none() && !last.is_empty())?;
        SESSION
    } else {
        &writer.root(&operation(model, of_action, &names(&in_envelope, type_names))?, value)?.class
    };
    writer.xml.push_str("</Session>");
    let body = wcf::writer::write(&writer.xml, &options, &Lists::default())?;
    Ok(SchemaBody { body, ..writer.finish(class, BodyFormat::Wcf) })
}

/// Returns the one operation that both the action and the publisher's names allow.
fn operation<'m>(model: &'m Model, of_action: Option<&'m Root>, names: &[&str]) -> Result<Named<'m>, Failure> {
    let all = || Named { roots: model.operations.iter().collect(), derived: None };
    let mut named = naming::find(model, &model.operations, names).unwrap_or_else(all);
    named.roots.retain(|operation| of_action.is_none_or(|only| std::ptr::eq(only, *operation)));
    match (named.roots.as_slice(), of_action) {
        ([_], _) => Ok(named),
        ([], Some(Root { element, .. })) => {
            let problem =
                format!("is published with the type of another operation than its action, {}", element.name.local);
            Err(Failure::new(problem)
                .advising("to.wcf.action serves all operations if it ends with the contract and /"))
        }
        _ if let Some(name) = names.first() => {
            Err(Failure::quoting("is published with a type that is not one operation", name)
                .advising(NAME_THE_OPERATION))
        }
        _ => Err(Failure::new("does not show which operation it calls").advising(NAME_THE_OPERATION)),
    }
}

impl Writer<'_, '_> {
    /// Writes an array of calls. `has_one_action` says that all get the same action, whatever their operation.
    fn session(&mut self, calls: usize, has_one_action: bool) -> Result<(), Failure> {
        let json = self.json;
        let mut first = None;
        for (index, call) in json.children(calls).enumerate() {
            let in_call = |failure: Failure| failure.in_item(index).in_member(SESSION);
            let operation = self.named_call(call).map_err(in_call)?;
            if has_one_action && *first.get_or_insert(operation) != operation {
                return Err(in_call(Failure::new("calls a second operation, but the action is that of only one")));
            }
        }
        Ok(())
    }

    /// Writes an object whose only member names the operation, and returns the index of that operation.
    fn named_call(&mut self, call: usize) -> Result<usize, Failure> {
        let operations = &self.model.operations;
        let members = members_of(self.json, call)?;
        let [(name, value)] = members.as_slice() else {
            return Err(Failure::new("is not an object with the name of one operation"));
        };
        self.selector.effort.charge(operations.len())?;
        let names = || operations.iter().map(|operation| &operation.element.name.local);
        let index =
            names().position(|own| own == name).or_else(|| names().position(|own| own.eq_ignore_ascii_case(name)));
        let index = index.ok_or_else(|| Failure::quoting("calls an operation that the schema does not name", name))?;
        self.root(&Named { roots: vec![&operations[index]], derived: None }, *value)?;
        Ok(index)
    }
}
