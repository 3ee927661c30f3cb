//! Every warning, with what it has lost and what to do about it. A test fails for a warning that has no row here.
//!
//! The alert rules that sites have copied match a few events, and every line at the level ERROR. The level of a released
//! event cannot change, so the warning of a loss is followed by a second line at that level.

use tracing::Level;

use super::line::{LogLine, Value};

#[derive(Clone, Copy, Debug)]
enum Loss {
    /// The sender, the broker or the bridge still has the message, an operator has purged it, or `message_discarded`
    /// follows.
    Nothing,
    /// A message is lost, and the alert rules match the warning itself.
    Discarded,
    Message,
    /// A message can be lost where the bridge does not see it.
    Possible,
    /// A journal copy or an acknowledgment that somebody has asked for.
    Copy,
    /// The GUID or the private key.
    Identity,
}

/// The remedy depends on the cause, so the code that logs the warning states it.
const IN_SENTENCE: &str = "";
const CHECK_DISK: &str = "check that the disk of state_dir works, is writable and has free space";
const REPLAY: &str = "if the message is still needed, fix what the field \"reason\" describes, and replay the message";
pub(crate) const NO_COPY: &str = "this bridge has no copy of it -> if the message is still needed, correct that cause \
    on Windows, and let the publisher send the message again";
pub(crate) const RESTORE_STATE: &str = "let the bridge deliver the new messages that mqbridge queue list shows, stop it, \
    and keep a copy of state_dir; then do one of three things, and start the bridge: mount the volume of state_dir, put \
    the missing files back, or, if they are gone for good, restore a backup with mqbridge store restore";

/// Event, loss and remedy, sorted by event.
#[rustfmt::skip]
const WARNINGS: &[(&str, Loss, &str)] = &[
    ("accept_failed", Loss::Nothing,
        "if too many files are open, raise LimitNOFILE= in the systemd unit and restart the bridge"),
    ("acknowledgment_from_elsewhere", Loss::Nothing,
        "if the peer's address belongs to the destination machine, add it to that machine's entry in DNS or in the \
         bridge's file directory.toml; otherwise find out who has that address"),
    ("acknowledgment_not_sent", Loss::Copy,
        "the message itself is not affected; let the sending program name an administration queue on a Windows \
         machine that the bridge can find"),
    ("acknowledgments_overdue", Loss::Nothing,
        "check that the bridge can reach the machine of this queue on TCP port 1801"),
    ("address_is_topic", Loss::Possible,
        "make sure that the topic has a subscription and write topic:// before to.address, or name a queue there"),
    ("address_untranslated", Loss::Nothing, "add the route to MSMQ that the field \"reason\" describes"),
    ("backout_failed", Loss::Nothing,
        "create the backout queue in IBM MQ, or permit the bridge to put messages into it"),
    ("bodies_slowed", Loss::Nothing,
        "give the sender at this address the bridge's current public key (mqbridge id) and replay its failed \
         messages, or block the address if you do not know it"),
    ("body_incomplete", Loss::Nothing,
        "correct the publisher as the field \"reason\" says, and publish the message again if the reader needs the value"),
    ("body_unread", Loss::Nothing, "correct the body in the sending program, or change to.body in the route"),
    ("body_unwritten", Loss::Nothing, "correct the body in the publisher, or change to.body in the route"),
    ("certificate_made", Loss::Nothing,
        "if an earlier certificate was lost, restore it and restart the bridge; otherwise register the new one with \
         the receivers that check the sender, in Active Directory with mqbridge directory register --apply"),
    ("change_waits_for_restart", Loss::Nothing, "restart the bridge when it suits you"),
    ("companion_not_stored", Loss::Copy,
        "run mqbridge status; if acknowledgments wait for a machine, make it reachable, and if the disk is full, free \
         space on it"),
    ("config_warning", Loss::Nothing, IN_SENTENCE),
    ("connector_blocked", Loss::Nothing, IN_SENTENCE),
    ("connector_down", Loss::Nothing, IN_SENTENCE),
    ("connector_not_closed", Loss::Nothing, "nothing is lost; check the broker only if this recurs"),
    ("connector_retry", Loss::Nothing, IN_SENTENCE),
    ("control_failed", Loss::Nothing,
        "messages are not affected; if mqbridge status fails too, raise LimitNOFILE= in the systemd unit and restart \
         the bridge"),
    ("copies_discarded", Loss::Nothing, "no action is needed; this is expected after another bridge has taken over"),
    ("correlation_id_dropped", Loss::Nothing,
        "if the reader on Windows needs the correlation id, let the publisher use a GUID"),
    ("crash_detected", Loss::Nothing,
        "the bridge recovers by itself; read the log before this start to learn why it ended"),
    ("dead_letter_failed", Loss::Nothing,
        "if a queue is full, correct and replay the messages that mqbridge queue failed lists, or raise [store] \
         dead_letter_quota, or from.quota for a sub-queue; if the disk of state_dir is full, free space on it"),
    ("declare_failed", Loss::Nothing, IN_SENTENCE),
    ("deliveries_returned", Loss::Nothing, "nothing is lost; if this recurs, free space on the disk of state_dir or lower from.prefetch"),
    ("delivery_records_damaged", Loss::Nothing,
        "check the disk of state_dir, run mqbridge store verify, and look for duplicates on Windows"),
    ("delivery_records_not_written", Loss::Nothing, CHECK_DISK),
    ("delivery_refused", Loss::Nothing, IN_SENTENCE),
    ("delivery_unreadable", Loss::Message,
        "look for the message in the broker's dead letters, and let its publisher correct and send it again"),
    ("directory_ambiguous", Loss::Nothing,
        "ask the administrator of Active Directory to resolve the conflict that the field \"reason\" describes"),
    ("directory_damaged", Loss::Nothing,
        "ask the administrator of that user or machine to register its MSMQ certificate or keys in Active Directory \
         again"),
    ("directory_lost", Loss::Nothing,
        "no action is needed, because the next lookup reconnects; check the domain controllers if this recurs"),
    ("directory_password_kept", Loss::Nothing, "repair the file that bind_password_file names before the next restart"),
    ("directory_unavailable", Loss::Nothing,
        "check the domain controllers, and run mqbridge reload when they answer again"),
    ("directory_unreachable", Loss::Nothing, IN_SENTENCE),
    ("duplicate_queue_manager", Loss::Possible,
        "if the addresses belong to two machines, one is a clone; stop the programs that send from the clone, and ask \
         its administrator to give Message Queuing a new QMId once its queues are empty"),
    ("expiry_check_failed", Loss::Nothing, CHECK_DISK),
    ("final_ack_not_sent", Loss::Nothing,
        "make the sending machine reachable for the bridge on TCP port 1801, or fix the error that the field \
         \"reason\" gives"),
    ("former_key_used", Loss::Nothing, IN_SENTENCE),
    ("guid_differs", Loss::Identity, IN_SENTENCE),
    ("header_lost", Loss::Nothing,
        "if the reader on Windows needs this header, forward such messages only with programs that keep binary \
         headers"),
    ("headers_unparsed", Loss::Nothing,
        "if the consumer needs the headers, check that the route names the framework that the sender uses"),
    ("health_failed", Loss::Nothing,
        "messages are not affected; if this recurs, fix the error that the field \"reason\" gives"),
    ("history_not_expired", Loss::Nothing, CHECK_DISK),
    ("identity_made", Loss::Identity, RESTORE_STATE),
    ("inlet_failed", Loss::Nothing, IN_SENTENCE),
    ("journal_full", Loss::Copy,
        "export and purge the route's journal with mqbridge queue, or raise from.journal_quota"),
    ("jwe_key_short", Loss::Nothing, IN_SENTENCE),
    ("jwe_not_decrypted", Loss::Nothing, IN_SENTENCE),
    ("keepsakes_full", Loss::Copy, IN_SENTENCE),
    ("key_cache_too_small", Loss::Nothing, IN_SENTENCE),
    ("key_made", Loss::Identity, RESTORE_STATE),
    ("keys_slowed", Loss::Nothing,
        "nothing is lost; let the program at this address reuse its key, or block the address if you do not know it"),
    ("lock_renewal_failed", Loss::Nothing,
        "nothing is lost; if this recurs, check the broker or raise the queue's lock duration"),
    ("log_lines_lost", Loss::Nothing, IN_SENTENCE),
    ("management_incomplete", Loss::Nothing,
        "messages still flow; follow the advice in the field \"reason\", or check those settings yourself"),
    ("memory_unshielded", Loss::Nothing, "permit the system calls prctl and setrlimit for the bridge, and restart it"),
    ("message_dead_lettered", Loss::Nothing, REPLAY),
    ("message_discarded", Loss::Discarded, IN_SENTENCE),
    ("message_held", Loss::Nothing,
        "fix the error that the field \"reason\" gives; the sender then resends the message by itself"),
    ("message_in_doubt", Loss::Nothing, IN_SENTENCE),
    ("message_left_with_sender", Loss::Nothing,
        "if the sender means this bridge, add the host name to accept_as and run mqbridge reload; otherwise correct \
         the sender's queue name"),
    ("message_not_delivered", Loss::Message, IN_SENTENCE),
    ("message_not_sent", Loss::Nothing, IN_SENTENCE),
    ("message_out_of_order", Loss::Nothing,
        "the sender sends it again; if this recurs, check that no other machine receives under this name"),
    ("message_refused", Loss::Nothing, IN_SENTENCE),
    ("message_set_aside", Loss::Nothing, REPLAY),
    ("messages_not_written", Loss::Nothing, CHECK_DISK),
    ("messages_overtaken", Loss::Nothing,
        "tell the queue's consumer, if the order matters; on_failure.unroutable = \"retry\" rules this out"),
    ("messages_sent_again", Loss::Nothing,
        "if this recurs, check that the destination can reach the bridge on TCP port 1801, and that its queue exists \
         and is transactional"),
    ("modes_not_repaired", Loss::Nothing,
        "make the bridge's user the owner of the files that the field \"reason\" names, and remove the access of \
         others; for a read-only volume, do that where its files come from"),
    ("modes_repaired", Loss::Nothing, "if another user may have read the key, replace it with mqbridge key rotate"),
    ("notify_failed", Loss::Nothing,
        "check Type= and NotifyAccess= in the systemd unit, or systemd may restart the bridge"),
    ("number_taken", Loss::Nothing, "give one of the two routes another from.private_id"),
    ("order_ack_not_stored", Loss::Nothing, CHECK_DISK),
    ("outgoing_failing", Loss::Nothing, IN_SENTENCE),
    ("outlet_failed", Loss::Nothing, IN_SENTENCE),
    ("packet_unreadable", Loss::Nothing, IN_SENTENCE),
    ("ports_closed", Loss::Nothing, IN_SENTENCE),
    ("possible_duplicate", Loss::Nothing,
        "check on Windows whether the message has arrived twice, and let the publisher set a unique message-id"),
    ("problem_closed", Loss::Nothing, IN_SENTENCE),
    ("problem_continues", Loss::Nothing, IN_SENTENCE),
    ("problem_opened", Loss::Nothing, IN_SENTENCE),
    ("pull_failed", Loss::Nothing, IN_SENTENCE),
    ("pull_given_back", Loss::Nothing,
        "the route pulls them again by itself; if this recurs, fix the error that the field \"reason\" gives"),
    ("pull_one_lock", Loss::Nothing, "no action is needed; set from.prefetch = 1 to avoid this warning"),
    ("queue_not_in_directory", Loss::Nothing,
        "register the queue with mqbridge directory register --apply, or permit the bridge's account to read its \
         object"),
    ("queue_purged", Loss::Nothing, "no action is needed if that was intended"),
    ("queue_without_route", Loss::Nothing,
        "restore the route and run mqbridge reload, or move the messages with mqbridge queue move"),
    ("removal_failed", Loss::Nothing, CHECK_DISK),
    ("reply_to_dropped", Loss::Nothing,
        "fix the error that the field \"reason\" gives; let the client repeat its request only if it is safe to \
         process twice"),
    ("reply_unmatched", Loss::Nothing, IN_SENTENCE),
    ("requester_unchecked", Loss::Possible,
        "replies to connected clients still arrive; if this recurs, fix the error that the field \"reason\" gives"),
    ("requests_forgotten", Loss::Nothing, "check that the service on Windows answers its requests"),
    ("route_failing", Loss::Nothing, IN_SENTENCE),
    ("sequence_gap", Loss::Nothing,
        "no action is needed; if this recurs, check whether the sending machine is a clone of another"),
    ("sequence_resumed", Loss::Nothing,
        "no action is needed after a failover or restore of the bridge, because a bridge has accepted them before; \
         otherwise look for them in the sender's dead-letter queue"),
    ("sequence_stale", Loss::Possible,
        "if the sending machine was restored or its clock was set back, correct the clock and restart its Message \
         Queuing service; if the message does not arrive then, let its program send it again"),
    ("session_closed", Loss::Nothing,
        "unacknowledged messages are sent again; if a machine keeps failing, mqbridge status shows it with the remedy"),
    ("sessions_limited", Loss::Nothing, IN_SENTENCE),
    ("signature_at_risk", Loss::Possible,
        "if messages are missing, let the route keep the signed value that the field \"reason\" names, and save their \
         copies with mqbridge queue export 'system$;journal' FILE; if they arrive, set to.journal = false"),
    ("signature_unproven", Loss::Nothing,
        "if the consumer needs a proven sender, register the sender's certificate in the directory"),
    ("signature_unread", Loss::Nothing,
        "if the consumer needs a proven sender, find out which program has signed the message, and report this as a \
         bug"),
    ("stopped", Loss::Nothing,
        "no action is needed; nothing acknowledged is lost, but the broker may get some messages again"),
    ("store_converting", Loss::Nothing, "no action is needed; keep your backup if you may return to the older version"),
    ("store_made", Loss::Message, RESTORE_STATE),
    ("store_restored", Loss::Possible,
        "unless you have only moved the files of a stopped bridge, let the senders send again what they sent after \
         the copy was made and consumers have not received"),
    ("store_spare_not_filled", Loss::Nothing,
        "free space on that disk; if it has space, delete store.spare, which holds no data, and restart the bridge"),
    ("stream_without_replica", Loss::Nothing, IN_SENTENCE),
    ("takeover_failed", Loss::Nothing, "check the queue on Windows for duplicates"),
    ("tap_attached", Loss::Nothing, "no action is needed if the user with this uid may read messages"),
    ("token_renewal_failed", Loss::Nothing, IN_SENTENCE),
    ("watermark_not_written", Loss::Nothing, CHECK_DISK),
];

/// The fields that an alert takes from its warning, because a mail shows the alert alone.
const ALERT_FIELDS: [&str; 9] = ["route", "queue", "address", "peer", "other", "message_id", "class", "file", "reason"];

fn row(line: &LogLine) -> Option<(Loss, &'static str)> {
    if line.level != Level::WARN {
        return None;
    }
    let index = WARNINGS.binary_search_by_key(&line.event.as_str(), |(event, ..)| event).ok()?;
    let (_, loss, remedy) = WARNINGS[index];
    Some((loss, remedy))
}

pub(super) fn add_remedy(line: &mut LogLine) {
    if let Some((_, remedy)) = row(line).filter(|(_, remedy)| *remedy != IN_SENTENCE) {
        line.message.extend([" -> ", remedy]);
    }
}

/// Returns the alert for a warning that reports a loss. `is_shown` is whether the log's level includes the warning.
pub(super) fn alert_for(warning: &LogLine, is_shown: bool) -> Option<LogLine> {
    let event = match row(warning)?.0 {
        Loss::Nothing => return None,
        // What can be replayed is not lost, and is a problem until then.
        _ if warning.text("replay").is_some() => return None,
        Loss::Discarded if is_shown => return None,
        Loss::Discarded | Loss::Message => "message_lost",
        Loss::Possible => "message_at_risk",
        Loss::Copy => "copy_lost",
        // The GUID of a route's queue is not the bridge's identity.
        Loss::Identity if warning.text("route").is_some() => return None,
        Loss::Identity => "identity_lost",
    };
    Some(alert(event, warning))
}

pub(super) fn alert(event: &str, warning: &LogLine) -> LogLine {
    let mut fields = vec![("warning".to_owned(), Value::Text(warning.event.clone()))];
    fields.extend(warning.fields.iter().filter(|(name, _)| ALERT_FIELDS.contains(&name.as_str())).cloned());
    LogLine { level: Level::ERROR, event: event.to_owned(), fields, message: warning.message.clone() }
}
