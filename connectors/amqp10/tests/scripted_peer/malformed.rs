//! Malformed input must not crash the process.

use connector_amqp10::parses;

fn nested_lists(depth: u32) -> Vec<u8> {
    let list = |within: u32| [&[0xD0][..], &(9 * within + 5).to_be_bytes(), &1_u32.to_be_bytes()].concat();
    (0..depth).rev().flat_map(list).chain([0x40]).collect()
}

fn compound(code: u8, count: u32, content: &[u8]) -> Vec<u8> {
    [&[code][..], &(content.len() as u32 + 4).to_be_bytes(), &count.to_be_bytes(), content].concat()
}

#[test]
fn depth_is_bounded() {
    for (depth, is_frame) in [(3, true), (50_000, false)] {
        let map = compound(0xD1, 2, &[&b"\xA3\x01k"[..], &nested_lists(depth)].concat());
        assert!(parses(&[&b"\0\x53\x74"[..], &map].concat()).1, "a deep header becomes bytes");
        let open = compound(0xD0, 10, &[&b"\xA1\x01c"[..], &[0x40; 8], &map].concat());
        assert_eq!(parses(&[&b"\x02\0\0\0\0\x53\x10"[..], &open].concat()).0, is_frame);
    }
}

/// Found by fuzzing: the library takes the number for a descriptor, and then parsed the bytes behind it unchecked.
#[test]
fn a_performative_without_its_descriptor_marker_is_refused() {
    let huge_count = [&b"\x02\0\0\x04\x53\x15\0\xD0\x64\0\0"[..], &[0xFF; 53], &[0; 2]].concat();
    let map = compound(0xD1, 2, &[&b"\xA3\x01k"[..], &nested_lists(50_000)].concat());
    let open = compound(0xD0, 10, &[&b"\xA1\x01c"[..], &[0x40; 8], &map].concat());
    for frame in [huge_count, [&b"\x02\0\0\0\x53\x10\0\x53\x10"[..], &open].concat()] {
        assert!(!parses(&frame).0);
    }
}

#[test]
fn the_corpus_survives_every_cut_and_every_changed_byte() {
    for file in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/amqp10")).unwrap() {
        let input = std::fs::read(file.unwrap().path()).unwrap();
        assert_ne!(parses(&input), (false, false));
        for at in 0..input.len() {
            parses(&input[..at]);
            let mut changed = input.clone();
            for byte in 0..=u8::MAX {
                changed[at] = byte;
                parses(&changed);
            }
        }
    }
}
