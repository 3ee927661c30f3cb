//! Sets of routing keys, and the patterns of topic exchanges.

/// Two patterns with several `#` can overlap in very many ways.
const MAX_STEPS: usize = 1000;

/// The routing keys that a publisher may use.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Keys {
    /// Always this one.
    One(String),
    /// Any that this topic pattern matches.
    Like(String),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Word<'a> {
    Text(&'a str),
    /// `*`.
    One,
    /// `#`.
    Any,
}

impl Keys {
    /// Returns the key or the pattern.
    pub fn as_str(&self) -> &str {
        let (Self::One(text) | Self::Like(text)) = self;
        text
    }

    /// Returns the keys that a topic pattern matches.
    pub fn of_pattern(text: &str) -> Self {
        if pattern(text) == literal(text) { Self::One(text.to_owned()) } else { Self::Like(text.to_owned()) }
    }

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

    /// Returns those of these keys that a topic binding matches, or all of them if that takes too many steps.
    pub(crate) fn matched_by(&self, binding: &str) -> Vec<Self> {
        let (own, bound) = (self.words(), pattern(binding));
        // The words so far, and what is left of the two patterns.
        let (mut open, mut found) = (vec![(Vec::new(), &own[..], &bound[..])], Vec::new());
        for _ in 0..MAX_STEPS {
            let Some((words, left, right)) = open.pop() else { return found };
            let (left, right) = if right.first() == Some(&Word::Any) { (right, left) } else { (left, right) };
            let with = |word: Word<'_>| [&words[..], &[word.text().to_owned()]].concat();
            match (left, right) {
                ([], []) => found.extend(Some(Self::of_pattern(&words.join("."))).filter(|it| !found.contains(it))),
                ([Word::Any, one @ ..], [Word::Any, other @ ..]) => {
                    open.extend([(with(Word::Any), one, right), (with(Word::Any), left, other)]);
                }
                ([Word::Any, rest @ ..], _) => {
                    open.extend(right.split_first().map(|(word, other)| (with(*word), left, other)));
                    open.push((words, rest, right));
                }
                ([Word::One, one @ ..], [word, other @ ..]) | ([word, one @ ..], [Word::One, other @ ..]) => {
                    open.push((with(*word), one, other));
                }
                ([word, one @ ..], [same, other @ ..]) if word == same => open.push((with(*word), one, other)),
                _ => {}
            }
        }
        vec![self.clone()]
    }

    pub(crate) fn words(&self) -> Vec<Word<'_>> {
        match self {
            Self::One(key) => literal(key),
            Self::Like(keys) => pattern(keys),
        }
    }
}

impl<'a> Word<'a> {
    pub(crate) const fn text(self) -> &'a str {
        match self {
            Self::Text(text) => text,
            Self::One => "*",
            Self::Any => "#",
        }
    }
}

/// The empty key has no words.
pub(crate) fn literal(key: &str) -> Vec<Word<'_>> {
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
pub(crate) mod tests {
    use super::*;

    /// Returns all texts of up to `length` of these words.
    pub(crate) fn texts(words: &[&str], length: usize) -> Vec<String> {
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
                let parts = like.matched_by(binding);
                for (key, (used, bound)) in keys.iter().zip(pairs.clone()).filter(|(key, _)| key.len() < 8) {
                    assert_eq!(parts.iter().any(|part| part.contains(key)), *used && *bound, "{binding} {text} {key}");
                }
                assert!(!like.all_match(binding) || pairs.all(|(used, bound)| !used || *bound), "{binding} {text}");
                assert!(like.all_match(text) && like.all_match("#"));
            }
        }
    }
}
