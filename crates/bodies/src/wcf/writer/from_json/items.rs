//! What the name of a list's items tells about the list.

/// The types that `DataContractSerializer` has built in, by their names in XML.
const VALUE_TYPES: [&str; 16] = [
    "boolean",
    "byte",
    "char",
    "dateTime",
    "decimal",
    "double",
    "duration",
    "float",
    "guid",
    "int",
    "long",
    "short",
    "unsignedByte",
    "unsignedInt",
    "unsignedLong",
    "unsignedShort",
];
const REFERENCE_TYPES: [&str; 5] = ["QName", "anyType", "anyURI", "base64Binary", "string"];

pub(super) fn is_value_type(item: &str) -> bool {
    VALUE_TYPES.contains(&item)
}

/// Returns whether the item is a dictionary's entry, such as `KeyValueOfstringint`.
pub(super) fn is_entry(item: &str) -> bool {
    item.starts_with("KeyValueOf")
}

/// Returns whether the items are in the namespace for arrays, and not in that of a data contract.
pub(super) fn is_built_in(item: &str) -> bool {
    let innermost = item.trim_start_matches("ArrayOf");
    is_value_type(innermost) || REFERENCE_TYPES.contains(&innermost) || is_entry(innermost)
}

/// Returns the items of a list that is named after its type, such as `ArrayOfint`.
pub(super) fn implied_by(list: &str) -> Option<&str> {
    list.strip_prefix("ArrayOf").filter(|item| !item.is_empty() && !item.starts_with("NullableOf"))
}
