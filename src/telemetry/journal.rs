//! The native protocol of the systemd journal: one datagram per log line, with structured fields.
//!
//! This allows queries by field, such as `journalctl MQBRIDGE_ROUTE=orders`. Field names get the prefix `MQBRIDGE_`,
//! because `MESSAGE_ID` and others have a meaning of their own in the journal.

use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use rustix::fs::fstat;
use tracing::Level;

use super::line::{LogLine, Value};

/// The path of the journal's socket.
pub(crate) const SOCKET: &str = "/run/systemd/journal/socket";
/// The `SYSLOG_IDENTIFIER` of the bridge's entries.
const IDENTIFIER: &str = "mqbridge";
/// The prefix of the bridge's field names.
const PREFIX: &str = "MQBRIDGE_";
/// The maximum length of a journal field name.
const MAX_NAME: usize = 64;
/// The send timeout, after which the line is written to stderr instead.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Whether stderr is connected to the journal. `JOURNAL_STREAM` has the device and inode that systemd connected; they
/// are compared because stderr may have been redirected since.
pub(super) fn reads_stderr(journal_stream: Option<&str>) -> bool {
    let Some((device, inode)) = journal_stream.and_then(|stream| stream.split_once(':')) else { return false };
    let stat = fstat(io::stderr());
    stat.is_ok_and(|stat| device.parse() == Ok(stat.st_dev) && inode.parse() == Ok(stat.st_ino))
}

/// A client of the systemd journal's socket.
#[derive(Debug)]
pub(super) struct Journal {
    socket: UnixDatagram,
    path: PathBuf,
}

impl Journal {
    /// Creates the client without connecting; a missing journal shows as an error on each send.
    pub(super) fn at(path: &Path) -> io::Result<Self> {
        let socket = UnixDatagram::unbound()?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        Ok(Self { socket, path: path.to_owned() })
    }

    /// Sends a datagram. It is addressed by path each time, so that a restarted journal is reached.
    pub(super) fn send(&self, datagram: &[u8]) -> io::Result<()> {
        self.socket.send_to(datagram, &self.path).map(drop)
    }
}

/// Whether the socket file exists.
pub(super) fn is_there(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok()
}

/// Encodes a log line for the journal, which adds the time stamp itself.
pub(super) fn datagram(line: &LogLine) -> Vec<u8> {
    let mut out = Vec::with_capacity(512);
    put(&mut out, "MESSAGE", &line.journal_text());
    put(&mut out, "PRIORITY", priority(line.level));
    put(&mut out, "SYSLOG_IDENTIFIER", IDENTIFIER);
    put(&mut out, &name("event"), &line.event);
    for (field, value) in &line.fields {
        match value {
            Value::Text(text) | Value::Number(text) => put(&mut out, &name(field), text),
            Value::Bool(flag) => put(&mut out, &name(field), if *flag { "true" } else { "false" }),
        }
    }
    if !line.message.is_empty() {
        put(&mut out, &name("message"), &line.message);
    }
    out
}

/// Maps a log level to its syslog priority.
const fn priority(level: Level) -> &'static str {
    match level {
        Level::ERROR => "3",
        Level::WARN => "4",
        Level::INFO => "6",
        Level::DEBUG | Level::TRACE => "7",
    }
}

/// Converts a field name to a journal field name, which allows only upper-case letters, digits and underscores.
fn name(field: &str) -> String {
    let characters = field.chars().map(|character| match character.to_ascii_uppercase() {
        character @ ('A'..='Z' | '0'..='9') => character,
        _ => '_',
    });
    PREFIX.chars().chain(characters).take(MAX_NAME).collect()
}

/// Appends a field as `NAME=value`, or in the length-prefixed form if the value has several lines.
fn put(out: &mut Vec<u8>, name: &str, value: &str) {
    out.extend_from_slice(name.as_bytes());
    if value.contains('\n') {
        out.push(b'\n');
        out.extend_from_slice(&(value.len() as u64).to_le_bytes());
    } else {
        out.push(b'=');
    }
    out.extend_from_slice(value.as_bytes());
    out.push(b'\n');
}
