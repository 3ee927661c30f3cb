//! `mqbridge queue peek`.

use std::path::Path;

use base64ct::{Base64, Encoding};
use serde_json::Value;

use super::job::QueueJob;
use super::{Done, client};
use crate::admin::client::ResponseLine;
use crate::admin::queues::PeekedMessage;
use crate::commands::context::{CommandContext, Exit};
use crate::commands::files::write_new_private;
use crate::commands::output::write_escaped;
use crate::text::counted;

pub(super) async fn run(job: &QueueJob, file: Option<&Path>, socket: &Path, context: &mut CommandContext<'_>) -> Done {
    let mut conversation = client::begin(socket, &job.order).await?;
    let (mut shown, mut last) = (0, None);
    let left = loop {
        match client::next(&mut conversation).await? {
            ResponseLine::Item(row) => {
                let mut row: PeekedMessage = client::understood(row, socket)?;
                let body = row.body_base64.take();
                let text = if job.json {
                    let separator = if shown == 0 { "[\n" } else { ",\n" };
                    format!("{separator}  {}", serde_json::to_string(&row).unwrap_or_default())
                } else {
                    row.to_text()
                };
                // A closed pipe is not an error.
                let _ = context.out.write_all(text.as_bytes());
                (shown, last) = (shown + 1, Some((row, body)));
            }
            ResponseLine::End(end) => break end.get("left").and_then(Value::as_u64).unwrap_or_default(),
            ResponseLine::Begin(_) | ResponseLine::Progress(_) => {}
        }
    };
    if job.json {
        let _ = context.out.write_all(if shown == 0 { b"[]\n" } else { b"\n]\n" });
    }
    // The remarks go to standard error, so that programs can parse standard output.
    job.report_nothing_read(shown, context);
    let queue = &job.order.queue;
    if left > 0 {
        let hint = if file.is_some() { "--where id=ID to choose another" } else { "--limit to show more" };
        let _ = write_escaped!(context.err, "mqbridge: {} more in {queue}; use {hint}", counted(left, "message"));
    }
    let Some(file) = file else { return Ok(Exit::Done) };
    let (row, body) = last.ok_or("no body was saved")?;
    let body = body.and_then(|body| Base64::decode_vec(&body).ok());
    let body = body.ok_or("the packet can't be read, so it has no body; mqbridge queue export saves all of it")?;
    write_new_private(file, &body).map_err(|error| format!("{} can't be written: {error}", file.display()))?;
    let form = if row.is_encrypted { ", still encrypted," } else { "" };
    let _ = write_escaped!(context.err, "mqbridge: saved {}{form} as {}", counted(body.len(), "byte"), file.display());
    Ok(Exit::Done)
}
