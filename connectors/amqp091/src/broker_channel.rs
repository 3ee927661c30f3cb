//! An open channel, whose requests all have a [time limit](RequestLimit).

use connector_api::{BrokerEntity, QueueCounts};
use futures_util::FutureExt;
use lapin::options::{BasicCancelOptions, BasicConsumeOptions, BasicQosOptions, ConfirmSelectOptions};
use lapin::types::{FieldTable, ShortString};
use lapin::{Channel, Consumer};

use crate::channels::ChannelPermit;
use crate::error::is_unanswered;
use crate::passive;
use crate::request_limit::RequestLimit;

/// lapin closes the channel when this and its consumers are dropped.
#[derive(Debug)]
pub(crate) struct BrokerChannel {
    /// For the methods that have no answer.
    pub(crate) raw: Channel,
    limit: RequestLimit,
    _permit: ChannelPermit,
}

impl BrokerChannel {
    pub(crate) const fn new(raw: Channel, limit: RequestLimit, permit: ChannelPermit) -> Self {
        Self { raw, limit, _permit: permit }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.raw.status().connected()
    }

    pub(crate) async fn select_confirms(&self) -> lapin::Result<()> {
        self.request("confirm.select", self.raw.confirm_select(ConfirmSelectOptions::default())).await
    }

    /// Sets the prefetch of later consumers. It needs no permission, so it also serves as a round trip.
    pub(crate) async fn qos(&self, prefetch: u16) -> lapin::Result<()> {
        self.request("basic.qos", self.raw.basic_qos(prefetch, BasicQosOptions::default())).await
    }

    /// Not cancel safe: see [`opening`](crate::opening).
    pub(crate) async fn consume(
        &self,
        queue: &ShortString,
        tag: ShortString,
        arguments: FieldTable,
    ) -> lapin::Result<Consumer> {
        let consuming = self.raw.basic_consume(queue.clone(), tag, BasicConsumeOptions::default(), arguments);
        let consumer = self.request("basic.consume", consuming).await;
        if consumer.as_ref().is_err_and(is_unanswered) {
            // The pending request would keep the channel open. The first poll hands the frame to lapin.
            drop(self.raw.close(200, "OK".into()).now_or_never());
        }
        consumer
    }

    pub(crate) async fn cancel(&self, tag: ShortString) -> lapin::Result<()> {
        self.request("basic.cancel", self.raw.basic_cancel(tag, BasicCancelOptions::default())).await
    }

    /// Counts the ready messages and the consumers of a queue. A quorum queue that is busy or has no leader reports
    /// none of either.
    pub(crate) async fn counts(&self, queue: &ShortString) -> lapin::Result<QueueCounts> {
        let queue = self.request("queue.declare", passive::inspect(&self.raw, queue)).await?;
        Ok(QueueCounts { ready: queue.message_count(), consumers: queue.consumer_count() })
    }

    /// Checks that the exchange or queue exists.
    pub(crate) async fn look(&self, entity: &BrokerEntity, name: ShortString) -> lapin::Result<()> {
        self.request("a passive declaration", passive::look(&self.raw, entity, name)).await
    }

    pub(crate) async fn close(&self) -> lapin::Result<()> {
        self.request("channel.close", self.raw.close(200, "OK".into())).await
    }

    pub(crate) async fn request<T>(
        &self,
        method: &'static str,
        answer: impl Future<Output = lapin::Result<T>>,
    ) -> lapin::Result<T> {
        self.limit.apply(self.raw.id(), method, answer).await
    }
}
