//! `mqbridge store verify` and `mqbridge store salvage`.

use std::fmt::{Display, Write as _};
use std::path::Path;

use serde_json::json;

use super::reading::{read_store, with_progress};
use super::{StoreCommandError, StoreCommandResult, locate};
use crate::commands::configuration::JsonArgs;
use crate::commands::context::{CommandContext, Exit};
use crate::commands::output::CommandOutput;
use crate::daemon::STORE_FILE;
use crate::store::StoreError;
use crate::store::recovery::{QueueReport, Report, StoreFile};
use crate::text::{Escaped, counted};

pub(super) async fn verify(args: &JsonArgs, context: &CommandContext<'_>) -> StoreCommandResult {
    let state = locate(&args.config.config, context)?;
    let report = read_store(&state, |store, meter| Ok(store.verify(meter)?)).await?;
    let mut text = describe(&state.directory.join(STORE_FILE), &report);
    if !report.is_damaged() {
        return Ok((text, Exit::Done));
    }
    text.text += "Stop the bridge, check the disk, and run: mqbridge store salvage\n";
    Ok((text, Exit::Failed))
}

pub(super) async fn salvage(args: &JsonArgs, context: &CommandContext<'_>) -> StoreCommandResult {
    let path = locate(&args.config.config, context)?.directory.join(STORE_FILE);
    let store = StoreFile::lock(&path).map_err(|error| match error {
        StoreError::InUse { .. } => StoreCommandError::Refused(format!("{error}. Stop the bridge first")),
        error => error.into(),
    })?;
    let now = context.now;
    let name = format!("{STORE_FILE}.damaged-{}", now.strftime("%Y%m%dT%H%M%SZ"));
    let names = std::iter::once(name.clone()).chain((2..100).map(|number| format!("{name}-{number}")));
    let kept = names.map(|name| path.with_file_name(name)).find(|path| !path.exists());
    let kept = kept.unwrap_or_else(|| path.with_file_name(name));
    let (old_file, now) = (kept.clone(), u32::try_from(now.as_second()).unwrap_or(u32::MAX));
    let report = with_progress(None, move |meter| Ok(store.salvage(&old_file, now, meter)?)).await?;
    let mut text = describe(&path, &report);
    let _ = writeln!(
        text.text,
        "Rebuilt the store with {}. The old file is {}; delete it when you no longer need it.",
        counted(report.total(|queue| queue.messages), "message"),
        kept.display()
    );
    text.json["kept_file"] = json!(kept.display().to_string());
    Ok((text, Exit::Done))
}

fn describe(path: &Path, report: &Report) -> CommandOutput {
    let [messages, lost, may_repeat] =
        [report.total(|it| it.messages), report.total(|it| it.lost), report.total(|it| it.may_repeat)];
    let json = json!({
        "file": path.display().to_string(), "format": report.format, "damaged": report.is_damaged(),
        "damage": report.damage, "messages": messages, "lost": lost, "lost_is_exact": report.is_exact,
        "may_repeat": may_repeat, "queues": report.queues, "consequences": report.consequences,
    });
    if !report.is_damaged() {
        let queues = counted(report.queues.len() as u64, "queue");
        return CommandOutput::new(
            format!("{} is intact: {} in {queues}\n", path.display(), counted(messages, "message")),
            json,
        );
    }
    let mut lines = vec![format!("{} is damaged:", path.display())];
    lines.extend(report.damage.iter().map(|damage| format!("  {}", Escaped(damage))));
    let affected: Vec<_> = report
        .queues
        .iter()
        .filter(|queue| queue.is_affected())
        .map(|queue| queue_line(queue, report.is_exact))
        .collect();
    if !affected.is_empty() {
        lines.push("Affected queues:".to_owned());
        lines.extend(affected);
    }
    lines.push(format!("In all: {}.", counts(counted(messages, "message"), lost, may_repeat, report.is_exact)));
    if may_repeat > 0 && report.is_exact {
        let text =
            "Messages that may repeat come from older copies of damaged pages. Up to as many others may be lost.";
        lines.push(text.to_owned());
    }
    lines.extend(report.consequences.iter().map(|&text| text.to_owned()));
    CommandOutput::new(lines.join("\n") + "\n", json)
}

fn queue_line(queue: &QueueReport, is_exact: bool) -> String {
    format!("  {}: {}", Escaped(&queue.name), counts(queue.messages, queue.lost, queue.may_repeat, is_exact))
}

fn counts(intact: impl Display, lost: u64, may_repeat: u64, is_exact: bool) -> String {
    let lost = if is_exact { lost.to_string() } else { "an unknown number".to_owned() };
    format!("{intact} intact, {lost} lost, {may_repeat} may repeat")
}
