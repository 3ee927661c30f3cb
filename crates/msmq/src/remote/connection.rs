//! The client side of one RPC connection: the bind with its login, then one call at a time.

use std::{fmt, mem};

use bytes::{BufMut, Bytes, BytesMut};

use super::ndr::Reader;
use super::pdu::{self, BindAck, CALL_HEADER_SIZE, HEADER_SIZE, Header, TRAILER_SIZE};
use super::{Fragment, Interface, RpcError, SecurityContext, SecurityError, Status, ntlm};

/// The most data that one answer may have.
pub const MAX_ANSWER_SIZE: usize = 6 << 20;
/// Fragments without data do not count toward [`MAX_ANSWER_SIZE`], so they have their own limit.
const MAX_EMPTY_FRAGMENTS: u32 = 64;
/// Sealed data is padded to a multiple of this (MS-RPCE 2.2.2.11).
const SEAL_ALIGNMENT: usize = 16;
/// A fault has its code and four reserved bytes before any data.
const FAULT_HEADER_SIZE: usize = CALL_HEADER_SIZE + 8;
/// The call id of all PDUs of the bind.
const BIND_CALL: u32 = 1;

/// What the server has completed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Answer {
    /// The bind. With NTLM, only the first call shows whether the server accepts the login.
    Bound,
    /// A call, with the data of all its fragments. On a connection with a login, each was verified.
    Response(Bytes),
}

/// A connection to one RPC interface. With a login, every call is sealed and every response must be.
///
/// Send what the methods append to `output`, and give what arrives to [`Self::receive`]. An error ends the connection,
/// except for a fault that answers a call: see [`Self::is_idle`].
pub struct Connection {
    interface: Interface,
    security: Option<Box<dyn SecurityContext>>,
    signs_header: bool,
    login: Login,
    /// The most data in one fragment of a request.
    fragment_capacity: usize,
    call_id: u32,
    state: State,
}

enum State {
    Binding,
    AlteringContext,
    Idle,
    Calling(Reassembly),
    Failed,
}

/// How far the server has judged the login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Login {
    /// There is none, or its last token has not been sent.
    NotSent,
    Unanswered,
    /// The server has answered the last token, but no call yet.
    Answered,
    /// The server has signed a fragment.
    Accepted,
}

#[derive(Default)]
struct Reassembly {
    data: Vec<u8>,
    has_begun: bool,
    empty_fragments: u32,
}

impl Connection {
    /// Begins a connection, and appends its bind to `output`. Without `security` it is anonymous and in clear.
    pub fn bind(
        interface: Interface,
        mut security: Option<Box<dyn SecurityContext>>,
        output: &mut BytesMut,
    ) -> Result<Self, RpcError> {
        let body = pdu::bind_body(interface, 0);
        if let Some(security) = &mut security {
            let token = security.first_token()?;
            let login = Some((security.auth_type(), &token[..]));
            pdu::put_binding(output, (pdu::BIND, pdu::HEADER_SIGNING, BIND_CALL), &body, login)?;
        } else {
            pdu::put_binding(output, (pdu::BIND, 0, BIND_CALL), &body, None)?;
        }
        Ok(Self {
            interface,
            security,
            signs_header: false,
            login: Login::NotSent,
            fragment_capacity: 0,
            call_id: BIND_CALL,
            state: State::Binding,
        })
    }

    /// Returns whether the last token of the login is out and the server has not answered since. If the connection ends
    /// now, the server may have counted a failed login.
    pub fn is_login_unanswered(&self) -> bool {
        self.login == Login::Unanswered
    }

    /// Returns whether the connection is ready for a call. It still is after a fault that has failed only the last call.
    pub const fn is_idle(&self) -> bool {
        matches!(self.state, State::Idle)
    }

    /// Appends a request to `output`. The bind or the previous call must have its answer.
    pub fn call(&mut self, opnum: u16, stub: &[u8], output: &mut BytesMut) -> Result<(), RpcError> {
        let State::Idle = mem::replace(&mut self.state, State::Failed) else {
            return Err(RpcError::InvalidRequest("the connection is not ready for a call"));
        };
        // Call ids must increase (MS-RPCE 3.3.3.5.2).
        let next = self.call_id.checked_add(1);
        self.call_id = next.ok_or(RpcError::InvalidRequest("the connection has used all its call ids"))?;
        // NTLM signs the header whatever was agreed.
        let is_header_exposed = !self.signs_header && self.auth_type().is_some_and(|kind| kind != ntlm::AUTH_TYPE);
        let extended = is_header_exposed.then(|| pdu::with_verification_trailer(stub, self.call_id, opnum));
        let mut rest = extended.as_deref().unwrap_or(stub);
        let mut flags = pdu::FIRST_FRAGMENT;
        while let Some((data, later)) = rest.split_at_checked(self.fragment_capacity).filter(|(_, l)| !l.is_empty()) {
            self.put_request(flags, opnum, data, rest.len(), output)?;
            (flags, rest) = (0, later);
        }
        self.put_request(flags | pdu::LAST_FRAGMENT, opnum, rest, rest.len(), output)?;
        self.state = State::Calling(Reassembly::default());
        Ok(())
    }

    /// Consumes whole PDUs from `input` until an answer is complete. `None` means that more bytes are needed.
    ///
    /// During the bind it appends the login's last token to `output`.
    pub fn receive(&mut self, input: &mut BytesMut, output: &mut BytesMut) -> Result<Option<Answer>, RpcError> {
        let result = self.receive_pdus(input, output);
        // A fault has set the state itself.
        if result.as_ref().is_err_and(|error| !matches!(error, RpcError::Failed(_))) {
            self.state = State::Failed;
        }
        result
    }

    fn auth_type(&self) -> Option<u8> {
        self.security.as_ref().map(|security| security.auth_type())
    }

    fn put_request(
        &mut self,
        flags: u8,
        opnum: u16,
        data: &[u8],
        remaining: usize,
        output: &mut BytesMut,
    ) -> Result<(), RpcError> {
        let (body_size, auth_size) = match &self.security {
            Some(security) => (data.len().next_multiple_of(SEAL_ALIGNMENT), security.signature_len()),
            None => (data.len(), 0),
        };
        let mut header = Header { kind: pdu::REQUEST, flags, size: 0, auth_size, call_id: self.call_id };
        header.size = CALL_HEADER_SIZE + body_size + header.verifier_size();
        let start = output.len();
        header.encode(output)?;
        output.put_u32_le(u32::try_from(remaining).unwrap_or(0)); // alloc_hint
        output.put_u16_le(0); // The presentation context.
        output.put_u16_le(opnum);
        output.put_slice(data);
        let Some(security) = &mut self.security else { return Ok(()) };
        let padding = body_size - data.len();
        output.put_bytes(0, padding);
        let trailer = pdu::trailer(security.auth_type(), padding as u8);
        let (header, body) = output[start..].split_at_mut(CALL_HEADER_SIZE);
        let signature = security.seal(Fragment { header, body, trailer: &trailer, signs_header: self.signs_header })?;
        if signature.len() != auth_size {
            return Err(RpcError::InvalidRequest("the security provider's signature does not have its stated length"));
        }
        output.put_slice(&trailer);
        output.put_slice(&signature);
        Ok(())
    }

    fn receive_pdus(&mut self, input: &mut BytesMut, output: &mut BytesMut) -> Result<Option<Answer>, RpcError> {
        if let State::Failed = self.state {
            return Err(RpcError::InvalidRequest("the connection has failed"));
        }
        while let Some(header) = Header::decode(input)?.filter(|header| header.size <= input.len()) {
            if let Some(answer) = self.receive_pdu(header, &mut input.split_to(header.size), output)? {
                return Ok(Some(answer));
            }
        }
        Ok(None)
    }

    fn receive_pdu(
        &mut self,
        header: Header,
        pdu: &mut [u8],
        output: &mut BytesMut,
    ) -> Result<Option<Answer>, RpcError> {
        // `Header::decode` has checked these sizes.
        let (content, verifier) = pdu.split_at_mut(header.size - header.verifier_size());
        let body = &content[HEADER_SIZE..];
        match (header.kind, mem::replace(&mut self.state, State::Failed)) {
            // A fault needs neither a signature nor the call's id: it can only fail, and may belong to the `auth3`.
            (pdu::FAULT, state) => {
                let error = self.fault(body, &state);
                let is_answer =
                    header.call_id == self.call_id && matches!(state, State::Calling(answer) if !answer.has_begun);
                if is_answer && matches!(error, RpcError::Failed(_)) && self.follow_fault(content, verifier) {
                    self.state = State::Idle;
                }
                Err(error)
            }
            (pdu::SHUTDOWN, _) => Err(RpcError::Shutdown),
            (pdu::BIND_NAK, State::Binding) => Err(self.rejection(Reader::new(body).u16("the reason")?)),
            _ if header.call_id != self.call_id => Err(RpcError::Malformed("it belongs to another call")),
            (pdu::BIND_ACK, State::Binding) => self.bound(header, body, verifier, output),
            (pdu::ALTER_CONTEXT_RESP, State::AlteringContext) => {
                BindAck::decode(body)?;
                (self.state, self.login) = (State::Idle, Login::Answered);
                Ok(Some(Answer::Bound))
            }
            (pdu::RESPONSE, State::Calling(mut answer)) => {
                let (data, announced) = self.open_response(content, verifier)?;
                answer.append(header.flags, data, announced)?;
                if header.flags & pdu::LAST_FRAGMENT == 0 {
                    self.state = State::Calling(answer);
                    return Ok(None);
                }
                self.state = State::Idle;
                Ok(Some(Answer::Response(answer.data.into())))
            }
            _ => Err(RpcError::Malformed("its PDU type is not the expected one")),
        }
    }

    fn bound(
        &mut self,
        header: Header,
        body: &[u8],
        verifier: &[u8],
        output: &mut BytesMut,
    ) -> Result<Option<Answer>, RpcError> {
        let ack = BindAck::decode(body)?;
        let verifier_size = self.security.as_ref().map_or(0, |security| TRAILER_SIZE + security.signature_len());
        let size = usize::from(ack.max_fragment_size.min(pdu::MAX_FRAGMENT_SIZE));
        let room = size.saturating_sub(CALL_HEADER_SIZE + verifier_size);
        self.fragment_capacity = room - room % SEAL_ALIGNMENT;
        if self.fragment_capacity == 0 {
            return Err(RpcError::Malformed("its fragment size leaves no room for data"));
        }
        let Some(security) = &mut self.security else {
            self.state = State::Idle;
            return Ok(Some(Answer::Bound));
        };
        if verifier.is_empty() {
            return Err(RpcError::LoginNotOffered("it answered the bind without a token".to_owned()));
        }
        let auth_type = security.auth_type();
        let (_, _, token) = pdu::split_verifier(verifier, auth_type)?;
        let token = security.last_token(token)?;
        let (login, flags) = (Some((auth_type, &token[..])), header.flags & pdu::HEADER_SIGNING);
        self.signs_header = flags != 0;
        // Windows ends only an NTLM login with `auth3`, which has no answer (MS-RPCE 3.3.1.5.2.1, note 98).
        if auth_type == ntlm::AUTH_TYPE {
            pdu::put_binding(output, (pdu::AUTH3, flags, BIND_CALL), &[0; 4], login)?;
            (self.state, self.login) = (State::Idle, Login::Unanswered);
            return Ok(Some(Answer::Bound));
        }
        let body = pdu::bind_body(self.interface, ack.association_group);
        pdu::put_binding(output, (pdu::ALTER_CONTEXT, flags, BIND_CALL), &body, login)?;
        (self.state, self.login) = (State::AlteringContext, Login::Unanswered);
        Ok(None)
    }

    /// Verifies and decrypts a fragment of a response. Returns its data and its `alloc_hint`.
    fn open_response<'a>(&mut self, content: &'a mut [u8], verifier: &[u8]) -> Result<(&'a [u8], usize), RpcError> {
        let (header, body) = content.split_at_mut_checked(CALL_HEADER_SIZE).ok_or(RpcError::Truncated("the header"))?;
        let mut padding = 0;
        if let Some(security) = &mut self.security {
            let (trailer, signature);
            (padding, trailer, signature) = pdu::split_verifier(verifier, security.auth_type())?;
            let fragment = Fragment { header, body, trailer, signs_header: self.signs_header };
            // Whatever the provider calls it, this is not a verdict on the credentials.
            security.unseal(fragment, signature).map_err(|error| match error {
                SecurityError::Signature(_) => error,
                other => SecurityError::Signature(other.to_string()),
            })?;
            self.login = Login::Accepted;
        } else if !verifier.is_empty() {
            return Err(RpcError::Malformed("it is signed, but there was no login"));
        }
        let mut reader = Reader::new(&header[HEADER_SIZE..]);
        let announced = reader.u32("the header")?;
        if reader.u16("the header")? != 0 {
            return Err(RpcError::Malformed("it names another presentation context"));
        }
        let size = body.len().checked_sub(padding).ok_or(RpcError::Malformed("its padding is longer than its data"))?;
        Ok((&body[..size], announced as usize))
    }

    /// Verifies a fault if it is signed, because it has then used a sequence number. Returns whether calls can go on.
    fn follow_fault(&mut self, content: &mut [u8], verifier: &[u8]) -> bool {
        let Some(security) = self.security.as_mut().filter(|_| !verifier.is_empty()) else { return true };
        let Some((header, body)) = content.split_at_mut_checked(FAULT_HEADER_SIZE) else { return false };
        pdu::split_verifier(verifier, security.auth_type()).is_ok_and(|(_, trailer, signature)| {
            security.unseal(Fragment { header, body, trailer, signs_header: self.signs_header }, signature).is_ok()
        })
    }

    fn fault(&self, body: &[u8], state: &State) -> RpcError {
        let mut reader = Reader::new(body);
        let status = match reader.bytes(8, "the fault").and_then(|_| reader.u32("the fault")) {
            Ok(code) => Status::new(code),
            Err(error) => return error,
        };
        let is_about_login = status.refuses_login() || status == Status::UNKNOWN_AUTHN_SERVICE;
        match (state, self.login) {
            _ if self.security.is_none() && status == Status::ACCESS_DENIED => RpcError::LoginRequired,
            // The server has not seen the last token, so it has not judged a password.
            (State::Binding, _) if self.security.is_some() && is_about_login => {
                RpcError::LoginNotOffered(format!("it answered the bind with a fault ({status})"))
            }
            (_, Login::Unanswered | Login::Answered) if status.refuses_login() => RpcError::LoginRefused(status),
            _ => RpcError::Failed(status),
        }
    }

    /// Interprets the reason of a `bind_nak` (MS-RPCE 2.2.2.5).
    fn rejection(&self, reason: u16) -> RpcError {
        match reason {
            8 | 9 if self.security.is_none() => RpcError::LoginRequired,
            8 => RpcError::LoginNotOffered("it does not know the security provider".to_owned()),
            9 => RpcError::LoginNotOffered("it rejected the first token".to_owned()),
            _ => RpcError::BindRejected(reason),
        }
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Connection");
        fields.field("interface", &self.interface).field("auth_type", &self.auth_type()).finish_non_exhaustive()
    }
}

impl Reassembly {
    /// `announced` is only a reason to refuse early: memory is allocated for what has arrived.
    fn append(&mut self, flags: u8, data: &[u8], announced: usize) -> Result<(), RpcError> {
        if (flags & pdu::FIRST_FRAGMENT != 0) == mem::replace(&mut self.has_begun, true) {
            return Err(RpcError::Malformed("its fragments are out of order"));
        }
        if announced.max(self.data.len() + data.len()) > MAX_ANSWER_SIZE {
            return Err(RpcError::TooLarge);
        }
        self.empty_fragments += u32::from(data.is_empty());
        if self.empty_fragments > MAX_EMPTY_FRAGMENTS {
            return Err(RpcError::Malformed("it has too many empty fragments"));
        }
        self.data.extend_from_slice(data);
        Ok(())
    }
}
