//! `[addresses]`: the addresses of other machines, by computer name.

use std::collections::BTreeMap;

use super::process::QueueManagerConfig;
use crate::config::names::machine_address::{MachineAddress, is_host_name};
use crate::config::reading::raw::Section;
use crate::text::Quoted;

/// Addresses that take precedence over the directory and DNS.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Addresses(BTreeMap<String, Vec<MachineAddress>>);

impl Addresses {
    /// Returns a machine's addresses in order of preference.
    pub(crate) fn of(&self, machine: &str) -> Option<&[MachineAddress]> {
        self.0.get(&canonical(machine)).map(Vec::as_slice)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &Vec<MachineAddress>)> {
        self.0.iter()
    }
}

fn canonical(machine: &str) -> String {
    machine.strip_suffix('.').unwrap_or(machine).to_lowercase()
}

pub(in crate::config) fn read(section: &Section<'_>, own: &QueueManagerConfig) -> Addresses {
    let mut table = BTreeMap::new();
    for (name, line) in section.names() {
        section.doubt_name(name, line);
    }
    for (machine, line, texts) in section.named_texts() {
        let mut addresses = Vec::new();
        for text in &texts {
            match text.value.parse() {
                Ok(address) => addresses.push(address),
                Err(error) => {
                    section.error(
                        machine,
                        text.line,
                        format!("{} is not a valid address: {error}", Quoted(&text.value)),
                    );
                }
            }
        }
        let fault = if !is_host_name(machine) {
            "is not a computer name; write the name that follows DIRECT=OS:, such as win01 = \"10.1.2.3\""
        } else if own.is_called(machine) {
            "is a name of this bridge; [addresses] is for other machines"
        } else if texts.is_empty() {
            "has no address; write one, or remove the line"
        } else if table.insert(canonical(machine), addresses).is_some() {
            "is listed twice; computer names are case-insensitive"
        } else {
            continue;
        };
        section.error(machine, line, format!("{} {fault}", Quoted(machine)));
    }
    Addresses(table)
}
