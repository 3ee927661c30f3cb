//! Builds the names of directory objects (MS-MQDSSM 2.2.1, RFC 4514).

use std::fmt::Write as _;

/// Longest queue name that is used as the `cn` unchanged, in UTF-16 units.
const MAX_COMMON_NAME: usize = 63;
/// UTF-16 units of a longer name that are kept before the `-` and the eight-digit hash.
const KEPT: usize = 55;

/// Returns the DN of the child `name` of `parent`, with `name` escaped.
pub(crate) fn child(name: &str, parent: &str) -> String {
    let mut dn = String::from("CN=");
    let last = name.chars().count().saturating_sub(1);
    for (at, letter) in name.chars().enumerate() {
        let is_space_at_end = letter == ' ' && (at == 0 || at == last);
        match letter {
            '\0'..='\u{1f}' => {
                // Writing to a string does not fail.
                let _ = write!(dn, "\\{:02X}", u32::from(letter));
            }
            '"' | '+' | ',' | ';' | '<' | '=' | '>' | '\\' => dn.extend(['\\', letter]),
            '#' if at == 0 => dn.push_str("\\#"),
            _ if is_space_at_end => dn.extend(['\\', letter]),
            _ => dn.push(letter),
        }
    }
    dn.push(',');
    dn + parent
}

/// Maximum length of a computer name: the `NetBIOS` limit, which applies to `sAMAccountName` without its `$`.
pub(crate) const MAX_COMPUTER_NAME: usize = 15;

/// Returns the computer name of a DNS name: the part before the first dot.
pub(crate) fn computer_name(name: &str) -> &str {
    name.split('.').next().unwrap_or(name)
}

/// Returns whether the part before the first dot is too long for a domain computer's name.
pub(crate) fn has_too_long_a_name(name: &str) -> bool {
    computer_name(name).chars().count() > MAX_COMPUTER_NAME
}

/// Returns a computer's account name: the part before the first dot in upper case, followed by `$`.
pub(crate) fn computer_account(name: &str) -> String {
    format!("{}$", computer_name(name).to_uppercase())
}

/// Splits a queue name into the object's `cn` and the remainder that does not fit (MS-MQDSSM 3.1.6.1.2.5).
pub(crate) fn queue_names(queue: &str) -> (String, Option<String>) {
    // The escapes of the distinguished name count for the length and the hash.
    let escaped = ['\n', '/', '#', '>', '<', '=']
        .iter()
        .fold(queue.to_owned(), |name, letter| name.replace(*letter, &format!("\\{letter}")));
    if escaped.encode_utf16().count() <= MAX_COMMON_NAME {
        return (queue.to_owned(), None);
    }
    let mut units = 0;
    let cut = escaped.char_indices().find(|(_, letter)| {
        units += letter.len_utf16();
        units > KEPT
    });
    let (kept, rest) = escaped.split_at(cut.map_or(escaped.len(), |(at, _)| at));
    (format!("{}-{:08x}", kept.replace('\\', ""), hash(&escaped)), Some(rest.to_owned()))
}

/// Hashes a queue name (MS-MQDSSM 2.2.5): a CRC over its lower-case UTF-16 units, high byte first. The polynomial is
/// entry 128 of the specification's table.
fn hash(name: &str) -> u32 {
    const POLYNOMIAL: u32 = 0x9B61_9023;
    let lower = name.chars().flat_map(char::to_lowercase).collect::<String>();
    lower.encode_utf16().flat_map(u16::to_be_bytes).fold(0, |hash: u32, byte| {
        (0..8).fold(hash ^ u32::from(byte), |hash, _| (hash >> 1) ^ if hash & 1 == 1 { POLYNOMIAL } else { 0 })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_hash_matches_the_specification() {
        // For a single unit below 256, the high byte selects table entry 0, which is 0, so the hash is the low byte's
        // entry.
        for (unit, value) in [(1_u8, 0x82E0_FE45_u32), (14, 0x990C_1663), (32, 0x6B68_AC19)] {
            assert_eq!(hash(&char::from(unit).to_string()), value);
        }
        // Entry 224 is reached by the byte 0xE0, the letter à.
        assert_eq!(hash("à"), 0x26D8_6408);
        assert_eq!(hash("À"), hash("à"));
    }

    #[test]
    fn a_long_name_is_split_without_loss() {
        let short = "q".repeat(63);
        assert_eq!(queue_names(&short), (short.clone(), None));
        let long = "Q".repeat(64);
        let (name, rest) = queue_names(&long);
        assert_eq!(name.len(), 64);
        assert_eq!(name, format!("{}-{:08x}", "Q".repeat(55), hash(&long)));
        assert_eq!(rest.as_deref(), Some("QQQQQQQQQ"));
        let tail = "q".repeat(62);
        let name = format!("#{}-{:08x}", "q".repeat(53), hash(&format!("\\#{tail}")));
        assert_eq!(queue_names(&format!("#{tail}")), (name, Some("q".repeat(9))));
    }

    #[test]
    fn names_are_escaped() {
        assert_eq!(child("#a,b=c ", "DC=x"), r"CN=\#a\,b\=c\ ,DC=x");
        assert_eq!(child("orders#1", "DC=x"), "CN=orders#1,DC=x");
        assert_eq!(computer_account("bridge01.corp.example"), "BRIDGE01$");
    }
}
