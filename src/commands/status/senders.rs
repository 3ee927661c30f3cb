//! `mqbridge status --senders`.

use super::figure;
use crate::bridge::{SenderList, SenderStatus};
use crate::commands::layout::Table;
use crate::text::span;

pub(super) fn render(SenderList { senders }: &SenderList) -> String {
    if senders.is_empty() {
        return "no machine has sent a message\n".to_owned();
    }
    let mut table = Table::new(3);
    table.row(&["senders", "address", "last message", "silent for", "accepted", "failed"]);
    for sender in senders {
        let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        table.row(&[
            format!("  {}", sender.name.as_deref().unwrap_or("(no name)")),
            or_dash(sender.address.map(|address| address.to_string())),
            sender.last_message_at.clone().unwrap_or_else(|| "never".to_owned()),
            or_dash(sender.silent_seconds.map(span)),
            figure(sender.accepted_messages),
            figure(sender.failed_messages),
        ]);
        details(sender).for_each(|line| table.detail(&line));
    }
    table.to_string()
}

fn details(sender: &SenderStatus) -> impl Iterator<Item = String> {
    let routes = match sender.routes.as_slice() {
        [] => String::new(),
        [route] => format!(", route {route}"),
        routes => format!(", routes {}", routes.join(", ")),
    };
    let user = sender.sender_name.as_ref().or(sender.sender_id.as_ref()).map_or_default(|user| format!(" by {user}"));
    let machine = sender.source_machine.as_ref().map(|machine| format!("queue manager {machine}{routes}"));
    let signer = sender.certificate.as_ref().map(|digest| format!("last signed{user} with certificate MD5 {digest}"));
    machine.into_iter().chain(signer)
}
