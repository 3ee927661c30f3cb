//! The checklist of tasks that remain after an import, under the headings of `docs/migrating.md`.

use std::path::Path;

use serde::Serialize;

use super::inventory::{Inventory, Queue};
use crate::telemetry::text::counted;

#[derive(Serialize)]
pub(super) struct ChecklistStep {
    pub(super) step: &'static str,
    pub(super) tasks: Vec<String>,
}

pub(super) fn of(inventory: &Inventory, queues: &[&Queue], folder: &Path) -> Vec<ChecklistStep> {
    let machine = &inventory.machine;
    let mut stock = vec![
        "Find the senders and readers of each queue. The manual explains every step under \"Moving an application\""
            .to_owned(),
    ];
    stock.extend(inventory.problems.iter().map(|problem| format!("Look up what the inventory lacks: {problem}")));
    for outgoing in &inventory.outgoing {
        let waiting = outgoing.messages.map_or_else(String::new, |count| format!(" ({count} waiting)"));
        stock.push(format!("Find the program on {machine} that sends to {}{waiting}", outgoing.destination));
    }
    let mut switch = vec![format!("Give the bridge a DNS name, or let it take over {machine} with accept_as")];
    for queue in queues {
        let path = queue.path();
        if let Some(address) = queue.multicast.as_ref().filter(|address| !address.is_empty()) {
            stock.push(format!("Replace the multicast to {path} ({address}): the bridge does not support it"));
        }
        if !queue.private {
            switch.push(format!("Register the public queue {path}: mqbridge directory register"));
        }
        if let Some(count @ 1..) = queue.messages {
            switch.push(format!("Let the old reader empty {path}, which had {}", counted(count, "message")));
        }
    }
    switch.push("Change the queue's name in one sender at a time".to_owned());
    let rehearse = vec![format!(
        "Turn on the journals on {machine}, import again with --pull into another folder, and run mqbridge route rehearse \
         'ROUTE;journal'"
    )];
    let parallel = vec![
        format!("Resolve each DECIDE in {}, and copy the files to the bridge's routes", folder.display()),
        "Let the bridge's user in RabbitMQ create the exchanges and queues, or create them yourself".to_owned(),
        "Run mqbridge check --online, then mqbridge reload".to_owned(),
        "Feed the new reader from the journal (mqbridge new --template parallel), or send to both queues".to_owned(),
    ];
    let steps = [
        ("1. Take stock", stock),
        ("2. Rehearse", rehearse),
        ("3. Run in parallel", parallel),
        ("4. Switch", switch),
        ("5. Go back", vec![format!("Keep the queues and readers on {machine} until the new ones work")]),
        ("6. Requests and replies", vec!["Leave response queues on Windows, and add a route back to them".to_owned()]),
        ("7. Clean up", vec!["Delete each old queue when it has received no message for a month".to_owned()]),
    ];
    let count = if queues.is_empty() { 1 } else { steps.len() };
    steps.into_iter().take(count).map(|(step, tasks)| ChecklistStep { step, tasks }).collect()
}
