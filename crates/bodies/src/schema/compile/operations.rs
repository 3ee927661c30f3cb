//! Finds the operations of a WCF service among the global elements.

use std::collections::{HashMap, HashSet};

use super::Compiler;
use super::classes::index;
use crate::schema::model::{Class, Content, Element, Member, Occurs, Place, Root};

impl Compiler<'_> {
    /// `svcutil` exports an operation as an element with an anonymous type, whose elements are the parameters.
    pub(super) fn add_operations(&mut self) {
        let elements: Vec<_> = self.model.roots.iter().map(|root| root.element.clone()).collect();
        let names: HashSet<_> = elements.iter().map(|it| (it.name.namespace, it.name.local.clone())).collect();
        for element in elements {
            let Some(parameters) = self.parameters(&element) else { continue };
            if replied_to(&element, &parameters).is_some_and(|to| names.contains(&(element.name.namespace, to.into())))
            {
                continue;
            }
            let parameter = self.only_object(&parameters);
            let class = element.name.local.clone();
            let type_id = self.add_type(None, Content::Class(parameters));
            self.model.operations.push(Root { element: Element { type_id, ..element }, class, parameter });
        }
        self.name_after_parameters();
    }

    /// Returns the parameters as a class. Unlike a class for `XmlSerializer`, a method has no `…Specified`.
    fn parameters(&self, operation: &Element) -> Option<Class> {
        let class = self.model.class(operation.type_id)?;
        let is_parameter = |member: &&Member| matches!(member.place, Place::Element(_));
        let has_others = class.members.iter().any(|it| matches!(it.place, Place::Attribute(_) | Place::Text(_)));
        if has_others || self.model.type_name(operation.type_id).is_some() {
            return None;
        }
        let members = class.members.iter().filter(is_parameter).map(|it| Member { companion: None, ..it.clone() });
        let mut parameters = Class { members: members.collect(), is_data_contract: true, ..Class::default() };
        self.add_companions(&mut parameters, 0);
        index(&mut parameters);
        Some(parameters)
    }

    /// Returns the parameter of an operation that takes nothing but one object.
    fn only_object(&self, parameters: &Class) -> Option<Element> {
        let [member] = parameters.members.as_slice() else { return None };
        let [element] = member.elements() else { return None };
        (member.occurs != Occurs::Repeated && self.model.class(element.type_id).is_some()).then(|| element.clone())
    }

    /// Frameworks find a consumer by the class of the JSON. But if `Place` and `Cancel` both take an order, that class
    /// would lead both to the same consumer, so they keep their own names.
    fn name_after_parameters(&mut self) {
        let mut operations = std::mem::take(&mut self.model.operations);
        let class_of = |operation: &Root| self.model.type_name(operation.parameter.as_ref()?.type_id);
        let mut uses = HashMap::<_, usize>::new();
        for class in operations.iter().filter_map(class_of) {
            *uses.entry(class).or_default() += 1;
        }
        for operation in &mut operations {
            if let Some(class) = class_of(operation).filter(|class| uses.get(class) == Some(&1)) {
                class.clone_into(&mut operation.class);
            }
        }
        self.model.operations = operations;
    }
}

/// Returns `Get` if the element has the form of a reply to it: `GetResponse`, which is empty or begins with `GetResult`.
/// With other parameters, that name can be an operation of its own.
fn replied_to<'e>(element: &'e Element, parameters: &Class) -> Option<&'e str> {
    let operation = element.name.local.strip_suffix("Response")?;
    let is_result = |first: &Member| first.name.strip_suffix("Result") == Some(operation);
    parameters.members.first().is_none_or(is_result).then_some(operation)
}
