//! Converts bodies from MSMQ to the format that `to.body` selects.

use std::borrow::Cow;

use bytes::Bytes;
use msmq_bodies::{
    BodyDecodeError, BodyEncodeError, BodyFormat, DecodedBody, DecodedMessage, OutputFormat, ReadOptions,
};

use crate::bridge::services::cpu_pool::CpuPool;
use crate::config::BodyReading;
use crate::mqqb::wire::MAX_PACKET_SIZE;

/// Up to this size a conversion takes about as long as handing it to another thread.
const INLINE_BYTES: usize = 8 * 1024;

/// Why a body could not be converted.
#[derive(Debug, thiserror::Error)]
pub(in crate::bridge) enum ConversionError {
    #[error("it has {0} bytes; MSMQ allows {MAX_PACKET_SIZE}")]
    TooLarge(usize),
    #[error(transparent)]
    Encode(#[from] BodyEncodeError),
    #[error(transparent)]
    Decode(#[from] BodyDecodeError),
    #[error("the conversion was aborted")]
    Aborted,
}

impl ConversionError {
    /// Returns the reason. For a body that is or will be encrypted, `is_secret` leaves out any text that may quote it.
    pub(in crate::bridge) fn reason(&self, is_secret: bool) -> String {
        use BodyDecodeError::{Excessive, Malformed, Unsupported};
        let general = match self {
            _ if !is_secret => None,
            Self::TooLarge(_) | Self::Aborted => None,
            Self::Encode(error) => {
                error.may_quote_body().then_some("it has a name or a value that the format does not allow")
            }
            Self::Decode(Malformed(Cow::Borrowed(_)) | Excessive(Cow::Borrowed(_)) | Unsupported(Cow::Borrowed(_))) => {
                None
            }
            Self::Decode(Malformed(_)) => Some("it is malformed"),
            Self::Decode(Excessive(_)) => Some("it exceeds a limit"),
            Self::Decode(_) => Some("its format is not supported"),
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
        soap_action: Option<String>,
    },
    Unread {
        reason: String,
    },
}

impl ConversionResult {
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
        wanted: OutputFormat,
        options: &ReadOptions,
        is_secret: bool,
    ) -> Self {
        match msmq_bodies::read_with(body, body_type, wanted, options) {
            Ok(DecodedMessage {
                decoded: DecodedBody { body, content_type, form: Some(form) }, soap_action, ..
            }) => Self::Done { body: body.into_owned().into(), content_type, form, soap_action },
            Ok(read) => Self::Needless { content_type: read.decoded.content_type },
            Err(why) => Self::Unread { reason: ConversionError::from(why).reason(is_secret) },
        }
    }

    /// Like [`Self::of`], but converts large bodies on the CPU pool.
    pub(in crate::bridge) async fn run(
        body: Bytes,
        body_type: u32,
        wanted: OutputFormat,
        reading: BodyReading,
        is_secret: bool,
        cpu_pool: &CpuPool,
    ) -> Self {
        let convert = by_size(body.len(), cpu_pool, move || Self::of(&body, body_type, wanted, &reading.0, is_secret));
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
            ConversionResult::run(
                vec![b'a'; size].into(),
                30,
                OutputFormat::Json,
                BodyReading::default(),
                false,
                &cpu_pool,
            )
        };
        let busy = cpu_pool.stop().await;
        assert!(convert(INLINE_BYTES).now_or_never().is_some());
        assert!(convert(INLINE_BYTES + 1).now_or_never().is_none());
        drop(busy);
        assert!(matches!(convert(INLINE_BYTES + 1).await, ConversionResult::Done { .. }));
    }
}
