use std::borrow::Cow;

/// The error when a body cannot be encoded in the requested format. The text is a phrase for a log, such as "it is not
/// JSON".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BodyEncodeError(Cow<'static, str>);

impl BodyEncodeError {
    pub(crate) fn new(reason: impl Into<Cow<'static, str>>) -> Self {
        // Truncate: a reason may quote a member name, which can be as long as the body.
        const LONGEST: usize = 200;
        let reason = reason.into();
        match reason.char_indices().nth(LONGEST) {
            Some((end, _)) => Self(format!("{}…", &reason[..end]).into()),
            None => Self(reason),
        }
    }
}
