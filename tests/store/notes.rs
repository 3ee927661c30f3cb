//! Notes: key-value records that the store keeps for other modules.

use mqbridge::internals::store::{Note, NoteCategory, Store};

use crate::harness::memory_store::{MemoryDisk, block_on, options};

#[test]
fn notes_survive_and_the_last_one_of_a_key_counts() {
    let disk = MemoryDisk::new();
    let store = Store::open_on(disk.clone(), options()).unwrap();
    let machine = |key: &str, value: Option<&str>| {
        Note::new(NoteCategory::Machine, key.as_bytes(), value.map(|value| value.as_bytes().to_vec()))
    };
    let queue = Note::new(NoteCategory::Queue, b"a", Some(b"another subject".to_vec()));
    block_on(store.note(vec![machine("a", Some("1")), machine("b", Some("2")), queue, machine("a", Some("3"))]))
        .unwrap();
    block_on(store.note(vec![machine("b", None), machine("c", Some(""))])).unwrap();
    block_on(store.close(true)).unwrap();
    drop(store);
    let store = Store::open_on(disk, options()).unwrap();
    let expected = [(b"a".to_vec(), b"3".to_vec()), (b"c".to_vec(), Vec::new())];
    assert_eq!(store.notes(NoteCategory::Machine).unwrap(), expected);
    assert_eq!(store.notes(NoteCategory::Queue).unwrap(), [(b"a".to_vec(), b"another subject".to_vec())]);
}
