//! The checklist of tasks that remain after an import, under the headings of `docs/migrating.md`.

use std::path::Path;

use serde::Serialize;

use super::inventory::{Inventory, Queue};
use crate::text::counted;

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
    let mut register = Vec::new();
    let mut switch = vec![format!("Give each route the [to] of its file in {}, and reload", folder.display())];
    for queue in queues {
        let path = queue.path();
        if let Some(address) = queue.multicast.as_ref().filter(|address| !address.is_empty()) {
            stock.push(format!("Replace the multicast to {path} ({address}): the bridge does not support it"));
        }
        if !queue.private {
            register.push(format!("Register the public queue {path}: mqbridge directory register"));
        }
        if let Some(count @ 1..) = queue.messages {
            switch.push(format!("Let the old reader empty {path}, which had {}", counted(count, "message")));
        }
    }
    let mut rehearse = vec![
        format!("Resolve each DECIDE in {}", folder.display()),
        "Give the bridge a DNS name, and open TCP port 1801 in both directions".to_owned(),
        "Let the bridge's user in RabbitMQ create the exchanges and queues, or create them yourself".to_owned(),
        format!("Permit the bridge to send to the queues on {machine}"),
        "Copy the routes to the bridge, each with journal = true, an empty exchange, and -old added to its routing key"
            .to_owned(),
        "Add a route from each of those queues in RabbitMQ to the old queue".to_owned(),
        "Run mqbridge check --online, then mqbridge reload".to_owned(),
    ];
    rehearse.extend(register);
    rehearse.push("Let one sender send through the bridge, and check that the old reader gets its messages".to_owned());
    let parallel = vec![
        "Change the queue's name in one sender at a time".to_owned(),
        "Move the journal to a second route, and compare the new reader with the old one".to_owned(),
    ];
    let back =
        vec![format!("Keep the queues and readers on {machine}, and the routes to them, until the new ones work")];
    let steps = [
        ("1. Take stock", stock),
        ("2. Rehearse", rehearse),
        ("3. Run in parallel", parallel),
        ("4. Switch", switch),
        ("5. Go back", back),
        ("6. Requests and replies", vec!["Leave response queues on Windows, and add a route back to them".to_owned()]),
        ("7. Clean up", vec!["Delete each old queue when it has received no message for a month".to_owned()]),
    ];
    let count = if queues.is_empty() { 1 } else { steps.len() };
    steps.into_iter().take(count).map(|(step, tasks)| ChecklistStep { step, tasks }).collect()
}
