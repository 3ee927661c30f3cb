//! `mqbridge status`.

mod routes;
mod senders;

use std::fmt::Write;

use clap::Args;

use self::routes::Routes;
use super::configuration::{ConfigArgs, control_socket};
use super::context::{CommandContext, Exit, report_failure};
use super::layout::{Table, wrapped};
use super::output::{print_json, write_escaped};
use crate::admin::client::{ask, ask_status};
use crate::admin::request::Request;
use crate::bridge::{
    ConnectorStatus, DirectoryStatus, KeyCacheStatus, KeyUse, OutgoingStatus, PrivateKeyStatus, Problem,
    QueueManagerStatus, QueueStatus, SessionStatus, Status,
};
use crate::directory::cached::CacheCounts;
use crate::text::{counted, hit_rate, span};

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
    /// Show only the sending machines, beginning with the one that has been silent longest
    #[arg(long, conflicts_with = "keys")]
    pub senders: bool,
}

/// Runs `mqbridge status`.
pub async fn run(args: &StatusArgs, context: &mut CommandContext<'_>) -> Exit {
    let socket = match control_socket(&args.config.config, context) {
        Ok(socket) => socket,
        Err(exit) => return exit,
    };
    let out = &mut *context.out;
    let printed = if args.senders {
        let list = ask(&socket, Request::Senders).await;
        list.map(
            |list| if args.json { print_json(&list, out) } else { out.write_all(senders::render(&list).as_bytes()) },
        )
    } else {
        ask_status(&socket).await.map(|status| match (args.json, args.keys) {
            (true, true) => print_json(&status.key_cache, out),
            (true, false) => print_json(&status, out),
            (false, true) => out.write_all(render_keys(&status).as_bytes()),
            (false, false) => out.write_all(render(status).as_bytes()),
        })
    };
    // A closed pipe is not an error.
    printed.map_or_else(|error| report_failure(context, &error), |_| Exit::Done)
}

/// Formats the status for a terminal.
pub fn render(mut status: Status) -> String {
    // The report has a reason for each route, where the problems have one for each cause.
    if !status.not_ready.is_empty() && !status.problems.is_empty() {
        status.not_ready = vec!["see the problems above".to_owned()];
    }
    let routes = Routes(&status);
    let mut out = String::new();
    // Writing to a string can't fail.
    let _ = write_problems(&status.problems, &mut out);
    let _ = write(&status, &routes, &mut out);
    out + "\n" + &verdict(&status, &routes.needing_attention())
}

/// With many routes, the problems have left the screen.
fn verdict(status: &Status, routes: &[&str]) -> String {
    const NAMED: usize = 10;
    let mut parts = Vec::new();
    if !status.not_ready.is_empty() {
        parts.push("the bridge is not ready".to_owned());
    }
    if !status.problems.is_empty() {
        parts.push(format!("{} at the top", counted(status.problems.len(), "problem")));
    }
    match routes.len() {
        0 => {}
        count @ 1..=NAMED => parts.push(format!("{} marked \"!\": {}", counted(count, "route"), routes.join(", "))),
        count => parts.push(format!("{count} routes marked \"!\"")),
    }
    if parts.is_empty() {
        return "OK: the bridge is ready, and has no problems\n".to_owned();
    }
    wrapped(&format!("ATTENTION: {}", parts.join("; ")))
}

/// Writes nothing if there are none, so that the output for a healthy bridge begins with its name.
fn write_problems(problems: &[Problem], out: &mut String) -> std::fmt::Result {
    for Problem { text, remedy, replay, .. } in problems {
        out.push_str(&wrapped(&format!("problem: {text}")));
        out.extend(remedy.iter().map(|remedy| wrapped(&format!("  -> {remedy}"))));
        for command in replay {
            write_escaped!(out, "     {command}")?;
        }
    }
    if problems.is_empty() { Ok(()) } else { writeln!(out) }
}

fn render_keys(status: &Status) -> String {
    let mut out = String::new();
    // Writing to a string can't fail.
    let _ = write_keys(&status.key_cache, status.key_use.as_deref().unwrap_or_default(), &mut out);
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
    let KeyCacheStatus {
        machines, keys, hits, misses, joined, evictions, rsa_operations, rsa_ms, private_keys, ..
    } = status;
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
    // A body that has waited for the RSA operation of another has needed none of its own.
    writeln!(out, "  {}", hit_rate(hits.saturating_add(*joined), *misses))?;
    writeln!(out, "  holds {} of {}; removed {evictions}", counted(*keys, "key"), counted(*machines, "machine"))?;
    writeln!(out, "  {} took {rsa_ms} ms in total", counted(*rsa_operations, "RSA operation"))
}

fn write_directory(status: &DirectoryStatus, out: &mut String) -> std::fmt::Result {
    let DirectoryStatus { kind, state, server, reason, unreachable_for_s, cache } = status;
    let mut line = format!("directory {kind}: {state}");
    if let Some(server) = server {
        write!(line, ", {server}")?;
    }
    if let Some(seconds) = unreachable_for_s {
        write!(line, " for {}: {}", span(*seconds), reason.as_deref().unwrap_or_default())?;
    }
    if let Some(cache) = cache {
        let CacheCounts { hits, misses, lookups } = cache.total();
        write!(line, "; cache: {hits} hits, {misses} misses, {lookups} lookups")?;
    }
    out.push_str(&wrapped(&line));
    if unreachable_for_s.is_some() {
        writeln!(out, "  until it answers, messages that need a lookup stay with their senders")?;
    }
    Ok(())
}

fn write(report: &Status, routes: &Routes<'_>, out: &mut String) -> std::fmt::Result {
    let QueueManagerStatus { name, guid, version, listen, uptime_s } = &report.queue_manager;
    out.push_str(&wrapped(&format!("{name} ({guid}), mqbridge {version}, up {}", span(*uptime_s))));
    if listen.is_empty() {
        writeln!(out, "not listening")?;
    } else {
        out.push_str(&wrapped(&format!("listening on {}", listen.join(", "))));
    }
    out.extend(report.not_ready.iter().map(|reason| wrapped(&format!("not ready: {reason}"))));
    if let Some(directory) = &report.directory {
        write_directory(directory, out)?;
    }
    write!(out, "{routes}{}{}{}{}", connectors(report), destinations(report), other_queues(report), sessions(report))
}

/// Leaves out a zero, so that the other numbers stand out.
fn figure(number: u64) -> String {
    if number == 0 { "-".to_owned() } else { number.to_string() }
}

fn oldest(messages: u64, seconds: u64) -> String {
    if messages == 0 { "-".to_owned() } else { span(seconds) }
}

fn connectors(report: &Status) -> Table {
    let mut table = Table::new(3);
    table.heading(&["connectors", "state", "server"]);
    for ConnectorStatus { name, state, peer, reason, attempt, .. } in &report.connectors {
        table.row(&[&format!("  {name}"), state, peer.as_deref().unwrap_or("-")]);
        match (peer, reason) {
            (Some(_), Some(reason)) => table.detail(reason),
            (None, Some(reason)) => table.detail(&format!("attempt {attempt}: {reason}")),
            (_, None) => {}
        }
    }
    table
}

/// Lists the destinations that fail or for which something waits.
fn destinations(report: &Status) -> Table {
    let mut table = Table::new(2);
    table.heading(&["destinations", "state", "sent", "expired", "waiting", "oldest"]);
    let is_busy =
        |queue: &&OutgoingStatus| queue.queue_messages > 0 || queue.final_acks_awaited > 0 || queue.reason.is_some();
    for queue in report.outgoing.iter().filter(is_busy) {
        table.row(&[
            format!("  {}", queue.destination),
            queue.state.clone(),
            figure(queue.sent_messages),
            figure(queue.expired_messages),
            figure(queue.queue_messages),
            oldest(queue.queue_messages, queue.queue_oldest_seconds),
        ]);
        if queue.unacknowledged_messages > 0 || queue.final_acks_awaited > 0 {
            let resend =
                queue.next_resend_s.map_or_else(String::new, |wait| format!(", next attempt in {}", span(wait)));
            table.detail(&format!(
                "{} without order acknowledgment{resend}; {} without final acknowledgment",
                queue.unacknowledged_messages, queue.final_acks_awaited,
            ));
        }
        if let (Some(reason), Some(since)) = (&queue.reason, queue.failing_for_s) {
            table.detail(&format!("failing for {}, attempt {}: {reason}", span(since), queue.attempt));
        }
    }
    table
}

/// The rows of routes and destinations already say what waits for them.
fn other_queues(report: &Status) -> Table {
    let mut table = Table::new(1);
    table.heading(&["other queues", "messages", "bytes"]);
    let is_shown = |queue: &&QueueStatus| queue.messages > 0 && !["route", "outgoing"].contains(&queue.kind.as_str());
    for queue in report.queues.iter().filter(is_shown) {
        table.row(&[format!("  {}", queue.name), figure(queue.messages), figure(queue.bytes)]);
        if queue.has_no_route() {
            table.detail("no route has this queue");
        }
    }
    table
}

fn sessions(report: &Status) -> Table {
    let mut table = Table::new(3);
    table.heading(&["sessions", "queue manager", "opened by", "open for", "received"]);
    for SessionStatus { peer, source_machine, role, age_s, received_messages } in &report.sessions {
        let opener = if role == "initiator" { "the bridge" } else { "the peer" };
        table.row(&[&format!("  {peer}"), source_machine, opener, &span(*age_s), &figure(*received_messages)]);
    }
    table
}
