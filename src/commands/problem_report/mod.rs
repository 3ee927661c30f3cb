//! `--report`: a file that shows the maintainers what a Windows machine has answered.

mod packet_outline;

use std::path::{Path, PathBuf};
use std::{env, fs};

use base64ct::{Base64, Encoding};
use bytes::Bytes;
use clap::Args;
use msmq::net::{RemoteTrace, TracedStep};
use msmq::remote::PduSummary;
use serde_json::{Value, json};

use super::context::{CommandContext, Exit, report_failure};
use super::files::write_new_private;
use super::output::write_escaped;
use crate::config::main_file::machines::{MachineLogin, PullSource};
use crate::version::VERSION;

/// The flags of a command that can write a report.
#[derive(Args, Clone, Debug, Default)]
pub(super) struct ReportArgs {
    /// Write a new file for a bug report: the versions, each step of the remote reads, and the structure of unreadable
    /// packets. It names machines, queues and accounts, but has no bodies, labels or secrets
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Also put the content of messages into the report, including unreadable packets in full
    #[arg(long, requires = "report")]
    with_content: bool,
}

/// What happened when a command looked into one queue.
pub(super) struct QueueReport<'a> {
    pub(super) route: &'a str,
    pub(super) source: &'a PullSource,
    pub(super) trace: &'a RemoteTrace,
    pub(super) error: Option<String>,
    pub(super) unreadable_packets: &'a [Bytes],
    /// Numbers that reveal nothing of a message.
    pub(super) counts: Value,
    /// What may quote a label or body.
    pub(super) content: Value,
}

impl ReportArgs {
    pub(super) const fn is_wanted(&self) -> bool {
        self.report.is_some()
    }
    /// Fails if the file exists or its folder does not, so that no login is spent on a report that can't be written.
    pub(super) fn check(&self, context: &mut CommandContext<'_>) -> Result<(), Exit> {
        let Some(file) = &self.report else { return Ok(()) };
        let folder = file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let why = match (fs::symlink_metadata(file).is_ok(), folder.is_dir()) {
            (true, _) => "the file already exists and is not replaced",
            (false, false) => "its folder does not exist",
            (false, true) => return Ok(()),
        };
        Err(report_failure(context, &format!("{} can't be written: {why}", file.display())))
    }

    /// Writes the report. If none is wanted, it says how to get one that would show something.
    pub(super) fn write(&self, command: &str, queues: &[QueueReport<'_>], context: &mut CommandContext<'_>) -> Exit {
        let Some(file) = &self.report else {
            if queues.iter().any(|queue| queue.error.is_some() || !queue.unreadable_packets.is_empty()) {
                let hint = "if you suspect the bridge, add --report FILE and attach that file to a bug report; it has no \
                            bodies, labels or secrets";
                let _ = writeln!(context.err, "mqbridge: {hint}");
            }
            return Exit::Done;
        };
        let report = json!({
            "mqbridge": VERSION,
            "architecture": env::consts::ARCH,
            "kernel": fs::read_to_string("/proc/sys/kernel/osrelease").ok().as_deref().map(str::trim),
            "command": command,
            "time": context.now.to_string(),
            "has_content": self.with_content,
            "queues": queues.iter().map(|queue| self.describe(queue)).collect::<Vec<_>>(),
        });
        match write_new_private(file, format!("{report:#}\n").as_bytes()) {
            Ok(()) => {
                let content = if self.with_content {
                    "it may have the content of messages"
                } else {
                    "it has no bodies, labels or secrets"
                };
                let _ = write_escaped!(context.err, "mqbridge: wrote the report {}; {content}", file.display());
                Exit::Done
            }
            Err(error) => report_failure(context, &format!("{} can't be written: {error}", file.display())),
        }
    }

    fn describe(&self, queue: &QueueReport<'_>) -> Value {
        let packet = |packet: &Bytes| {
            let bytes = self.with_content.then(|| Base64::encode_string(packet));
            json!({ "outline": packet_outline::of(packet), "base64": bytes })
        };
        json!({
            "route": queue.route,
            "queue": format!("DIRECT={}", queue.source.queue),
            "login": match queue.source.machine.login {
                MachineLogin::None => "none",
                MachineLogin::Ntlm { .. } => "ntlm",
                MachineLogin::Kerberos { .. } => "kerberos",
            },
            "error": queue.error,
            "counts": queue.counts,
            "steps": queue.trace.steps().iter().map(step).collect::<Vec<_>>(),
            "unreadable_packets": queue.unreadable_packets.iter().map(packet).collect::<Vec<_>>(),
            "content": self.with_content.then_some(&queue.content),
        })
    }
}

fn step(step: &TracedStep) -> Value {
    json!({
        "number": step.number,
        "step": step.purpose,
        "port": step.port,
        "opnum": step.opnum,
        "sent": step.sent.iter().map(pdu).collect::<Vec<_>>(),
        "received": step.received.iter().map(pdu).collect::<Vec<_>>(),
        "status": step.status.map(|status| status.to_string()),
        "error": if step.is_finished { step.error.as_deref() } else { Some("the step was abandoned before it ended") },
    })
}

fn pdu(pdu: &PduSummary) -> Value {
    json!({
        "type": pdu.kind,
        "flags": format!("0x{:02X}", pdu.flags),
        "fragments": pdu.fragments,
        "bytes": pdu.size,
        "auth_bytes": pdu.auth_size,
    })
}
