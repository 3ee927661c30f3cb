//! How much a run of `cargo xtask test` covers.

/// The extent of a run. Each one includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scope {
    /// `--quick`: no servers and no lints.
    Quick,
    /// Everything that needs only the packaged RabbitMQ.
    Default,
    /// `--ci`: both versions of RabbitMQ, and Wine.
    Ci,
    /// `--full`: every seed, and each test of broker faults on both versions.
    Full,
}

impl Scope {
    pub(super) fn of(arguments: &[String]) -> Self {
        let has = |flag: &str| arguments.iter().any(|argument| argument == flag);
        let flags = [("--quick", Self::Quick), ("--full", Self::Full), ("--ci", Self::Ci)];
        flags.into_iter().find(|(flag, _)| has(flag)).map_or(Self::Default, |(_, scope)| scope)
    }

    /// Returns the percentage of their seeds and cases that randomised tests run; see `test_support::seeds`.
    pub(super) const fn seed_percent(self) -> u8 {
        match self {
            Self::Quick => 5,
            Self::Default => 20,
            Self::Ci => 50,
            Self::Full => 100,
        }
    }
}
