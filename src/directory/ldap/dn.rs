//! Minimal parsing of distinguished names (RFC 4514): parent, own name and domain.

/// Returns the DN of the object's parent.
pub(crate) fn parent(dn: &str) -> Option<&str> {
    first_comma(dn).and_then(|at| dn.get(at + 1..)).map(str::trim_start).filter(|parent| !parent.is_empty())
}

/// Returns the unescaped value of the DN's first component.
pub(super) fn own_name(dn: &str) -> Option<String> {
    let first = dn.get(..first_comma(dn).unwrap_or(dn.len()))?;
    let (_, value) = first.split_once('=')?;
    unescape(value.trim())
}

/// Returns the DN of the object's domain in lower case: everything from the first `DC=`.
pub(super) fn domain(dn: &str) -> Option<String> {
    let mut rest = Some(dn);
    while let Some(dn) = rest {
        if dn.get(..3).is_some_and(|start| start.eq_ignore_ascii_case("dc=")) {
            return Some(identity(dn));
        }
        rest = parent(dn);
    }
    None
}

/// Returns the DNS name of the object's domain (RFC 2247).
pub(crate) fn dns_domain(dn: &str) -> Option<String> {
    let labels: Option<Vec<_>> = domain(dn)?.split(',').map(own_name).collect();
    Some(labels?.join("."))
}

/// Normalizes a domain's DN for comparison.
pub(super) fn identity(dn: &str) -> String {
    dn.split(',').map(str::trim).collect::<Vec<_>>().join(",").to_lowercase()
}

/// Returns whether `dn` is `ancestor` or lies below it. Both have the form of [`identity`].
pub(super) fn is_within(dn: &str, ancestor: &str) -> bool {
    std::iter::successors(Some(dn), |dn| parent(dn)).any(|dn| dn == ancestor)
}

/// Returns whether a partition can be a domain. Every forest has those of its configuration and its DNS zones.
pub(super) fn may_be_domain(partition: &str) -> bool {
    !["cn=", "dc=domaindnszones,", "dc=forestdnszones,"].iter().any(|start| partition.starts_with(start))
}

/// Splits `<GUID=…>;<SID=…>;DN` into the SID and the DN. A server may leave out all but the DN.
pub(super) fn split_extended(name: &str) -> (Option<&str>, &str) {
    let sid = name.split(">;").find_map(|part| part.strip_prefix("<SID=")).filter(|sid| sid.starts_with("S-"));
    (sid, name.rsplit(">;").next().unwrap_or(name))
}

fn first_comma(dn: &str) -> Option<usize> {
    let mut is_escaped = false;
    dn.bytes().position(|byte| {
        let ends = byte == b',' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        ends
    })
}

/// Decodes escapes such as `\,` and `\2C`. Returns `None` if an escape is incomplete or the result is not UTF-8.
fn unescape(value: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(value.len());
    let mut rest = value.as_bytes();
    while let Some((&byte, after)) = rest.split_first() {
        rest = after;
        if byte != b'\\' {
            bytes.push(byte);
            continue;
        }
        let hex = rest.get(..2).and_then(|digits| std::str::from_utf8(digits).ok());
        let hex = hex.filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()));
        if let Some(byte) = hex.and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
            bytes.push(byte);
            rest = rest.get(2..).unwrap_or_default();
        } else {
            let (&byte, after) = rest.split_first()?;
            bytes.push(byte);
            rest = after;
        }
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_distinguished_name_yields_its_name_parent_and_domain() {
        let dn = r"CN=a\,b\2c\C3\BC\\,CN=msmq, CN=WIN01,CN=Computers,DC=Corp, DC=example";
        assert_eq!(own_name(dn).as_deref(), Some(r"a,b,ü\"));
        let computer = parent(dn).and_then(parent);
        assert_eq!(computer, Some("CN=WIN01,CN=Computers,DC=Corp, DC=example"));
        assert_eq!(computer.and_then(own_name).as_deref(), Some("WIN01"));
        assert_eq!(domain(dn).as_deref(), Some("dc=corp,dc=example"));
        assert_eq!(parent("DC=example"), None);
        assert_eq!(domain("CN=x"), None);
        assert_eq!(own_name("nothing"), None);
        assert_eq!(own_name(r"CN=x\"), None);
        assert_eq!(own_name(r"CN=\ff"), None);
    }
}
