//! `route import --pull`: routes that pull from the machine's queues, its section for the main file, and the checklist.

use std::path::Path;

use serde::Serialize;

use super::checklist::ChecklistStep;
use super::inventory::{Inventory, Privacy, Queue};
use super::route_file::{RouteFileError, RouteFileText, from_queue, slug};
use crate::config::main_file::machines::queue::parse_path;
use crate::config::names::machine_address::is_host_name;
use crate::text::counted;

/// The section `[machines.NAME]` that the routes need.
#[derive(Serialize)]
pub(super) struct MachineSection {
    pub(super) name: String,
    pub(super) text: String,
}

impl MachineSection {
    pub(super) fn of(computer: &str) -> Self {
        /// Leaves room for the queue in a route's name. A computer name has at most 15 characters.
        const LONGEST: usize = 24;
        let mut name = slug(computer).trim_start_matches(['_', '-']).to_owned();
        name.truncate(LONGEST);
        if !is_host_name(&name) {
            name.insert_str(0, "windows");
        }
        let mut file = RouteFileText::default();
        file.line(&format!("[machines.{name}]"));
        file.decide("Write the machine's full DNS name. For a cluster, write that of its queue manager.");
        file.text("host", if is_host_name(computer) { computer } else { &name });
        file.decide("Write the account that reads the queues.");
        file.line(r"user = 'CORP\mqbridge'");
        file.text("password_file", &password_file(&name));
        Self { name, text: file.finish() }
    }
}

fn password_file(machine: &str) -> String {
    format!("{machine}.password")
}

/// Returns the content of the route file. `target` is the queue in the broker.
///
/// Windows goes on enforcing the queue's settings and access list, so they become comments at most.
pub(super) fn route_text(
    queue: &Queue,
    target: &str,
    machine: &str,
    connector: &str,
) -> Result<String, RouteFileError> {
    let path = from_queue(queue)?;
    parse_path(&path)?;
    let mut file = RouteFileText::default();
    file.comment(&format!("Pulls {} from {machine}. Resolve each DECIDE before you use this file.", queue.path()));
    file.line("\n# Creates a quorum queue and its dead-letter queue in RabbitMQ if they are missing.");
    file.line("declare = true");
    file.line("\n[from]");
    file.text("machine", machine);
    file.text("queue", &path);
    if queue.transactional {
        file.comment("The queue is transactional. Its order is kept, but after a failure a message may arrive twice.");
    }
    if queue.authenticate {
        file.comment("Windows admits only signed messages. The header msmq-windows-authenticated has its verdict.");
    }
    if matches!(queue.privacy, Privacy::Body) {
        file.decide(
            "Windows decrypts the bodies, so the broker gets them unencrypted unless security.reseal_for is set.",
        );
    }
    if queue.journal {
        file.comment("The queue has a journal on Windows, which also gets a copy of each pulled message.");
    }
    file.line("\n[to]");
    file.text("connector", connector);
    // An exchange would get one queue for each route, each with the messages of all machines.
    file.decide("Choose the queue in RabbitMQ. Queues of the same name on several machines share it.");
    file.text("exchange", "");
    file.text("routing_key", target);
    Ok(file.finish())
}

/// `routes` has each imported queue with its route's name.
pub(super) fn checklist(
    inventory: &Inventory,
    routes: &[(&Queue, String)],
    section: &MachineSection,
    folder: &Path,
) -> Vec<ChecklistStep> {
    let machine = &inventory.machine;
    let mut stock = vec!["Find the program that reads each queue today".to_owned()];
    stock.extend(inventory.problems.iter().map(|problem| format!("Look up what the inventory lacks: {problem}")));
    let mut access = vec![
        "Create an account for the bridge, with a password that does not expire".to_owned(),
        format!(
            "Let the firewall of {machine} admit the bridge on TCP 135, 2103 and 2105 (11 higher if those are taken)"
        ),
    ];
    let mut cut_over = Vec::new();
    for (queue, _) in routes {
        let path = queue.path();
        access.push(format!("Give the account Receive Message and Peek Message on {path}"));
        let backlog = queue.messages.filter(|count| *count > 0);
        let backlog =
            backlog.map(|count| format!("; the bridge takes over its backlog ({})", counted(count, "message")));
        cut_over.push(format!("Stop the old reader of {path}{}", backlog.unwrap_or_default()));
    }
    cut_over.push("Run mqbridge reload, or start the bridge: the routes begin to take messages".to_owned());
    let mut configure = vec![
        format!("Add [machines.{}] to mqbridge.toml, and resolve each DECIDE in it", section.name),
        format!("Put the password into {} beside mqbridge.toml, with mode 0600", password_file(&section.name)),
        format!("Resolve each DECIDE in {}, and copy the files to the bridge's routes", folder.display()),
        "Let the bridge's user in RabbitMQ create the queues, or create them yourself".to_owned(),
        "Run mqbridge check --online, which takes no message".to_owned(),
    ];
    configure
        .extend(routes.first().map(|(_, route)| format!("See what a route would do: mqbridge route rehearse {route}")));
    let steps = [
        ("1. Take stock", stock),
        ("2. Give access", access),
        ("3. Configure the bridge", configure),
        ("4. Switch", cut_over),
        ("5. Go back", vec!["Remove the route, run mqbridge reload, and start the old reader".to_owned()]),
    ];
    let count = if routes.is_empty() { 1 } else { steps.len() };
    steps.into_iter().take(count).map(|(step, tasks)| ChecklistStep { step, tasks }).collect()
}
