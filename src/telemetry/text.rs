//! Formats counts and durations for people.

use std::fmt::Display;

/// Formats a count with its noun, such as "1 message" or "2 messages".
pub(crate) fn counted<N: Copy + Display + PartialEq + From<u8>>(number: N, noun: &str) -> String {
    if number == N::from(1) { format!("1 {noun}") } else { format!("{number} {noun}s") }
}

/// Formats the lookups of a cache. The rate is rounded down, so that 100 % means no miss.
pub(crate) fn hit_rate(hits: u64, misses: u64) -> String {
    let counts = format!("{}, {misses} {}", counted(hits, "hit"), if misses == 1 { "miss" } else { "misses" });
    match hits.saturating_mul(1000).checked_div(hits.saturating_add(misses)) {
        Some(per_mille) => format!("{counts}, hit rate {}.{} %", per_mille / 10, per_mille % 10),
        None => counts,
    }
}

/// Formats a duration in its largest unit.
pub(crate) fn span(seconds: u64) -> String {
    match seconds {
        0..60 => format!("{seconds} s"),
        60..3600 => format!("{} min", seconds / 60),
        3600..172_800 => format!("{} h", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// Quotes a word for a POSIX shell, unless it has no special character.
pub(crate) fn shell_quoted(word: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "/._-".contains(letter);
    if word.chars().all(is_plain) { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

/// Removes the counts and sizes from a reason, so that two reports of one cause compare equal. Digits in names,
/// addresses and quoted text stay.
pub(crate) fn without_numbers(reason: &str) -> String {
    let words = reason.split(' ').filter(|word| !word.bytes().all(|byte| byte.is_ascii_digit()));
    words.collect::<Vec<_>>().join(" ")
}

/// Formats a duration in its two largest units.
pub(crate) fn exact_span(seconds: u64) -> String {
    let rest = match seconds {
        0..60 => 0,
        60..3600 => seconds % 60,
        3600..172_800 => seconds % 3600 / 60 * 60,
        _ => seconds % 86_400 / 3600 * 3600,
    };
    if rest == 0 { span(seconds) } else { format!("{} {}", span(seconds), span(rest)) }
}
