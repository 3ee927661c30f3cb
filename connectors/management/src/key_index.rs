//! Finds the few of many topic patterns that can match some keys.

use std::collections::BTreeSet;

use crate::topic::{Keys, Word, literal};

/// Values, each with a topic pattern or a routing key.
///
/// Only the words before the first wildcard of the wanted keys, or those after the last, can exclude a pattern. So the
/// patterns are sorted in both directions, and a lookup takes the direction that leaves fewer.
#[derive(Debug)]
pub struct KeyIndex<T> {
    values: Vec<T>,
    forward: Sorted,
    backward: Sorted,
}

/// A pattern with a dot after each word, and the position of its value.
type Entry = (String, usize);

#[derive(Debug)]
struct Sorted(Vec<Entry>);

impl<T> KeyIndex<T> {
    /// Indexes `values` by the pattern that `pattern_of` returns for each.
    pub fn new(values: Vec<T>, pattern_of: impl Fn(&T) -> &str) -> Self {
        let forward = Sorted::new(values.iter().map(|value| literal(pattern_of(value)).into_iter()));
        let backward = Sorted::new(values.iter().map(|value| literal(pattern_of(value)).into_iter().rev()));
        Self { values, forward, backward }
    }

    /// Returns all values.
    pub fn values(&self) -> &[T] {
        &self.values
    }

    /// Returns each value whose pattern matches one of `keys` once, and possibly others.
    pub fn candidates<'a>(&'a self, keys: &Keys) -> impl Iterator<Item = &'a T> + use<'a, T> {
        let words = keys.words();
        let forward = self.forward.find(words.iter().copied());
        let backward = self.backward.find(words.iter().copied().rev());
        let count = |runs: &[&[Entry]]| runs.iter().map(|run| run.len()).sum::<usize>();
        let fewer = if count(&forward) <= count(&backward) { forward } else { backward };
        fewer.into_iter().flatten().map(|(_, position)| &self.values[*position])
    }
}

impl Sorted {
    fn new<'a>(patterns: impl Iterator<Item = impl Iterator<Item = Word<'a>>>) -> Self {
        let mut entries: Vec<Entry> =
            patterns.map(|words| words.flat_map(|word| [word.text(), "."]).collect()).zip(0..).collect();
        entries.sort_unstable();
        Self(entries)
    }

    /// Returns disjoint runs of the patterns that can match `words`, as far as those go without a wildcard.
    fn find<'a>(&self, words: impl Iterator<Item = Word<'a>>) -> Vec<&[Entry]> {
        // The beginnings of patterns that match the words so far.
        let mut beginnings = BTreeSet::new();
        self.add(&mut beginnings, String::new());
        for word in words {
            let Word::Text(word) = word else {
                let mut shortest = Vec::from_iter(beginnings);
                shortest.dedup_by(|later, earlier| later.starts_with(earlier.as_str()));
                return shortest.iter().map(|beginning| self.beginning_with(beginning)).collect();
            };
            for beginning in std::mem::take(&mut beginnings) {
                self.add(&mut beginnings, format!("{beginning}{word}."));
                self.add(&mut beginnings, format!("{beginning}*."));
                if beginning == "#." || beginning.ends_with(".#.") {
                    self.add(&mut beginnings, beginning);
                }
            }
        }
        beginnings.iter().map(|pattern| self.run_from(pattern, |text| text == pattern)).collect()
    }

    /// Also adds its continuations with `#`, which can stand for no word.
    fn add(&self, beginnings: &mut BTreeSet<String>, mut beginning: String) {
        while !self.beginning_with(&beginning).is_empty() && beginnings.insert(beginning.clone()) {
            beginning.push_str("#.");
        }
    }

    fn beginning_with(&self, beginning: &str) -> &[Entry] {
        self.run_from(beginning, |text| text.starts_with(beginning))
    }

    fn run_from(&self, first: &str, belongs: impl Fn(&str) -> bool) -> &[Entry] {
        let rest = &self.0[self.0.partition_point(|(text, _)| text.as_str() < first)..];
        &rest[..rest.partition_point(|(text, _)| belongs(text))]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topic::tests::texts;

    #[test]
    fn every_pattern_that_matches_is_a_candidate_once() {
        let mut patterns = texts(&["a", "a-", "*", "#"], 3);
        patterns.extend([".", "a.", ".a", "a..#", "a#", "a#.a", "ä.#", "#.a.#.a.#"].map(str::to_owned));
        let index = KeyIndex::new(patterns.clone(), String::as_str);
        for keys in patterns.iter().flat_map(|text| [Keys::One(text.clone()), Keys::Like(text.clone())]) {
            let found: BTreeSet<_> = index.candidates(&keys).collect();
            assert_eq!(found.len(), index.candidates(&keys).count(), "{keys:?}");
            for pattern in &patterns {
                // A direct exchange takes the pattern literally.
                let matches = keys.may_match(pattern) || keys.contains(pattern);
                assert!(!matches || found.contains(pattern), "{keys:?} {pattern}");
            }
        }
    }
}
