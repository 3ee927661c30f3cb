//! Sends a journal copy to the route's destination, with the body that its sender wrote.

use super::ConsumerTask;
use super::preparation::unsendable;
use crate::bridge::encryption::protector::ProtectError;
use crate::bridge::translate::{JournalCopy, Translated, TranslationContext, resent};
use crate::mqqb::wire::FormatName;
use crate::store::{Position, Requeue};

impl ConsumerTask {
    /// Returns the destination and, unless `is_dry_run`, the move that replaces the copy at `position` with a new message.
    pub(in crate::bridge) async fn send_copy(
        &self,
        copy: JournalCopy<'_>,
        position: Position,
        is_dry_run: bool,
    ) -> Result<(FormatName, Option<Requeue>), ProtectError> {
        let own_queues = self.own_queues.now();
        let context = TranslationContext {
            fresh: self.rollback.ordinals.next().await,
            now: self.services.clock.unix_now(),
            acks: &self.acks,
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
}
