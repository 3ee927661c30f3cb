//! The messages of a run. Each is known by its label, because a body may be empty or encrypted.

use std::sync::LazyLock;

use bytes::Bytes;

/// How long a message with a time limit lives, on the wall clock, which skips nothing.
pub(super) const TIME_LIMIT_SECONDS: u32 = 2;

const MAX_PER_ROUTE: u32 = 10_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Nothing but a purge or a refusal by Windows may keep it from arriving.
    Ordinary,
    TimeLimited,
    /// It is for a queue that the bridge lacks, or has a label that MSMQ does not permit.
    Misaddressed,
    /// It may be larger than its route's quota.
    Oversized,
}

/// A Windows machine that receives messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Machine {
    First,
    Second,
}

impl Machine {
    pub(super) const ALL: [Self; 2] = [Self::First, Self::Second];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::First => "win01",
            Self::Second => "win02",
        }
    }

    pub(super) fn queue(self, number: u32) -> String {
        format!(r"DIRECT=OS:{}\private$\out{number}", self.name())
    }
}

/// A route keeps the order only among the messages of one lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Lane {
    pub(super) machine: Machine,
    pub(super) priority: Option<u8>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Message {
    /// Unique within a run, and ascending within a route.
    pub(super) number: u32,
    pub(super) size: usize,
    pub(super) kind: Kind,
    pub(super) lane: Lane,
}

impl Message {
    /// Returns the message at an index of a route.
    pub(super) const fn new(route: usize, index: usize, size: usize, kind: Kind, lane: Lane) -> Self {
        Self { number: route as u32 * MAX_PER_ROUTE + index as u32 + 1, size, kind, lane }
    }

    pub(super) const fn index(self) -> usize {
        place_of(self.number).1
    }

    pub(super) fn label(self) -> String {
        format!("#{}", self.number)
    }

    pub(super) fn body(self) -> Bytes {
        static PATTERN: LazyLock<Bytes> = LazyLock::new(|| (0..=250).cycle().take(4_000_251).collect());
        let start = self.number as usize % 251;
        PATTERN.slice(start..start + self.size)
    }
}

/// Returns the number in a label.
pub(super) fn number_of(label: &str) -> Option<u32> {
    label.trim_end().strip_prefix('#')?.parse().ok()
}

/// Returns the route of a message, and its index there.
pub(super) const fn place_of(number: u32) -> (usize, usize) {
    ((number / MAX_PER_ROUTE) as usize, (number % MAX_PER_ROUTE - 1) as usize)
}
