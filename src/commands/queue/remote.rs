//! `mqbridge queue peek --remote`: shows the first message of a pulling route's queue on Windows, and leaves it there.

use msmq::net::RemoteTrace;
use serde_json::json;

use super::args::PeekArgs;
use crate::bridge::PeekedMessage;
use crate::commands::configuration::load_using;
use crate::commands::context::{CommandContext, Exit, report_failure};
use crate::commands::files::write_new_private;
use crate::commands::output::CommandOutput;
use crate::commands::pulling_route::{RemoteTarget, probe_of};
use crate::config::{Config, Secret};
use crate::text::Escaped;

pub(super) async fn run(args: &PeekArgs, context: &mut CommandContext<'_>) -> Exit {
    let path = &args.config.config;
    let machine = RemoteTarget::machine_in(path, &args.queue, context);
    let login = machine.as_deref().map(Secret::Machine);
    let config = match load_using(login.as_slice(), path, context) {
        Ok(config) => config,
        Err(exit) => return exit,
    };
    match peek(args, &config, context).await {
        Ok(()) => Exit::Done,
        Err(why) => report_failure(context, &why),
    }
}

async fn peek(args: &PeekArgs, config: &Config, context: &mut CommandContext<'_>) -> Result<(), String> {
    let target = RemoteTarget::find(config, &args.queue, args.other_queue.as_deref());
    let RemoteTarget { route, source } = target.map_err(|why| why.to_string())?;
    let first = probe_of(config).peek(&source, &RemoteTrace::default()).await;
    let first = first.map_err(|why| format!("route {route}: {why}"))?;
    let frame = first.map(|message| message.to_frame());
    let shown: Vec<_> = frame.iter().map(|frame| PeekedMessage::of_frame(frame, args.body)).collect();
    let text: String = shown.iter().map(PeekedMessage::to_text).collect();
    CommandOutput::new(text, json!(shown)).print(args.json, context.out);
    let remark = match (frame, &args.save) {
        (Some(_), None) => return Ok(()),
        (Some(frame), Some(file)) => {
            write_new_private(file, &frame).map_err(|error| format!("{} can't be written: {error}", file.display()))?;
            format!("saved the message as {}", file.display())
        }
        (None, file) => format!(
            "{} is empty, or a reader has locked all its messages{}",
            source.origin(),
            if file.is_some() { "; nothing was saved" } else { "" }
        ),
    };
    // On standard error, so that programs can parse standard output.
    let _ = writeln!(context.err, "mqbridge: {}", Escaped(&remark));
    Ok(())
}
