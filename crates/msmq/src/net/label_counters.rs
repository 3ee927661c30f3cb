use std::sync::atomic::{AtomicU64, Ordering};

/// One counter for each value of a metric label. The values are fixed at construction, so input cannot add any.
#[derive(Debug)]
pub struct LabelCounters {
    counts: Box<[(&'static str, AtomicU64)]>,
    /// The first `shown` counters are always reported; the others only once they are nonzero.
    shown: usize,
}

impl LabelCounters {
    /// Creates counters for these label values.
    pub fn new(words: impl IntoIterator<Item = &'static str>) -> Self {
        let counts: Box<_> = words.into_iter().map(|word| (word, AtomicU64::new(0))).collect();
        Self { shown: counts.len(), counts }
    }

    /// Adds label values that are reported only once they are nonzero, so that existing consumers of the metric see no
    /// change until then.
    #[must_use]
    pub fn and_later(self, words: impl IntoIterator<Item = &'static str>) -> Self {
        let later = words.into_iter().map(|word| (word, AtomicU64::new(0)));
        Self { shown: self.shown, counts: self.counts.into_iter().chain(later).collect() }
    }

    /// Increments the counter of a label value. An unknown value is a bug and is not counted.
    pub fn count(&self, word: &str) {
        let count = self.counts.iter().find(|(known, _)| *known == word);
        debug_assert!(count.is_some(), "{word} is not a label value of {self:?}");
        if let Some((_, count)) = count {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the reported counters, in the order they were defined.
    pub fn read(&self) -> Vec<(&'static str, u64)> {
        let counts = self.counts.iter().map(|(word, count)| (*word, count.load(Ordering::Relaxed))).enumerate();
        counts.filter(|(at, (_, count))| *at < self.shown || *count > 0).map(|(_, counted)| counted).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_optional_label_appears_once_it_is_counted() {
        let counters = LabelCounters::new(["a", "b"]).and_later(["c"]);
        assert_eq!(counters.read(), [("a", 0), ("b", 0)]);
        counters.count("c");
        assert_eq!(counters.read(), [("a", 0), ("b", 0), ("c", 1)]);
    }
}
