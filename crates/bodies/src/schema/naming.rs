//! Finds the roots that a publisher means by the name of a .NET type, in the notation of any framework.

use super::model::{Model, Root, TypeId};

pub(super) struct Named<'m> {
    /// At least one.
    pub(super) roots: Vec<&'m Root>,
    /// The class that the name stands for, if it only derives from that of the roots.
    pub(super) derived: Option<TypeId>,
}

/// Returns those of `roots` that have the first of `names` that any of them has.
pub(super) fn find<'m>(model: &'m Model, roots: &'m [Root], names: &[&str]) -> Option<Named<'m>> {
    names.iter().find_map(|name| with_name(model, roots, name).or_else(|| with_derived_class(model, roots, name)))
}

fn with_name<'m>(model: &Model, roots: &'m [Root], name: &str) -> Option<Named<'m>> {
    let matching = |is_named: &dyn Fn(&str) -> bool| {
        let has_name = |root: &&Root| {
            let of_parameter = root.parameter.as_ref().and_then(|parameter| model.type_name(parameter.type_id));
            is_named(&root.class) || is_named(&root.element.name.local) || of_parameter.is_some_and(is_named)
        };
        let roots: Vec<_> = roots.iter().filter(has_name).collect();
        (!roots.is_empty()).then_some(Named { roots, derived: None })
    };
    let equal = |wanted: &str| matching(&|own| bare_name(own).eq_ignore_ascii_case(wanted));
    // The name of a generic data contract ends with a hash of its namespaces.
    let starting =
        |start: &str| matching(&|own| own.get(..start.len()).is_some_and(|it| it.eq_ignore_ascii_case(start)));
    // A name in XML can have dots of its own, as `ORU_R01.CONTENT` of HL7 has.
    matching(&|own| own == name).or_else(|| match composed_name(name) {
        Some(composed) => equal(&composed).or_else(|| starting(&composed)),
        None => equal(bare_name(name)),
    })
}

fn with_derived_class<'m>(model: &'m Model, roots: &'m [Root], name: &str) -> Option<Named<'m>> {
    let candidates = model.type_ids.get(bare_name(name)).filter(|_| !name.contains('['))?;
    let &[derived] = candidates.as_slice() else { return None };
    model.class(derived).filter(|class| !class.is_abstract)?;
    let roots: Vec<_> = roots.iter().filter(|root| model.distance(derived, root.value().type_id).is_some()).collect();
    (!roots.is_empty()).then_some(Named { roots, derived: Some(derived) })
}

/// Returns `Order` for `Shop.Order, Shop` of .NET, and for `urn:message:Shop:Order` of `MassTransit`.
pub(super) fn bare_name(name: &str) -> &str {
    let without_assembly = name.split(',').next().unwrap_or(name);
    without_assembly.rsplit(['.', ':', '+']).next().unwrap_or(name).trim()
}

/// Returns how XML begins the name of an array or a generic class: `ArrayOfOrder` for `Shop.Order[]`, and `PageOfOrder`
/// for ``Shop.Page`1[[Shop.Order, Shop]]``. The serializers differ in their names for .NET's own types, so the result
/// ends before one of those.
fn composed_name(name: &str) -> Option<String> {
    let is_system = |name: &str| name.trim_start_matches("urn:message:").split(['.', ':']).next() == Some("System");
    let (outer, arguments) = name.split_once('[')?;
    let (container, argument) = match arguments.starts_with(']') {
        true => ("Array", outer),
        false if outer.contains("System.Collections") => ("Array", arguments),
        false => (bare_name(outer).split('`').next()?, arguments),
    };
    let argument = argument.trim_start_matches('[').split(['[', ']', '`']).next()?;
    Some(format!("{container}Of{}", if is_system(argument) { "" } else { bare_name(argument) }))
}
