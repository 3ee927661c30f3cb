//! What to do when the directory lacks the machine whose key is needed.

use std::net::IpAddr;

use msmq::wire::FormatName;

/// Returns the remedy for a computer name or address. `is_domain` means that the directory is Active Directory.
pub(crate) fn remedy_for_unknown_machine(host: &str, is_domain: bool) -> &'static str {
    if host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok() {
        "give the machine's name, not its address"
    } else {
        how_to_add(is_domain)
    }
}

/// Like [`remedy_for_unknown_machine`], for the machine of a queue.
pub(crate) fn remedy_for_unknown_destination(queue: &FormatName, is_domain: bool) -> &'static str {
    match queue {
        FormatName::Direct(direct) => remedy_for_unknown_machine(&direct.address, is_domain),
        FormatName::Public { .. } if !is_domain => {
            "add its [[queue]] and [[machine]] to the directory file, and reload"
        }
        _ => how_to_add(is_domain),
    }
}

const fn how_to_add(is_domain: bool) -> &'static str {
    if is_domain {
        "correct the name, or install the feature MSMQ-Directory on that machine"
    } else {
        "run \"mqbridge directory add-machine GUID --name NAME --key-file FILE\", and reload"
    }
}
