//! Decides which element and which class a JSON value stands for, where the schema allows several.
//!
//! A name from the publisher decides. Otherwise the value must fit exactly one candidate, because a wrong guess would
//! give the reader a valid object of the wrong class.

use super::error::{Effort, Failure};
use super::model::{Class, Content, Element, Model, Namespace, Occurs, Place, TypeId};
use super::naming::bare_name;
use super::simple::{Simple, is_decimal};
use crate::json_index::{JsonIndex, Member, Value, unescaped};
use crate::xml::write::plain_number;

pub(super) const TYPE_MEMBER: &str = "$type";

/// The digits that show every `double` exactly.
const DOUBLE_DIGITS: usize = 17;

pub(super) struct Selector<'m, 'a> {
    pub(super) model: &'m Model,
    pub(super) json: &'m JsonIndex<'a>,
    pub(super) effort: Effort,
    /// For folding names.
    pub(super) buffer: String,
}

/// How well the members of an object fit a class. A greater one is better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Fit {
    has_all_values: bool,
    known_names: usize,
    /// Whether the object has each member that cannot be null. System.Text.Json always writes those.
    is_complete: bool,
}

impl<'m, 'a> Selector<'m, 'a> {
    /// Returns the element for a value that is not null, and its type. `members` are those of an object.
    pub(super) fn select(
        &mut self,
        elements: &[&'m Element],
        value: usize,
        members: &[Member<'a>],
    ) -> Result<(&'m Element, TypeId), Failure> {
        let model = self.model;
        self.effort.charge(elements.len())?;
        let stated = members.iter().find(|(name, _)| name == TYPE_MEMBER).map(|(_, name)| *name);
        if let [element] = *elements {
            match model.content(element.type_id) {
                Content::Any => return Ok((element, self.type_of_any(value, stated)?.unwrap_or(element.type_id))),
                Content::Class(class) if stated.is_some() || class.is_abstract => {}
                Content::Class(class) if !class.derived.is_empty() && !self.has_all_names(class, members) => {}
                _ => return Ok((element, element.type_id)),
            }
        }
        let has_classes = elements.iter().any(|element| model.class(element.type_id).is_some());
        if self.json.value(value) == Value::Object && has_classes {
            let class = self.class_among(elements, members, stated)?;
            return Ok((self.element_of(elements, class, stated.is_some())?, class));
        }
        let mut fitting = Vec::new();
        for element in elements {
            if self.has_form_of(element.type_id, value)? {
                fitting.push(*element);
            }
        }
        match fitting[..] {
            [element] => Ok((element, element.type_id)),
            [] if has_classes => Err(Failure::new("is not an object")),
            [] => Err(Failure::new("has none of the types that the schema allows")),
            _ => Err(ambiguous(fitting.iter().map(|element| element.name.local.as_str()))),
        }
    }

    /// Like [`Self::select`], for a whole body. `class` is the derived class that its publisher has named, if any.
    pub(super) fn select_root(
        &mut self,
        elements: &[&'m Element],
        class: Option<TypeId>,
        value: usize,
        members: &[Member<'a>],
    ) -> Result<(&'m Element, TypeId), Failure> {
        match class.filter(|_| members.iter().all(|(name, _)| name != TYPE_MEMBER)) {
            Some(class) => Ok((self.element_of(elements, class, true)?, class)),
            None => self.select(elements, value, members),
        }
    }

    /// Returns the type for a member of the type `object`. JSON shows it only roughly, as it does for a simple body.
    fn type_of_any(&mut self, value: usize, stated: Option<usize>) -> Result<Option<TypeId>, Failure> {
        let is_double =
            |number: &str| number.parse::<f64>().is_ok_and(|double| double.to_string() == plain_number(number));
        let name = match self.json.value(value) {
            Value::Object if let Some(stated) = stated => {
                return self.named_class(0..self.model.types.len(), stated).map(Some);
            }
            Value::Object if self.json.children(value).next().is_none() => return Ok(None),
            Value::Object | Value::Array => {
                return Err(Failure::new("may have any type, and names none with \"$type\""));
            }
            Value::String(_) => "string",
            Value::Word("true" | "false") => "boolean",
            Value::Word(number) if number.parse::<i32>().is_ok() => "int",
            Value::Word(number) if number.parse::<i64>().is_ok() => "long",
            Value::Word(number) if is_decimal(number) && !is_double(number) => "decimal",
            Value::Word(number) if significant_digits(number) <= DOUBLE_DIGITS => "double",
            Value::Word(_) => return Err(Failure::new("is a number with more digits than any .NET type has")),
        };
        Ok(self.model.named(Namespace::XSD, name))
    }

    fn named_class(
        &mut self,
        classes: impl ExactSizeIterator<Item = TypeId>,
        stated: usize,
    ) -> Result<TypeId, Failure> {
        self.effort.charge(classes.len())?;
        let name = match self.json.value(stated) {
            Value::String(name) => unescaped(name)?,
            _ => return Err(Failure::new("has a \"$type\" that is not the name of a class")),
        };
        let bare = bare_name(&name);
        let is_named = |id: &TypeId| {
            self.model.class(*id).is_some_and(|class| !class.is_abstract)
                && self.model.type_name(*id).is_some_and(|own| bare_name(own).eq_ignore_ascii_case(bare))
        };
        let mut found = classes.filter(is_named);
        let only = found.next().filter(|_| found.next().is_none());
        only.ok_or_else(|| {
            Failure::quoting("has a \"$type\" that is not one class that the schema allows there", &name)
        })
    }

    fn class_among(
        &mut self,
        elements: &[&Element],
        members: &[Member],
        stated: Option<usize>,
    ) -> Result<TypeId, Failure> {
        let model = self.model;
        let mut candidates = Vec::new();
        for element in elements {
            let Some(class) = model.class(element.type_id) else { continue };
            self.effort.charge(class.derived.len())?;
            candidates.push(element.type_id);
            candidates.extend(&class.derived);
        }
        candidates.sort_unstable();
        candidates.dedup();
        if let Some(stated) = stated {
            return self.named_class(candidates.into_iter(), stated);
        }
        let mut fits = Vec::new();
        for id in candidates {
            if let Some(class) = model.class(id).filter(|class| !class.is_abstract) {
                fits.push((self.fit(class, members)?, id));
            }
        }
        let &(best, closest) = fits
            .iter()
            .max_by_key(|(fit, id)| (*fit, std::cmp::Reverse(*id)))
            .ok_or_else(|| Failure::new("has an abstract class, from which the schema derives none"))?;
        if !best.has_all_values {
            return match members.first().filter(|_| best.known_names == 0 && fits.len() > 1) {
                Some((name, _)) => Err(Failure::quoting("has a member that no class of the schema has there", name)),
                // Converting it fails, and names the member.
                None => Ok(closest),
            };
        }
        let tied: Vec<_> = fits.into_iter().filter(|(fit, _)| *fit == best).map(|(_, id)| id).collect();
        // An object with only the members of a base class has that class.
        let base = tied.iter().copied().min_by_key(|id| model.ancestors(*id).count()).unwrap_or(closest);
        if tied.iter().all(|id| model.distance(*id, base).is_some()) {
            return Ok(base);
        }
        let element_name = |id| elements.iter().find(|it| it.type_id == id).map(|it| it.name.local.as_str());
        Err(ambiguous(tied.iter().filter_map(|id| model.type_name(*id).or_else(|| element_name(*id)))))
    }

    fn has_all_names(&mut self, class: &Class, members: &[Member]) -> bool {
        members.iter().all(|(name, _)| class.member_named(name, &mut self.buffer).is_some())
    }

    fn fit(&mut self, class: &Class, members: &[Member]) -> Result<Fit, Failure> {
        self.effort.charge(class.members.len() + members.iter().map(|(name, _)| 1 + name.len() / 8).sum::<usize>())?;
        let is_needed = |index: usize| {
            let member = &class.members[index];
            member.occurs == Occurs::Required
                || class.is_data_contract
                    && member.occurs == Occurs::Optional
                    && matches!(member.place, Place::Element(_))
        };
        let mut fit = Fit { has_all_values: true, known_names: 0, is_complete: false };
        let mut needed = 0;
        for (name, value) in members {
            match class.member_named(name, &mut self.buffer) {
                Some(index) => {
                    fit.known_names += 1;
                    needed += usize::from(is_needed(index));
                }
                None => fit.has_all_values &= self.json.is_null(*value),
            }
        }
        fit.is_complete = needed >= (0..class.members.len()).filter(|index| is_needed(*index)).count();
        Ok(fit)
    }

    /// Returns the element for an object of `class`: that of the nearest base class, as `XmlMessageFormatter` writes it.
    /// A data contract with a stated type gets that of the farthest, which the readers of all its classes accept.
    fn element_of(&self, elements: &[&'m Element], class: TypeId, is_stated: bool) -> Result<&'m Element, Failure> {
        let distances = || elements.iter().filter_map(|it| Some((self.model.distance(class, it.type_id)?, *it)));
        let steps = distances().map(|(steps, _)| steps);
        let is_farthest = is_stated && self.model.class(class).is_some_and(|class| class.is_data_contract);
        let best = if is_farthest { steps.max() } else { steps.min() };
        match distances().filter(|(steps, _)| Some(*steps) == best).collect::<Vec<_>>()[..] {
            [(_, element)] => Ok(element),
            ref several => Err(ambiguous(several.iter().map(|(_, element)| element.name.local.as_str()))),
        }
    }

    /// Returns whether a value looks like one of a type. A list is judged by its first item.
    fn has_form_of(&mut self, type_id: TypeId, value: usize) -> Result<bool, Failure> {
        let json = self.json.value(value);
        self.effort.charge(if let Value::String(text) | Value::Word(text) = json { 1 + text.len() / 8 } else { 1 })?;
        let is_valid = |simple: &Simple, text: &str| simple.to_xml(text).is_ok();
        Ok(match (self.model.content(type_id), json) {
            (Content::Simple(simple), Value::Word(word)) => simple.is_word() && is_valid(simple, word),
            (Content::Simple(simple), Value::String(text)) => {
                self.effort.charge(simple.effort(text))?;
                !simple.is_word() && is_valid(simple, &unescaped(text)?)
            }
            (Content::Class(class), Value::Object) => {
                let members = self.json.members(value)?;
                self.fit(class, &members)?.has_all_values || members.iter().any(|(name, _)| name == TYPE_MEMBER)
            }
            (Content::List(items), Value::Array) => {
                let mut values = self.json.children(value).take(16);
                let Some(first) = values.find(|item| !self.json.is_null(*item)) else { return Ok(true) };
                let mut fits = items.elements.iter().map(|item| self.has_form_of(item.type_id, first));
                fits.find(|fits| !matches!(fits, Ok(false))).transpose()?.is_some()
            }
            (Content::Dictionary { .. }, Value::Object) | (Content::DateTimeOffset(_), Value::String(_)) => true,
            _ => false,
        })
    }
}

fn significant_digits(number: &str) -> usize {
    let mantissa = number.split(['e', 'E']).next().unwrap_or(number);
    mantissa.trim_matches(['-', '0', '.']).bytes().filter(u8::is_ascii_digit).count()
}

fn ambiguous<'n>(names: impl Iterator<Item = &'n str>) -> Failure {
    const SHOWN: usize = 4;
    let names: Vec<_> = names.take(SHOWN).collect();
    Failure::new(format!(
        "could be {}; let the publisher name the class of the body in the property type, or that of a member in \
         \"$type\"",
        names.join(" or ")
    ))
}
