//! Encodes a message, and completes its signature, which can run in parallel with others.

use std::sync::Arc;

use msmq::wire::UserMessage;

use super::unsendable;
use crate::bridge::encryption::protector::ProtectError;
use crate::bridge::encryption::signing::PendingSignature;
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::translate::encode;
use crate::protected_packet::ProtectedPacket;

/// An encoded message, which may still lack its signature.
pub(crate) enum Frame {
    Final(ProtectedPacket),
    Unsigned { size: usize, parts: Box<(UserMessage, PendingSignature, Arc<ReturnEntry>)> },
}

impl Frame {
    pub(super) fn new(
        message: &UserMessage,
        signature: Option<PendingSignature>,
        route: &Arc<ReturnEntry>,
    ) -> Result<Self, ProtectError> {
        let packet = encode(message).map_err(|why| unsendable(&why))?;
        Ok(match signature {
            Some(signature) => {
                Self::Unsigned { size: packet.len(), parts: Box::new((message.clone(), signature, Arc::clone(route))) }
            }
            None => Self::Final(ProtectedPacket::new(packet, message, [&route.config])?),
        })
    }

    pub(crate) const fn size(&self) -> usize {
        match self {
            Self::Final(packet) => packet.bytes().len(),
            Self::Unsigned { size, .. } => *size,
        }
    }

    pub(crate) async fn finish(self) -> Result<ProtectedPacket, ProtectError> {
        let (message, signature, route) = match self {
            Self::Final(packet) => return Ok(packet),
            Self::Unsigned { parts, .. } => *parts,
        };
        let message = signature.complete(message).await?;
        let packet = encode(&message).map_err(|why| ProtectError::later(why.to_string()))?;
        Ok(ProtectedPacket::new(packet, &message, [&route.config])?)
    }
}
