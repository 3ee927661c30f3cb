//! The names of types and members in the JSON.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use super::class::Member;
use crate::decode_error::{BodyDecodeError, malformed, unsupported};

const RESERVED: [&str; 4] = ["$type", "$id", "$ref", "$values"];

/// Splits `Base+Member` after the plus sign.
pub(super) fn split_base(written: &str) -> (&str, &str) {
    match written.rfind('+') {
        Some(plus) if plus + 1 < written.len() => written.split_at(plus + 1),
        _ => ("", written),
    }
}

/// Removes the `m_` or `_` of a field in .NET's own classes. It differs between .NET Framework and its successors.
pub(super) fn without_field_prefix(name: &str) -> &str {
    name.strip_prefix("m_").or_else(|| name.strip_prefix('_')).unwrap_or(name)
}

/// Names members for the literal shape: as in the C# source, with the base class only if names collide.
pub(super) fn assign_literal(members: &mut [Member]) -> Result<(), BodyDecodeError> {
    let mut names = HashSet::with_capacity(members.len());
    let mut twice = HashSet::new();
    for member in members.iter_mut() {
        let (_, field) = split_base(member.written);
        let name = field.strip_prefix('<').and_then(|name| name.strip_suffix(">k__BackingField")).unwrap_or(field);
        if RESERVED.contains(&name) {
            return unsupported(format!("a member is named {name}, which is reserved in the JSON output"));
        }
        if !names.insert(name) {
            twice.insert(name);
        }
        member.name = name.into();
    }
    if twice.is_empty() {
        return Ok(());
    }
    for member in members.iter_mut().filter(|member| twice.contains(&*member.name)) {
        member.name = [split_base(member.written).0, &member.name].concat().into();
    }
    let mut names = HashSet::with_capacity(members.len());
    if members.iter().all(|member| names.insert(&member.name)) {
        return Ok(());
    }
    malformed("a class in the .NET binary data has two members with the same name")
}

/// Names members for the stable shape. Where names collide, the first keeps its name and the others get `_2`, `_3` and
/// so on. .NET writes the members of a class before those of its base.
pub(super) fn assign_stable(members: &mut [Member], is_system_class: bool) {
    let mut taken: HashSet<Cow<str>> = RESERVED.map(Cow::from).into();
    let mut collisions = Vec::new();
    for member in members {
        let (_, field) = split_base(member.written);
        let name = undecorated(if is_system_class { without_field_prefix(field) } else { field });
        if taken.insert(name.into()) {
            member.name = name.into();
        } else {
            collisions.push((member, name));
        }
    }
    let mut numbers = HashMap::new();
    for (member, name) in collisions {
        let number = numbers.entry(name).or_insert(1_usize);
        loop {
            *number += 1;
            member.name = format!("{name}_{number}").into();
            if taken.insert(member.name.clone()) {
                break;
            }
        }
    }
}

/// Returns the name in the source code for a field that a compiler has generated.
fn undecorated(field: &str) -> &str {
    let csharp = || Some(field.strip_prefix('<')?.rsplit_once('>')?.0);
    let visual_basic_property = || field.strip_prefix('_').filter(|name| name.starts_with(char::is_uppercase));
    let visual_basic_anonymous = || field.strip_prefix('$');
    let fsharp = || field.trim_end_matches(|letter: char| letter.is_ascii_digit()).strip_suffix('@');
    let name = csharp().or_else(visual_basic_property).or_else(visual_basic_anonymous).or_else(fsharp);
    name.filter(|name| !name.is_empty()).unwrap_or(field)
}

/// Removes the assemblies from generic arguments: ``Box`1[[System.Int32, mscorlib, …]]`` becomes
/// ``Box`1[System.Int32]``.
pub(super) fn type_name(written: &str) -> Cow<'_, str> {
    if !written.contains("[[") {
        return written.into();
    }
    let mut name = String::with_capacity(written.len());
    let mut rest = written;
    while let Some(place) = rest.find(['[', ',']) {
        let (before, found) = rest.split_at(place);
        name.push_str(before);
        rest = if let Some(arguments) = found.strip_prefix("[[") {
            name.push('[');
            arguments
        } else if found.starts_with(',') {
            // The assembly name extends to the end of the argument, which is followed by the next argument or the end
            // of the list.
            let end = found.find(']').map_or("", |end| &found[end + 1..]);
            match end.strip_prefix(",[") {
                Some(next) => {
                    name.push(',');
                    next
                }
                None => end,
            }
        } else {
            // An array's brackets.
            let (brackets, after) = found.split_at(found.find(']').map_or(found.len(), |end| end + 1));
            name.push_str(brackets);
            after
        };
    }
    name.push_str(rest);
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_are_named_without_assemblies() {
        let int = "[System.Int32, mscorlib, Version=4.0.0.0, Culture=neutral, PublicKeyToken=b77a5c561934e089]";
        let boxed = format!("[Shop.Box`1[{int}], Shop, Version=1.0.0.0]");
        for (written, name) in [
            ("Shop.Order".to_owned(), "Shop.Order"),
            (format!("Shop.Box`1[{int}]"), "Shop.Box`1[System.Int32]"),
            (format!("Shop.Pair`2[{int},{boxed}]"), "Shop.Pair`2[System.Int32,Shop.Box`1[System.Int32]]"),
            (format!("Shop.Pair`2[{boxed},{int}][]"), "Shop.Pair`2[Shop.Box`1[System.Int32],System.Int32][]"),
            ("Shop.Box`1[[System.Int32[,], mscorlib]]".to_owned(), "Shop.Box`1[System.Int32[,]]"),
            ("[[,".to_owned(), "["),
        ] {
            assert_eq!(type_name(&written), name, "{written}");
        }
    }

    #[test]
    fn compilers_decorations_are_removed() {
        for written in
            ["Name", "<Name>k__BackingField", "<Name>i__Field", "<Name>P", "$Name", "_Name", "Name@", "Name@12"]
        {
            assert_eq!(undecorated(written), "Name", "{written}");
        }
        for written in ["_name", "m_Name", "_", "$", "@", "<>4__this", "a@b", "<Name"] {
            assert_eq!(undecorated(written), written);
        }
    }

    #[test]
    fn stable_names_are_unique() {
        let mut members = ["A", "Base+<A>k__BackingField", "A_2", "Root+A", "$$type"].map(Member::new);
        assign_stable(&mut members, false);
        assert_eq!(members.map(|member| member.name), ["A", "A_3", "A_2", "A_4", "$type_2"]);
    }
}
