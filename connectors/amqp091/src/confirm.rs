//! Converts lapin's confirmations at once, because they are large and would be copied at each step.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::FutureExt;
use lapin::message::BasicReturnMessage;
use lapin::{Confirmation, PublisherConfirm};

use crate::attribution::{Confirm, ReturnedMessage};

/// Resolves to the broker's confirm of one message, or to `None` if the channel is not in confirm mode.
pub(crate) struct ConfirmFuture {
    pub(crate) confirm: PublisherConfirm,
    pub(crate) mandatory: bool,
}

impl Future for ConfirmFuture {
    type Output = lapin::Result<Option<Confirm>>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mandatory = self.mandatory;
        let confirm = |positive, returned: &Option<BasicReturnMessage>| {
            Poll::Ready(Ok(Some(Confirm { positive, mandatory, returned: returned.as_ref().map(returned_message) })))
        };
        match &self.confirm.poll_unpin(context) {
            Poll::Pending => Poll::Pending,
            Poll::Ready(Ok(Confirmation::Ack(returned))) => confirm(true, returned),
            Poll::Ready(Ok(Confirmation::Nack(returned))) => confirm(false, returned),
            Poll::Ready(Ok(Confirmation::NotRequested)) => Poll::Ready(Ok(None)),
            Poll::Ready(Err(error)) => Poll::Ready(Err(error.clone())),
        }
    }
}

fn returned_message(message: &BasicReturnMessage) -> ReturnedMessage {
    let BasicReturnMessage { delivery, reply_code, reply_text } = message;
    let message_id = delivery.properties.message_id().as_ref().map_or_else(String::new, ToString::to_string);
    ReturnedMessage { message_id, reason: format!("{reply_code} {reply_text}") }
}
