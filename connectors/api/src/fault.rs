//! A failure with its cause and remedy, made where it occurs.

use std::fmt;
use std::sync::Arc;

/// What stands for message content in a redacted text.
const HIDDEN: &str = "…";

/// A failure that an operator may have to act on. Cheap to clone.
///
/// It may quote a message, for example a routing key with a label. So it has no `Display`, and whoever prints it must
/// choose between [`reveal`](Self::reveal) and [`redacted`](Self::redacted).
#[derive(Clone, PartialEq, Eq)]
pub struct Fault {
    kind: FaultKind,
    full: Arc<Description>,
    redacted: Arc<Description>,
}

/// What has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FaultKind {
    /// The connection to a broker, including its TLS.
    Connection,
    /// The broker has refused the login.
    Login,
    /// The login lacks a permission.
    Permission,
    /// The bridge's disk.
    Disk,
    /// An MSMQ machine can't be reached, which affects all of its queues.
    Machine,
    /// One queue on an MSMQ machine takes no messages.
    Destination,
    /// Anything else.
    Other,
}

/// The words for a [`Fault`]. Displays as `CAUSE -> REMEDY`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Description {
    /// What it is about, if the cause does not tell two such faults apart. Otherwise empty.
    pub subject: String,
    /// The cause in a few words.
    pub cause: String,
    /// What happens to messages, if they do not simply wait.
    pub effect: Option<String>,
    /// What to do, if that is known.
    pub remedy: Option<String>,
    /// The whole error, with the peer's own words. Errors and states that carry only text carry this.
    pub reason: String,
}

impl Fault {
    /// Creates a fault whose texts quote no message. Its reason is `CAUSE; REMEDY`.
    pub fn new(kind: FaultKind, cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        let (cause, remedy) = (cause.into(), remedy.into());
        let reason = format!("{cause}; {remedy}");
        Self::of(kind, cause, Some(remedy), reason)
    }

    /// Creates a fault without a known remedy, from a text that quotes no message.
    pub fn plain(kind: FaultKind, reason: impl Into<String>) -> Self {
        let reason = reason.into();
        Self::of(kind, reason.clone(), None, reason)
    }

    /// Creates a fault from a text about which nothing is known. All of it counts as message content.
    pub fn unclassified(reason: &str) -> Self {
        let withheld = Self::plain(
            FaultKind::Other,
            "the reason may quote a message, so only the log and mqbridge status show it",
        );
        Self { redacted: withheld.redacted, ..Self::plain(FaultKind::Other, reason) }
    }

    /// Creates a fault that quotes a text which may come from a message. `make` is called with it, and with a
    /// placeholder for the redacted description.
    pub fn quoting(text: &str, make: impl Fn(&str) -> Self) -> Self {
        Self { redacted: make(HIDDEN).redacted, ..make(text) }
    }

    fn of(kind: FaultKind, cause: String, remedy: Option<String>, reason: String) -> Self {
        let full = Arc::new(Description { subject: String::new(), cause, effect: None, remedy, reason });
        Self { kind, redacted: Arc::clone(&full), full }
    }

    /// Changes both descriptions. What `change` adds must quote no message.
    #[must_use]
    pub fn edit(mut self, change: impl Fn(&mut Description)) -> Self {
        change(Arc::make_mut(&mut self.full));
        change(Arc::make_mut(&mut self.redacted));
        self
    }

    /// Replaces the reason.
    #[must_use]
    pub fn because(self, reason: impl fmt::Display) -> Self {
        self.edit(|it| it.reason = reason.to_string())
    }

    /// Puts `context` and a colon before the cause and the reason.
    #[must_use]
    pub fn within(self, context: &str) -> Self {
        self.edit(|it| {
            it.cause = format!("{context}: {}", it.cause);
            it.reason = format!("{context}: {}", it.reason);
        })
    }

    /// Adds a remedy, also to the reason, unless there is one.
    #[must_use]
    pub fn or_remedy(self, remedy: &str) -> Self {
        self.edit(|it| {
            if it.remedy.is_none() {
                (it.remedy, it.reason) = (Some(remedy.to_owned()), format!("{}; {remedy}", it.reason));
            }
        })
    }

    /// Replaces the kind.
    #[must_use]
    pub fn of_kind(self, kind: FaultKind) -> Self {
        Self { kind, ..self }
    }

    /// Ends the redaction, for a caller who knows that nothing from a message can be in the quoted text.
    #[must_use]
    pub fn without_content(self) -> Self {
        Self { redacted: Arc::clone(&self.full), ..self }
    }

    /// Returns what has failed.
    pub const fn kind(&self) -> FaultKind {
        self.kind
    }

    /// Returns the description for those who may read messages.
    pub fn reveal(&self) -> &Description {
        &self.full
    }

    /// Returns the description without message content.
    pub fn redacted(&self) -> &Description {
        &self.redacted
    }
}

/// Like the `Display` of an error, this can quote a message.
impl fmt::Debug for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Fault").field(&self.kind).field(&self.full.reason).finish()
    }
}

impl fmt::Display for Description {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause)?;
        self.remedy.iter().try_for_each(|remedy| write!(f, " -> {remedy}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_text_stays_out_of_the_redacted_description_however_the_fault_is_worded() {
        let inner = |key: &str| {
            Fault::quoting("secret", |words| Fault::new(FaultKind::Other, key, words).because(format!("{key}{words}")))
        };
        for fault in [Fault::quoting("secret", inner), Fault::unclassified("secret")].map(|it| it.within("outer")) {
            assert!(fault.reveal().reason.starts_with("outer: secret"));
            assert!(!format!("{:?}", fault.redacted()).contains("secret"));
            assert_eq!(fault.clone().without_content().redacted(), fault.reveal());
        }
    }
}
