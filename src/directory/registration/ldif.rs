//! Formats directory changes as LDIF (RFC 2849), for tools such as `ldapmodify`.

use base64ct::{Base64, Encoding as _};

use super::{Attribute, Change};

/// Maximum line length; longer lines are folded.
const WIDTH: usize = 76;

/// Formats the changes as LDIF, each preceded by a comment that describes it.
pub fn render(changes: &[Change]) -> String {
    let mut text = String::new();
    for change in changes {
        text.push('\n');
        match change {
            Change::Add { what, object } => {
                text += &comment(what);
                text += &line("dn", object.dn.as_bytes());
                text += "changetype: add\n";
                text.extend(object.attributes.iter().map(values));
            }
            Change::Modify { what, dn, removed, replaced, added } => {
                text += &comment(what);
                text += &line("dn", dn.as_bytes());
                text += "changetype: modify\n";
                for (verb, attributes) in [("delete", removed), ("replace", replaced), ("add", added)] {
                    for attribute in attributes {
                        text += &line(verb, attribute.name.as_bytes());
                        text += &values(attribute);
                        text += "-\n";
                    }
                }
            }
        }
    }
    text
}

/// Like [`render`], but as comments that an administrator can turn into changes.
pub(crate) fn render_as_comments(changes: &[Change]) -> String {
    render(changes).lines().map(|line| if line.is_empty() { "\n".to_owned() } else { format!("#{line}\n") }).collect()
}

/// Formats an LDIF comment. Replaces control characters, so that a line break in a name cannot end the comment.
fn comment(text: &str) -> String {
    let shown: String = text.chars().map(|letter| if letter.is_control() { ' ' } else { letter }).collect();
    format!("# {shown}\n")
}

fn values(attribute: &Attribute) -> String {
    attribute.values.iter().map(|value| line(attribute.name, value)).collect()
}

fn line(name: &str, value: &[u8]) -> String {
    let text = match std::str::from_utf8(value) {
        Ok(text) if is_safe(text) => format!("{name}: {text}"),
        _ => format!("{name}:: {}", Base64::encode_string(value)),
    };
    // The text is ASCII, so each character is one byte.
    let mut folded = String::with_capacity(text.len() + text.len() / WIDTH * 2 + 1);
    let mut width = 0;
    for letter in text.chars() {
        if width == WIDTH {
            folded.push_str("\n ");
            width = 1;
        }
        folded.push(letter);
        width += 1;
    }
    folded.push('\n');
    folded
}

/// Returns whether the text is a `SAFE-STRING` without a trailing space, which would be invisible.
fn is_safe(text: &str) -> bool {
    text.bytes().all(|byte| (0x20..0x7F).contains(&byte)) && !text.starts_with([' ', ':', '<']) && !text.ends_with(' ')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_that_are_not_plain_text_are_base64_encoded() {
        for (value, written) in [
            (&b"orders"[..], "a: orders\n"),
            (b"", "a: \n"),
            (b" x", "a:: IHg=\n"),
            (b"x ", "a:: eCA=\n"),
            (b":x", "a:: Ong=\n"),
            (b"a\nb", "a:: YQpi\n"),
            ("\u{fc}".as_bytes(), "a:: w7w=\n"),
            (&[0, 255], "a:: AP8=\n"),
        ] {
            assert_eq!(line("a", value), written);
        }
    }

    #[test]
    fn long_lines_are_folded_reversibly() {
        let value = vec![0xA5; 1000];
        let folded = line("mSMQEncryptKey", &value);
        assert!(folded.lines().all(|line| line.len() <= WIDTH));
        assert!(folded.lines().skip(1).all(|line| line.starts_with(' ')));
        assert_eq!(folded.replace("\n ", ""), format!("mSMQEncryptKey:: {}\n", Base64::encode_string(&value)));
    }
}
