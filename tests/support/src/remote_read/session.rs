//! Executes the calls of one connection, or the faults that a test has scripted for them.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::mem;
use std::net::TcpStream;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

use super::calls::{self, Arguments};
use super::connection::Service;
use super::mapper::{self, Query};
use super::queues::Position;
use super::state::{ACCESS_DENIED, Shared, now};
use super::{
    ANONYMOUS, Access, Ack, Call, Fault, Handle, Message, Queues, Refusal, Request, Share, Status, Violation, require,
};

/// `nca_s_fault_context_mismatch`: the connection has no such handle.
const CONTEXT_MISMATCH: u32 = 0x1C00_001A;
/// How often a waiting call looks for expired locks and a closed connection.
const WAIT_STEP: Duration = Duration::from_secs(1);

pub(super) enum Answer {
    Data(Vec<u8>),
    Fault(u32),
    Cut,
    Silence,
}

/// Dropping it runs its handles down.
pub(super) struct Session<'a> {
    stream: &'a TcpStream,
    service: Service,
    shared: &'a Shared,
    number: u64,
    account: String,
    handles: Vec<Handle>,
    /// The last message that each cursor has returned.
    cursors: BTreeMap<u32, Option<Position>>,
    waited: Duration,
}

impl<'a> Session<'a> {
    pub(super) fn new(stream: &'a TcpStream, service: Service, shared: &'a Shared) -> Self {
        let mut state = shared.lock();
        state.connections += 1;
        state.open_connections += 1;
        let (number, account) = (state.connections, ANONYMOUS.to_owned());
        Self {
            stream,
            service,
            shared,
            number,
            account,
            handles: Vec::new(),
            cursors: BTreeMap::new(),
            waited: Duration::ZERO,
        }
    }

    pub(super) fn log_in(&mut self, account: String) {
        self.account = account;
    }

    /// Returns how long the last call waited for a message.
    pub(super) fn take_waited(&mut self) -> Duration {
        mem::take(&mut self.waited)
    }

    /// Returns the answer, and the fault that may have to spoil it on its way.
    pub(super) fn call(&mut self, opnum: u16, data: &[u8]) -> Result<(Answer, Option<Fault>), Violation> {
        if self.service == Service::RemoteRead {
            let arguments = calls::parse(opnum, data)?;
            let failure = |status| failure(&arguments, Status(status));
            return Ok(self.with_faults(&arguments.request, failure, |session| session.execute(&arguments)));
        }
        require(opnum == mapper::EPT_MAP, "the mapper has only ept_map")?;
        let query = Query::parse(data)?;
        Ok(self.with_faults(&Request::Map, |status| Answer::Data(query.failure(status)), |session| session.map(&query)))
    }

    fn with_faults(
        &mut self,
        request: &Request,
        failure: impl FnOnce(u32) -> Answer,
        execute: impl FnOnce(&mut Self) -> Answer,
    ) -> (Answer, Option<Fault>) {
        let mut state = self.shared.lock();
        state.record(Call { connection: self.number, account: self.account.clone(), request: request.clone() });
        let admits_anyone = match self.service {
            Service::Mapper => !state.mapper.demands_login,
            Service::RemoteRead => state.allows_anonymous,
        };
        if self.account == ANONYMOUS && !admits_anyone {
            return (Answer::Fault(ACCESS_DENIED), None);
        }
        let fault = state.take_fault(request.kind(), |fault| fault != Fault::TruncatedSection);
        drop(state);
        let answer = match fault {
            Some(Fault::CutBefore) => Answer::Cut,
            Some(Fault::Silence) => Answer::Silence,
            Some(Fault::Code(code)) => Answer::Fault(code),
            Some(Fault::Status(status)) => failure(status),
            _ => execute(self),
        };
        match fault {
            Some(Fault::CutAfter) => (Answer::Cut, None),
            Some(Fault::SilenceAfter) => (Answer::Silence, None),
            _ => (answer, fault),
        }
    }

    fn map(&self, query: &Query) -> Answer {
        Answer::Data(if self.shared.lock().mapper.is_registered {
            query.answer(calls::INTERFACE, self.shared.rpc_port)
        } else {
            query.failure(mapper::NOT_REGISTERED)
        })
    }

    fn execute(&mut self, arguments: &Arguments) -> Answer {
        let handle = self.handles.iter().copied().find(|handle| calls::context_handle(*handle) == arguments.handle);
        let dialect = self.shared.lock().dialect;
        let result = match (&arguments.request, handle) {
            (Request::Open { is_workgroup: true, .. }, _) if dialect.denies_workgroup => Err(Status::ACCESS_DENIED),
            (Request::Open { name, suffix, access, share_mode, .. }, _) => {
                calls::path(name, *suffix, dialect.suffix_in_name)
                    .ok_or(Status::INVALID_PARAMETER)
                    .and_then(|queue| self.open(&queue, *access, *share_mode))
            }
            (Request::Start { .. }, Some(handle))
                if let Some(refusal) = dialect.second_lock
                    && self.shared.lock().queues.has_locks(handle) =>
            {
                return refuse(arguments, refusal);
            }
            (Request::CreateCursor, Some(_)) => {
                let cursor = self.cursors.last_key_value().map_or(11, |(last, _)| last + 1);
                self.cursors.insert(cursor, None);
                Ok(Answer::Data(calls::cursor_created(cursor, 0)))
            }
            (Request::CloseCursor { cursor }, Some(_)) => {
                self.cursors.remove(cursor).map(|_| Answer::Data(calls::ended(0))).ok_or(Status::INVALID_HANDLE)
            }
            (&Request::PeekAtCursor { cursor, is_next }, Some(handle)) => {
                self.peek_at(arguments, handle, cursor, is_next)
            }
            (&Request::Start { request_id, timeout_ms }, Some(handle)) => {
                self.read(arguments, timeout_ms, |queues| queues.start_receive(handle, request_id, now()))
            }
            (&Request::Peek { timeout_ms }, Some(handle)) => {
                self.read(arguments, timeout_ms, |queues| queues.peek(handle, now()))
            }
            (&Request::End { request_id, ack }, Some(handle)) => self.end(handle, request_id, ack),
            (Request::Close, Some(handle)) => {
                self.handles.retain(|other| *other != handle);
                self.shared.lock().queues.close(handle).map(|()| Answer::Data(calls::closed([0; 20], 0)))
            }
            _ => Ok(Answer::Fault(CONTEXT_MISMATCH)),
        };
        result.unwrap_or_else(|status| match status {
            Status::IO_TIMEOUT => refuse(arguments, dialect.empty),
            Status::SHARING_VIOLATION => failure(arguments, Status(dialect.busy)),
            Status::ACCESS_DENIED => failure(arguments, Status(dialect.denied)),
            status => failure(arguments, status),
        })
    }

    /// Refuses to return the current message a second time, which the client has no reason to ask for.
    fn peek_at(&mut self, arguments: &Arguments, handle: Handle, cursor: u32, is_next: bool) -> Result<Answer, Status> {
        let mut position = *self.cursors.get(&cursor).ok_or(Status::INVALID_HANDLE)?;
        if is_next != position.is_some() {
            return Err(Status::ILLEGAL_CURSOR_ACTION);
        }
        let answer = self.read(arguments, 0, |queues| queues.peek_after(handle, &mut position, now()));
        self.cursors.insert(cursor, position);
        answer
    }

    fn open(&mut self, queue: &str, access: u32, share_mode: u32) -> Result<Answer, Status> {
        let access = if access == calls::RECEIVE_ACCESS { Access::Receive } else { Access::Peek };
        let mut state = self.shared.lock();
        if !state.permits(queue, &self.account, access) {
            return Err(Status::ACCESS_DENIED);
        }
        let handle =
            state.queues.open(queue, access, if share_mode == 0 { Share::Shared } else { Share::Exclusive })?;
        self.handles.push(handle);
        Ok(Answer::Data(calls::context_handle(handle).to_vec()))
    }

    fn read(
        &mut self,
        arguments: &Arguments,
        timeout_ms: u32,
        mut attempt: impl FnMut(&mut Queues) -> Result<Option<Message>, Status>,
    ) -> Result<Answer, Status> {
        let (started, timeout) = (Instant::now(), Duration::from_millis(timeout_ms.into()));
        let mut state = self.shared.lock();
        let message = loop {
            if let Some(message) = attempt(&mut state.queues)? {
                break message;
            }
            if self.waited >= timeout {
                return Err(Status::IO_TIMEOUT);
            }
            if self.is_closed() {
                return Ok(Answer::Cut);
            }
            let step = (timeout - self.waited).min(WAIT_STEP);
            state = self.shared.changed.wait_timeout(state, step).unwrap_or_else(PoisonError::into_inner).0;
            self.waited = started.elapsed();
        };
        let truncates = state.take_fault(arguments.request.kind(), |fault| fault == Fault::TruncatedSection).is_some();
        drop(state);
        let size_limit = if truncates { message.packet.len() / 2 } else { arguments.size_limit };
        Ok(Answer::Data(calls::message(&message, size_limit)))
    }

    fn end(&self, handle: Handle, request_id: u32, ack: Ack) -> Result<Answer, Status> {
        self.shared.lock().queues.end_receive(handle, request_id, ack, now())?;
        if ack == Ack::GiveBack {
            self.shared.changed.notify_all();
        }
        Ok(Answer::Data(calls::ended(0)))
    }

    fn is_closed(&self) -> bool {
        self.stream.set_nonblocking(true).unwrap();
        let next = self.stream.peek(&mut [0]);
        self.stream.set_nonblocking(false).unwrap();
        next.map_or_else(|error| error.kind() != ErrorKind::WouldBlock, |count| count == 0)
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        self.shared.change(|state| {
            self.handles.iter().for_each(|handle| state.queues.run_down(*handle));
            state.open_connections -= 1;
        });
    }
}

fn refuse(arguments: &Arguments, refusal: Refusal) -> Answer {
    match refusal {
        Refusal::Status(code) => failure(arguments, Status(code)),
        Refusal::Fault(code) => Answer::Fault(code),
    }
}

fn failure(arguments: &Arguments, Status(status): Status) -> Answer {
    match arguments.request {
        Request::Map | Request::Open { .. } => Answer::Fault(status),
        Request::Start { .. } | Request::Peek { .. } | Request::PeekAtCursor { .. } => {
            Answer::Data(calls::no_message(status))
        }
        Request::CreateCursor => Answer::Data(calls::cursor_created(0, status)),
        Request::End { .. } | Request::CloseCursor { .. } => Answer::Data(calls::ended(status)),
        Request::Close => Answer::Data(calls::closed(arguments.handle, status)),
    }
}
