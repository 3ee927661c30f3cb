//! Renews the locks of Service Bus on unsettled messages and on sessions, through the entity's management node. See
//! Microsoft's "AMQP 1.0 in Azure Service Bus: request-response-based operations".

use std::collections::BTreeMap;

use bytes::BufMut;
use connector_api::FaultKind;
use connector_api::amqp10::{EncodedValue, Section, code};
use fe2o3_amqp::frames::amqp::FrameBody;

use crate::connection::Connection;
use crate::error::{BrokerError, one_line};
use crate::request::{Request, RequestEvent, RequestLinks, Response, ResponseAddress, entry, section};
use crate::session::Session;

/// The bounds of the time between renewals, in milliseconds. With them, a lock of the default minute is kept however
/// much this machine's clock differs from the broker's.
const MIN_INTERVAL: i64 = 1000;
const MAX_INTERVAL: i64 = 20_000;
const RETRY_INTERVAL: i64 = 2000;
/// How long a renewal may wait for the management links. A lock of the default minute has expired by then.
const MAX_OVERDUE: i64 = 40_000;
const MAX_TOKENS_PER_REQUEST: usize = 100;
const OK: i64 = 200;
const BAD_REQUEST: i64 = 400;
const GONE: i64 = 410;

/// When to renew one lock.
struct Renewal {
    /// Milliseconds since 1970.
    due: i64,
    interval: i64,
    /// The request that is not answered yet, and whether it names other locks too.
    request: Option<(u64, bool)>,
    /// One invalid token fails a whole request, so a lock is renewed alone after that.
    is_alone: bool,
}

impl Renewal {
    fn new(locked_until: Option<i64>, now: i64) -> Self {
        let half = locked_until.map_or(0, |time| time.saturating_sub(now) / 2);
        let interval = half.clamp(MIN_INTERVAL, MAX_INTERVAL);
        Self { due: now + interval, interval, request: None, is_alone: false }
    }

    /// Also true after the clock was set back.
    const fn is_due(&self, now: i64) -> bool {
        self.due <= now || self.due > now + MAX_INTERVAL
    }

    /// Schedules the next renewal at once, because responses wait while the session window is closed.
    const fn on_requested(&mut self, request: u64, is_shared: bool, now: i64) {
        (self.request, self.due) = (Some((request, is_shared)), now + self.interval);
    }
}

pub(super) struct Locks {
    route: String,
    address: String,
    clock: fn() -> i64,
    handles: [u32; 2],
    /// Attached when needed, because the broker closes idle links.
    links: Option<RequestLinks>,
    /// Lock tokens by delivery id.
    messages: BTreeMap<u32, ([u8; 16], Renewal)>,
    /// Session ids by link name.
    sessions: BTreeMap<String, (String, Renewal)>,
    last_request: u64,
    /// 1 once the broker has refused several, as it does for a partitioned entity.
    tokens_per_request: usize,
    is_failing: bool,
}

impl Locks {
    pub(super) fn new(route: &str, address: &str, connection: &mut Connection) -> Result<Self, BrokerError> {
        Ok(Self {
            route: route.to_owned(),
            address: address.to_owned(),
            clock: connection.form.clock,
            handles: connection.session.reserve_handles()?,
            links: None,
            messages: BTreeMap::new(),
            sessions: BTreeMap::new(),
            last_request: 0,
            tokens_per_request: MAX_TOKENS_PER_REQUEST,
            is_failing: false,
        })
    }

    pub(super) fn hold_message(&mut self, id: u32, tag: [u8; 16], payload: &[u8]) {
        let annotation = section(payload, Section::Annotations).and_then(|map| entry(map, "x-opt-locked-until"));
        let renewal = Renewal::new(annotation.and_then(EncodedValue::signed), (self.clock)());
        self.messages.insert(id, (lock_token(tag), renewal));
    }

    pub(super) fn release_message(&mut self, id: u32) {
        self.messages.remove(&id);
    }

    /// Forgets all message locks, and returns their delivery ids.
    pub(super) fn take_messages(&mut self) -> impl Iterator<Item = u32> + use<> {
        std::mem::take(&mut self.messages).into_keys()
    }

    pub(super) fn hold_session(&mut self, link: &str, id: &str, locked_until: Option<i64>) {
        self.sessions.insert(link.to_owned(), (id.to_owned(), Renewal::new(locked_until, (self.clock)())));
    }

    pub(super) fn release_session(&mut self, link: &str) {
        self.sessions.remove(link);
    }

    /// Requests the renewals that are due. `link` is the name of the link that the messages came on.
    pub(super) fn renew(&mut self, link: &str, connection: &mut Connection) -> Result<(), BrokerError> {
        let now = (self.clock)();
        if self.links.as_ref().is_some_and(RequestLinks::has_unsent) {
            if self.renewals().any(|renewal| now - renewal.due > MAX_OVERDUE) {
                let cause = "the broker takes no requests to renew locks, so it delivers the unsettled messages again";
                return Err(BrokerError::with_remedy(FaultKind::Other, cause, "check whether it is overloaded"));
            }
            return Ok(());
        }
        let mut requests = self.message_requests(link, now);
        for (link, (id, renewal)) in self.sessions.iter_mut().filter(|(_, (_, renewal))| renewal.is_due(now)) {
            self.last_request += 1;
            renewal.on_requested(self.last_request, false, now);
            requests.push(renew_session(self.last_request, link, id));
        }
        if requests.is_empty() {
            return Ok(());
        }
        self.attach(connection)?;
        if let Some(links) = &mut self.links {
            for request in requests {
                links.push(request);
            }
        }
        self.flush(&mut connection.session)
    }

    /// Attaches the links to the management node, unless they are attached.
    pub(super) fn attach(&mut self, connection: &mut Connection) -> Result<(), BrokerError> {
        if self.links.is_none() {
            let node = format!("{}/$management", self.address);
            let (links, frames) = RequestLinks::new(&node, self.handles, ResponseAddress::Node);
            frames.into_iter().try_for_each(|attach| connection.begin_attach(attach))?;
            self.links = Some(links);
        }
        Ok(())
    }

    fn message_requests(&mut self, link: &str, now: i64) -> Vec<Request> {
        if !self.messages.values().any(|(_, renewal)| renewal.is_due(now)) {
            return Vec::new();
        }
        // Locks that are nearly due are included, because each request is billed.
        let due = self
            .messages
            .values_mut()
            .filter(|(_, renewal)| renewal.is_due(now) || renewal.due <= now + renewal.interval / 2);
        let (mut alone, mut together): (Vec<_>, Vec<_>) = due.partition(|(_, renewal)| renewal.is_alone);
        let mut requests = Vec::new();
        for batch in together.chunks_mut(self.tokens_per_request).chain(alone.chunks_mut(1)) {
            self.last_request += 1;
            let tokens: Vec<_> = batch.iter().map(|(token, _)| *token).collect();
            for (_, renewal) in batch {
                renewal.on_requested(self.last_request, tokens.len() > 1, now);
            }
            requests.push(renew_messages(self.last_request, link, &tokens));
        }
        requests
    }

    pub(super) fn flush(&mut self, session: &mut Session) -> Result<(), BrokerError> {
        self.links.as_mut().map_or(Ok(()), |links| links.flush(session))
    }

    pub(super) fn owns(&self, frame: &FrameBody) -> bool {
        self.links.as_ref().is_some_and(|links| links.owns(frame))
    }

    /// Handles a frame that this [owns](Self::owns). A lost lock is an error, because another receiver may have its
    /// message by now.
    pub(super) fn on_frame(&mut self, frame: FrameBody, session: &mut Session) -> Result<(), BrokerError> {
        let Some(links) = &mut self.links else { return Ok(()) };
        match links.on_frame(frame, session)? {
            Some(RequestEvent::Response(response)) => return self.on_response(&response),
            Some(RequestEvent::Closed(error)) => {
                self.links = None;
                self.retry(None, error.text());
            }
            None => {}
        }
        Ok(())
    }

    fn on_response(&mut self, response: &Response) -> Result<(), BrokerError> {
        let Some(request) = response.id() else { return Ok(()) };
        let (now, (status, description)) = ((self.clock)(), response.status());
        if status == OK {
            let locked_until = expiration(response);
            self.requested_by(Some(request)).for_each(|renewal| *renewal = Renewal::new(locked_until, now));
            self.is_failing = false;
            return Ok(());
        }
        if status == BAD_REQUEST {
            self.tokens_per_request = 1;
        }
        let is_about_tokens = [BAD_REQUEST, 404, GONE].contains(&status);
        for renewal in self.requested_by(Some(request)) {
            match renewal.request {
                Some((_, true)) if is_about_tokens => {
                    (renewal.request, renewal.due, renewal.is_alone) = (None, now, true);
                }
                _ if status == GONE => {
                    let cause = format!(
                        "a lock expired before it could be renewed ({description}), so the broker delivers the \
                         unsettled messages again"
                    );
                    return Err(BrokerError::with_remedy(
                        FaultKind::Other,
                        cause,
                        "raise the lock duration if this recurs",
                    ));
                }
                _ => {}
            }
        }
        self.retry(Some(request), &format!("{status} ({description})"));
        Ok(())
    }

    /// Repeats the renewals that wait for this request, or for any.
    fn retry(&mut self, request: Option<u64>, reason: &str) {
        let (due, mut has_failed) = ((self.clock)() + RETRY_INTERVAL, false);
        for renewal in self.requested_by(request) {
            (renewal.request, renewal.due, has_failed) = (None, renewal.due.min(due), true);
        }
        if has_failed && !std::mem::replace(&mut self.is_failing, true) {
            let (route, queue, reason) = (&self.route, &self.address, one_line(reason));
            tracing::warn!(
                event = "lock_renewal_failed",
                route,
                queue,
                reason,
                "cannot renew the broker's locks; retrying"
            );
        }
    }

    fn requested_by(&mut self, request: Option<u64>) -> impl Iterator<Item = &mut Renewal> {
        self.renewals()
            .filter(move |renewal| renewal.request.is_some_and(|(own, _)| request.is_none_or(|request| own == request)))
    }

    fn renewals(&mut self) -> impl Iterator<Item = &mut Renewal> {
        let of_messages = self.messages.values_mut().map(|(_, renewal)| renewal);
        of_messages.chain(self.sessions.values_mut().map(|(_, renewal)| renewal))
    }
}

/// A delivery tag is the lock token in .NET's byte order, whose first three fields are little-endian.
fn lock_token(mut tag: [u8; 16]) -> [u8; 16] {
    for field in [0..4, 4..6, 6..8] {
        tag[field].reverse();
    }
    tag
}

fn renew_messages(id: u64, link: &str, tokens: &[[u8; 16]]) -> Request {
    Request::new(id, &[("operation", "com.microsoft:renew-lock"), ("associated-link-name", link)], |body| {
        body.compound(code::MAP32, 2, |map| {
            map.text(Some("lock-tokens"));
            map.compound(code::ARRAY32, tokens.len(), |array| {
                array.0.put_u8(code::UUID);
                array.0.put_slice(tokens.as_flattened());
            });
        });
    })
}

fn renew_session(id: u64, link: &str, session: &str) -> Request {
    Request::new(id, &[("operation", "com.microsoft:renew-session-lock"), ("associated-link-name", link)], |body| {
        body.compound(code::MAP32, 2, |map| {
            map.text(Some("session-id"));
            map.text(Some(session));
        });
    })
}

/// Returns the earliest end of the renewed locks.
pub(super) fn expiration(response: &Response) -> Option<i64> {
    match entry(response.body()?, "expirations") {
        Some(times) => times.children()?.into_iter().filter_map(EncodedValue::signed).min(),
        None => entry(response.body()?, "expiration")?.signed(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_is_read_as_a_dotnet_guid() {
        // From the documentation of System.Guid.ToByteArray.
        let tag = 0xC98B_9135_6D19_EA40_9779_889D_79B7_53F0_u128.to_be_bytes();
        assert_eq!(u128::from_be_bytes(lock_token(tag)), 0x3591_8BC9_196D_40EA_9779_889D_79B7_53F0);
    }

    #[test]
    fn a_lock_of_one_minute_is_renewed_in_time_on_any_clock() {
        const NOW: i64 = 1_800_000_000_000;
        for skew in [-3_600_000, -59_000, 0, 45_000, 3_600_000] {
            let renewal = Renewal::new(Some(NOW + 60_000), NOW + skew);
            assert!(!renewal.is_due(NOW + skew + 999) && renewal.is_due(NOW + skew + 20_000), "{skew}");
        }
        let short = Renewal::new(Some(NOW + 5000), NOW);
        assert_eq!([NOW + 2499, NOW + 2500, NOW - 60_000].map(|now| short.is_due(now)), [false, true, true]);
    }
}
