//! `mqbridge queue import`.

use std::path::Path;

use futures_util::FutureExt;
use serde_json::json;

use super::args::ImportArgs;
use super::client::{self, Interruption};
use super::import_error::ImportFileError;
use super::{Done, export_file, packet_file, report};
use crate::admin::client::{ControlClient, ResponseLine};
use crate::admin::queues::record;
use crate::admin::request::Request;
use crate::bridge::{ImportCounts, OperationCounts};
use crate::commands::context::CommandContext;
use crate::commands::output::{CommandOutput, escaped_line};
use crate::commands::progress::Progress;
use crate::text::counted;

/// A validated input file for `queue import`.
struct ImportFile {
    /// The header, if the file was written by `queue export`.
    head: Option<export_file::ExportHeader>,
    messages: u64,
    /// One record per line.
    lines: Box<dyn Iterator<Item = Result<Vec<u8>, ImportFileError>> + Send>,
}

impl ImportFile {
    fn open(file: &Path, now: u64) -> Result<Self, ImportFileError> {
        if let Some(records) = packet_file::read(file, now)? {
            let lines = records.into_iter().map(|record| Ok(format!("{}\n", record::write(&record)).into_bytes()));
            return Ok(Self { head: None, messages: lines.len() as u64, lines: Box::new(lines) });
        }
        let checked = export_file::check(file)?;
        Ok(Self { head: Some(checked.head.clone()), messages: checked.messages, lines: Box::new(checked.records()) })
    }
}

pub(super) async fn run(socket: &Path, args: ImportArgs, context: &mut CommandContext<'_>) -> Done {
    let ImportArgs { queue, file, json, .. } = args;
    let shown = file.display();
    let now = u64::try_from(context.now.as_second()).unwrap_or(0);
    let ImportFile { head, messages, lines } =
        ImportFile::open(&file, now).map_err(|why| format!("{shown} {why}; nothing was imported"))?;
    let export = head.map(|head| (format!("{} of queue manager {}", head.queue, head.queue_manager), head.exported_at));
    let request = Request::QueueImport { queue: queue.clone() };
    let mut conversation = ControlClient::begin(socket, &request).await.map_err(|error| error.to_string())?;
    let (mut interruption, mut listens, mut is_interrupted) = (Interruption::listen()?, true, false);
    let progress = Progress::begin(Some(messages));
    for line in lines {
        is_interrupted = interruption.arrives().now_or_never().is_some();
        if is_interrupted {
            break;
        }
        let line = line.map_err(|why| format!("{shown} {why}; a part of it was imported"))?;
        listens = conversation.tell(&line).await;
        if !listens {
            break;
        }
        progress.increment();
    }
    if listens {
        conversation.tell(b"{\"end\": true}\n").await;
    }
    let (is_returned, imported): (_, ImportCounts) = loop {
        if let ResponseLine::End(end) = client::next(&mut conversation).await? {
            break (end["returned"] == true, client::understood(end, socket)?);
        }
    };
    progress.end();
    let ImportCounts { messages: count, bytes, duplicates, unfit, unfit_reason } = imported;
    let origin = match &export {
        Some((from, at)) => format!("exported from {from} at {at}"),
        None => "packets from a broker count as not authenticated".to_owned(),
    };
    let (from, exported_at) = export.unzip();
    let place = if is_returned { "the queues that they came from" } else { &queue };
    let text = escaped_line(&format!("{}, {bytes} bytes, imported into {place}; {origin}", counted(count, "message")));
    let told = json!({
        "queue": queue,
        "file": file,
        "messages": count,
        "bytes": bytes,
        "duplicates": duplicates,
        "unfit": unfit,
        "unfit_reason": unfit_reason,
        "exported_from": from,
        "exported_at": exported_at,
    });
    CommandOutput::new(text, told).print(json, context.out);
    if duplicates > 0 {
        let _ = writeln!(context.err, "{duplicates} of them were already in the queue, which now has them twice");
    }
    let tally = OperationCounts { unfit, unfit_reason, ..OperationCounts::default() };
    let exit = report(&tally, context);
    if is_interrupted { Err("interrupted; the rest of the file was not imported".to_owned()) } else { Ok(exit) }
}
