//! Passes the messages of a queue on Windows through a route, and counts what would become of them.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use connector_api::{Message, Value};
use msmq::remote::QueuedPacket;
use msmq::wire::Malformed;
use serde::Serialize;

use super::Explainer;
use super::breakdown::{Breakdown, Extremes};
use crate::bridge::from_msmq::publishing::dry_run::{DryOutcome, DryRun};
use crate::bridge::from_msmq::publishing::late_admission::LateAdmission;
use crate::bridge::services::pulled::{MAX_UNREADABLE_IN_A_ROW, PulledPacket};
use crate::bridge::tracking::requests::Requests;
use crate::bridge::translate::BODY_UNREAD;
use crate::bridge::translate::frameworks::UNPARSED;

/// How many forwarded messages are kept as examples.
const EXAMPLES: usize = 3;
/// How many unreadable packets are kept, each with another malformed field.
const UNREADABLE_EXAMPLES: usize = 8;

/// The rehearsal of one pulling route.
pub(crate) struct Rehearsal {
    dry_run: DryRun,
    findings: RehearsalFindings,
    unreadable_in_a_row: u32,
    malformed_fields: BTreeSet<&'static str>,
}

/// What would become of the messages so far. Each is forwarded, refused or held.
#[derive(Debug, Default, Serialize)]
pub(crate) struct RehearsalFindings {
    pub(crate) messages: u64,
    pub(crate) forwarded: u64,
    pub(crate) refused: Breakdown,
    pub(crate) held: Breakdown,
    /// The refused messages whose packets can't be decoded.
    pub(crate) unreadable: u64,
    /// The number of the message at which the route would stop, because too many in a row are unreadable.
    pub(crate) stops_at: Option<u64>,
    /// The messages that are forwarded with the body unchanged, because it can't be converted.
    pub(crate) unconverted_bodies: Breakdown,
    /// The messages that are forwarded without the headers of their framework.
    pub(crate) unparsed_headers: Breakdown,
    /// The signed messages that are forwarded as not authenticated.
    pub(crate) unproven_signatures: u64,
    pub(crate) routing_keys: Breakdown,
    pub(crate) body_bytes: Option<Extremes>,
    /// How long the messages have been in the queue.
    pub(crate) age_seconds: Option<Extremes>,
    #[serde(skip)]
    pub(crate) examples: Vec<RehearsedMessage>,
    #[serde(skip)]
    pub(crate) unreadable_packets: Vec<Bytes>,
}

/// A message as the broker would get it.
#[derive(Debug)]
pub(crate) struct RehearsedMessage {
    pub(crate) message_id: String,
    pub(crate) label: Option<String>,
    /// The queue that its sender has named.
    pub(crate) destination: Option<String>,
    pub(crate) routing_key: String,
    pub(crate) content_type: String,
    pub(crate) body: Bytes,
    /// The MSMQ body type, unless the body was converted.
    pub(crate) body_type: Option<u32>,
}

impl Explainer {
    /// Begins the rehearsal of the route with this name.
    pub(crate) fn rehearsal(&self, route: &str) -> Option<Rehearsal> {
        let dry_run = DryRun {
            route: Arc::clone(self.admission.routes().by_name(route)?),
            admission: LateAdmission {
                checker: self.checker.clone(),
                max_message: self.admission.max_message(),
                senders: None,
            },
            requests: Requests::empty(),
            cpu_pool: self.cpu_pool.clone(),
            clock: self.clock,
        };
        Some(Rehearsal {
            dry_run,
            findings: RehearsalFindings::default(),
            unreadable_in_a_row: 0,
            malformed_fields: BTreeSet::new(),
        })
    }
}

impl Rehearsal {
    pub(crate) async fn add(&mut self, pulled: &PulledPacket) {
        let (outcome, id) = (self.dry_run.outcome(pulled.to_frame()).await, pulled.message_id());
        self.findings.messages += 1;
        let queued = QueuedPacket::decode(&pulled.packet);
        match &queued {
            Ok(queued) => self.measure(pulled, queued),
            Err(why) => self.note_unreadable(pulled, why),
        }
        let findings = &mut self.findings;
        match outcome {
            DryOutcome::Refused(reason) => findings.refused.count_reason(&reason, id),
            DryOutcome::Held(reason) => findings.held.count_reason(&reason, id),
            DryOutcome::Published(message) => {
                findings.forwarded += 1;
                findings.routing_keys.count(&message.address.routing_key, id);
                for (header, breakdown) in
                    [(BODY_UNREAD, &mut findings.unconverted_bodies), (UNPARSED, &mut findings.unparsed_headers)]
                {
                    if let Some(reason) = text(&message, header) {
                        breakdown.count_reason(&reason, id);
                    }
                }
                let is_proven = message.headers.get("msmq-authenticated") == Some(&Value::Bool(true));
                findings.unproven_signatures += u64::from(!is_proven && queued.is_ok_and(|it| it.message.is_signed()));
                if findings.examples.len() < EXAMPLES {
                    findings.examples.push(RehearsedMessage::of(&message));
                }
            }
        }
    }

    pub(crate) const fn findings(&self) -> &RehearsalFindings {
        &self.findings
    }

    fn measure(&mut self, pulled: &PulledPacket, QueuedPacket { message, .. }: &QueuedPacket) {
        let findings = &mut self.findings;
        self.unreadable_in_a_row = 0;
        findings.body_bytes = Some(Extremes::with(findings.body_bytes, message.properties.body.len() as u64));
        // MS-MQRR 3.1.4.7 promises the arrival time only for a receive.
        let since = if pulled.arrived == 0 { message.user.sent_time } else { pulled.arrived };
        let age = self.dry_run.clock.unix_now().saturating_sub(since.into());
        findings.age_seconds = Some(Extremes::with(findings.age_seconds, age));
    }

    fn note_unreadable(&mut self, pulled: &PulledPacket, why: &Malformed) {
        let findings = &mut self.findings;
        findings.unreadable += 1;
        self.unreadable_in_a_row = self.unreadable_in_a_row.saturating_add(1);
        if self.unreadable_in_a_row > MAX_UNREADABLE_IN_A_ROW {
            findings.stops_at.get_or_insert(findings.messages);
        }
        if findings.unreadable_packets.len() < UNREADABLE_EXAMPLES && self.malformed_fields.insert(why.field) {
            findings.unreadable_packets.push(pulled.packet.clone());
        }
    }
}

impl RehearsalFindings {
    /// Returns whether every message would be forwarded in the form that the route asks for.
    pub(crate) const fn is_clean(&self) -> bool {
        self.forwarded == self.messages && self.unconverted_bodies.messages == 0 && self.unparsed_headers.messages == 0
    }
}

impl RehearsedMessage {
    fn of(message: &Message) -> Self {
        let body_type = match message.headers.get("msmq-body-type") {
            Some(Value::Int(number)) => u32::try_from(*number).ok(),
            _ => None,
        };
        Self {
            message_id: message.message_id.clone(),
            label: text(message, "msmq-label"),
            destination: text(message, "msmq-destination"),
            routing_key: message.address.routing_key.clone(),
            content_type: message.content_type.clone(),
            body: message.body.bytes().clone(),
            body_type,
        }
    }
}

fn text(message: &Message, header: &str) -> Option<String> {
    match message.headers.get(header)? {
        Value::Text(text) => Some(text.clone()),
        _ => None,
    }
}
