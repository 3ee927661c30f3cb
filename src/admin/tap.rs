//! Streams the messages that pass through the bridge to `mqbridge tap`.
//!
//! After `{"command": "tap", "route": …, "bodies": …}` the bridge answers `{"begin": …}`, and then an `{"item": …}` for
//! each message. `{"progress": …}` follows lost messages and is sent while idle. `{"ok": …}` means that the bridge is
//! stopping.

use std::io;
use std::time::Duration;

use base64ct::{Base64, Encoding};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::OwnedWriteHalf;
use tokio::sync::watch;

use super::socket::JsonLines;
use crate::bridge::BridgeView;
use crate::telemetry::tap::{BufferedTapEvent, TapEvent, TapReader};
use crate::text::Escaped;

/// Bytes that are encoded and written at once.
const BATCH: usize = 64 << 10;
/// A delay that batches messages, so that a busy route does not wake the tap for each one.
const GATHERING: Duration = Duration::from_millis(10);
/// The interval of `progress` lines while idle. Well below the client's read timeout.
const HEARTBEAT: Duration = Duration::from_secs(2);

/// An `item` line.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct TapItem {
    /// When the message was seen (RFC 3339).
    pub(crate) time: String,
    pub(crate) route: Option<String>,
    #[serde(flatten)]
    pub(crate) passage: TapEvent,
    /// The beginning of the body in base64, and the body type. The command converts it, to spare the bridge that work.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) raw_body: Option<(String, u32)>,
}

/// A `progress` line.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TapProgress {
    /// Messages left out at this point, because the reader was too slow.
    pub(crate) lost: u64,
    /// A reload has removed the tapped route.
    pub(crate) route_is_missing: bool,
}

/// Streams until the client leaves or `stopping` changes.
pub(super) async fn answer(
    view: &BridgeView,
    route: Option<String>,
    bodies: bool,
    mut stopping: watch::Receiver<()>,
    lines: &mut JsonLines,
) -> io::Result<()> {
    let missing = || route.as_ref().filter(|route| !view.route_names().contains(route));
    if let Some(route) = missing() {
        let names = view.route_names();
        let known =
            if names.is_empty() { "it has no routes".to_owned() } else { format!("it has: {}", names.join(", ")) };
        return lines
            .send(&json!({ "error": format!("the bridge has no route \"{}\"; {known}", Escaped(route)) }))
            .await;
    }
    let tap = match view.attach_tap(route.clone(), bodies) {
        Ok(tap) => tap,
        Err(error) => return lines.send(&json!({ "error": error.to_string() })).await,
    };
    // Writes have no time limit here: a paused reader loses messages, not its tap.
    let (reader, writer) = lines.halves();
    let client = writer.as_ref().peer_cred()?;
    // Zero for a process of another PID namespace.
    let (uid, pid) = (client.uid(), client.pid().filter(|pid| *pid > 0));
    if bodies {
        tracing::warn!(
            event = "tap_attached",
            route = route.as_deref(),
            uid,
            pid,
            bodies,
            "an operator attached a tap that reads message bodies"
        );
    } else {
        tracing::info!(
            event = "tap_attached",
            route = route.as_deref(),
            uid,
            pid,
            bodies,
            "an operator attached a tap"
        );
    }
    writer.write_all(b"{\"begin\":{}}\n").await?;
    loop {
        tokio::select! {
            () = tap.filled() => tokio::time::sleep(GATHERING).await,
            () = tokio::time::sleep(HEARTBEAT) => {
                let progress = TapProgress { lost: 0, route_is_missing: missing().is_some() };
                writer.write_all(format!("{}\n", json!({ "progress": progress })).as_bytes()).await?;
            }
            _ = stopping.changed() => {
                write_waiting(&tap, writer).await?;
                return writer.write_all(b"{\"ok\":{}}\n").await;
            }
            // The client sends nothing more, so a completed read means that it disconnected.
            _ = reader.read_u8() => return Ok(()),
        }
        write_waiting(&tap, writer).await?;
    }
}

async fn write_waiting(tap: &TapReader<'_>, writer: &mut OwnedWriteHalf) -> io::Result<()> {
    loop {
        let mut batch = Vec::new();
        while batch.len() < BATCH
            && let Some(tapped) = tap.pop()
        {
            encode(tapped, &mut batch)?;
        }
        if batch.is_empty() {
            return Ok(());
        }
        writer.write_all(&batch).await?;
        // Yield, because the routes share this thread.
        tokio::task::yield_now().await;
    }
}

fn encode(
    BufferedTapEvent { time, route, passage, body, lost_after, .. }: BufferedTapEvent,
    out: &mut Vec<u8>,
) -> io::Result<()> {
    let item = TapItem {
        time: format!("{:.3}", Timestamp::UNIX_EPOCH.checked_add(time).unwrap_or_default()),
        route: Some(route).filter(|route| !route.is_empty()),
        passage,
        raw_body: body.map(|(bytes, body_type)| (Base64::encode_string(&bytes), body_type)),
    };
    out.extend(b"{\"item\":");
    serde_json::to_writer(&mut *out, &item)?;
    out.extend(b"}\n");
    if lost_after > 0 {
        let progress = TapProgress { lost: lost_after, route_is_missing: false };
        out.extend(format!("{}\n", json!({ "progress": progress })).bytes());
    }
    Ok(())
}
