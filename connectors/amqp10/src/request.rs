//! Requests to a broker's management nodes, over a pair of links (AMQP Management 1.0, 3).

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use connector_api::amqp10::{EncodedValue, Section, code};
use fe2o3_amqp::frames::amqp::FrameBody;
use fe2o3_amqp::types::definitions::{Role, SenderSettleMode};
use fe2o3_amqp::types::messaging::{Accepted, Source};
use fe2o3_amqp::types::performatives::{Attach, Transfer};

use crate::address::Node;
use crate::error::BrokerError;
use crate::frame_stream::malformed;
use crate::link::{self, credit_in, handle_in, has_node};
use crate::session::Session;
use crate::writer::Writer;

const RESPONSE_CREDIT: u32 = 1000;
const MAX_RESPONSE: usize = 1 << 20;
/// The position of `correlation-id` in the properties section.
const CORRELATION_ID: usize = 5;

pub(crate) struct Request {
    id: u64,
    /// The encoded application properties and body.
    content: Vec<u8>,
}

impl Request {
    /// `body` writes one value.
    pub(crate) fn new(id: u64, properties: &[(&str, &str)], body: impl FnOnce(&mut Writer)) -> Self {
        Self::expiring(id, properties, None, body)
    }

    /// Like [`Self::new`], with the property `expiration` in milliseconds since 1970.
    pub(crate) fn expiring(
        id: u64,
        properties: &[(&str, &str)],
        expiration: Option<i64>,
        body: impl FnOnce(&mut Writer),
    ) -> Self {
        let mut out = Writer(Vec::new());
        let entries = properties.len() + usize::from(expiration.is_some());
        out.section(Section::ApplicationProperties).compound(code::MAP32, 2 * entries, |out| {
            for (name, text) in properties {
                out.text(Some(name));
                out.text(Some(text));
            }
            if expiration.is_some() {
                out.text(Some("expiration"));
                out.time(expiration);
            }
        });
        body(out.section(Section::Value));
        Self { id, content: out.0 }
    }

    fn encode(&self, reply_to: &str) -> Bytes {
        let (id, mut out) = (self.id.to_string(), Writer(Vec::new()));
        let fields = [Some(id.as_str()), None, None, None, Some(reply_to)];
        out.section(Section::Properties).compound(code::LIST32, fields.len(), |out| {
            for field in fields {
                out.text(field);
            }
        });
        out.0.extend_from_slice(&self.content);
        out.0.into()
    }
}

/// The encoded sections of a response.
pub(crate) struct Response(pub(crate) Bytes);

impl Response {
    /// Returns the id of the request.
    pub(crate) fn id(&self) -> Option<u64> {
        section(&self.0, Section::Properties)?.children()?.get(CORRELATION_ID)?.text()?.parse().ok()
    }

    pub(crate) fn property(&self, name: &str) -> Option<EncodedValue<'_>> {
        entry(section(&self.0, Section::ApplicationProperties)?, name)
    }

    pub(crate) fn body(&self) -> Option<EncodedValue<'_>> {
        section(&self.0, Section::Value)
    }

    /// Returns the HTTP status code, or 0, and its description. Service Bus spells their names in two ways.
    pub(crate) fn status(&self) -> (i64, &str) {
        let either = |names: [&str; 2]| names.into_iter().find_map(|name| self.property(name));
        let code = either(["status-code", "statusCode"]).and_then(EncodedValue::signed);
        let description = either(["status-description", "statusDescription"]).and_then(EncodedValue::text);
        (code.unwrap_or(0), description.unwrap_or_default())
    }
}

/// Finds a section of an encoded message.
pub(crate) fn section(mut message: &[u8], wanted: Section) -> Option<EncodedValue<'_>> {
    std::iter::from_fn(|| EncodedValue::take_section(&mut message))
        .find_map(|(section, value)| (section as u8 == wanted as u8).then_some(value))
}

/// Finds a value in a map.
pub(crate) fn entry<'a>(map: EncodedValue<'a>, key: &str) -> Option<EncodedValue<'a>> {
    map.entries()?.into_iter().find_map(|(name, value)| (name == key).then_some(value))
}

/// How a management node expects its links.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResponseAddress {
    /// Responses come from the node itself. Requests are sent settled.
    Node,
    /// Responses go to a temporary queue. A refused request shows in its outcome.
    TemporaryQueue,
}

pub(crate) enum RequestEvent {
    Response(Response),
    /// The broker refused or closed a link. Both are detached, and their handles are free.
    Closed(BrokerError),
}

struct LinkHalf {
    name: String,
    handle: u32,
    their_handle: Option<u32>,
    delivery_count: u32,
    credit: u32,
}

pub(crate) struct RequestLinks {
    style: ResponseAddress,
    sender: LinkHalf,
    receiver: LinkHalf,
    /// Known once the receiver is attached.
    reply_to: Option<String>,
    /// The delivery id of the last request that was sent.
    pub(crate) last_delivery: Option<u32>,
    is_detached: bool,
    unsent: VecDeque<Request>,
    incomplete: BytesMut,
}

impl RequestLinks {
    /// Returns the links and the attach frames that the caller must send.
    pub(crate) fn new(node: &str, [sender, receiver]: [u32; 2], style: ResponseAddress) -> (Self, [Attach; 2]) {
        let source = match style {
            ResponseAddress::Node => Source::from(node),
            ResponseAddress::TemporaryQueue => Source { dynamic: true, ..Source::default() },
        };
        let mut frames = [link::sender(sender, Some(Node::at(node))), link::receiver_from(receiver, source)];
        let [sender, receiver] = frames.each_mut().map(|attach| {
            if style == ResponseAddress::Node {
                attach.snd_settle_mode = SenderSettleMode::Settled;
            }
            LinkHalf {
                name: attach.name.clone(),
                handle: attach.handle.0,
                their_handle: None,
                delivery_count: 0,
                credit: 0,
            }
        });
        (
            Self {
                style,
                sender,
                receiver,
                reply_to: None,
                last_delivery: None,
                is_detached: false,
                unsent: VecDeque::new(),
                incomplete: BytesMut::new(),
            },
            frames,
        )
    }

    pub(crate) fn push(&mut self, request: Request) {
        self.unsent.push_back(request);
    }

    pub(crate) fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Sends the requests that credit and session window allow.
    pub(crate) fn flush(&mut self, session: &mut Session) -> Result<(), BrokerError> {
        while let (Some(request), Some(reply_to), 1..) = (self.unsent.front(), &self.reply_to, self.sender.credit) {
            let mut payload = request.encode(reply_to);
            if !session.has_window_for(payload.len()) {
                break;
            }
            let id = *self.last_delivery.insert(session.next_delivery_id());
            session.transfer(self.sender.handle, id, self.style == ResponseAddress::Node, &mut payload)?;
            self.sender.credit -= 1;
            self.sender.delivery_count = self.sender.delivery_count.wrapping_add(1);
            self.unsent.pop_front();
        }
        Ok(())
    }

    pub(crate) fn detach(&mut self, session: &mut Session) -> Result<(), BrokerError> {
        if std::mem::replace(&mut self.is_detached, true) {
            return Ok(());
        }
        session.detach(self.sender.handle, true)?;
        session.detach(self.receiver.handle, true)
    }

    pub(crate) fn owns(&self, frame: &FrameBody) -> bool {
        [&self.sender, &self.receiver].into_iter().any(|half| match frame {
            FrameBody::Attach(answer) => answer.name == half.name,
            _ => half.their_handle.is_some() && handle_in(frame) == half.their_handle,
        })
    }

    /// Handles a frame that these links [own](Self::owns).
    pub(crate) fn on_frame(
        &mut self,
        frame: FrameBody,
        session: &mut Session,
    ) -> Result<Option<RequestEvent>, BrokerError> {
        let is_senders = handle_in(&frame) == self.sender.their_handle;
        match frame {
            FrameBody::Attach(answer) if answer.name == self.sender.name => {
                self.sender.their_handle = Some(answer.handle.0);
            }
            FrameBody::Attach(answer) => self.on_receiver_attached(answer, session)?,
            FrameBody::Flow(flow) if is_senders => {
                self.sender.credit = credit_in(&flow, self.sender.delivery_count).unwrap_or(self.sender.credit);
            }
            FrameBody::Transfer { performative, payload } => return self.on_transfer(&performative, &payload, session),
            FrameBody::Detach(detach) => {
                self.detach(session)?;
                let error = BrokerError::told("the broker closed the link", detach.error.as_ref());
                return Ok(Some(RequestEvent::Closed(error)));
            }
            _ => {}
        }
        Ok(None)
    }

    fn on_receiver_attached(&mut self, answer: Attach, session: &mut Session) -> Result<(), BrokerError> {
        self.receiver.their_handle = Some(answer.handle.0);
        if !has_node(&answer) {
            return Ok(());
        }
        self.receiver.delivery_count = answer.initial_delivery_count.unwrap_or(0);
        self.reply_to = match self.style {
            ResponseAddress::Node => Some(self.receiver.name.clone()),
            ResponseAddress::TemporaryQueue => answer.source.and_then(|source| source.address),
        };
        self.renew_credit(session)
    }

    fn on_transfer(
        &mut self,
        transfer: &Transfer,
        part: &[u8],
        session: &mut Session,
    ) -> Result<Option<RequestEvent>, BrokerError> {
        if self.incomplete.len() + part.len() > MAX_RESPONSE {
            return Err(malformed(format!("a management response of more than {MAX_RESPONSE} bytes")));
        }
        // Only the first transfer of a delivery is certain to have its id.
        if let Some(id) = transfer.delivery_id.filter(|_| self.incomplete.is_empty() && transfer.settled != Some(true))
        {
            session.settle(Role::Receiver, id, id, Accepted {}.into())?;
        }
        self.incomplete.extend_from_slice(part);
        if transfer.more && !transfer.aborted {
            return Ok(None);
        }
        self.receiver.delivery_count = self.receiver.delivery_count.wrapping_add(1);
        self.receiver.credit = self.receiver.credit.saturating_sub(1);
        self.renew_credit(session)?;
        let response = Response(self.incomplete.split().freeze());
        Ok((!transfer.aborted).then_some(RequestEvent::Response(response)))
    }

    fn renew_credit(&mut self, session: &mut Session) -> Result<(), BrokerError> {
        if self.receiver.credit > RESPONSE_CREDIT / 2 {
            return Ok(());
        }
        self.receiver.credit = RESPONSE_CREDIT;
        session.send(FrameBody::Flow(session.link_flow(
            self.receiver.handle,
            self.receiver.delivery_count,
            RESPONSE_CREDIT,
        )))
    }
}
