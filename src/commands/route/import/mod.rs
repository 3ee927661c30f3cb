//! `mqbridge route import`: route files from the inventory of a Windows machine.

mod checklist;
mod inventory;
mod pull;
mod route_file;

use std::fmt::Write as _;
use std::path::PathBuf;

use clap::Args;
use serde::Serialize;
use serde_json::json;

use self::inventory::{Inventory, Queue};
use self::pull::MachineSection;
use crate::commands::context::{CommandContext, Exit, report_failure};
use crate::commands::output::CommandOutput;
use crate::config::reading::public_file;
use crate::text::Escaped;

/// Arguments of `route import`.
#[derive(Args, Clone, Debug)]
pub struct ImportArgs {
    /// The file that inventory.ps1 has written
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Import only this queue, such as orders or private$\orders. Can be repeated
    #[arg(long, value_name = "NAME")]
    pub queue: Vec<String>,
    /// The folder for the route files
    #[arg(long, value_name = "FOLDER", default_value = "imported")]
    pub into: PathBuf,
    /// The connector that the routes publish to
    #[arg(long, value_name = "NAME", default_value = "rabbit")]
    pub connector: String,
    /// Print the route files instead of writing them
    #[arg(long)]
    pub dry_run: bool,
    /// Print one JSON object
    #[arg(long)]
    pub json: bool,
    /// Write routes that pull from the queues on Windows, and print the machine's section for mqbridge.toml
    #[arg(long)]
    pull: bool,
}

#[derive(Serialize)]
struct ImportedRoute {
    queue: String,
    file: String,
    text: String,
}

#[derive(Serialize)]
struct SkippedQueue {
    queue: String,
    why: String,
}

pub(super) fn run(args: &ImportArgs, context: &mut CommandContext<'_>) -> Exit {
    let shown = args.file.display();
    let inventory = match Inventory::read(&args.file) {
        Ok(inventory) => inventory,
        Err(why) => return report_failure(context, &format!("{shown} {}", Escaped(&why.to_string()))),
    };
    if let Some(name) = args.queue.iter().find(|name| !inventory.queues.iter().any(|queue| queue.is_called(name))) {
        let why = format!("{shown} has no queue {}; --dry-run without --queue shows all", Escaped(name));
        return report_failure(context, &why);
    }
    let (mut routes, mut left_out, mut queues) = (Vec::new(), Vec::new(), Vec::new());
    let section = args.pull.then(|| MachineSection::of(&inventory.machine));
    // Many machines may have a queue of the same name.
    let prefix = section.as_ref().map_or_default(|section| format!("{}-", section.name));
    let names = route_file::names(&inventory.queues, &prefix).into_iter().zip(route_file::names(&inventory.queues, ""));
    for (queue, (route, target)) in inventory.queues.iter().zip(names) {
        if !args.queue.is_empty() && !args.queue.iter().any(|name| queue.is_called(name)) {
            continue;
        }
        let text = match &section {
            Some(section) => pull::route_text(queue, &target, &section.name, &args.connector),
            None => route_file::text(queue, &target, &inventory.machine, &args.connector),
        };
        match text.map_err(|error| error.to_string()).and_then(|text| import(queue, &route, text, args)) {
            Ok(imported) => {
                routes.push(imported);
                queues.push((queue, route));
            }
            Err(why) => left_out.push(SkippedQueue { queue: queue.path(), why }),
        }
    }
    let checklist = match &section {
        Some(section) => pull::checklist(&inventory, &queues, section, &args.into),
        None => checklist::of(&inventory, &queues.iter().map(|(queue, _)| *queue).collect::<Vec<_>>(), &args.into),
    };
    let text = in_words(&routes, section.as_ref(), &checklist, args.dry_run);
    let mut json = json!({ "dry_run": args.dry_run, "routes": routes, "left_out": left_out, "checklist": checklist });
    if let (Some(section), Some(fields)) = (section, json.as_object_mut()) {
        fields.insert("machine".to_owned(), json!(section));
    }
    CommandOutput::new(text, json).print(args.json, context.out);
    for SkippedQueue { queue, why } in &left_out {
        report_failure(context, &format!("{queue} is left out: {why}"));
    }
    if left_out.is_empty() { Exit::Done } else { Exit::Failed }
}

fn import(queue: &Queue, route: &str, text: String, args: &ImportArgs) -> Result<ImportedRoute, String> {
    let path = args.into.join(format!("{route}.toml"));
    let file = path.display().to_string();
    if path.symlink_metadata().is_ok() {
        return Err(format!("{file} exists already"));
    }
    if !args.dry_run {
        let written = public_file::create_folder(&args.into).and_then(|()| public_file::create(&path, text.as_bytes()));
        written.map_err(|error| format!("{file} can't be written: {error}"))?;
    }
    Ok(ImportedRoute { queue: queue.path(), file, text })
}

fn in_words(
    routes: &[ImportedRoute],
    section: Option<&MachineSection>,
    checklist: &[checklist::ChecklistStep],
    dry_run: bool,
) -> String {
    let mut words = if routes.is_empty() { "no queue was imported\n".to_owned() } else { String::new() };
    for ImportedRoute { queue, file, text } in routes {
        let _ = if dry_run {
            writeln!(words, "would write {file}:\n\n{text}")
        } else {
            writeln!(words, "wrote {file} for {}", Escaped(queue))
        };
    }
    if let Some(section) = section.filter(|_| !routes.is_empty()) {
        let _ = write!(words, "\nadd to mqbridge.toml:\n\n{}", section.text);
    }
    for checklist::ChecklistStep { step, tasks } in checklist {
        let _ = writeln!(words, "\n{step}");
        for task in tasks {
            let _ = writeln!(words, "  [ ] {}", Escaped(task));
        }
    }
    words
}
