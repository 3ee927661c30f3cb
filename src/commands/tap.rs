//! `mqbridge tap`: prints the messages that pass through a running bridge.

use std::fmt::Write as _;
use std::io;
use std::path::Path;

use base64ct::{Base64, Encoding};
use clap::Args;
use serde::Serialize;

use super::configuration::{ConfigArgs, control_socket};
use super::context::{CommandContext, Exit, report_failure};
use super::output::json_line;
use super::printed_body::PrintedBody;
use crate::admin::client::{ControlClient, ControlError, ResponseLine};
use crate::admin::request::Request;
use crate::admin::tap::{TapItem, TapProgress};
use crate::telemetry::tap::TapEvent;
use crate::text::{Escaped, counted};

/// Arguments of `tap`.
#[derive(Args, Debug)]
pub struct TapArgs {
    #[command(flatten)]
    config: ConfigArgs,
    /// Show only this route
    #[arg(value_name = "ROUTE")]
    route: Option<String>,
    /// Also show the first 64 KiB of each body, as it leaves the bridge. The bridge logs who does this
    #[arg(long)]
    body: bool,
    /// Exit after this many messages
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Print one JSON object per message, each on one line
    #[arg(long)]
    json: bool,
}

#[derive(Debug, thiserror::Error)]
enum TapError {
    #[error(transparent)]
    Ask(#[from] ControlError),
    #[error("the connection to the bridge has ended: {0}")]
    CutOff(io::Error),
    #[error("the bridge has stopped after {shown} of {}", counted(*.wanted, "message"))]
    Stopped { shown: u64, wanted: u64 },
    #[error("standard output can't be written: {0}")]
    Output(io::Error),
}

pub(super) async fn run(args: &TapArgs, context: &mut CommandContext<'_>) -> Exit {
    let socket = match control_socket(&args.config.config, context) {
        Ok(socket) => socket,
        Err(exit) => return exit,
    };
    match follow(args, &socket, context).await {
        Ok(()) => Exit::Done,
        // A reader such as `head` has closed the pipe.
        Err(TapError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => Exit::Done,
        Err(error) => report_failure(context, &error),
    }
}

async fn follow(args: &TapArgs, socket: &Path, context: &mut CommandContext<'_>) -> Result<(), TapError> {
    let mut bridge =
        ControlClient::begin(socket, &Request::Tap { route: args.route.clone(), bodies: args.body }).await?;
    let ResponseLine::Begin(_) = bridge.next().await? else { return Err(bridge.unknown().into()) };
    let CommandContext { out, err, .. } = context;
    let subject = args.route.as_ref().map_or_else(|| "all routes".to_owned(), |route| format!("route {route}"));
    let _ = writeln!(err, "tapping {subject}, {} bodies", if args.body { "with" } else { "without" });
    let (mut shown, mut was_missing) = (0, false);
    while args.count != Some(shown) {
        let answer = bridge.next().await.map_err(|error| match error {
            ControlError::NoAnswer { source, .. } => TapError::CutOff(source),
            error => error.into(),
        })?;
        match answer {
            ResponseLine::Item(item) => {
                let printed =
                    serde_json::from_value(item).ok().and_then(PrintedMessage::new).ok_or_else(|| bridge.unknown())?;
                let text = if args.json { json_line(&printed) } else { printed.to_text() };
                out.write_all(text.as_bytes()).and_then(|()| out.flush()).map_err(TapError::Output)?;
                (shown, was_missing) = (shown + 1, false);
            }
            ResponseLine::Progress(progress) => {
                let TapProgress { lost, route_is_missing } =
                    serde_json::from_value(progress).map_err(|_| bridge.unknown())?;
                if lost > 0 {
                    let _ = writeln!(err, "{} not shown: the tap was read too slowly", counted(lost, "message"));
                }
                if route_is_missing && !was_missing {
                    let _ = writeln!(err, "a reload has removed {subject}; waiting for it to return");
                }
                was_missing = route_is_missing;
            }
            ResponseLine::End(_) => {
                if let Some(wanted) = args.count {
                    return Err(TapError::Stopped { shown, wanted });
                }
                let _ = writeln!(err, "the bridge has stopped");
                break;
            }
            ResponseLine::Begin(_) => return Err(bridge.unknown().into()),
        }
    }
    Ok(())
}

/// A tapped message prepared for output. The field names are those of `--json`.
#[derive(Serialize)]
struct PrintedMessage {
    #[serde(flatten)]
    item: TapItem,
    #[serde(flatten)]
    body: Option<PrintedBody>,
}

impl PrintedMessage {
    /// Decodes the item's body. Returns `None` if it is not valid base64.
    fn new(mut item: TapItem) -> Option<Self> {
        let Some((base64, body_type)) = item.raw_body.take() else { return Some(Self { item, body: None }) };
        let bytes = Base64::decode_vec(&base64).ok()?;
        let body = match item.passage.encryption_out {
            Some(_) => PrintedBody::ciphertext(&bytes),
            None => PrintedBody::clear(&bytes, body_type),
        };
        let is_cut = item.passage.bytes.is_some_and(|whole| whole > bytes.len());
        Some(Self { item, body: Some(if is_cut { body.cut() } else { body }) })
    }

    /// Formats the message as one line, with the body below it.
    fn to_text(&self) -> String {
        let TapItem { time, route, passage, .. } = &self.item;
        let time = time.split_once('T').map_or(time.as_str(), |(_, time_of_day)| time_of_day);
        let outcome = match passage.outcome.as_str() {
            "refused" | "set-aside" => "failed",
            other => other,
        };
        let mut line = format!("{time} {} {outcome}", route.as_deref().unwrap_or("-"));
        let bytes = passage.bytes.map(|bytes| bytes.to_string());
        for (name, value) in [
            ("message_id", passage.message_id.as_deref()),
            ("foreign_id", passage.foreign_id.as_deref()),
            ("queue", passage.queue.as_deref()),
            ("exchange", passage.exchange.as_deref()),
            ("routing_key", passage.routing_key.as_deref()),
            ("label", passage.label.as_deref()),
            ("bytes", bytes.as_deref()),
            ("signed", passage.signed.filter(|signed| *signed).map(|_| "yes")),
            ("encryption", encryption(passage).as_deref()),
            ("redelivered", passage.redelivered.filter(|again| *again).map(|_| "yes")),
            ("reason", passage.reason.as_deref()),
        ] {
            let _ = match value {
                Some(value) if value.is_empty() || value.contains([' ', '"']) => {
                    write!(line, " {name}=\"{}\"", value.replace('"', "\"\""))
                }
                Some(value) => write!(line, " {name}={value}"),
                None => Ok(()),
            };
        }
        format!("{}\n{}", Escaped(&line), self.body.as_ref().map_or_default(PrintedBody::to_text))
    }
}

fn encryption(passage: &TapEvent) -> Option<String> {
    Some(match (&passage.encryption_in, &passage.encryption_out) {
        (None, None) => return None,
        // The message is not forwarded.
        (Some(cipher), _) if passage.bytes.is_none() => cipher.clone(),
        (Some(cipher), None) => format!("arrived as {cipher}, leaves decrypted"),
        (None, Some(cipher)) => format!("arrived clear, leaves as {cipher}"),
        (Some(arrived), Some(leaves)) => format!("arrived as {arrived}, leaves as {leaves}"),
    })
}
