//! The questions to the machine.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use msmq::net::{RemoteError, RemoteQueue};
use msmq::remote::{Access, EndReceive, QueuedPacket, RemoteMessage};
use msmq::wire::WideText;

use super::Failure;
use super::reader::Reader;
use super::report::Report;

/// The largest `prefetch` of mqbridge.
const MOST_LOCKS: u32 = 256;
/// Ends the probe if somebody keeps sending.
const MOST_MESSAGES: u32 = 10_000;

/// Peeks without a login, then with the account.
pub(super) async fn logins(reader: &Reader<'_>, report: &mut Report<'_>) -> Result<(), Failure> {
    let outcome = |result: &Result<u16, RemoteError>| match result {
        Ok(port) => format!("accepted on port {port}"),
        Err(error) => format!("not accepted ({:?})", error.kind()),
    };
    let mut result = peek_once(reader.open_anonymously().await).await;
    let reason = result.as_ref().err().map_or_default(|error| format!(": {error}"));
    report.fact("2 anonymous", outcome(&result) + &reason)?;
    if let Some(account) = reader.account {
        result = peek_once(reader.open(Access::Peek).await).await;
        report.fact("1 NTLM", format_args!("{}, as {}", outcome(&result), account.user))?;
        let machine = reader.queue.name.address.split('.').next().unwrap_or_default();
        let is_local = account.user.split_once('\\').is_some_and(|(domain, _)| domain.eq_ignore_ascii_case(machine));
        let other =
            "not tried: it needs MSMQ_USER as MACHINE\\name, and the queue as DIRECT=OS:MACHINE\\...".to_owned();
        report.fact("2 local account on a sealed connection", if is_local { outcome(&result) } else { other })?;
    }
    // The client always sets the flag, so a refusal can't be attributed to it.
    let flag = if result.is_ok() { "accepted" } else { "unknown: it is one possible cause of this failure" };
    report.fact("3 workgroup flag", flag)?;
    Ok(result.map(drop)?)
}

/// Returns the RPC port. It peeks, because the server may check the authentication level after the open (MS-MQRR 3.1.4.2).
async fn peek_once(opened: Result<RemoteQueue, RemoteError>) -> Result<u16, RemoteError> {
    let mut queue = opened?;
    let port = queue.port();
    queue.peek().await?;
    queue.close().await.map(|()| port)
}

/// Tries what a pulling route relies on, then saves and deletes the messages.
pub(super) async fn receiving(reader: &Reader<'_>, folder: &Path, report: &mut Report<'_>) -> Result<(), Failure> {
    fs::create_dir_all(folder).map_err(|error| format!("{} can't be created: {error}", folder.display()))?;
    let mut queue = reader.open(Access::ReceiveExclusive).await?;
    let first = give_back_first(&mut queue).await?.ok_or("the queue is empty; send at least two messages to it")?;
    other_readers(reader, report).await?;
    let (locked, refusal) = lock_many(&mut queue).await;
    let keeps_place = locked.first() == Some(&first);

    drop(queue);
    let dropped = reader.now();
    let mut queue = reader.open_when_free().await?;
    let handle_freed = reader.since(dropped);
    let mut next = queue.peek().await?;
    let were_free = next.as_ref().map(|message| &message.lookup_id) == locked.first();
    while next.as_ref().map(|message| &message.lookup_id) != locked.first() {
        reader.pause(dropped, "the first message of a dropped connection has not come back").await?;
        next = queue.peek().await?;
    }
    let what = "5 after a dropped connection (a power cut is not covered)";
    let times = format!("handle free within {handle_freed:.1?}, locks within {:.1?}", reader.since(dropped));
    // Otherwise the next reader would overtake the locked messages.
    if were_free {
        report.fact(what, times)?;
    } else {
        report.failure(what, times + ": they outlive the handle")?;
    }

    let pulled = drain(reader, &mut queue, folder, report).await?;
    queue.close().await?;
    let count = format!("{} of {} messages", locked.len(), pulled.len());
    match refusal {
        _ if pulled.len() < 2 => return Err("one message shows nothing about locks and order; send two".into()),
        None if locked.len() >= pulled.len().min(MOST_LOCKS as usize) => report.fact("4 locks on one handle", count)?,
        None => report.failure("4 locks on one handle", count)?,
        Some(error) => report.failure("4 locks on one handle", format_args!("{count}, then {error}"))?,
    }
    report.expect("a given-back message keeps its place", keeps_place, "another one came first")?;
    Ok(report.expect("same order after a dropped connection", pulled.starts_with(&locked), "it differs")?)
}

/// Locks and unlocks only the first message, and returns its lookup id.
async fn give_back_first(queue: &mut RemoteQueue) -> Result<Option<u64>, RemoteError> {
    let Some(first) = queue.start_receive(0, Duration::ZERO).await? else { return Ok(None) };
    queue.end_receive(0, EndReceive::GiveBack).await?;
    Ok(Some(first.lookup_id))
}

/// Opens the queue beside an exclusive handle.
async fn other_readers(reader: &Reader<'_>, report: &mut Report<'_>) -> Result<(), Failure> {
    let mut answer = "no, sharing violation";
    if let Some(mut beside) = reader.try_open(Access::Peek).await? {
        answer = if beside.peek().await?.is_some() { "yes" } else { "no, it finds no message" };
        beside.close().await?;
    }
    // Pulling does not depend on it.
    report.fact("peeking beside an exclusive reader", answer)?;
    let second = reader.try_open(Access::ReceiveExclusive).await?;
    report.expect("a second exclusive reader is refused", second.is_none(), "it was admitted")?;
    if let Some(second) = second {
        second.close().await?;
    }
    Ok(())
}

/// Returns the lookup ids of the messages that it could lock, and the error that ended it, if any.
async fn lock_many(queue: &mut RemoteQueue) -> (Vec<u64>, Option<RemoteError>) {
    let mut locked = Vec::new();
    for request in 1..=MOST_LOCKS {
        match queue.start_receive(request, Duration::ZERO).await {
            Ok(Some(message)) => locked.push(message.lookup_id),
            Ok(None) => break,
            Err(error) => return (locked, Some(error)),
        }
    }
    (locked, None)
}

/// Saves and deletes the messages one by one, and returns their lookup ids.
async fn drain(
    reader: &Reader<'_>,
    queue: &mut RemoteQueue,
    folder: &Path,
    report: &mut Report<'_>,
) -> Result<Vec<u64>, Failure> {
    let (mut pulled, mut round_trips) = (Vec::new(), Vec::new());
    for number in 1.. {
        let Some(message) = queue.start_receive(number, Duration::ZERO).await? else { break };
        if number > MOST_MESSAGES {
            return Err(format!("the queue has more than {MOST_MESSAGES} messages").into());
        }
        save_message(&message, folder, &format!("{}.{number:05}", reader.queue.short_name), report)?;
        let start = reader.now();
        queue.end_receive(number, EndReceive::Delete).await?;
        round_trips.push(reader.since(start));
        pulled.push(message.lookup_id);
    }
    round_trips.sort();
    if let Some(median) = round_trips.get(round_trips.len() / 2) {
        report.fact("round trip", format_args!("{median:.1?}, the median of {} deletions", round_trips.len()))?;
    }
    Ok(pulled)
}

/// Writes `STEM.packet`, and `STEM.body` if the packet can be read.
fn save_message(message: &RemoteMessage, folder: &Path, stem: &str, report: &mut Report<'_>) -> Result<(), Failure> {
    save(&folder.join(format!("{stem}.packet")), &message.packet)?;
    let what = format!("6 {stem}.packet");
    let queued = match QueuedPacket::decode(&message.packet) {
        Ok(queued) => queued,
        Err(error) => return Ok(report.failure(&what, format_args!("unreadable: {error}"))?),
    };
    let properties = &queued.message.properties;
    save(&folder.join(format!("{stem}.body")), &properties.body)?;
    let label = properties.label.as_ref().map_or_default(WideText::to_text);
    let mut facts =
        vec![format!("read, label \"{}\", body of {} bytes", label.escape_default(), properties.body.len())];
    let flags = [
        (queued.message.transaction().is_some(), "transactional"),
        (queued.message.is_signed(), "signed"),
        (queued.windows_authenticated, "authenticated by Windows"),
        (queued.was_encrypted, "was encrypted"),
        (queued.came_over_http, "came over HTTP"),
    ];
    facts.extend(flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag.to_owned()));
    Ok(report.fact(&what, facts.join(", "))?)
}

/// Never replaces a file, because it may be the only copy of a message from an earlier run.
fn save(path: &Path, bytes: &[u8]) -> Result<(), String> {
    let written = File::create_new(path).and_then(|mut file| file.write_all(bytes));
    written.map_err(|error| format!("{} can't be written: {error}; give --save a new folder", path.display()))
}
