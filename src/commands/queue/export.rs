//! `mqbridge queue export`.

use std::io;
use std::path::Path;

use serde_json::{Value, json};

use super::client::{self, Interruption};
use super::export_file::ExportWriter;
use super::job::QueueJob;
use super::{Done, report};
use crate::admin::client::ResponseLine;
use crate::bridge::OperationCounts;
use crate::commands::context::CommandContext;
use crate::commands::output::{CommandOutput, escaped_line};
use crate::commands::progress::Progress;
use crate::text::counted;

pub(super) async fn run(job: &QueueJob, file: &Path, socket: &Path, context: &mut CommandContext<'_>) -> Done {
    let queue = &job.order.queue;
    let failed = |error: io::Error| format!("{} can't be written: {error}", file.display());
    let progress = Progress::begin(Progress::total(socket, queue).await);
    let (mut interruption, mut conversation) = (Interruption::listen()?, client::begin(socket, &job.order).await?);
    let (mut writer, mut read) = (None, 0_u64);
    let unreadable = loop {
        let line = tokio::select! {
            line = client::next(&mut conversation) => line,
            () = interruption.arrives() => Err("interrupted".to_owned()),
        };
        let so_far = |why| format!("{why}, after {}; no file was written", counted(read, "message"));
        match line.map_err(|why| if writer.is_some() { so_far(why) } else { why })? {
            ResponseLine::Begin(head) => {
                let text = |key: &str| head.get(key).and_then(Value::as_str).unwrap_or_default().to_owned();
                let (queue, manager, now) = (text("queue"), text("queue_manager"), context.now.to_string());
                writer = Some(ExportWriter::create(file, queue, manager, now).map_err(failed)?);
            }
            ResponseLine::Item(record) => {
                writer.as_mut().ok_or_else(|| conversation.unknown().to_string())?.add(&record).map_err(failed)?;
                read += 1;
                progress.increment();
            }
            ResponseLine::End(end) => break end.get("unreadable").and_then(Value::as_u64).unwrap_or(0),
            ResponseLine::Progress(_) => {}
        }
    };
    progress.end();
    let (count, bytes) = writer.ok_or_else(|| conversation.unknown().to_string())?.finish().map_err(failed)?;
    let text = format!("{}, {bytes} bytes, copied from {queue} to {}", counted(count, "message"), file.display());
    let shown = json!({ "queue": queue, "file": file, "messages": count, "bytes": bytes, "unreadable": unreadable });
    CommandOutput::new(escaped_line(&text), shown).print(job.json, context.out);
    job.report_nothing_read(count, context);
    Ok(report(&OperationCounts { unreadable, ..OperationCounts::default() }, context))
}
