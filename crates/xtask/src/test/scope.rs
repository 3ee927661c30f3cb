//! How much a run of `cargo xtask test` covers.

/// The extent of a run. Each one includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// `--quick`: no servers and no lints.
    Quick,
    /// Everything that needs only the packaged RabbitMQ.
    Default,
    /// `--ci` or `--all-versions`: both versions of RabbitMQ, Wine, and every seed.
    Ci,
}

impl Scope {
    pub(super) fn of(arguments: &[String]) -> Self {
        let has = |flag: &str| arguments.iter().any(|argument| argument == flag);
        match (has("--quick"), has("--ci") || has("--all-versions")) {
            (true, _) => Self::Quick,
            (false, false) => Self::Default,
            (false, true) => Self::Ci,
        }
    }

    /// Returns the percentage of their seeds and cases that randomised tests run; see `test_support::seeds`.
    pub(super) const fn seed_percent(self) -> u8 {
        match self {
            Self::Quick => 5,
            Self::Default => 20,
            Self::Ci => 100,
        }
    }
}
