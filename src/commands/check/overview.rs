//! The end of the output of `check`: each distinct promise, one row for each route, and the verdict.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::commands::context::Exit;
use crate::commands::layout::Table;
use crate::config::promise::Promise;
use crate::config::{Protection, SecurityMode, Settings};
use crate::telemetry::text::counted;

/// The promise of each route, by its name.
pub(super) type Promises = BTreeMap<String, Promise>;

pub(super) fn routes(config: &Settings, promises: &Promises) -> String {
    let from_msmq = config.routes.iter().map(|route| {
        let direction = if config.options.pull(&route.name).is_some() { "pulls MSMQ" } else { "from MSMQ" };
        (&route.name, direction, route.mode == SecurityMode::Transparent)
    });
    let to_msmq = config.return_routes.iter();
    let to_msmq = to_msmq.map(|route| (&route.name, "to MSMQ", matches!(route.protection, Protection::Transparent)));
    let mut text = String::new();
    let mut numbers = BTreeMap::new();
    let mut table = Table::new(4);
    table.heading(&["routes", "direction", "mode", "promise, with its exceptions above"]);
    for (name, direction, is_transparent) in from_msmq.chain(to_msmq) {
        let Some(promise) = promises.get(name) else { continue };
        let next = numbers.len() + 1;
        let number = *numbers.entry(promise.to_string()).or_insert(next);
        if number == next {
            // Writing to a string can't fail.
            let _ = write!(text, "\npromise {number}: {promise}");
        }
        let mode = if is_transparent { "transparent" } else { "non-transparent" };
        table.row(&[&format!("  {name}"), direction, mode, &format!("{number}: {}", promise.headline())]);
    }
    format!("{text}{table}\n")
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
