use std::borrow::Cow;

/// The error when a body cannot be encoded in the requested format. The text is a phrase for a log, such as "it is not
/// JSON".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct BodyEncodeError {
    reason: Cow<'static, str>,
    may_quote: bool,
}

impl BodyEncodeError {
    pub(crate) fn new(reason: impl Into<Cow<'static, str>>) -> Self {
        // Truncate: a reason may quote a member name, which can be as long as the body.
        const LONGEST: usize = 200;
        let reason = reason.into();
        let may_quote = matches!(reason, Cow::Owned(_));
        match reason.char_indices().nth(LONGEST) {
            Some((end, _)) => Self { reason: format!("{}…", &reason[..end]).into(), may_quote },
            None => Self { reason, may_quote },
        }
    }

    /// Creates an error whose text was composed without any part of the body.
    pub(crate) fn about_form(reason: String) -> Self {
        Self { reason: reason.into(), may_quote: false }
    }

    /// Returns whether the text may have a part of the body, such as the name of a member.
    pub const fn may_quote_body(&self) -> bool {
        self.may_quote
    }
}
