//! Claims-based security (AMQP CBS 1.0): puts a token for each node before a link attaches to it, and again whenever the
//! token is renewed.

use std::collections::{BTreeMap, BTreeSet};

use connector_api::{Fault, FaultKind};
use fe2o3_amqp::frames::amqp::FrameBody;
use fe2o3_amqp::types::performatives::Attach;

use crate::error::{BrokerError, NOT_FOUND, UNAUTHORIZED};
use crate::link::node_of;
use crate::request::{Request, RequestEvent, RequestLinks, Response, ResponseAddress};
use crate::session::Session;
use crate::token::RenewedToken;

const NODE: &str = "$cbs";

/// The authorization of one link.
struct Claim {
    node: String,
    /// The `put-token` request that is not answered yet.
    request: Option<u64>,
    /// The attach frame that waits for that answer.
    waiting: Option<Attach>,
    /// Whether the broker has the latest token.
    is_current: bool,
}

pub(crate) struct Cbs {
    token: RenewedToken,
    host: String,
    handles: [u32; 2],
    /// Attached when needed, because the broker may close idle links.
    links: Option<RequestLinks>,
    /// By link handle. A claim stays until its handle is used for another node.
    claims: BTreeMap<u32, Claim>,
    last_request: u64,
    /// Requests up to this one have carried an earlier token.
    last_outdated_request: u64,
}

impl Cbs {
    pub(crate) fn new(token: RenewedToken, host: &str, handles: [u32; 2]) -> Self {
        Self {
            token,
            host: host.to_owned(),
            handles,
            links: None,
            claims: BTreeMap::new(),
            last_request: 0,
            last_outdated_request: 0,
        }
    }

    /// Sends an attach frame as soon as the broker has a token for its node.
    pub(crate) fn attach(&mut self, link: Attach, session: &mut Session) -> Result<(), BrokerError> {
        let Some(node) = node_of(&link).map(str::to_owned) else { return session.send(FrameBody::Attach(link)) };
        let is_current = self.claims.values().any(|claim| claim.node == node && claim.is_current);
        let claim = Claim { node, request: None, waiting: None, is_current };
        if is_current {
            self.claims.insert(link.handle.0, claim);
            return session.send(FrameBody::Attach(link));
        }
        let request = Some(self.put_token(&claim.node, session)?);
        self.claims.insert(link.handle.0, Claim { request, waiting: Some(link), ..claim });
        self.flush(session)
    }

    /// Returns the session's next frame, or an empty one after handling it. Cancel safe.
    pub(crate) async fn next(&mut self, session: &mut Session) -> Result<FrameBody, BrokerError> {
        let mut result = FrameBody::Empty;
        tokio::select! {
            biased;
            has_changed = self.token.renewed() => self.renew_claims(has_changed, session)?,
            frame = session.next() => match (frame?, &mut self.links) {
                (frame, Some(links)) if links.owns(&frame) => match links.on_frame(frame, session)? {
                    Some(RequestEvent::Response(response)) => self.on_response(&response, session)?,
                    Some(RequestEvent::Closed(error)) => self.on_closed(&error)?,
                    None => {}
                },
                (frame, _) => result = frame,
            },
        }
        self.flush(session)?;
        Ok(result)
    }

    fn renew_claims(&mut self, has_changed: bool, session: &mut Session) -> Result<(), BrokerError> {
        if has_changed {
            self.last_outdated_request = self.last_request;
        }
        let mut outdated = BTreeSet::new();
        for claim in self.claims.values_mut() {
            claim.is_current &= !has_changed;
            let is_unanswered = !has_changed && claim.request.is_some();
            // The answer cannot arrive while this side's session window is closed.
            if claim.is_current || claim.waiting.is_some() || (is_unanswered && session.incoming_window == 0) {
                continue;
            }
            if is_unanswered {
                self.token.report_failure(&BrokerError::new(format!("the broker does not answer at {NODE}")));
            }
            outdated.insert(claim.node.clone());
        }
        if outdated.is_empty() {
            return Ok(());
        }
        // The time until the retry is the limit for the answers.
        self.token.retry_soon();
        if self.links.as_ref().is_some_and(RequestLinks::has_unsent) {
            return Ok(());
        }
        for node in outdated {
            let request = Some(self.put_token(&node, session)?);
            for claim in self.claims.values_mut().filter(|claim| claim.node == node && claim.waiting.is_none()) {
                claim.request = request;
            }
        }
        Ok(())
    }

    fn put_token(&mut self, node: &str, session: &mut Session) -> Result<u64, BrokerError> {
        self.last_request += 1;
        let audience = format!("amqp://{}/{node}", self.host);
        let properties = [("operation", "put-token"), ("type", "jwt"), ("name", &audience)];
        let request = Request::expiring(self.last_request, &properties, Some(self.token.expires_at()), |body| {
            body.text(Some(self.token.secret()));
        });
        if self.links.is_none() {
            let (links, frames) = RequestLinks::new(NODE, self.handles, ResponseAddress::Node);
            frames.into_iter().try_for_each(|attach| session.send(FrameBody::Attach(attach)))?;
            self.links = Some(links);
        }
        if let Some(links) = &mut self.links {
            links.push(request);
        }
        Ok(self.last_request)
    }

    fn flush(&mut self, session: &mut Session) -> Result<(), BrokerError> {
        self.links.as_mut().map_or(Ok(()), |links| links.flush(session))
    }

    fn on_response(&mut self, response: &Response, session: &mut Session) -> Result<(), BrokerError> {
        let Some(request) = response.id() else { return Ok(()) };
        let (status, description) = response.status();
        let mut answered = self.claims.iter_mut().filter(|(_, claim)| claim.request == Some(request));
        if (200..300).contains(&status) {
            let is_current = request > self.last_outdated_request;
            if !is_current {
                self.token.retry_soon();
            }
            return answered.try_for_each(|(_, claim)| {
                (claim.request, claim.is_current) = (None, is_current);
                claim.waiting.take().map_or(Ok(()), |link| session.send(FrameBody::Attach(link)))
            });
        }
        let Some((&handle, claim)) = answered.next() else { return Ok(()) };
        let error = refusal(&claim.node, status, &self.token.redact(description));
        if claim.waiting.is_some() {
            self.claims.remove(&handle);
            return Err(BrokerError { refused_link: Some(handle), ..error });
        }
        // The links work until the previous token expires. A deleted entity needs no token.
        if error.condition == NOT_FOUND {
            self.claims.retain(|_, claim| claim.request != Some(request));
        } else {
            self.token.report_failure(&error);
            self.token.retry_soon();
            self.claims
                .values_mut()
                .filter(|claim| claim.request == Some(request))
                .for_each(|claim| claim.request = None);
        }
        Ok(())
    }

    fn on_closed(&mut self, error: &BrokerError) -> Result<(), BrokerError> {
        self.links = None;
        if self.claims.values().any(|claim| claim.waiting.is_some()) {
            return Err(BrokerError::new(format!("the broker takes no tokens at {NODE}: {error}")));
        }
        for claim in self.claims.values_mut().filter(|claim| !claim.is_current) {
            claim.request = None;
            self.token.retry_soon();
        }
        Ok(())
    }
}

fn refusal(node: &str, status: i64, description: &str) -> BrokerError {
    let (condition, remedy) = match status {
        401 | 403 => (UNAUTHORIZED, Some("check the tenant, and that the identity has a Service Bus data role for it")),
        404 => (NOT_FOUND, Some("this connector does not create queues or topics: create it in the broker")),
        _ => ("", None),
    };
    let fault = Fault::quoting(&format!("{node:?}: {status} ({description})"), |answer| {
        let cause = format!("the broker refused the token for {answer}");
        remedy.map_or_else(
            || Fault::plain(FaultKind::Other, &cause),
            |remedy| Fault::new(FaultKind::Other, &cause, remedy),
        )
    });
    BrokerError { condition: condition.to_owned(), ..fault.into() }
}
