//! Converts between a queue's direct format name and its `net.msmq` address in WCF (MS-NMFMB 3.1.7.1).

use std::net::IpAddr;

use msmq::wire::{FormatName, QueuePath};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::queue_name::after;

const RESERVED_IN_PATH: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/').remove(b'$').remove(b'@');

/// Returns the address of a WCF service that reads this queue.
pub(crate) fn of_queue(queue: &FormatName) -> Option<String> {
    let FormatName::Direct(direct) = queue else { return None };
    let (private, name) = match &direct.queue {
        QueuePath::Private { name, .. } => ("private/", name),
        QueuePath::Public { name, .. } => ("", name),
        QueuePath::System(_) => return None,
    };
    let host = &direct.address;
    let name = utf8_percent_encode(name, RESERVED_IN_PATH);
    Some(if host.contains(':') {
        format!("net.msmq://[{host}]/{private}{name}")
    } else {
        format!("net.msmq://{host}/{private}{name}")
    })
}

/// Returns the format name that an address stands for, or `None` if the text is no such address.
pub(crate) fn to_format_name(address: &str) -> Option<String> {
    let (authority, path) = after(address, "net.msmq://")?.split_once('/')?;
    // Only MSMQ over HTTP uses the port.
    let host = match authority.strip_prefix('[') {
        Some(rest) => rest.split_once(']')?.0,
        None => authority.split(':').next()?,
    };
    let path = percent_decode_str(path).decode_utf8().ok()?;
    let in_private = after(&path, "private/").or_else(|| after(&path, "private$/"));
    let (private, name) = in_private.map_or(("", &*path), |name| ("private$\\", name));
    let protocol = if host.parse::<IpAddr>().is_ok() { "TCP" } else { "OS" };
    (!host.is_empty() && !name.is_empty()).then(|| format!("DIRECT={protocol}:{host}\\{private}{name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_and_its_format_name_lead_to_each_other() {
        for (address, name) in [
            ("net.msmq://win01/private/replies", r"DIRECT=OS:win01\private$\replies"),
            ("net.msmq://win01.example.com/replies", r"DIRECT=OS:win01.example.com\replies"),
            ("net.msmq://192.0.2.7/private/Shop/Orders.svc", r"DIRECT=TCP:192.0.2.7\private$\Shop/Orders.svc"),
            ("net.msmq://win01/private/K%C3%A4se%20alt", r"DIRECT=OS:win01\private$\Käse alt"),
        ] {
            assert_eq!(to_format_name(address).as_deref(), Some(name));
            assert_eq!(of_queue(&name.parse().unwrap()).as_deref(), Some(address));
        }
    }

    #[test]
    fn other_spellings_are_read_and_incomplete_addresses_are_not() {
        for address in ["NET.MSMQ://win01:1801/Private/a", "net.msmq://win01/private$/a"] {
            assert_eq!(to_format_name(address).unwrap(), r"DIRECT=OS:win01\private$\a");
        }
        for address in ["net.msmq://win01", "net.msmq:///a", "net.msmq://win01/private/", "net.msmq://w/%ff", "a/b"] {
            assert_eq!(to_format_name(address), None, "{address}");
        }
    }
}
