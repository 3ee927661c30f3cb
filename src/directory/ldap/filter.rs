//! Search filters (RFC 4515).

use std::fmt::Write as _;

/// Builds an equality filter for a binary value.
pub(super) fn bytes(attribute: &str, value: &[u8]) -> String {
    let mut filter = format!("({attribute}=");
    for byte in value {
        escape(&mut filter, *byte);
    }
    filter.push(')');
    filter
}

/// Builds an equality filter for a text value.
pub(super) fn text(attribute: &str, value: &str) -> String {
    let mut filter = format!("({attribute}=");
    push_text(&mut filter, value);
    filter.push(')');
    filter
}

/// Builds a filter for values that start with `value`.
pub(super) fn prefix(attribute: &str, value: &str) -> String {
    let mut filter = format!("({attribute}=");
    push_text(&mut filter, value);
    filter.push_str("*)");
    filter
}

/// Builds a filter for an object class.
pub(super) fn class(name: &str) -> String {
    format!("(objectClass={name})")
}

/// Builds the conjunction of `filters`.
pub(super) fn and(filters: &[String]) -> String {
    format!("(&{})", filters.concat())
}

/// Builds the disjunction of `filters`.
pub(super) fn or(filters: &[String]) -> String {
    format!("(|{})", filters.concat())
}

/// Appends `value` with all special characters escaped, to prevent filter injection.
fn push_text(filter: &mut String, value: &str) {
    for byte in value.bytes() {
        if byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.' | b' ') {
            filter.push(char::from(byte));
        } else {
            escape(filter, byte);
        }
    }
}

fn escape(filter: &mut String, byte: u8) {
    // Writing to a string does not fail.
    let _ = write!(filter, "\\{byte:02x}");
}

#[cfg(test)]
mod tests {
    use msmq::wire::{Guid, Sid};

    use super::*;

    #[test]
    fn a_guid_filter_uses_wire_byte_order() {
        let guid: Guid = "c778ca24-7c5a-4060-80c0-aeee428d53ae".parse().unwrap();
        let expected = r"(objectGUID=\24\ca\78\c7\5a\7c\60\40\80\c0\ae\ee\42\8d\53\ae)";
        assert_eq!(bytes("objectGUID", &guid.to_wire()), expected);
    }

    #[test]
    fn a_sid_filter_uses_the_binary_form() {
        let sid: Sid = "S-1-5-32-544".parse().unwrap();
        let expected = r"(objectSid=\01\02\00\00\00\00\00\05\20\00\00\00\20\02\00\00)";
        assert_eq!(bytes("objectSid", sid.as_wire()), expected);
    }

    #[test]
    fn special_characters_in_filter_values_are_escaped() {
        let hostile = "a)(objectClass=*\\\u{0}ü/";
        let filter = text("cn", hostile);
        assert_eq!(filter, r"(cn=a\29\28objectClass\3d\2a\5c\00\c3\bc\2f)");
        assert!(ldap3::parse_filter(&filter).is_ok());
        assert_eq!(prefix("cn", "a*"), r"(cn=a\2a*)");
        let both = and(&[class("user"), or(&[text("cn", "a"), bytes("mSMQDigests", &[0, 255])])]);
        assert_eq!(both, r"(&(objectClass=user)(|(cn=a)(mSMQDigests=\00\ff)))");
        assert!(ldap3::parse_filter(&both).is_ok());
    }
}
