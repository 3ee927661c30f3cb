//! A retired key is wiped from the bridge's memory, which only root can read.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

use base64ct::{Base64, Encoding};

use crate::harness::key_rotation::{done, setup, state};
use crate::harness::process::BridgeProcess;

/// Byte patterns that reveal a key in memory: part of the private exponent (little-endian) and some lines of the PEM
/// file.
struct KeyPatterns {
    exponent: Vec<u8>,
    lines: Vec<Vec<u8>>,
}

impl KeyPatterns {
    fn of(key_file: &Path) -> Self {
        let pem = fs::read_to_string(key_file).unwrap();
        let lines: Vec<&str> = pem.lines().filter(|line| !line.starts_with('-')).collect();
        let der = Base64::decode_vec(&lines.concat()).unwrap();
        // In PKCS#8 with a 2048-bit RSA key, the private exponent follows 26 bytes of wrapper, 7 of PKCS#1 header, 261
        // of modulus and 5 of public exponent. Take 32 bytes from inside it.
        let mut exponent = der[26 + 7 + 261 + 5 + 100..][..32].to_vec();
        exponent.reverse();
        // Use lines from the middle, because the first ones are the same for every key.
        Self { exponent, lines: lines[11..14].iter().map(|line| line.as_bytes().to_vec()).collect() }
    }

    /// Counts the occurrences of the exponent and of the lines. Returns `None` if the memory is not readable.
    fn count_in(&self, bridge: &BridgeProcess) -> Option<(usize, usize)> {
        let maps = fs::read_to_string(format!("/proc/{}/maps", bridge.pid())).ok()?;
        let memory = File::open(format!("/proc/{}/mem", bridge.pid())).ok()?;
        let (mut exponents, mut lines) = (0, 0);
        for map in maps.lines().filter(|map| map.split(' ').nth(1).unwrap().starts_with("rw")) {
            let (from, to) = map.split(' ').next().unwrap().split_once('-').unwrap();
            let [from, to] = [from, to].map(|address| u64::from_str_radix(address, 16).unwrap());
            let mut bytes = vec![0; usize::try_from(to - from).unwrap()];
            if memory.read_exact_at(&mut bytes, from).is_ok() {
                // The allocator reserves a gigabyte that it never touches.
                let bytes = bytes.chunks(4096).filter(|page| **page != [0; 4096]).collect::<Vec<_>>().concat();
                exponents += count(&bytes, &self.exponent);
                lines += self.lines.iter().map(|line| count(&bytes, line)).sum::<usize>();
            }
        }
        Some((exponents, lines))
    }
}

fn count(bytes: &[u8], wanted: &[u8]) -> usize {
    let first = wanted[0];
    let begins = bytes.iter().enumerate().filter(|(_, byte)| **byte == first);
    begins.filter(|(at, _)| bytes[*at..].starts_with(wanted)).count()
}

#[test]
fn a_retired_key_is_nowhere_in_memory() {
    let setup = setup("");
    done(&setup, &["init"]);
    let former = KeyPatterns::of(&state(&setup, "qm.pem"));
    let bridge = setup.spawn();
    let limits = fs::read_to_string(format!("/proc/{}/limits", bridge.pid()));
    // The limits may be unreadable without access to the process.
    if let Ok(limits) = limits {
        let core = limits.lines().find(|line| line.starts_with("Max core file size")).unwrap();
        assert_eq!(core.split_whitespace().skip(4).take(2).collect::<Vec<_>>(), ["0", "0"], "{core}");
    }
    let owner = fs::metadata(format!("/proc/{}/mem", bridge.pid())).unwrap();
    assert_eq!(std::os::unix::fs::MetadataExt::uid(&owner), 0, "files of a process that can't be dumped are root's");
    let Some((exponents, lines)) = former.count_in(&bridge) else {
        return testkit::skip("root", &"the bridge's memory cannot be read");
    };
    assert!(exponents > 0 && lines == 0, "the search finds what is there: {exponents}, {lines}");
    done(&setup, &["key", "rotate"]);
    bridge.signal("HUP");
    bridge.wait_for_count(1, |line| line["event"] == "keys_reloaded");
    done(&setup, &["key", "retire", "--former", "1"]);
    bridge.signal("HUP");
    bridge.wait_for_count(2, |line| line["event"] == "keys_reloaded");
    assert_eq!(former.count_in(&bridge), Some((0, 0)));
    // The PEM text is wiped from every buffer after it is parsed.
    let (exponents, lines) = KeyPatterns::of(&state(&setup, "qm.pem")).count_in(&bridge).unwrap();
    assert!(exponents > 0 && lines == 0, "{exponents}, {lines}");
}
