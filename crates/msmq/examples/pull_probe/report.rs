//! The lines of the output.

use std::fmt::Display;
use std::io::{self, Write};

pub(super) struct Report<'a> {
    out: &'a mut dyn Write,
    has_failures: bool,
}

impl<'a> Report<'a> {
    pub(super) fn new(out: &'a mut dyn Write) -> Self {
        Self { out, has_failures: false }
    }

    pub(super) fn fact(&mut self, what: &str, answer: impl Display) -> io::Result<()> {
        writeln!(self.out, "{what}: {answer}")
    }

    /// Reports something that keeps mqbridge from pulling correctly with its defaults.
    pub(super) fn failure(&mut self, what: &str, answer: impl Display) -> io::Result<()> {
        self.has_failures = true;
        self.fact(what, format_args!("FAILED, {answer}"))
    }

    pub(super) fn expect(&mut self, what: &str, holds: bool, otherwise: &str) -> io::Result<()> {
        if holds { self.fact(what, "yes") } else { self.failure(what, otherwise) }
    }

    pub(super) const fn has_failures(&self) -> bool {
        self.has_failures
    }
}
