//! Sets of routing keys, and the patterns of topic exchanges.

/// The routing keys that a publisher may use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Keys {
    /// Always this one.
    One(String),
    /// Any that this topic pattern matches.
    Like(String),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Word<'a> {
    Text(&'a str),
    /// `*`.
    One,
    /// `#`.
    Any,
}

impl Keys {
    /// Returns whether `key` is one of these.
    pub(crate) fn contains(&self, key: &str) -> bool {
        match self {
            Self::One(own) => own == key,
            Self::Like(_) => overlap(&self.words(), &literal(key)),
        }
    }

    /// Returns whether a topic binding matches at least one of these.
    pub fn may_match(&self, binding: &str) -> bool {
        overlap(&pattern(binding), &self.words())
    }

    /// Returns whether a topic binding certainly matches all of these.
    pub(crate) fn all_match(&self, binding: &str) -> bool {
        let same = |bound, own| bound == own || bound == Word::One && own != Word::Any;
        align(&pattern(binding), &self.words(), false, same)
    }

    fn words(&self) -> Vec<Word<'_>> {
        match self {
            Self::One(key) => literal(key),
            Self::Like(keys) => pattern(keys),
        }
    }
}

/// The empty key has no words.
fn literal(key: &str) -> Vec<Word<'_>> {
    key.split('.').filter(|_| !key.is_empty()).map(Word::Text).collect()
}

fn pattern(text: &str) -> Vec<Word<'_>> {
    let wildcard = |word| match word {
        Word::Text("*") => Word::One,
        Word::Text("#") => Word::Any,
        word => word,
    };
    literal(text).into_iter().map(wildcard).collect()
}

fn overlap<'a>(one: &[Word<'a>], other: &[Word<'a>]) -> bool {
    align(one, other, true, |one, other| one == other || one == Word::One || other == Word::One)
}

/// Returns whether the words can be paired up, with `#` on the left, and perhaps on the right, standing for any number.
fn align<'a>(
    left: &[Word<'a>],
    right: &[Word<'a>],
    right_expands: bool,
    same: impl Fn(Word<'a>, Word<'a>) -> bool,
) -> bool {
    // `row[j]` says whether the words of the left so far can be paired with the first `j` of the right.
    let mut row = vec![true; right.len() + 1];
    for (j, word) in right.iter().enumerate() {
        row[j + 1] = row[j] && right_expands && *word == Word::Any;
    }
    for &own in left {
        let mut diagonal = row[0];
        row[0] &= own == Word::Any;
        for (j, &other) in right.iter().enumerate() {
            let expands = own == Word::Any || right_expands && other == Word::Any;
            let paired = if expands { row[j] || row[j + 1] } else { diagonal && same(own, other) };
            diagonal = std::mem::replace(&mut row[j + 1], paired);
        }
    }
    row[right.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns all texts of up to `length` of these words.
    fn texts(words: &[&str], length: usize) -> Vec<String> {
        let mut all = vec![String::new()];
        for _ in 0..length {
            let longer = |text: &String| -> Vec<_> {
                words
                    .iter()
                    .map(|word| if text.is_empty() { (*word).to_owned() } else { format!("{text}.{word}") })
                    .collect()
            };
            all.extend(all.iter().flat_map(longer).collect::<Vec<_>>());
            all.sort();
            all.dedup();
        }
        all
    }

    /// AMQP 0-9-1, 3.1.3.3, word for word.
    fn matches(pattern: &[Word<'_>], key: &[Word<'_>]) -> bool {
        match (pattern, key) {
            ([], key) => key.is_empty(),
            ([Word::Any, rest @ ..], _) => (0..=key.len()).any(|skipped| matches(rest, &key[skipped..])),
            ([first, rest @ ..], [word, words @ ..]) => (*first == Word::One || first == word) && matches(rest, words),
            (_, []) => false,
        }
    }

    #[test]
    fn patterns_agree_with_the_keys_that_they_match() {
        let keys = texts(&["a", "b"], 6);
        let with_keys = |text: String| (keys.iter().map(|key| matches(&pattern(&text), &literal(key))).collect(), text);
        let patterns: Vec<(Vec<bool>, String)> = texts(&["a", "b", "*", "#"], 3).into_iter().map(with_keys).collect();
        for (bound, binding) in &patterns {
            for (key, is_bound) in keys.iter().zip(bound) {
                let one = Keys::One(key.clone());
                assert_eq!([one.may_match(binding), one.all_match(binding)], [*is_bound; 2], "{binding} {key}");
            }
            for (used, text) in &patterns {
                let (like, mut pairs) = (Keys::Like(text.clone()), used.iter().zip(bound));
                assert_eq!(
                    like.may_match(binding),
                    pairs.clone().any(|(used, bound)| *used && *bound),
                    "{binding} {text}"
                );
                assert!(!like.all_match(binding) || pairs.all(|(used, bound)| !used || *bound), "{binding} {text}");
                assert!(like.all_match(text) && like.all_match("#"));
            }
        }
    }
}
