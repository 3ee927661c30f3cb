//! The overview that `check` prints: one row for each route, and the verdict.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::commands::context::Exit;
use crate::commands::layout::Table;
use crate::config::describing::promise::Promise;
use crate::config::{Config, Protection, SecurityMode};
use crate::text::counted;

/// The promise of each route, by its name.
pub(super) type Promises = BTreeMap<String, Promise>;

/// Returns the table of routes. If `is_verbose`, each distinct promise precedes it in full.
pub(super) fn routes(config: &Config, promises: &Promises, is_verbose: bool) -> String {
    let from_msmq = config.routes.iter().map(|route| {
        let direction = if route.from.pull.is_some() { "pulls MSMQ" } else { "from MSMQ" };
        (&route.name, direction, route.mode == SecurityMode::Transparent)
    });
    let to_msmq = config.return_routes.iter();
    let to_msmq = to_msmq.map(|route| (&route.name, "to MSMQ", matches!(route.protection, Protection::Transparent)));
    let mut text = String::new();
    let mut numbers = BTreeMap::new();
    let mut table = Table::new(4);
    let heading =
        if is_verbose { "promise, with its exceptions above" } else { "promise (--verbose lists exceptions)" };
    table.heading(&["routes", "direction", "mode", heading]);
    for (name, direction, is_transparent) in from_msmq.chain(to_msmq) {
        let Some(promise) = promises.get(name) else { continue };
        let mut headline = promise.headline().to_owned();
        if is_verbose {
            let next = numbers.len() + 1;
            let number = *numbers.entry(promise.to_string()).or_insert(next);
            if number == next {
                // Writing to a string can't fail.
                let _ = write!(text, "\npromise {number}: {promise}");
            }
            headline = format!("{number}: {headline}");
        }
        let mode = if is_transparent { "transparent" } else { "non-transparent" };
        table.row(&[&format!("  {name}"), direction, mode, &headline]);
    }
    let text = format!("{text}{table}\n");
    if is_verbose { text } else { text.trim_start().to_owned() }
}

pub(super) fn verdict(exit: Exit, routes: usize, warnings: u64, is_online: bool) -> String {
    let mut counts = counted(routes, "route");
    counts.extend((warnings > 0).then(|| format!(" and {}", counted(warnings, "warning"))));
    match exit {
        Exit::Done if is_online => format!("OK: the configuration has passed the online checks, with {counts}\n"),
        Exit::Done => format!("OK: the configuration is valid, with {counts}; --online also tests the brokers\n"),
        Exit::Failed => "FAILED: the configuration is valid, but the online checks have found errors\n".to_owned(),
        Exit::Usage | Exit::Configuration => "FAILED: correct the errors above, and check again\n".to_owned(),
    }
}
