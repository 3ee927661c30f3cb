//! The subset of BER that LDAP messages need (RFC 4511, 5.1).

/// Encodes an element with its tag and length.
pub(crate) fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut bytes = vec![tag, 0x84];
    bytes.extend_from_slice(&u32::try_from(content.len()).unwrap().to_be_bytes());
    bytes.extend_from_slice(content);
    bytes
}

/// Splits off the first element. Returns its tag, its content and the remaining bytes, or `None` if it is incomplete.
pub(crate) fn first(bytes: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (&tag, rest) = bytes.split_first()?;
    let (&length, rest) = rest.split_first()?;
    let (length, rest) = if length < 0x80 {
        (usize::from(length), rest)
    } else {
        let (digits, rest) = rest.split_at_checked(usize::from(length - 0x80))?;
        (digits.iter().fold(0, |length, digit| length * 256 + usize::from(*digit)), rest)
    };
    let (content, rest) = rest.split_at_checked(length)?;
    Some((tag, content, rest))
}

/// Returns the tag and content of each element in `bytes`.
pub(crate) fn all(mut bytes: &[u8]) -> Vec<(u8, &[u8])> {
    let mut elements = Vec::new();
    while let Some((tag, content, rest)) = first(bytes) {
        elements.push((tag, content));
        bytes = rest;
    }
    elements
}

/// Encodes a `SearchResultEntry`.
pub(crate) fn entry(dn: &str, attributes: &[(&str, &[&[u8]])]) -> Vec<u8> {
    let attributes: Vec<u8> = attributes
        .iter()
        .flat_map(|(name, values)| {
            let values: Vec<u8> = values.iter().flat_map(|value| element(0x04, value)).collect();
            element(0x30, &[element(0x04, name.as_bytes()), element(0x31, &values)].concat())
        })
        .collect();
    element(0x64, &[element(0x04, dn.as_bytes()), element(0x30, &attributes)].concat())
}

/// Encodes a `SearchResultReference`.
pub(crate) fn reference(uri: &str) -> Vec<u8> {
    element(0x73, &element(0x04, uri.as_bytes()))
}

/// Encodes an `LDAPResult` for the operation identified by `tag`.
pub(crate) fn result(tag: u8, code: u8, text: &str, referral: Option<&str>) -> Vec<u8> {
    let mut content = [element(0x0A, &[code]), element(0x04, b""), element(0x04, text.as_bytes())].concat();
    if let Some(uri) = referral {
        content.extend(element(0xA3, &element(0x04, uri.as_bytes())));
    }
    element(tag, &content)
}
