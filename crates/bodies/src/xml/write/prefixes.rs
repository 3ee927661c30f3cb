//! Checks the rules of "Namespaces in XML" and of `xml:space`. .NET rejects a document that breaks them.

use std::collections::{HashMap, HashSet};

use super::name::split_name;
use crate::encode_error::BodyEncodeError;

/// The namespace of the prefix `xml`, which needs no declaration.
pub(crate) const XML: &str = "http://www.w3.org/XML/1998/namespace";
const XMLNS: &str = "http://www.w3.org/2000/xmlns/";

/// Checks a namespace declaration. The default namespace has the empty prefix.
pub(crate) fn check_binding(prefix: &str, namespace: &str) -> Result<(), BodyEncodeError> {
    let reason = if prefix == "xmlns" || namespace == XMLNS || (prefix == "xml") != (namespace == XML) {
        "XML reserves the prefix or the namespace"
    } else if namespace.is_empty() && !prefix.is_empty() {
        "its namespace is empty"
    } else {
        return Ok(());
    };
    Err(BodyEncodeError::new(format!("the declaration of the prefix {prefix:?} is invalid: {reason}")))
}

/// Checks the value of an attribute, if it is `xml:space`.
pub(crate) fn check_space(name: &str, value: &str) -> Result<(), BodyEncodeError> {
    if name == "xml:space" && !matches!(value.trim_matches([' ', '\t', '\r', '\n']), "default" | "preserve") {
        return Err(BodyEncodeError::new(r#"xml:space must be "default" or "preserve""#));
    }
    Ok(())
}

pub(crate) fn undeclared(prefix: &str) -> BodyEncodeError {
    BodyEncodeError::new(format!("the prefix {prefix} is not declared"))
}

/// The prefixes in scope.
#[derive(Default)]
pub(super) struct Prefixes {
    /// A number for each namespace, so that a long one is not compared again for every attribute.
    numbers: HashMap<String, usize>,
    bound: HashMap<String, usize>,
    /// Each declaration in scope, with the binding that it hides.
    declarations: Vec<(String, Option<usize>)>,
}

impl Prefixes {
    pub(super) fn declare(&mut self, prefix: &str, namespace: &str) -> Result<(), BodyEncodeError> {
        check_binding(prefix, namespace)?;
        if !prefix.is_empty() {
            let next = self.numbers.len();
            let number = *self.numbers.entry(namespace.to_owned()).or_insert(next);
            self.declarations.push((prefix.to_owned(), self.bound.insert(prefix.to_owned(), number)));
        }
        Ok(())
    }

    /// Returns the number of declarations in scope.
    pub(super) const fn count(&self) -> usize {
        self.declarations.len()
    }

    /// Ends the scope of all but the first `count` declarations.
    pub(super) fn truncate(&mut self, count: usize) {
        while self.count() > count
            && let Some((prefix, hidden)) = self.declarations.pop()
        {
            match hidden {
                Some(number) => self.bound.insert(prefix, number),
                None => self.bound.remove(&prefix),
            };
        }
    }

    pub(super) fn check_element(&self, name: &str) -> Result<(), BodyEncodeError> {
        self.resolve(split_name(name).0).map(drop)
    }

    /// Checks the attributes of one element, other than its declarations.
    pub(super) fn check_attributes(&self, names: &[impl AsRef<str>]) -> Result<(), BodyEncodeError> {
        let mut seen = HashSet::new();
        for name in names.iter().map(AsRef::as_ref) {
            let (prefix, local) = split_name(name);
            if self.resolve(prefix)?.is_some_and(|namespace| !seen.insert((namespace, local))) {
                return Err(BodyEncodeError::new(format!("the attribute {name} occurs twice, under two prefixes")));
            }
        }
        Ok(())
    }

    /// Returns the number of the namespace, or `None` if the prefix needs no declaration.
    fn resolve(&self, prefix: &str) -> Result<Option<usize>, BodyEncodeError> {
        if matches!(prefix, "" | "xml") {
            return Ok(None);
        }
        self.bound.get(prefix).map(|number| Some(*number)).ok_or_else(|| undeclared(prefix))
    }
}
