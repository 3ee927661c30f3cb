//! Prepares what a queue command sends: a journal copy with the body that its sender wrote, or a kept delivery.

use bytes::Bytes;
use msmq::wire::{FormatName, UserMessage};

use super::frame::Frame;
use super::{PreparedPacket, Preparer, unsendable};
use crate::bridge::encryption::protector::ProtectError;
use crate::bridge::services::kept_delivery::KeptDelivery;
use crate::bridge::services::store_fault::store_fault;
use crate::bridge::translate::{JournalCopy, Translated, TranslationContext, resent};
use crate::store::{Change, NewMessage, Position, ProtectedRow, Requeue};

impl Preparer {
    /// Returns the destination and, unless `is_dry_run`, the move that replaces the copy at `position` with a new message.
    pub(crate) async fn send_copy(
        &self,
        copy: JournalCopy<'_>,
        position: Position,
        is_dry_run: bool,
    ) -> Result<(FormatName, Option<Requeue>), ProtectError> {
        if copy.packet.was_encrypted() {
            self.check_decrypted()?;
        }
        let own_queues = self.parts.own_queues.now();
        let context = TranslationContext {
            fresh: self.parts.ordinals.next().await,
            now: self.parts.services.clock.unix_now(),
            acks: &self.parts.acks,
            leads_to: &*own_queues,
        };
        let Translated { destination, message } =
            resent(copy, &self.route, &context, &own_queues).map_err(|why| unsendable(&why))?;
        let (message, packet) = self.protect(Box::new(message), &destination).await?;
        if is_dry_run {
            return Ok((destination, None));
        }
        let item = self.replacement(position, &destination, &message, packet).await?;
        Ok((destination, Some(item)))
    }

    /// Translates a kept delivery as the route does now. Returns its destination and, unless `is_dry_run`, the move
    /// that replaces the copy at `position` with the MSMQ message.
    pub(crate) async fn replayed(
        &self,
        kept: KeptDelivery,
        position: Position,
        is_dry_run: bool,
    ) -> Result<(FormatName, Option<Requeue>), ProtectError> {
        let KeptDelivery { is_encrypted, mut message, .. } = kept;
        if is_encrypted {
            let no_key = || {
                ProtectError::refused(
                    "the bridge no longer has the key that its copy is encrypted for; add it to keys.former_key_files",
                    "restore that key",
                )
            };
            message.body = self.parts.decryptor.decrypt_own(&message.body).await?.ok_or_else(no_key)?;
        }
        let prepared = self.translate(&message, None, self.parts.ordinals.next().await).await?;
        if is_dry_run {
            return Ok((prepared.destination, None));
        }
        self.warn_of_unreadable(&message, &prepared);
        let PreparedPacket { message, packet, destination, request, .. } = prepared;
        let item = self.replacement(position, &destination, &message, packet).await?;
        if let Ok(Some(mut request)) = request {
            let written = self.parts.services.store.note(vec![request.commit().note()]).await;
            written.map_err(|error| ProtectError::Later(store_fault(&error)))?;
        }
        Ok((destination, Some(item)))
    }

    /// Builds the move that replaces the stored message at `position` with a message of this route.
    async fn replacement(
        &self,
        position: Position,
        destination: &FormatName,
        message: &UserMessage,
        packet: Frame,
    ) -> Result<Requeue, ProtectError> {
        let packet = packet.finish().await?;
        let to = self.queue_for(destination, message).await?;
        let quota = self.route.config.to.quota;
        self.parts.services.balances.assign(to, &self.route.config.name);
        let row = NewMessage {
            marks: self.route.marks(message).to_bits(),
            queue_quota: quota,
            counts_too: self.parts.outgoing.counted_with(to),
            ..NewMessage::plain(to, message.base.priority(), Bytes::new(), self.parts.services.clock.unix_now())
        };
        let route = Some(self.route.config.name.clone());
        Ok(Requeue { position, to, quota, change: Change::Replace(Box::new(ProtectedRow::new(&packet, row))), route })
    }
}
