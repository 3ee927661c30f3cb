//! One connection: the bind, the login, and the transport of calls.

use std::hash::{BuildHasher, RandomState};
use std::io::{self, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Instant;

use super::delay::wait_until;
use super::ntlm::{Authenticate, Challenge, Sealing};
use super::pdu::{self, Auth, Binding, Pdu};
use super::session::{Answer, Session};
use super::state::{Shared, now};
use super::{Fault, LoginRefusal, Violation, calls, mapper, require};

const OVERSIZED: usize = 7 << 20;
const MAX_REQUEST: usize = 1 << 16;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Service {
    Mapper,
    RemoteRead,
}

/// Why a connection ends.
enum End {
    Closed,
    Violation(Violation),
}

impl From<io::Error> for End {
    fn from(_: io::Error) -> Self {
        Self::Closed
    }
}

impl From<Violation> for End {
    fn from(violation: Violation) -> Self {
        Self::Violation(violation)
    }
}

pub(super) fn serve(stream: &TcpStream, service: Service, shared: &Shared) {
    let session = Session::new(stream, service, shared);
    let input = BufReader::new(stream);
    let mut connection = Connection { stream, input, service, shared, session, received: Instant::now() };
    if let Err(End::Violation(violation)) = connection.run() {
        eprintln!("the remote read server closes a connection: {violation}");
        shared.lock().violations.push(violation);
    }
    // The handles are run down first, so that a client that sees the end can open the queue again.
    drop(connection);
    let _ = stream.shutdown(Shutdown::Both);
}

struct Connection<'a> {
    stream: &'a TcpStream,
    input: BufReader<&'a TcpStream>,
    service: Service,
    shared: &'a Shared,
    session: Session<'a>,
    /// When the last PDU arrived.
    received: Instant,
}

impl Connection<'_> {
    fn run(&mut self) -> Result<(), End> {
        self.stream.set_nodelay(true)?;
        let bind = self.read(pdu::BIND)?;
        let (binding, mut security, mut first) = match bind.auth {
            None => (self.bind(&bind, &[])?, None, self.read(pdu::REQUEST)?),
            Some(auth) if auth.provider == pdu::NTLM => {
                let (binding, sealing, first) = self.log_in(&bind, auth)?;
                (binding, Some((auth, sealing)), first)
            }
            Some(_) => return self.send([pdu::unknown_provider(bind.call_id)]),
        };
        loop {
            let call_id = first.call_id;
            let (opnum, data) = self.reassemble(first, binding, &mut security)?;
            let (answer, fault) = self.session.call(opnum, &data)?;
            self.received += self.session.take_waited();
            match answer {
                Answer::Cut => return Ok(()),
                Answer::Silence => return self.ignore_input(),
                Answer::Fault(code) => self.send([pdu::fault(call_id, binding, code)])?,
                Answer::Data(data) => self.respond(call_id, binding, data, fault, &mut security)?,
            }
            first = self.read(pdu::REQUEST)?;
        }
    }

    fn bind(&self, bind: &Pdu, token: &[u8]) -> Result<Binding, End> {
        let interface = if self.service == Service::Mapper { mapper::INTERFACE } else { calls::INTERFACE };
        let (binding, ack) = pdu::bind_ack(bind, interface, self.stream.local_addr()?.port(), token)?;
        self.send([ack])?;
        Ok(binding)
    }

    /// Also reads the first request, because only its answer tells the client how the login went.
    fn log_in(&mut self, bind: &Pdu, auth: Auth) -> Result<(Binding, Sealing, Pdu), End> {
        require(auth.level == pdu::PACKET_PRIVACY, "a login without packet privacy")?;
        let in_progress = LoginInProgress::begin(self.shared);
        let challenge = Challenge::new(bind.token(), RandomState::new().hash_one(0).to_le_bytes(), now())?;
        let binding = self.bind(bind, &challenge.token)?;
        let auth3 = self.read(pdu::AUTH3)?;
        require(auth3.auth == Some(auth), "auth3 has another security context than the bind")?;
        require(auth3.body().len() == 4, "auth3 lacks its four bytes of padding")?;
        let verdict = self.judge(&challenge, auth3.token())?;
        let first = self.read(pdu::REQUEST)?;
        drop(in_progress);
        match verdict {
            Ok(sealing) => return Ok((binding, sealing, first)),
            Err(LoginRefusal::Fault(code)) => self.send([pdu::fault(first.call_id, binding, code)])?,
            Err(LoginRefusal::Silence) => self.ignore_input()?,
            Err(LoginRefusal::Close) => {}
        }
        Err(End::Closed)
    }

    fn judge(&mut self, challenge: &Challenge, token: &[u8]) -> Result<Result<Sealing, LoginRefusal>, Violation> {
        let answer = Authenticate::parse(token)?;
        let mut state = self.shared.lock();
        let scripted = state.logins.scripted_refusals.pop_front();
        if scripted.is_none()
            && let Some((account, password)) = state.account(&answer.user, &answer.domain)
            && let Some(sealing) = challenge.verify(&answer, &password)?
        {
            state.logins.succeeded += 1;
            self.session.log_in(account);
            return Ok(Ok(sealing));
        }
        state.logins.failed += 1;
        Ok(Err(scripted.unwrap_or(state.logins.refusal)))
    }

    /// Returns the opnum and the data of the request that begins with `fragment`.
    fn reassemble(
        &mut self,
        mut fragment: Pdu,
        binding: Binding,
        security: &mut Option<(Auth, Sealing)>,
    ) -> Result<(u16, Vec<u8>), End> {
        let (call_id, mut data) = (fragment.call_id, Vec::new());
        loop {
            require(fragment.auth == security.as_ref().map(|(auth, _)| *auth), "a request is not sealed as agreed")?;
            if let Some((_, sealing)) = security {
                fragment.unseal(sealing)?;
            }
            let (context_id, opnum, part) = fragment.request()?;
            require(Some(context_id) == binding.context_id, "a request names a context that was not accepted")?;
            let is_first = fragment.flags & pdu::FIRST != 0;
            require(fragment.call_id == call_id && is_first == data.is_empty(), "a fragment is out of order")?;
            data.extend_from_slice(part);
            require(data.len() <= MAX_REQUEST, "a request is too long")?;
            if fragment.flags & pdu::LAST != 0 {
                return Ok((opnum, data));
            }
            fragment = self.read(pdu::REQUEST)?;
        }
    }

    fn respond(
        &self,
        call_id: u32,
        binding: Binding,
        mut data: Vec<u8>,
        fault: Option<Fault>,
        security: &mut Option<(Auth, Sealing)>,
    ) -> Result<(), End> {
        match fault {
            Some(Fault::Malformed) => data.truncate(data.len() / 2),
            Some(Fault::Oversized) => data.resize(OVERSIZED, 0),
            _ => {}
        }
        let security = security.as_mut().filter(|_| fault != Some(Fault::Unsigned));
        let spoils = security.is_some() && fault == Some(Fault::BadSignature);
        let responses = pdu::responses(call_id, binding, &data, security.map(|(auth, sealing)| (*auth, sealing)));
        self.send(responses.map(|mut response| {
            if spoils && response[3] & pdu::LAST != 0 {
                let in_checksum = response.len() - 8;
                response[in_checksum] ^= 1;
            }
            response
        }))
    }

    fn read(&mut self, kind: u8) -> Result<Pdu, End> {
        let mut header = [0; pdu::HEADER_LEN];
        self.input.read_exact(&mut header)?;
        self.received = Instant::now();
        let mut bytes = header.to_vec();
        bytes.resize(pdu::length(&header)?, 0);
        self.input.read_exact(&mut bytes[pdu::HEADER_LEN..])?;
        let pdu = Pdu::parse(bytes)?;
        if pdu.kind == kind { Ok(pdu) } else { Err(format!("PDU type {} in place of {kind}", pdu.kind).into()) }
    }

    /// Sends the first PDU one round-trip delay after the request arrived, however long it took to make.
    fn send(&self, pdus: impl IntoIterator<Item = Vec<u8>>) -> Result<(), End> {
        let due = self.received + self.shared.lock().delay;
        let mut stream = self.stream;
        for pdu in pdus {
            wait_until(due);
            stream.write_all(&pdu)?;
        }
        Ok(())
    }

    fn ignore_input(&mut self) -> Result<(), End> {
        io::copy(&mut self.input, &mut io::sink())?;
        Ok(())
    }
}

struct LoginInProgress<'a>(&'a Shared);

impl<'a> LoginInProgress<'a> {
    fn begin(shared: &'a Shared) -> Self {
        let logins = &mut shared.lock().logins;
        logins.in_progress += 1;
        logins.most_at_once = logins.most_at_once.max(logins.in_progress);
        Self(shared)
    }
}

impl Drop for LoginInProgress<'_> {
    fn drop(&mut self) {
        self.0.lock().logins.in_progress -= 1;
    }
}
