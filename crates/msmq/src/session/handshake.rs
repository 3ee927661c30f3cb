use bytes::BytesMut;

use super::open::OpenSession;
use super::settings::{Timeouts, as_milliseconds};
use super::{CloseCause, Event, Session, SessionState};
use crate::timers::Timer;
use crate::wire::{ConnectionParameters, EstablishConnection};

/// The handshake: the four packets that open a session (MS-MQQB 3.1.5.2.3, 3.1.5.3, 3.1.5.4).
impl Session {
    pub(super) fn handle_establish(&mut self, packet: &EstablishConnection) -> Result<(), CloseCause> {
        match &mut self.state {
            SessionState::WaitingForRequest { refusal } => {
                let refusal = refusal.take();
                self.answer_request(packet, refusal)
            }
            SessionState::WaitingForAnswer { .. } => self.handle_answer(packet),
            _ => Err(self.unexpected("EstablishConnection")),
        }
    }

    pub(super) fn handle_parameters(&mut self, packet: &ConnectionParameters) -> Result<(), CloseCause> {
        match self.state {
            SessionState::WaitingForParameters { direct } => self.answer_parameters(packet, direct),
            SessionState::WaitingForAnsweredParameters { timeouts } => {
                self.handle_answered_parameters(packet, timeouts)
            }
            _ => Err(self.unexpected("ConnectionParameters")),
        }
    }

    /// Answers `EstablishConnection` (3.1.5.3.1). The answer carries the local GUID even if it is a refusal.
    fn answer_request(&mut self, request: &EstablishConnection, refusal: Option<String>) -> Result<(), CloseCause> {
        if request.internal.refused {
            return Err(CloseCause::Refused);
        }
        let own = self.settings.local;
        self.remote = Some(request.client);
        let cause = match refusal {
            _ if !request.server.is_null() && request.server != own => {
                Some(CloseCause::WrongServer { wanted: request.server, own })
            }
            Some(reason) => Some(CloseCause::Local(reason)),
            None => None,
        };
        self.put_establish(&request.response(own, cause.is_some()));
        self.state = SessionState::WaitingForParameters { direct: request.server.is_null() };
        cause.map_or(Ok(()), Err)
    }

    /// Processes the answer to `EstablishConnection` (3.1.5.3.2). For a direct format name any queue manager may answer
    ///
    ///
    /// The round trip is measured from the locally recorded send time, not from the timestamp echoed in the answer.
    fn handle_answer(&mut self, answer: &EstablishConnection) -> Result<(), CloseCause> {
        let SessionState::WaitingForAnswer { server, asked } = self.state else { return Ok(()) };
        let own = self.settings.local;
        if answer.internal.refused && answer.server == own && !server.is_null() && server != own {
            return Err(CloseCause::Local("this address leads back to the caller itself".to_owned()));
        }
        if answer.internal.refused {
            return Err(CloseCause::Refused);
        }
        if answer.client != own {
            return Err(CloseCause::WrongClient { own, got: answer.client });
        }
        if !server.is_null() && answer.server != server {
            return Err(CloseCause::WrongAnswer { wanted: server, got: answer.server });
        }
        self.remote = Some(answer.server);
        let recoverable_ack = as_milliseconds(self.clock - asked).saturating_mul(8);
        let ack = as_milliseconds(self.settings.ack_timeout);
        let timeouts = Timeouts::new(ack, recoverable_ack, server.is_null());
        self.put_parameters(ConnectionParameters::new(
            timeouts.recoverable_ack(),
            timeouts.ack(),
            self.settings.own_window(),
        ));
        self.state = SessionState::WaitingForAnsweredParameters { timeouts };
        Ok(())
    }

    /// Answers `ConnectionParameters` (3.1.5.4.1). The initiator's timeouts apply to both sides and are echoed
    /// unchanged.
    fn answer_parameters(&mut self, request: &ConnectionParameters, direct: bool) -> Result<(), CloseCause> {
        if request.internal.refused {
            return Err(CloseCause::Refused);
        }
        self.put_parameters(ConnectionParameters::new(
            request.recoverable_ack_timeout,
            request.ack_timeout,
            self.settings.own_window(),
        ));
        self.open(Timeouts::new(request.ack_timeout, request.recoverable_ack_timeout, direct), request.window_size);
        Ok(())
    }

    /// Processes the answer to `ConnectionParameters` (3.1.5.4.2). Only its window size is used.
    fn handle_answered_parameters(
        &mut self,
        answer: &ConnectionParameters,
        timeouts: Timeouts,
    ) -> Result<(), CloseCause> {
        if answer.internal.refused {
            return Err(CloseCause::Refused);
        }
        self.open(timeouts, answer.window_size);
        Ok(())
    }

    fn open(&mut self, timeouts: Timeouts, peer_window: u16) {
        self.timers.stop(Timer::Initialization);
        self.timers.start(Timer::Cleanup, self.clock, self.settings.cleanup_timeout);
        self.state = SessionState::Open(Box::new(OpenSession::new(self.settings.own_window(), peer_window, timeouts)));
        self.events.push_back(Event::Opened { remote: self.remote.unwrap_or_default() });
    }

    pub(super) fn put_establish(&mut self, packet: &EstablishConnection) {
        let mut bytes = BytesMut::with_capacity(EstablishConnection::PACKET_SIZE);
        packet.encode(&mut bytes);
        self.transmit.push_back(bytes.freeze());
    }

    fn put_parameters(&mut self, packet: ConnectionParameters) {
        let mut bytes = BytesMut::with_capacity(ConnectionParameters::PACKET_SIZE);
        packet.encode(&mut bytes);
        self.transmit.push_back(bytes.freeze());
    }
}
