//! Reads the sections `[machines.NAME]`.

use std::path::Path;
use std::time::Duration;

use super::{MAPPER_PORT, MachineConfig, MachineLogin, login};
use crate::config::names::machine_address::{Host, MachineAddress, is_host_name};
use crate::config::reading::problem::Severity;
use crate::config::reading::raw::{Context, Section};
use crate::text::{Escaped, Quoted};

/// The name is part of the queue's name in the store, and of every pulled message.
const MAX_NAME: usize = 64;
const SESSION_PORT: u16 = 1801;
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// All sections `[machines.NAME]`, including invalid ones, so that their routes get no second error.
#[derive(Default)]
pub(in crate::config) struct Machines {
    sections: Vec<MachineSection>,
    /// The line of a password that is written in the file itself.
    pub(in crate::config) secret_line: Option<u32>,
}

pub(in crate::config) struct MachineSection {
    pub(in crate::config) name: String,
    line: Option<u32>,
    /// `None` if the section has an error.
    pub(in crate::config) config: Option<MachineConfig>,
}

impl Machines {
    pub(in crate::config) const fn is_empty(&self) -> bool {
        self.sections.is_empty()
    }

    pub(in crate::config) fn read(section: &Section<'_>) -> Self {
        let mut machines = Self::default();
        for (name, entry) in section.entries() {
            let name = entry.nested_name().map_or_else(|| name.to_owned(), |rest| format!("{name}.{rest}"));
            let config = if let Some(fault) = machines.fault_of_name(&name, &entry) {
                entry.section_error(fault);
                None
            } else {
                read_machine(&name, &entry, &mut machines.secret_line)
            };
            machines.sections.push(MachineSection { name, line: entry.line(), config });
        }
        machines
    }

    fn fault_of_name(&self, name: &str, entry: &Section<'_>) -> Option<String> {
        if entry.nested_name().is_some() {
            Some(format!("a name with dots needs quotes: write [machines.\"{}\"]", Escaped(name)))
        } else if !is_section_name(name) {
            Some(format!(
                "{} can't be the name of a machine: use at most {MAX_NAME} ASCII letters, digits, \"-\", \"_\" and \
                 \".\", and write its address as host",
                Quoted(name)
            ))
        } else {
            let other = self.named(name)?;
            Some(format!("differs only in case from [machines.{}]", other.name))
        }
    }

    /// Finds a section. Computer names are case-insensitive.
    /// Returns the machine that has this section name or host.
    pub(in crate::config) fn called(&self, address: &str) -> Option<&MachineConfig> {
        self.sections.iter().filter_map(|section| section.config.as_ref()).find(|machine| machine.is_called(address))
    }

    pub(in crate::config) fn named(&self, name: &str) -> Option<&MachineSection> {
        self.sections.iter().find(|section| section.name.eq_ignore_ascii_case(name))
    }

    pub(in crate::config) fn iter(&self) -> impl Iterator<Item = &MachineSection> {
        self.sections.iter()
    }

    /// Warns of each valid section that is not among `used`. `path` is the main file.
    pub(in crate::config) fn warn_of_unused(&self, used: &[&str], path: &Path, context: &Context<'_>) {
        for MachineSection { name, line, config } in &self.sections {
            if config.is_some() && !used.contains(&name.as_str()) {
                let text = format!("no route pulls from this machine; write machine = \"{name}\" in [from] of a route");
                context.report(Severity::Warning, path, *line, Some(format!("machines.{name}")), text);
            }
        }
    }
}

/// Returns whether `name` may follow `machines.`.
fn is_section_name(name: &str) -> bool {
    name.len() <= MAX_NAME
        && name.starts_with(|letter: char| letter.is_ascii_alphanumeric())
        && name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter))
}

fn read_machine(name: &str, section: &Section<'_>, secret_line: &mut Option<u32>) -> Option<MachineConfig> {
    let host = read_host(name, section);
    let port = |key| section.integer(key, 1..=65_535).and_then(|port| Some(port.with(u16::try_from(port.value).ok()?)));
    let (port, mapper_port) = (port("port"), port("mapper_port"));
    if let Some(port) = port.as_ref().filter(|port| [MAPPER_PORT, SESSION_PORT].contains(&port.value)) {
        let whose = if port.value == MAPPER_PORT { "the endpoint mapper" } else { "MSMQ's senders" };
        let text = format!("{} is the port of {whose}; remove this line, or write 2103 for remote reads", port.value);
        section.warning("port", port.line, text);
    }
    if let (Some(_), Some(unused)) = (&port, &mapper_port) {
        let text = "has no effect, because with port the bridge does not ask the endpoint mapper".to_owned();
        section.warning("mapper_port", unused.line, text);
    }
    let call_timeout = section.time("call_timeout", Duration::from_secs(1)..=Duration::from_hours(1));
    let login = login::read(section, secret_line);
    section.finish();
    let (host, login) = (host?, login?);
    if matches!(login, MachineLogin::Kerberos { .. }) && !is_host_name(&host) {
        section.key_warning(
            "host",
            "Kerberos finds a machine by its name, and a domain usually has none for an IP address; write the \
             machine's DNS name"
                .to_owned(),
        );
    }
    Some(MachineConfig {
        name: name.to_owned(),
        host,
        port: port.map(|port| port.value),
        mapper_port: mapper_port.map_or(MAPPER_PORT, |port| port.value),
        call_timeout: call_timeout.map_or(CALL_TIMEOUT, |time| time.value),
        login,
    })
}

fn read_host(name: &str, section: &Section<'_>) -> Option<String> {
    if let Some(text) = section.text("host") {
        return Some(section.parsed("host", &text, parse_host)?.value);
    }
    if section.has("host") {
        return None;
    }
    let host = parse_host(name).ok();
    if host.is_none() {
        section.missing("host", "the section's name is not a host name, so write the machine's name or IP address");
    }
    host
}

/// Returns a host name, or an IP address without brackets.
fn parse_host(text: &str) -> Result<String, String> {
    let Ok(MachineAddress { host, port }) = text.trim().parse() else {
        return Err(format!(
            "{} is neither a host name nor an IP address; write it like \"win01.corp.example\" or \"10.1.2.3\"",
            Quoted(text)
        ));
    };
    let host = match host {
        Host::Ip(address) => address.to_canonical().to_string(),
        Host::Name(name) => name,
    };
    let remedy = match port {
        None => return Ok(host),
        Some(MAPPER_PORT | SESSION_PORT) => ", and the bridge asks the machine for the port of remote reads".to_owned(),
        Some(port) => format!(" and port = {port}"),
    };
    Err(format!("{} has a port; write host = \"{host}\"{remedy}", Quoted(text)))
}
