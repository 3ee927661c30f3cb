mod parse;

use std::fmt;
use std::str::FromStr;

use super::Guid;

/// A format name: a queue address as applications write it (MS-MQMQ 2.1.2 to 2.1.7).
///
/// Comparison is exact; the hosting machine decides which names mean the same queue. `Display` prints the canonical
/// text with upper-case GUIDs, and `FromStr` accepts any case and spelling.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum FormatName {
    /// `DIRECT=…`
    Direct(DirectName),
    /// `PUBLIC=guid`, optionally with `;JOURNAL`.
    Public {
        /// The queue's identifier in the directory.
        queue: Guid,
        /// The journal or sub-queue suffix, if any.
        suffix: Option<QueueSuffix>,
    },
    /// `PRIVATE=guid\number`
    Private {
        /// The queue manager that hosts the queue.
        machine: Guid,
        /// The queue's number on that machine; hexadecimal in the text.
        id: u32,
        /// The journal or sub-queue suffix, if any.
        suffix: Option<QueueSuffix>,
    },
    /// `DL=guid[@domain]`
    DistributionList {
        /// The list's identifier in the directory.
        list: Guid,
        /// The list's domain, if given.
        domain: Option<String>,
    },
    /// `MACHINE=guid;…`
    Machine {
        /// The machine's queue manager.
        machine: Guid,
        /// The system queue on that machine.
        queue: SystemQueue,
    },
    /// `CONNECTOR=guid`
    Connector {
        /// The foreign site.
        site: Guid,
        /// Whether this is the transactional connector queue (`;XACTONLY`).
        transactional: bool,
    },
    /// `MULTICAST=address:port`
    Multicast {
        /// An address from 224.0.0.0 to 239.255.255.255.
        address: std::net::Ipv4Addr,
        /// The port.
        port: u16,
    },
}

/// A direct format name without `DIRECT=` (MS-MQMQ 2.1.2): protocol, machine and queue. Everything after the first
/// backslash is opaque, except for the known prefixes and suffixes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DirectName {
    /// `TCP`, `OS`, …
    pub protocol: Protocol,
    /// The machine: a name for OS, an address for TCP, a URL's host and path for HTTP.
    pub address: String,
    /// The queue on that machine.
    pub queue: QueuePath,
}

/// The protocol of a direct name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Protocol {
    /// Addressed by IP address.
    Tcp,
    /// Addressed by computer name.
    Os,
    /// Addressed by an HTTP URL.
    Http,
    /// Addressed by an HTTPS URL.
    Https,
    /// Addressed by IPX address; parsed but not supported.
    Ipx,
    /// Addressed by SPX address; parsed but not supported.
    Spx,
}

/// A queue on a machine: the part of a path name after the computer (MS-MQMQ 2.1.1).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum QueuePath {
    /// `private$\name`
    Private {
        /// The queue's name, as it was written.
        name: String,
        /// `;journal` or a sub-queue.
        suffix: Option<QueueSuffix>,
    },
    /// `name`
    Public {
        /// The queue's name, as it was written.
        name: String,
        /// `;journal` or a sub-queue.
        suffix: Option<QueueSuffix>,
    },
    /// `system$;…`
    System(SystemQueue),
}

/// The suffix after the semicolon of a queue name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum QueueSuffix {
    /// The queue's journal.
    Journal,
    /// A sub-queue, up to 32 characters.
    SubQueue(String),
}

/// The system queues that every queue manager has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SystemQueue {
    /// `JOURNAL`
    Journal,
    /// `DEADLETTER`
    DeadLetter,
    /// `DEADXACT`
    TransactionalDeadLetter,
}

/// The error for text that is not a format name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("\"{text}\" is not a format name: {why}")]
pub struct FormatNameError {
    /// The rejected text.
    pub text: String,
    /// The problem, and what was expected.
    pub why: &'static str,
}

impl FormatName {
    /// Parses a multiple-element format name: one or more names separated by commas (MS-MQMQ 2.1.7).
    ///
    /// # Errors
    /// The error names the invalid element.
    pub fn parse_list(text: &str) -> Result<Vec<Self>, FormatNameError> {
        parse::list(text)
    }

    /// Returns whether `text` is a format name followed by a comma, which no queue name may contain (MS-MQMQ 2.1.1).
    ///
    /// Ask this before sending to a parsed name. `FromStr` reads the rest of such a list as part of a direct name's
    /// queue, because every name in a packet or a store must stay readable.
    pub fn is_list(text: &str) -> bool {
        text.split_once(',').is_some_and(|(first, _)| parse::format_name(first.trim_ascii()).is_ok())
    }

    /// Parses a direct name in its packet form, without `DIRECT=`.
    ///
    /// # Errors
    /// Fails if the text is not a valid direct name.
    pub fn parse_direct(text: &str) -> Result<DirectName, FormatNameError> {
        parse::direct(text).map_err(|why| FormatNameError { text: text.to_owned(), why })
    }

    /// A faster `to_string`.
    pub fn to_text(&self) -> String {
        match self {
            Self::Direct(name) => name.prefixed("DIRECT="),
            other => other.to_string(),
        }
    }

    /// Returns whether the queue cannot be sent to: a journal or a dead-letter queue.
    pub const fn is_read_only(&self) -> bool {
        match self {
            Self::Direct(name) => match &name.queue {
                QueuePath::Private { suffix, .. } | QueuePath::Public { suffix, .. } => {
                    QueueSuffix::is_journal(suffix.as_ref())
                }
                QueuePath::System(_) => true,
            },
            Self::Public { suffix, .. } | Self::Private { suffix, .. } => QueueSuffix::is_journal(suffix.as_ref()),
            Self::Machine { .. } => true,
            Self::DistributionList { .. } | Self::Connector { .. } | Self::Multicast { .. } => false,
        }
    }
}

/// Skips the prefix `FormatName:` of System.Messaging or `msmq.formatname:` of WCF.
impl FromStr for FormatName {
    type Err = FormatNameError;

    fn from_str(text: &str) -> Result<Self, FormatNameError> {
        parse::format_name(text).map_err(|why| {
            let why = if Self::is_list(text) { parse::ONE_WANTED } else { why };
            FormatNameError { text: text.to_owned(), why }
        })
    }
}

impl fmt::Display for FormatName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Direct(name) => write!(f, "DIRECT={name}"),
            Self::Public { queue, suffix } => {
                write!(f, "PUBLIC={queue:X}")?;
                QueueSuffix::write(suffix.as_ref(), KeywordCase::Upper, f)
            }
            Self::Private { machine, id, suffix } => {
                write!(f, "PRIVATE={machine:X}\\{id:08X}")?;
                QueueSuffix::write(suffix.as_ref(), KeywordCase::Upper, f)
            }
            Self::DistributionList { list, domain: None } => write!(f, "DL={list:X}"),
            Self::DistributionList { list, domain: Some(domain) } => write!(f, "DL={list:X}@{domain}"),
            Self::Machine { machine, queue } => write!(f, "MACHINE={machine:X};{}", queue.keyword(KeywordCase::Upper)),
            Self::Connector { site, transactional: false } => write!(f, "CONNECTOR={site:X}"),
            Self::Connector { site, transactional: true } => write!(f, "CONNECTOR={site:X};XACTONLY"),
            Self::Multicast { address, port } => write!(f, "MULTICAST={address}:{port}"),
        }
    }
}

/// Prints the packet form, without `DIRECT=`: `OS:host\private$\name`, `HTTP://host/msmq/private$/name`.
impl fmt::Display for DirectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f)
    }
}

impl DirectName {
    /// A faster `to_string`, usually with one allocation.
    pub fn to_text(&self) -> String {
        self.prefixed("")
    }

    fn prefixed(&self, prefix: &str) -> String {
        let mut text = String::with_capacity(self.address.len() + 64);
        text.push_str(prefix);
        // Writing to a string cannot fail.
        let _ = self.write(&mut text);
        text
    }

    fn write(&self, f: &mut impl fmt::Write) -> fmt::Result {
        let (colon, separator) = if self.protocol.is_url() { ("://", '/') } else { (":", '\\') };
        f.write_str(self.protocol.keyword())?;
        f.write_str(colon)?;
        f.write_str(&self.address)?;
        f.write_char(separator)?;
        self.queue.write(separator, KeywordCase::Upper, f)
    }
}

impl Protocol {
    /// Returns whether the machine is addressed by a URL.
    pub const fn is_url(self) -> bool {
        matches!(self, Self::Http | Self::Https)
    }

    const fn keyword(self) -> &'static str {
        match self {
            Self::Tcp => "TCP",
            Self::Os => "OS",
            Self::Http => "HTTP",
            Self::Https => "HTTPS",
            Self::Ipx => "IPX",
            Self::Spx => "SPX",
        }
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.keyword())
    }
}

impl FromStr for QueuePath {
    type Err = FormatNameError;

    fn from_str(text: &str) -> Result<Self, FormatNameError> {
        parse::queue_path(text, false).map_err(|why| FormatNameError { text: text.to_owned(), why })
    }
}

/// Prints `private$\name`, `name` or `system$;…`.
impl fmt::Display for QueuePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write('\\', KeywordCase::Lower, f)
    }
}

/// The letter case of keywords: upper in format names, lower in queue paths shown to operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeywordCase {
    Lower,
    Upper,
}

impl QueuePath {
    fn write(&self, separator: char, keywords: KeywordCase, f: &mut impl fmt::Write) -> fmt::Result {
        let (name, suffix) = match self {
            Self::Private { name, suffix } => {
                f.write_str("private$")?;
                f.write_char(separator)?;
                (name, suffix)
            }
            Self::Public { name, suffix } => (name, suffix),
            Self::System(queue) => return write!(f, "system$;{}", queue.keyword(keywords)),
        };
        f.write_str(name)?;
        QueueSuffix::write(suffix.as_ref(), keywords, f)
    }
}

impl QueueSuffix {
    const fn is_journal(suffix: Option<&Self>) -> bool {
        matches!(suffix, Some(Self::Journal))
    }

    fn write(suffix: Option<&Self>, keywords: KeywordCase, f: &mut impl fmt::Write) -> fmt::Result {
        match suffix {
            None => Ok(()),
            Some(Self::Journal) => write!(f, ";{}", SystemQueue::Journal.keyword(keywords)),
            Some(Self::SubQueue(name)) => write!(f, ";{name}"),
        }
    }
}

impl SystemQueue {
    const ALL: [Self; 3] = [Self::Journal, Self::DeadLetter, Self::TransactionalDeadLetter];

    const fn keyword(self, case: KeywordCase) -> &'static str {
        match (self, case) {
            (Self::Journal, KeywordCase::Upper) => "JOURNAL",
            (Self::Journal, KeywordCase::Lower) => "journal",
            (Self::DeadLetter, KeywordCase::Upper) => "DEADLETTER",
            (Self::DeadLetter, KeywordCase::Lower) => "deadletter",
            (Self::TransactionalDeadLetter, KeywordCase::Upper) => "DEADXACT",
            (Self::TransactionalDeadLetter, KeywordCase::Lower) => "deadxact",
        }
    }
}

#[cfg(test)]
mod tests;
