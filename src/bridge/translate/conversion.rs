//! Converts bodies to the format that `to.body` selects.

use std::fmt::Display;

use bytes::Bytes;
use connector_api::{IncomingMessage, Value};
use msmq_bodies::{BodyEncodeError, BodyFormat, OutputFormat, TargetFormat};

use crate::bridge::services::cpu_pool::CpuPool;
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
    #[error("the conversion was aborted")]
    Aborted,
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

    pub(in crate::bridge) fn of(body: &[u8], body_type: u32, wanted: OutputFormat) -> Self {
        match msmq_bodies::read(body, body_type, wanted) {
            Ok(msmq_bodies::DecodedBody { body, content_type, form: Some(form) }) => {
                Self::Done { body: body.into_owned().into(), content_type, form }
            }
            Ok(read) => Self::Needless { content_type: read.content_type },
            Err(why) => Self::unread(why),
        }
    }

    /// Like [`Self::of`], but converts large bodies on the CPU pool.
    pub(in crate::bridge) async fn run(body: Bytes, body_type: u32, wanted: OutputFormat, cpu_pool: &CpuPool) -> Self {
        by_size(body.len(), cpu_pool, move || Self::of(&body, body_type, wanted)).await.unwrap_or_else(Self::unread)
    }

    fn unread(why: impl Display) -> Self {
        Self::Unread { reason: why.to_string() }
    }
}

/// Returns the delivery with its body converted to the `target` format for Windows.
pub(in crate::bridge) async fn for_windows(
    incoming: &IncomingMessage,
    target: TargetFormat,
    cpu_pool: &CpuPool,
) -> Result<IncomingMessage, ConversionError> {
    let (body, declared) = (incoming.body.clone(), incoming.content_type.clone().unwrap_or_default());
    if body.len() > MAX_PACKET_SIZE as usize {
        return Err(ConversionError::TooLarge(body.len()));
    }
    let written =
        by_size(body.len(), cpu_pool, move || msmq_bodies::write_declared(&body, &declared, target)).await??;
    let mut converted = IncomingMessage {
        body: written.body.into(),
        content_type: Some(written.content_type.to_owned()),
        ..incoming.clone()
    };
    converted.headers.set("msmq-body-type", Value::Int(written.body_type.into()));
    Ok(converted)
}

async fn by_size<T: Send + 'static>(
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
        let convert = |size| ConversionResult::run(vec![b'a'; size].into(), 30, OutputFormat::Json, &cpu_pool);
        let busy = cpu_pool.stop().await;
        assert!(convert(INLINE_BYTES).now_or_never().is_some());
        assert!(convert(INLINE_BYTES + 1).now_or_never().is_none());
        drop(busy);
        assert!(matches!(convert(INLINE_BYTES + 1).await, ConversionResult::Done { .. }));
    }
}
