//! Adds the names of machines and users to the lines that have their GUID or SID.

use std::net::{IpAddr, SocketAddr};

use msmq::wire::{Guid, Sid};

use super::line::{LogLine, Value};

/// Tells the names that are already known. It must neither wait nor log.
pub(crate) trait Namer: Send + Sync {
    /// `address` is where the machine is, if that is known.
    fn machine(&self, machine: Guid, address: Option<IpAddr>) -> Option<String>;

    fn user(&self, sid: &Sid) -> Option<String>;
}

impl dyn Namer + '_ {
    /// Returns the name of the SID, GUID or private format name that a word is.
    fn of_word(&self, word: &str) -> Option<String> {
        let machine =
            word.split_once("PRIVATE=").map_or(word, |(_, name)| name.split_once('\\').map_or(name, |it| it.0));
        match machine.parse() {
            Ok(machine) => self.machine(machine, None),
            Err(_) => self.user(&word.parse().ok()?),
        }
    }

    /// Puts the name behind each such word of a sentence, unless the sentence has it.
    pub(crate) fn in_sentence(&self, sentence: &str) -> String {
        let mut named = String::with_capacity(sentence.len());
        for part in sentence.split_inclusive([' ', ',', ';', '(', ')']) {
            let word = part.trim_end_matches([' ', ',', ';', '(', ')', ':']);
            named.push_str(word);
            if let Some(name) = self.of_word(word).filter(|name| !sentence.contains(name)) {
                named.extend([" (", &name, ")"]);
            }
            named.push_str(&part[word.len()..]);
        }
        named
    }

    pub(super) fn add_to(&self, line: &mut LogLine) {
        let peer = || Some(line.text("peer")?.split(' ').next()?.parse::<SocketAddr>().ok()?.ip());
        // A message can have come through another machine, so an address counts only for one that is not known yet.
        let source = line.text("source_machine").and_then(|machine| machine.parse().ok());
        let source = source.and_then(|machine| self.machine(machine, None).or_else(|| self.machine(machine, peer())));
        let sender = line.text("sender_id").and_then(|id| self.of_word(id));
        let destination = line.text("queue").and_then(|queue| self.of_word(queue));
        for (id, field, name) in [
            ("source_machine", "source_name", source),
            ("sender_id", "sender_name", sender),
            ("queue", "queue_machine", destination),
        ] {
            if let Some((name, index)) = name.zip(line.fields.iter().position(|(known, _)| known == id)) {
                line.fields.insert(index + 1, (field.to_owned(), Value::Text(name)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GUID: &str = "c778ca24-7c5a-4060-80c0-aeee428d53ae";

    struct Known;

    impl Namer for Known {
        fn machine(&self, machine: Guid, _: Option<IpAddr>) -> Option<String> {
            (machine == GUID.parse().unwrap()).then(|| "site03".to_owned())
        }

        fn user(&self, sid: &Sid) -> Option<String> {
            (sid.to_string() == "S-1-5-21-1-2-3-1001").then(|| r"CORP\lab03".to_owned())
        }
    }

    #[test]
    fn a_sentence_gets_each_name_once_and_keeps_its_ids_whole() {
        let namer: &dyn Namer = &Known;
        for (sentence, expected) in [
            (r"destination PRIVATE=GUID\00000004: it fails", r"destination PRIVATE=GUID\00000004 (site03): it fails"),
            ("S-1-5-21-1-2-3-1001, and S-1-5-7", r"S-1-5-21-1-2-3-1001 (CORP\lab03), and S-1-5-7"),
            ("site03 (queue manager GUID)", "site03 (queue manager GUID)"),
            (r"--where id=GUID\7; für", r"--where id=GUID\7; für"),
        ] {
            assert_eq!(namer.in_sentence(&sentence.replace("GUID", GUID)), expected.replace("GUID", GUID));
        }
    }
}
