//! The task that finds the names of senders, stores their list, and logs their summaries. No message waits for it.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use msmq::Moment;
use msmq::net::Stop;
use msmq::wire::{Guid, Sid};

use super::NamedSender;
use crate::bridge::operator::status::BridgeView;
use crate::bridge::services::peers::locator::Locator;
use crate::directory::{CacheMode, Directory, Unavailable, UserDetail, UserQuery};
use crate::security::AccessList;
use crate::text::{counted, exact_span, timestamp};

/// A crash loses this much of the list.
const SAVE_INTERVAL: Duration = Duration::from_mins(2);
const SUMMARY_INTERVAL: Duration = Duration::from_hours(1);
/// A machine leaves the list after this silence, unless it is the latest one with its name.
const MAX_SILENCE: Duration = Duration::from_hours(90 * 24);
/// How often host names are resolved, and how soon a lookup without an answer is repeated.
const RETRY_INTERVAL: Duration = Duration::from_mins(10);
const NAME_LIFETIME: Duration = Duration::from_hours(24);
/// The directory gets at most this many lookups in each interval.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(10);
const MAX_LOOKUPS: usize = 100;

pub(in crate::bridge::operator::status) async fn run(view: Arc<BridgeView>, locator: Locator, mut stop: Stop) {
    let lookups = OptionFuture::from(view.services.senders.names.external().map(|it| view.look_up_names(it)));
    tokio::select! {
        never = view.resolve_addresses(&locator) => match never {},
        Some(never) = lookups => match never {},
        never = view.save_senders() => match never {},
        never = view.summarise_senders() => match never {},
        () = stop.requested() => {}
    }
    // The store completes the write before it closes.
    drop(view.services.senders.save(&view.store));
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum Subject {
    Machine(Guid),
    User(Sid),
}

impl BridgeView {
    async fn resolve_addresses(&self, locator: &Locator) -> Infallible {
        let mut changes = locator.changes();
        loop {
            self.services.senders.names.set_addresses(locator.resolve_listed().await);
            tokio::select! {
                Ok(()) = changes.changed() => {}
                () = self.clock.sleep(RETRY_INTERVAL) => {}
            }
        }
    }

    /// Asks only about machines with an accepted message, so that strangers cause no lookups.
    async fn look_up_names(&self, directory: &dyn Directory) -> Infallible {
        let mut next_lookups = HashMap::<Subject, Moment>::new();
        loop {
            self.clock.sleep(LOOKUP_INTERVAL).await;
            let now = self.clock.now();
            next_lookups.retain(|_, next| *next > now);
            let senders = self.services.senders.all().into_iter().filter(|(_, sender)| sender.last_message.is_some());
            let subjects = senders.flat_map(|(machine, sender)| {
                let user = sender.details.signer.as_ref().and_then(|signer| signer.user.clone());
                [Some(Subject::Machine(machine)), user.map(Subject::User)]
            });
            let due: Vec<_> =
                subjects.flatten().filter(|it| !next_lookups.contains_key(it)).take(MAX_LOOKUPS).collect();
            for subject in due {
                let pause =
                    if self.look_up(directory, &subject).await.is_ok() { NAME_LIFETIME } else { RETRY_INTERVAL };
                next_lookups.insert(subject, now + pause);
            }
        }
    }

    async fn look_up(&self, directory: &dyn Directory, subject: &Subject) -> Result<(), Unavailable> {
        let senders = &self.services.senders;
        match subject {
            Subject::Machine(machine) => {
                let found = directory.machine_by_guid(*machine, CacheMode::Cached).await?;
                senders.set_directory_name(*machine, found.map(|found| found.name.clone()));
            }
            Subject::User(sid) => {
                // This list needs the user's name, but none of its groups.
                let query = UserQuery::by_sid(sid, UserDetail::Access(AccessList::everyone()));
                if let Some(user) = directory.user(&query, CacheMode::Cached).await? {
                    senders.names.set_user(sid.clone(), user.name.clone());
                }
            }
        }
        Ok(())
    }

    async fn save_senders(&self) -> Infallible {
        loop {
            self.clock.sleep(SAVE_INTERVAL).await;
            // The store reports its own failure, and the next round writes the list again.
            let _ = self.services.senders.save(&self.store).await;
        }
    }

    async fn summarise_senders(&self) -> Infallible {
        let mut before = HashMap::<String, NamedSender>::new();
        loop {
            self.clock.sleep(SUMMARY_INTERVAL).await;
            let (now, named) = (self.clock.unix_now(), self.named_senders());
            for sender in &named {
                log_summary(sender, &before.remove(&sender.name).unwrap_or_default(), now);
            }
            before = named.into_iter().map(|sender| (sender.name.clone(), sender)).collect();
            self.services.senders.forget_silent_since(now.saturating_sub(MAX_SILENCE.as_secs()));
        }
    }
}

fn log_summary(sender: &NamedSender, before: &NamedSender, now: u64) {
    let (accepted, failed) =
        (sender.accepted.saturating_sub(before.accepted), sender.failed.saturating_sub(before.failed));
    let (name, silent_seconds) = (&sender.name, sender.last_message.map(|last| now.saturating_sub(last)));
    let sent = match silent_seconds {
        _ if accepted > 0 => format!("{name} has sent {} in the last hour", counted(accepted, "message")),
        Some(seconds) => format!("no message of {name} was accepted for {}", exact_span(seconds)),
        None => format!("no message of {name} was accepted so far"),
    };
    tracing::info!(
        event = "sender_summary",
        source_name = name,
        accepted_messages = accepted,
        failed_messages = failed,
        last_message_at = sender.last_message.and_then(timestamp),
        silent_seconds,
        "{sent}{}",
        if failed > 0 { format!("; {} failed in the last hour", counted(failed, "message")) } else { String::new() }
    );
}
