//! A broker whose nodes fail in the way that their names say, until it is repaired.

use std::collections::HashMap;
use std::error::Error as StdError;

use bytes::Bytes;
use connector_api::BrokerUri;
use fe2o3_amqp::frames::amqp::{Frame, FrameBody};
use fe2o3_amqp::transport::Transport;
use fe2o3_amqp::types::definitions::{AmqpError, Error, Handle, Role};
use fe2o3_amqp::types::messaging::{Accepted, TargetArchetype};
use fe2o3_amqp::types::performatives::{Attach, Begin, Close, Detach, Disposition, End, Flow, Transfer};
use futures_util::{SinkExt, StreamExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::client::TIMEOUT;
use crate::scripted::accept_login;

/// The session window and the link credit.
const PLENTY: u32 = 100_000;
/// Few, so that a handle which is never freed shows soon.
const HANDLE_MAX: u32 = 7;

#[derive(Default)]
pub(crate) struct State {
    pub(crate) is_repaired: bool,
    /// Closes the window of every session, as a resource alarm of RabbitMQ does.
    pub(crate) has_alarm: bool,
    pub(crate) ignores_new_connections: bool,
    /// The number of connections and requests that got no answer.
    pub(crate) ignored: usize,
    /// The number of tokens that were put. The second gets no answer.
    pub(crate) tokens: usize,
}

pub(crate) struct FaultyBroker {
    pub(crate) uri: BrokerUri,
    state: watch::Sender<State>,
}

impl FaultyBroker {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let uri = format!("amqp://guest:guest@{}/?connection_timeout=300000", listener.local_addr().unwrap());
        let broker = Self { uri: uri.parse().unwrap(), state: watch::Sender::default() };
        let state = broker.state.clone();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(Session { state: state.clone(), ..Session::default() }.serve(socket));
            }
        });
        broker
    }

    pub(crate) fn change(&self, change: impl FnOnce(&mut State)) {
        self.state.send_modify(change);
    }

    pub(crate) async fn wait_until(&self, is_reached: impl FnMut(&State) -> bool) {
        timeout(TIMEOUT, self.state.subscribe().wait_for(is_reached)).await.unwrap().unwrap();
    }
}

#[derive(Default)]
struct Session {
    state: watch::Sender<State>,
    /// The addresses of the attached links, by handle.
    links: HashMap<u32, String>,
    /// The link for the answers to tokens.
    token_answers: u32,
    is_stalled: bool,
    received: u32,
    sent: u32,
}

impl Session {
    async fn serve(mut self, mut socket: TcpStream) -> Result<(), Box<dyn StdError + Send + Sync>> {
        if self.state.borrow().ignores_new_connections {
            self.ignore();
            tokio::io::copy(&mut socket, &mut tokio::io::sink()).await?;
            return Ok(());
        }
        socket.set_nodelay(true)?;
        accept_login(&mut socket).await?;
        let mut wire = Transport::<_, Frame>::bind(socket, 1 << 16, None);
        let (mut changes, mut had_alarm) = (self.state.subscribe(), false);
        loop {
            let answers = tokio::select! {
                frame = wire.next() => self.answer(frame.ok_or("closed")??.into_body()).ok_or("dropped")?,
                _ = changes.wait_for(move |state| state.has_alarm != had_alarm) => {
                    had_alarm = !had_alarm;
                    vec![FrameBody::Flow(self.flow(had_alarm))]
                }
            };
            for answer in answers {
                wire.feed(Frame::new(0_u16, answer)).await?;
            }
            wire.flush().await?;
        }
    }

    /// Returns `None` to drop the connection.
    fn answer(&mut self, frame: FrameBody) -> Option<Vec<FrameBody>> {
        Some(match frame {
            FrameBody::Begin(begin) => {
                vec![FrameBody::Begin(Begin { remote_channel: Some(0), handle_max: Handle(HANDLE_MAX), ..begin })]
            }
            FrameBody::Attach(attach) => return self.attach(attach),
            FrameBody::Flow(Flow { handle: Some(Handle(handle)), link_credit: Some(1..), .. })
                if !["$cbs", ""].contains(&self.links.get(&handle)?.as_str()) =>
            {
                vec![self.transfer(handle, b"\0\x53\x75\xA0\x01a".to_vec())]
            }
            FrameBody::Transfer { performative, payload } => {
                self.received += 1;
                if self.links.get(&performative.handle.0)? == "$cbs" {
                    return Some(self.put_token(&payload));
                }
                vec![FrameBody::Disposition(Disposition {
                    role: Role::Receiver,
                    first: performative.delivery_id?,
                    last: None,
                    settled: true,
                    state: Some(Accepted {}.into()),
                    batchable: false,
                })]
            }
            FrameBody::Detach(detach) if self.links.remove(&detach.handle.0).is_none() => Vec::new(),
            FrameBody::Flow(_) | FrameBody::Disposition(_) => Vec::new(),
            echoed => vec![echoed],
        })
    }

    fn attach(&mut self, theirs: Attach) -> Option<Vec<FrameBody>> {
        let (handle, is_source) = (theirs.handle.clone(), theirs.role == Role::Receiver);
        let address = match theirs.target.as_deref()? {
            TargetArchetype::Target(target) if !is_source => target.address.clone(),
            TargetArchetype::Target(_) => theirs.source.as_ref()?.address.clone(),
        };
        let address = address.unwrap_or_default();
        let role = if is_source { Role::Sender } else { Role::Receiver };
        let ours = Attach { role, initial_delivery_count: Some(0), ..theirs };
        let error = |condition: AmqpError| Some(Error::new(condition, None, None));
        let fault = if self.state.borrow().is_repaired { "" } else { address.split('-').next()? };
        match fault {
            "missing" => {
                let detach = Detach { handle, closed: true, error: error(AmqpError::NotFound) };
                let refusal = Attach { source: None, target: None, ..ours };
                return Some(vec![FrameBody::Attach(refusal), FrameBody::Detach(detach)]);
            }
            "denied" => return Some(vec![FrameBody::End(End { error: error(AmqpError::UnauthorizedAccess) })]),
            "closing" => return Some(vec![FrameBody::Close(Close { error: error(AmqpError::InternalError) })]),
            "dropping" => return None,
            _ if fault == "silent" || fault.ends_with("management") => {
                self.ignore();
                return Some(Vec::new());
            }
            _ => self.is_stalled = fault == "stalled",
        }
        self.links.insert(handle.0, address);
        if is_source {
            self.token_answers = handle.0;
            return Some(vec![FrameBody::Attach(ours)]);
        }
        let credit = Flow { handle: Some(handle), link_credit: Some(PLENTY), ..self.flow(false) };
        Some(vec![FrameBody::Attach(ours), FrameBody::Flow(credit)])
    }

    fn put_token(&mut self, request: &[u8]) -> Vec<FrameBody> {
        self.state.send_modify(|state| state.tokens += 1);
        if self.state.borrow().tokens == 2 {
            return Vec::new();
        }
        // The message id is the first property, and has one digit.
        let properties = [&b"\0\x53\x73\xC0\x09\x06\x40\x40\x40\x40\x40"[..], &request[12..15]].concat();
        let status = b"\0\x53\x74\xC1\x13\x02\xA1\x0Bstatus-code\x71\0\0\0\xCA";
        vec![self.transfer(self.token_answers, [&properties[..], status].concat())]
    }

    fn transfer(&mut self, handle: u32, payload: Vec<u8>) -> FrameBody {
        let performative = Transfer {
            handle: Handle(handle),
            delivery_id: Some(self.sent),
            delivery_tag: Some(u128::from(self.sent).to_be_bytes().to_vec().into()),
            message_format: Some(0),
            settled: Some(false),
            more: false,
            rcv_settle_mode: None,
            state: None,
            resume: false,
            aborted: false,
            batchable: false,
        };
        self.sent += 1;
        FrameBody::Transfer { performative, payload: Bytes::from(payload) }
    }

    const fn flow(&self, has_alarm: bool) -> Flow {
        Flow {
            next_incoming_id: Some(self.received),
            incoming_window: if has_alarm || self.is_stalled { 0 } else { PLENTY },
            next_outgoing_id: self.sent,
            outgoing_window: PLENTY,
            handle: None,
            delivery_count: None,
            link_credit: None,
            available: None,
            drain: false,
            echo: false,
            properties: None,
        }
    }

    fn ignore(&self) {
        self.state.send_modify(|state| state.ignored += 1);
    }
}
