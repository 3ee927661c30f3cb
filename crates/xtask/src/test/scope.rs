//! How much a run of `cargo xtask test` covers.

/// The extent of a run. Each one includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scope {
    /// `--quick`: the tests that need no server.
    Quick,
    /// The test targets of plain `cargo test`, which need only RabbitMQ.
    Default,
    /// `--ci`: the lints, and every test target.
    Ci,
    /// `--full`: every seed, and each test on all of its versions of RabbitMQ.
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
            Self::Quick | Self::Default => 5,
            Self::Ci => 50,
            Self::Full => 100,
        }
    }
}
