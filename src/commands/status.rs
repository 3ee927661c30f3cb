//! `mqbridge status`.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

use clap::Args;

use super::configuration::{ConfigArgs, control_socket};
use super::context::{CommandContext, Exit, report_failure};
use super::output::{print_json, write_escaped};
use crate::admin::socket::{ControlError, Request, ask};
use crate::bridge::{
    DirectoryStatus, FullStatus, KeyCacheStatus, KeyUse, OutgoingStatus, PrivateKeyStatus, Problem, PullStatus,
    QueueStatus, RouteBalance, SharedRoutes, StatusReport,
};
use crate::config::problem::Escaped;
use crate::directory::cached::CacheCounts;
use crate::telemetry::text::{counted, span};

/// Arguments of `status`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct StatusArgs {
    /// The `--config` option.
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Print one JSON object
    #[arg(long)]
    pub json: bool,
    /// Show only the private keys, who uses them, and the key cache
    #[arg(long)]
    pub keys: bool,
}

/// Runs `mqbridge status`.
pub async fn run(args: &StatusArgs, context: &mut CommandContext<'_>) -> Exit {
    let socket = match control_socket(&args.config.config, context) {
        Ok(socket) => socket,
        Err(exit) => return exit,
    };
    match ask_full_status(&socket).await {
        Ok(status) => {
            let out = &mut *context.out;
            // A closed pipe is not an error.
            let _ = match (args.json, args.keys) {
                (true, true) => print_json(&status.report.key_cache, out),
                (true, false) => print_json(&status, out),
                (false, true) => out.write_all(render_keys_with(&status.report.key_cache, &status.key_use).as_bytes()),
                (false, false) => out.write_all(render_full(status).as_bytes()),
            };
            Exit::Done
        }
        Err(error) => report_failure(context, &error),
    }
}

async fn ask_full_status(socket: &Path) -> Result<FullStatus, ControlError> {
    let answer = ask(socket, Request::Status).await?;
    serde_json::from_value(answer).map_err(|_| ControlError::Unknown { socket: socket.display().to_string() })
}

fn render_full(FullStatus { mut report, problems, pulls, balances, bridges, .. }: FullStatus) -> String {
    // The report has a reason for each route, where the problems have one for each cause.
    if !report.not_ready.is_empty() && !problems.is_empty() {
        report.not_ready = vec!["see the problems above".to_owned()];
    }
    render_problems(&problems) + &render_with(&report, &pulls, &balances, &bridges)
}

/// Formats the problems. Empty if there are none, so that the output for a healthy bridge begins with its name.
fn render_problems(problems: &[Problem]) -> String {
    let mut out = String::new();
    // Writing to a string can't fail.
    let _ = write_problems(problems, &mut out);
    out
}

fn write_problems(problems: &[Problem], out: &mut String) -> std::fmt::Result {
    for Problem { text, remedy, replay, .. } in problems {
        write_escaped!(out, "problem: {text}")?;
        if let Some(remedy) = remedy {
            write_escaped!(out, "  -> {remedy}")?;
        }
        for command in replay {
            write_escaped!(out, "     {command}")?;
        }
    }
    if problems.is_empty() { Ok(()) } else { writeln!(out) }
}

/// Formats the status report for a terminal.
pub fn render(report: &StatusReport) -> String {
    render_with(report, &[], &[], &SharedRoutes::new())
}

fn render_with(
    report: &StatusReport,
    pulls: &[PullStatus],
    balances: &[RouteBalance],
    bridges: &SharedRoutes,
) -> String {
    let mut out = String::new();
    // Writing to a string can't fail.
    let _ = write(report, pulls, balances, bridges, &mut out);
    out
}

/// Formats the private keys and key cache statistics for a terminal.
pub fn render_keys(status: &KeyCacheStatus) -> String {
    render_keys_with(status, &[])
}

fn render_keys_with(status: &KeyCacheStatus, key_use: &[KeyUse]) -> String {
    let mut out = String::new();
    // Writing to a string can't fail.
    let _ = write_keys(status, key_use, &mut out);
    out
}

fn write_key_use(key: &KeyUse, out: &mut String) -> std::fmt::Result {
    const LISTED: usize = 10;
    writeln!(out, "    {}", key.last_use())?;
    if !key.senders.is_empty() {
        writeln!(out, "    senders that have used it, and may still lack the current key:")?;
    }
    for sender in key.senders.iter().take(LISTED) {
        writeln!(out, "      {sender}")?;
    }
    if key.senders.len() > LISTED {
        writeln!(out, "      and {} more, under key_use in \"mqbridge status --json\"", key.senders.len() - LISTED)?;
    }
    Ok(())
}

fn write_keys(status: &KeyCacheStatus, key_use: &[KeyUse], out: &mut String) -> std::fmt::Result {
    let KeyCacheStatus { machines, keys, hits, misses, joined, evictions, rsa_operations, rsa_ms, private_keys } =
        status;
    writeln!(out, "private keys")?;
    for PrivateKeyStatus { fingerprint, bits, published, former } in private_keys {
        let current = (!published.is_empty()).then(|| format!("current key for {}", published.join(", ")));
        let former = (!former.is_empty()).then(|| format!("former key for {}", former.join(", ")));
        let uses: Vec<String> = current.into_iter().chain(former).collect();
        writeln!(out, "  {fingerprint}, {bits} bits, {}", uses.join("; "))?;
        if let Some(key) = key_use.iter().find(|key| key.fingerprint == *fingerprint) {
            write_key_use(key, out)?;
        }
    }
    writeln!(out, "\nkey cache (since the start)")?;
    let (keys, machines) = (counted(*keys, "key"), counted(*machines, "machine"));
    writeln!(out, "  holds {keys} of {machines}; removed {evictions}")?;
    writeln!(
        out,
        "  decrypted bodies: {hits} with a cached key, {misses} with RSA, {joined} with the result of another \
         body"
    )?;
    writeln!(out, "  {} took {rsa_ms} ms in total", counted(*rsa_operations, "RSA operation"))
}

fn write_directory(status: &DirectoryStatus, out: &mut String) -> std::fmt::Result {
    let DirectoryStatus { kind, state, server, reason, unreachable_for_s, cache } = status;
    write!(out, "directory {kind}: {state}")?;
    if let Some(server) = server {
        write!(out, ", {}", Escaped(server))?;
    }
    if let Some(seconds) = unreachable_for_s {
        write!(out, " for {}: {}", span(*seconds), Escaped(reason.as_deref().unwrap_or_default()))?;
    }
    if let Some(cache) = cache {
        let CacheCounts { hits, misses, lookups } = cache.total();
        write!(out, "; cache: {hits} hits, {misses} misses, {lookups} lookups")?;
    }
    writeln!(out)?;
    if unreachable_for_s.is_some() {
        writeln!(out, "  until it answers, messages that need a lookup stay with their senders")?;
    }
    Ok(())
}

fn write(
    report: &StatusReport,
    pulls: &[PullStatus],
    balances: &[RouteBalance],
    bridges: &SharedRoutes,
    out: &mut String,
) -> std::fmt::Result {
    let manager = &report.queue_manager;
    write_escaped!(
        out,
        "{} ({}), mqbridge {}, up {}",
        manager.name,
        manager.guid,
        manager.version,
        span(manager.uptime_s)
    )?;
    if manager.listen.is_empty() {
        writeln!(out, "not listening")?;
    } else {
        write_escaped!(out, "listening on {}", manager.listen.join(", "))?;
    }
    for reason in &report.not_ready {
        write_escaped!(out, "not ready: {reason}")?;
    }
    if let Some(directory) = &report.directory {
        write_directory(directory, out)?;
    }
    write_routes(report, pulls, balances, bridges, out)?;
    writeln!(out, "\nconnectors")?;
    for connector in &report.connectors {
        let detail = match (&connector.peer, &connector.reason) {
            (Some(peer), Some(reason)) => format!("{peer}: {reason}"),
            (Some(peer), None) => peer.clone(),
            (None, Some(reason)) => format!("attempt {}: {reason}", connector.attempt),
            (None, None) => String::new(),
        };
        write_escaped!(out, "  {:<20} {:<11} {detail}", connector.name, connector.state)?;
    }
    write_outgoing(report, out)?;
    // The lines of routes and destinations already say what waits for them.
    let is_shown = |queue: &&QueueStatus| queue.messages > 0 && !["route", "outgoing"].contains(&queue.kind.as_str());
    if report.queues.iter().any(|queue| is_shown(&queue)) {
        writeln!(out, "\nother queues")?;
    }
    for queue in report.queues.iter().filter(is_shown) {
        let routeless = if queue.has_no_route() { "  no route has this queue" } else { "" };
        write_escaped!(
            out,
            "  {:<40} {:>10} messages {:>14} bytes{routeless}",
            queue.name,
            queue.messages,
            queue.bytes
        )?;
    }
    writeln!(out, "\nsessions")?;
    for session in &report.sessions {
        write_escaped!(
            out,
            "  {:<24} {} {} open for {}, {} messages received",
            session.peer,
            session.source_machine,
            session.role,
            span(session.age_s),
            session.received_messages
        )?;
    }
    if report.sessions.is_empty() {
        writeln!(out, "  none")?;
    }
    Ok(())
}

/// Writes one line for each route, and below it the reason if the route has one.
fn write_routes(
    report: &StatusReport,
    pulls: &[PullStatus],
    balances: &[RouteBalance],
    bridges: &SharedRoutes,
    out: &mut String,
) -> std::fmt::Result {
    writeln!(out, "\nroutes (since the start)")?;
    let balances: BTreeMap<_, _> = balances.iter().map(|balance| (balance.route.as_str(), balance)).collect();
    // A bare report has no balances, and neither has that of an older bridge.
    let figures = |route: &str, counters: String| balances.get(route).map_or(counters, |balance| sum(balance));
    for route in &report.routes {
        let counters = format!(
            "{} in, {} confirmed, {} refused, {} dead-lettered, {} set aside, {} waiting",
            route.received_messages,
            route.confirmed_messages,
            route.rejected_messages,
            route.dead_lettered_messages,
            route.set_aside_messages,
            route.queue_messages,
        );
        let mut text = format!("{} -> {}: {}", route.queue, route.connector, figures(&route.name, counters));
        if route.queue_messages > 0 {
            write!(text, "; the oldest has waited {}", span(route.queue_oldest_seconds))?;
        }
        let pull = pulls.iter().find(|pull| pull.route == route.name);
        if let Some(PullStatus { state, given_back_messages, repeated_messages, .. }) = pull {
            write!(text, "; on Windows {state}, {given_back_messages} given back, {repeated_messages} repeated")?;
        }
        if let Some(pull) = pull.filter(|pull| pull.pulled_messages > 0) {
            write!(text, ", the last had waited {}", span(pull.last_age_s))?;
        }
        // The reason of a failed pull is that of its route.
        let of_pull = pull.filter(|pull| pull.state != "failing").and_then(|pull| pull.reason.as_ref());
        write_route(&route.name, &route.state, &text, route.reason.iter().chain(of_pull), out)?;
    }
    for route in &report.return_routes {
        let counters = format!("{} accepted, {} refused", route.received_messages, route.rejected_messages);
        let figures = figures(&route.name, counters);
        let mut text = format!("{} {} -> {}: {figures}", route.connector, route.queue, route.destination);
        match bridges.get(&route.name) {
            Some(bridges) if bridges.is_empty() => text.push_str("; bridges: unknown while the route does not run"),
            Some(bridges) => {
                let bridges: Vec<_> = bridges.iter().map(|bridge| format!("{} {}", bridge.name, bridge.role)).collect();
                write!(text, "; bridges: {}", bridges.join(", "))?;
            }
            None => {}
        }
        write_route(&route.name, &route.state, &text, route.reason.iter(), out)?;
    }
    match balances.get("") {
        Some(balance) if balance.accepted > 0 => writeln!(out, "  {:<32} {}", "(no route)", sum(balance))?,
        // Transactional messages for other machines stay with their senders, and so are in no balance.
        _ if report.rejected_without_route > 0 => {
            let (refused, whose) = match report.rejected_without_route {
                1 => ("1 message was".to_owned(), "its"),
                count => (format!("{count} messages were"), "their"),
            };
            writeln!(out, "  {refused} refused because no route has {whose} queue")?;
        }
        _ => {}
    }
    if report.final_acks_owed > 0 {
        let owed = counted(report.final_acks_owed, "acknowledgment");
        write_escaped!(out, "  {owed} of transactional messages not yet delivered to the senders")?;
    }
    Ok(())
}

fn write_route<'a>(
    name: &str,
    state: &str,
    text: &str,
    mut reasons: impl Iterator<Item = &'a String>,
    out: &mut String,
) -> std::fmt::Result {
    write_escaped!(out, "  {name:<20} {state:<11} {text}")?;
    reasons.try_for_each(|reason| write_escaped!(out, "  {:<20} {reason}", ""))
}

fn sum(RouteBalance { accepted, delivered, waiting, kept, discarded, .. }: &RouteBalance) -> String {
    format!("{accepted} accepted = {delivered} delivered + {waiting} waiting + {kept} kept + {discarded} discarded")
}

/// Writes the destinations that fail or for which something waits.
fn write_outgoing(report: &StatusReport, out: &mut String) -> std::fmt::Result {
    let is_busy =
        |queue: &&OutgoingStatus| queue.queue_messages + queue.final_acks_awaited > 0 || queue.reason.is_some();
    if report.outgoing.iter().any(|queue| is_busy(&queue)) {
        writeln!(out, "\ndestinations")?;
    }
    for queue in report.outgoing.iter().filter(is_busy) {
        write_escaped!(
            out,
            "  {:<40} {:<10} {} sent, {} expired, {} waiting{}",
            queue.destination,
            queue.state,
            queue.sent_messages,
            queue.expired_messages,
            queue.queue_messages,
            match queue.queue_messages {
                0 => String::new(),
                _ => format!(", the oldest for {}", span(queue.queue_oldest_seconds)),
            },
        )?;
        if queue.unacknowledged_messages > 0 || queue.final_acks_awaited > 0 {
            let resend =
                queue.next_resend_s.map_or_else(String::new, |wait| format!(", next attempt in {}", span(wait)));
            write_escaped!(
                out,
                "  {:<40} {} without order acknowledgment{resend}; {} without final acknowledgment",
                "",
                queue.unacknowledged_messages,
                queue.final_acks_awaited,
            )?;
        }
        if let (Some(reason), Some(since)) = (&queue.reason, queue.failing_for_s) {
            write_escaped!(out, "  {:<40} failing for {}, attempt {}: {reason}", "", span(since), queue.attempt)?;
        }
    }
    Ok(())
}
