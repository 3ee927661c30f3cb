use std::borrow::Cow;

/// The error when a body cannot be decoded. The text is a phrase for a log or a header, such as "its date is out of
/// range".
///
/// It quotes no value from the body, which may be secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BodyDecodeError {
    /// The body is not valid in its detected format.
    #[error("{0}")]
    Malformed(Cow<'static, str>),
    /// The body exceeds a limit on depth, size or processing effort.
    #[error("{0}")]
    Excessive(Cow<'static, str>),
    /// The body's format is unknown, or it cannot be converted to the requested one.
    #[error("{0}")]
    Unsupported(Cow<'static, str>),
}

/// Returns an `Err`. These helpers keep the parsers short.
pub(crate) fn malformed<T>(reason: impl Into<Cow<'static, str>>) -> Result<T, BodyDecodeError> {
    Err(BodyDecodeError::Malformed(reason.into()))
}

pub(crate) fn excessive<T>(reason: impl Into<Cow<'static, str>>) -> Result<T, BodyDecodeError> {
    Err(BodyDecodeError::Excessive(reason.into()))
}

pub(crate) fn unsupported<T>(reason: impl Into<Cow<'static, str>>) -> Result<T, BodyDecodeError> {
    Err(BodyDecodeError::Unsupported(reason.into()))
}
