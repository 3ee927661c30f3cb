//! Converts bodies from MSMQ to the format that `to.body` selects.

use std::borrow::Cow;

use bytes::Bytes;
use msmq::wire::MAX_PACKET_SIZE;
use msmq_bodies::{
    BodyDecodeError, BodyEncodeError, BodyFormat, DecodedBody, OriginalText, OutputFormat, SchemaBody, SchemaMismatch,
};

use crate::bridge::services::cpu_pool::CpuPool;
use crate::config::{BodyConversion, BodyPolicy, BodyReading};

pub(super) const JSON: &str = "application/json";

/// Up to this size a conversion takes about as long as handing it to another thread.
const INLINE_BYTES: usize = 8 * 1024;

const CODE_PAGE_REMEDY: &str = "if the reader uses COM or ActiveXMessageFormatter, set to.body = \"activex-string\", \
    without to.body_type and to.code_page; if it decodes the bytes itself, set to.code_page to its encoding, such as \
    \"windows-1252\" or \"utf-8\"";

/// Why a body could not be converted.
#[derive(Debug, thiserror::Error)]
pub(in crate::bridge) enum ConversionError {
    #[error("it has {0} bytes; MSMQ allows {MAX_PACKET_SIZE}")]
    TooLarge(usize),
    #[error(transparent)]
    Encode(#[from] BodyEncodeError),
    #[error(transparent)]
    Decode(#[from] BodyDecodeError),
    #[error(transparent)]
    Schema(#[from] SchemaMismatch),
    /// The JSON has no value. The reason quotes only the schema.
    #[error("{0}")]
    Empty(String),
    #[error("{0}; {CODE_PAGE_REMEDY}")]
    CodePage(BodyEncodeError),
    #[error("it is plain text, and not JSON")]
    NotJson,
    #[error(
        "a route from MSMQ has converted it, and this route does not convert it back; set to.body to the format of the \
         reader, or send the original from the converting route's journal with mqbridge queue move"
    )]
    NotRestored,
    #[error("it is an AMQP 1.0 value such as a map, which no formatter reads; publish a string or a data section")]
    AmqpValue,
    #[error(
        "it can be UTF-8 or UTF-16, and may have copied its content type from a request; for UTF-8, set to.body = \
         \"activex-string\", and for UTF-16, set to.body_policy = \"pass\""
    )]
    Ambiguous,
    #[error("the conversion was aborted")]
    Aborted,
}

impl ConversionError {
    /// Returns the reason. For a body that is or will be encrypted, `is_secret` leaves out any text that may quote it.
    pub(in crate::bridge) fn reason(&self, is_secret: bool) -> String {
        use BodyDecodeError::{Excessive, Malformed, Unsupported};
        let general = match self {
            _ if !is_secret => None,
            Self::Schema(mismatch) => return mismatch.redacted().to_owned(),
            Self::CodePage(error) if error.may_quote_body() => {
                return format!("it has a character that the code page lacks; {CODE_PAGE_REMEDY}");
            }
            Self::Encode(error) if error.may_quote_body() => {
                Some("it has a name or a value that the format does not allow")
            }
            Self::Decode(Malformed(Cow::Borrowed(_)) | Excessive(Cow::Borrowed(_)) | Unsupported(Cow::Borrowed(_))) => {
                None
            }
            Self::Decode(Malformed(_)) => Some("it is malformed"),
            Self::Decode(Excessive(_)) => Some("it exceeds a limit"),
            Self::Decode(_) => Some("its format is not supported"),
            // The others have no part of the body.
            _ => None,
        };
        general.map_or_else(|| self.to_string(), |general| format!("{general} (the details would quote the body)"))
    }
}

/// The result of converting a body for AMQP.
#[derive(Debug)]
pub(in crate::bridge) enum ConversionResult {
    /// The route does not convert bodies.
    AsIs,
    /// The body is already JSON or plain text.
    Needless {
        content_type: &'static str,
    },
    Done {
        body: Bytes,
        content_type: &'static str,
        form: BodyFormat,
        source: BodySource,
    },
    Unread {
        reason: String,
    },
}

/// What a converted body no longer shows of the original.
#[derive(Debug, Default)]
pub(in crate::bridge) struct BodySource {
    pub(super) soap_action: Option<String>,
    pub(super) text: Option<OriginalText>,
    /// The class that `to.schema` has found.
    pub(super) class: Option<String>,
}

impl ConversionResult {
    /// Returns the result for an invented body of `class`.
    pub(super) fn example(class: String) -> Self {
        let source = BodySource { class: Some(class), ..BodySource::default() };
        Self::Done { body: "{}".into(), content_type: JSON, form: BodyFormat::Xml, source }
    }

    /// Returns the value of `{body_class}`, which is empty unless a schema has converted the body.
    pub(super) fn class(&self) -> &str {
        match self {
            Self::Done { source: BodySource { class: Some(class), .. }, .. } => class,
            _ => "",
        }
    }

    /// Returns the converted body, if there is one.
    pub(crate) const fn body(&self) -> Option<&Bytes> {
        match self {
            Self::Done { body, .. } => Some(body),
            _ => None,
        }
    }

    pub(in crate::bridge) fn of(
        body: &[u8],
        body_type: u32,
        wanted: BodyConversion<OutputFormat>,
        reading: &BodyReading,
        is_secret: bool,
    ) -> Self {
        Self::convert(body, body_type, wanted, reading)
            .unwrap_or_else(|why| Self::Unread { reason: why.reason(is_secret) })
    }

    fn convert(
        body: &[u8],
        body_type: u32,
        wanted: BodyConversion<OutputFormat>,
        reading: &BodyReading,
    ) -> Result<Self, ConversionError> {
        let read = |form| msmq_bodies::decode_body(body, body_type, form, &reading.options);
        let message = match reading.schema.as_ref().map(|it| it.to_json(body, body_type, reading.options.code_page)) {
            Some(Ok(SchemaBody { body, class, form, soap_action, .. })) => {
                let source = BodySource { soap_action, text: None, class: Some(class) };
                return Ok(Self::Done { body: body.into(), content_type: JSON, form, source });
            }
            Some(Err(why)) => read(OutputFormat::Text).ok().filter(|it| it.content_type == JSON).ok_or(why)?,
            None => read(wanted.form)?,
        };
        // Under the other policy, plain text is of more use decoded.
        let needs_json = wanted.form == OutputFormat::Json && wanted.policy == BodyPolicy::SetAside;
        if needs_json && message.content_type != JSON && !body.is_empty() {
            return Err(ConversionError::NotJson);
        }
        let source = BodySource { soap_action: message.soap_action.clone(), text: message.original, class: None };
        Ok(match message {
            DecodedBody { body, content_type, form: Some(form), .. } => {
                Self::Done { body: body.into_owned().into(), content_type, form, source }
            }
            DecodedBody { content_type, .. } => Self::Needless { content_type },
        })
    }

    /// Like [`Self::of`], but converts large bodies on the CPU pool.
    pub(in crate::bridge) async fn run(
        body: Bytes,
        body_type: u32,
        wanted: BodyConversion<OutputFormat>,
        reading: BodyReading,
        is_secret: bool,
        cpu_pool: &CpuPool,
    ) -> Self {
        let convert = by_size(body.len(), cpu_pool, move || Self::of(&body, body_type, wanted, &reading, is_secret));
        convert.await.unwrap_or_else(|why| Self::Unread { reason: why.reason(is_secret) })
    }
}

pub(super) async fn by_size<T: Send + 'static>(
    size: usize,
    cpu_pool: &CpuPool,
    convert: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ConversionError> {
    if size <= INLINE_BYTES {
        return Ok(convert());
    }
    cpu_pool.run(convert).await.ok_or(ConversionError::Aborted)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn only_large_bodies_wait_for_the_cpu_pool() {
        let cpu_pool = CpuPool::new(1);
        let convert = |size| {
            let wanted = BodyConversion { form: OutputFormat::Json, policy: BodyPolicy::SetAside };
            ConversionResult::run(vec![b'a'; size].into(), 30, wanted, BodyReading::default(), false, &cpu_pool)
        };
        let busy = cpu_pool.stop().await;
        assert!(convert(INLINE_BYTES).now_or_never().is_some());
        assert!(convert(INLINE_BYTES + 1).now_or_never().is_none());
        drop(busy);
        assert!(matches!(convert(INLINE_BYTES + 1).await, ConversionResult::Done { .. }));
    }
}
