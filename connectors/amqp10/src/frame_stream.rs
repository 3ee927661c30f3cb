//! Reads and writes AMQP 1.0 frames on a socket, and handles heartbeats.

use std::time::Duration;
use std::{fmt, io};

use bytes::{Buf, BytesMut};
use connector_api::amqp10::EncodedValue;
use connector_api::{Fault, FaultKind};
use fe2o3_amqp::frames::amqp::{Frame, FrameBody, FrameDecoder};
use fe2o3_amqp::transport::Transport;
use futures_util::SinkExt;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, Empty, Join, ReadHalf, WriteHalf};
use tokio::time::{Interval, MissedTickBehavior};
use tokio_util::codec::Decoder;

use crate::error::BrokerError;

/// The maximum frame size in both directions.
pub(crate) const MAX_FRAME: u32 = 64 << 10;
const READ_SIZE: usize = 16 << 10;
/// Silence is counted in ticks, so that a stall of this process is not mistaken for a silent broker.
const TICKS_PER_HEARTBEAT: u32 = 2;
/// The limit on unwritten flow frames, because a broker can request echoes without reading them. Normal operation needs
/// far fewer.
const MAX_UNWRITTEN_FLOWS: u32 = 100_000;

pub(crate) trait Socket: AsyncRead + AsyncWrite + Send + Sync + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Socket for T {}
pub(crate) type Stream = Box<dyn Socket>;

pub(crate) struct FrameStream {
    /// Read separately from `transport`, so that frames are validated before the library parses them.
    reader: ReadHalf<Stream>,
    input: BytesMut,
    transport: Transport<Join<Empty, WriteHalf<Stream>>, Frame>,
    has_output: bool,
    unwritten_flows: u32,
    beat: Interval,
    listen: Interval,
    silent_ticks: u32,
}

impl FrameStream {
    pub(crate) fn new(stream: Stream, heartbeat: Duration) -> Self {
        let (reader, writer) = tokio::io::split(stream);
        Self {
            reader,
            input: BytesMut::new(),
            transport: Transport::bind(tokio::io::join(tokio::io::empty(), writer), MAX_FRAME as usize, None),
            has_output: false,
            unwritten_flows: 0,
            beat: ticker(heartbeat),
            listen: ticker(heartbeat / TICKS_PER_HEARTBEAT),
            silent_ticks: 0,
        }
    }

    pub(crate) fn beat_within(&mut self, idle_time_out: Duration) {
        self.beat = ticker(self.beat.period().min(idle_time_out / 2));
    }

    /// Buffers a frame without writing it, so that a burst becomes one write. The route's window bounds the buffer.
    pub(crate) fn send(&mut self, body: FrameBody) -> Result<(), BrokerError> {
        self.unwritten_flows += u32::from(matches!(body, FrameBody::Flow(_)));
        if self.unwritten_flows > MAX_UNWRITTEN_FLOWS {
            return Err(BrokerError::new("the broker keeps requesting flow frames without reading them"));
        }
        self.has_output = true;
        self.transport.start_send_unpin(Frame::new(0_u16, body)).map_err(unsent)
    }

    pub(crate) async fn flush(&mut self) -> Result<(), BrokerError> {
        self.transport.flush().await.map_err(unsent)
    }

    /// Returns the next frame other than a heartbeat, and writes buffered frames while it waits. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<FrameBody, BrokerError> {
        loop {
            match self.buffered()? {
                Some(FrameBody::Empty) => continue,
                Some(body) => return Ok(body),
                None => self.input.reserve(READ_SIZE),
            }
            tokio::select! {
                biased;
                // A write error is ignored here: the next read yields the broker's close frame or the same error.
                _ = self.transport.flush(), if self.has_output => (self.has_output, self.unwritten_flows) = (false, 0),
                _ = self.beat.tick(), if !self.has_output => self.send(FrameBody::Empty)?,
                read = self.reader.read_buf(&mut self.input) => {
                    if read? == 0 {
                        return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
                    }
                    self.silent_ticks = 0;
                }
                _ = self.listen.tick() => {
                    self.silent_ticks += 1;
                    if self.silent_ticks > 2 * TICKS_PER_HEARTBEAT {
                        let cause = "no heartbeat from the broker for twice the negotiated interval";
                        return Err(Fault::plain(FaultKind::Connection, cause).into());
                    }
                }
            }
        }
    }

    fn buffered(&mut self) -> Result<Option<FrameBody>, BrokerError> {
        let Some(length) = self.input.first_chunk() else { return Ok(None) };
        let size = frame_size(u32::from_be_bytes(*length))?;
        if self.input.len() < size {
            return Ok(None);
        }
        self.input.advance(4);
        decode(self.input.split_to(size - 4)).map(Some)
    }
}

/// Returns an interval whose first tick comes after one period.
pub(crate) fn ticker(period: Duration) -> Interval {
    let mut ticker = tokio::time::interval(period.max(Duration::from_millis(50)));
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticker.reset();
    ticker
}

pub(crate) fn frame_size(length: u32) -> Result<usize, BrokerError> {
    if (8..=MAX_FRAME).contains(&length) { Ok(length as usize) } else { Err(malformed(format!("{length} bytes"))) }
}

pub(crate) fn decode(mut frame: BytesMut) -> Result<FrameBody, BrokerError> {
    let rest = split_payload(&mut frame)?;
    let mut body = FrameDecoder {}.decode(&mut frame).map_err(malformed)?.map_or(FrameBody::Empty, Frame::into_body);
    if let FrameBody::Transfer { payload, .. } = &mut body {
        *payload = rest.freeze();
    }
    Ok(body)
}

/// Validates the performative of a frame, and splits off the bytes that follow it.
///
/// The library must see only validated bytes: it panics on short frames, trusts lengths, recurses without a bound, and
/// takes a plain number for a descriptor.
pub(crate) fn split_payload(frame: &mut BytesMut) -> Result<BytesMut, BrokerError> {
    let invalid = || malformed("wrong lengths, or nested too deep");
    let mut rest = frame.get(4..).ok_or_else(invalid)?;
    if !rest.is_empty() {
        EncodedValue::take(&mut rest).filter(|value| value.is_compound() && value.is_sound(0)).ok_or_else(invalid)?;
    }
    let end = frame.len() - rest.len();
    Ok(frame.split_off(end))
}

pub(crate) fn malformed(why: impl fmt::Display) -> BrokerError {
    BrokerError::new(format!("the broker sent a malformed frame: {why}"))
}

fn unsent(why: impl fmt::Display) -> BrokerError {
    BrokerError::new(format!("a frame can't be sent: {why}"))
}

#[cfg(test)]
mod tests {
    use fe2o3_amqp::types::performatives::Flow;

    use super::*;

    #[tokio::test]
    async fn unwritten_flow_frames_are_bounded() {
        let mut wire = FrameStream::new(Box::new(tokio::io::empty()), Duration::from_secs(1));
        let flow = Flow {
            next_incoming_id: None,
            incoming_window: 0,
            next_outgoing_id: 0,
            outgoing_window: 0,
            handle: None,
            delivery_count: None,
            link_credit: None,
            available: None,
            drain: false,
            echo: false,
            properties: None,
        };
        let refused = (0..=MAX_UNWRITTEN_FLOWS).find(|_| wire.send(FrameBody::Flow(flow.clone())).is_err());
        assert_eq!(refused, Some(MAX_UNWRITTEN_FLOWS));
    }
}
