//! With a full, failing or corrupted disk, the store reports the error, loses no acknowledged message and recovers when
//! it can.

use std::thread;
use std::time::{Duration, Instant};

use mqbridge::internals::store::{Depth, Position, Store, StoreError};

use crate::harness::memory_store::{
    SeededRng, TIMEOUT, block_on, frames, id, memory, message, options, put, read_all, run, stored, submit,
    submit_together, wait_until,
};
use crate::harness::moves::Moves;

/// Retries `attempt` until it succeeds.
fn eventually<T>(mut attempt: impl FnMut() -> Result<T, StoreError>) -> T {
    let start = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(error) => assert!(start.elapsed() < TIMEOUT, "it does not recover: {error}"),
        }
        thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn a_full_disk_refuses_writes_and_recovers_without_a_restart() {
    let (disk, store, queue) = memory();
    disk.set_capacity(Some(2 << 20));
    let mut kept = Vec::new();
    let mut refusals = Vec::new();
    for number in 0..600_u32 {
        let mut new = message(queue, 3, number.to_be_bytes().repeat(2000));
        new.duplicate_key = Some(id(1, number));
        match submit(&store, new.clone()) {
            Ok(_) => kept.push(new.frame),
            Err(error) => refusals.push((error, new)),
        }
        if refusals.len() == 5 {
            break;
        }
    }
    assert_eq!(refusals.len(), 5, "the disk has filled up");
    for (error, _) in &refusals {
        let text = error.to_string();
        assert!(text.contains("the medium") && text.contains("No space left on device"), "{text}");
    }
    assert!(kept.len() > 100, "{}", kept.len());
    let read = read_all(&store, queue);
    assert!(frames(&read).starts_with(&frames_of(&kept)), "what was stored is read while the disk is full");

    disk.set_capacity(None);
    let mut last = None;
    for (_, new) in refusals {
        // The first attempt may have reached the disk.
        last = Some(eventually(|| submit(&store, new.clone())));
        kept.push(new.frame);
    }
    assert!(last.is_some());
    let read = read_all(&store, queue);
    let (mut found, mut expected) = (frames(&read), frames_of(&kept));
    found.sort_unstable();
    expected.sort_unstable();
    assert!(found == expected, "each once");
    assert_eq!(store.depth(queue).messages, kept.len() as u64);
    drop(store);
    assert_eq!(Store::open_on(disk, options()).unwrap().depth(queue).messages, kept.len() as u64);
}

fn frames_of(kept: &[bytes::Bytes]) -> Vec<&[u8]> {
    kept.iter().map(|frame| &frame[..]).collect()
}

#[test]
fn while_the_disk_fails_submissions_are_refused_soon_and_the_depth_is_still_known() {
    let (disk, store, queue) = memory();
    put(&store, message(queue, 3, "a"));
    let condition = store.condition();
    assert!(condition.is_writable && condition.commits > 0, "{condition:?}");
    assert_eq!((condition.used, condition.quota, condition.failures), (1, options().quota, 0));
    disk.die_in(0);
    let mut waits: Vec<_> = (0..20)
        .map(|_| {
            let start = Instant::now();
            let error = submit(&store, message(queue, 3, "b")).unwrap_err();
            assert!(matches!(error, StoreError::Disk(_)), "{error}");
            start.elapsed()
        })
        .collect();
    assert!(block_on(store.remove(queue, Vec::new())).is_err());
    // Check the median, because a stalled machine can delay single requests. Waiting for the writer's retry would take
    // seconds.
    waits.sort_unstable();
    assert!(waits[10] < Duration::from_secs(1), "{waits:?}");
    assert_eq!(store.depth(queue), Depth { messages: 1, bytes: 1 });
    let condition = store.condition();
    assert!(!condition.is_writable && condition.failures > 0, "{condition:?}");
    disk.heal();
    eventually(|| submit(&store, message(queue, 3, "c")));
    assert!(store.condition().is_writable);
    assert!(!store.has_lost_its_writer());
    assert_eq!(frames(&read_all(&store, queue)), [b"a", b"c"]);
}

/// A bridge that is not ready may get no further message, so the store must not wait for one.
#[test]
fn an_idle_store_is_writable_again_once_its_disk_works() {
    let (disk, store, queue) = memory();
    disk.die_in(0);
    // The first request fails in its write, and the second one after the database has failed to reopen.
    for _ in 0..2 {
        submit(&store, message(queue, 3, "a")).unwrap_err();
    }
    assert!(!store.condition().is_writable);
    disk.heal();
    wait_until("it is writable", || store.condition().is_writable);
}

#[test]
fn a_store_whose_disk_fails_closes_with_an_error_and_ends() {
    let (disk, store, queue) = memory();
    disk.die_in(0);
    submit(&store, message(queue, 3, "b")).unwrap_err();
    let error = block_on(store.close(true)).unwrap_err();
    assert!(matches!(error, StoreError::Disk(_)), "{error}");
    drop(store);
    // The shutdown was not clean.
    disk.heal();
    let store = Store::open_on(disk, options()).unwrap();
    assert_eq!(store.depth(queue), Depth::default());
}

#[test]
fn an_arrival_given_before_a_failed_commit_is_not_given_again() {
    let (disk, store, queue) = memory();
    let arrival = |position: Position| position.to_string();
    let before = put(&store, message(queue, 3, "a"));
    disk.fail_in(3);
    let _ = submit(&store, message(queue, 3, "b"));
    disk.heal();
    let after = stored(&Ok(eventually(|| submit(&store, message(queue, 3, "c")))));
    assert_eq!(arrival(before), "priority 3, arrival 1");
    assert_eq!(arrival(after), "priority 3, arrival 3");
}

#[test]
fn a_failed_read_is_transient() {
    for reads in 0..12 {
        let (disk, store, queue) = memory();
        let sent: Vec<_> = (0..40_u8).map(|n| vec![n; 20_000]).collect();
        for frame in &sent {
            put(&store, message(queue, 3, frame.clone()));
        }
        drop(store);
        // Reopen the store so that the engine's cache is empty.
        let store = Store::open_on(disk.clone(), options()).unwrap();
        let mut reader = store.reader(queue);
        disk.fail_read_in(reads);
        let mut read = Vec::new();
        let start = Instant::now();
        while read.len() < sent.len() {
            assert!(start.elapsed() < TIMEOUT, "{} of {} are read", read.len(), sent.len());
            match reader.next(3, usize::MAX) {
                Ok(some) => read.extend(some),
                Err(StoreError::Unreadable { .. } | StoreError::Disk(_)) => thread::sleep(Duration::from_millis(5)),
                Err(error) => panic!("{error}"),
            }
        }
        assert!(frames(&read) == sent, "in order, each once");
        eventually(|| submit(&store, message(queue, 3, "more")));
    }
}

/// Several senders resend unacknowledged messages and a reader removes what it reads, while the disk fails repeatedly.
#[test]
fn with_a_disk_that_fails_now_and_then_every_message_is_read_once() {
    const SENDERS: u8 = 3;
    const EACH: u32 = 300;
    let (disk, store, queue) = memory();
    thread::scope(|scope| {
        for sender in 0..SENDERS {
            let store = store.clone();
            scope.spawn(move || {
                for ordinal in 0..EACH {
                    let mut new = message(queue, 3, [u32::from(sender).to_be_bytes(), ordinal.to_be_bytes()].concat());
                    new.duplicate_key = Some(id(sender, ordinal));
                    eventually(|| submit(&store, new.clone()));
                }
            });
        }
        let mut reader = store.reader(queue);
        let mut random = SeededRng(11);
        let mut read = Vec::new();
        let mut progress = Instant::now();
        while read.len() < usize::from(SENDERS) * EACH as usize {
            assert!(progress.elapsed() < 2 * TIMEOUT, "nothing comes behind {} messages", read.len());
            if random.below(20) == 0 {
                disk.fail_in(random.below(40) as u64);
            }
            if random.below(20) == 0 {
                disk.fail_read_in(random.below(10) as u64);
            }
            let some = eventually(|| reader.next(5, usize::MAX));
            let positions: Vec<_> = some.iter().map(|message| message.position).collect();
            if some.is_empty() {
                run(async { tokio::time::timeout(Duration::from_millis(20), reader.wait()).await.ok() });
            } else {
                eventually(|| block_on(store.remove(queue, positions.clone())));
                progress = Instant::now();
            }
            read.extend(some.into_iter().map(|message| message.frame));
        }
        for sender in 0..SENDERS {
            let of_sender: Vec<_> = read.iter().filter(|frame| frame[3] == sender).collect();
            assert_eq!(of_sender.len(), EACH as usize);
            assert!(of_sender.is_sorted(), "in order");
        }
    });
    disk.heal();
    eventually(|| block_on(store.remove(queue, vec![])));
    assert_eq!(store.depth(queue), Depth::default());
}

#[test]
fn a_damaged_message_is_named_and_can_be_skipped_moved_past_and_removed() {
    let (disk, store, queue) = memory();
    // One frame is stored inline and the other in slices.
    let inline = SeededRng(1).bytes(500);
    let sliced = SeededRng(2).bytes(50_000);
    let sent = [b"first".to_vec(), inline.clone(), b"third".to_vec(), sliced.clone(), b"fifth".to_vec()];
    let positions: Vec<_> = sent.iter().map(|frame| put(&store, message(queue, 3, frame.clone()))).collect();
    drop(store);
    assert!(disk.damage(&inline[..100], |bytes| bytes[50] ^= 1));
    assert!(disk.damage(&sliced[40_000..40_100], |bytes| bytes[0] ^= 0x80));

    let store = Store::open_on(disk.clone(), options()).unwrap();
    let mut reader = store.reader(queue);
    assert_eq!(frames(&reader.next(9, usize::MAX).unwrap()), [b"first"], "what is before it comes first");
    for _ in 0..2 {
        let error = reader.next(9, usize::MAX).unwrap_err();
        let text = error.to_string();
        let StoreError::Unreadable { position, .. } = error else { panic!("{error}") };
        assert_eq!(position, positions[1]);
        assert!(text.contains("priority 3, arrival 2") && text.contains("checksum"), "{text}");
    }
    reader.skip(positions[1]);
    assert_eq!(frames(&reader.next(9, usize::MAX).unwrap()), [b"third"]);
    assert!(matches!(reader.next(9, 9), Err(StoreError::Unreadable { position, .. }) if position == positions[3]));
    reader.skip(positions[3]);
    assert_eq!(frames(&reader.next(9, usize::MAX).unwrap()), [b"fifth"]);
    assert!(reader.next(9, usize::MAX).unwrap().is_empty());

    let latest = store.latest(queue, 4, usize::MAX).unwrap();
    assert_eq!((frames(&latest.messages), latest.unreadable), (vec![&b"fifth"[..], b"third"], 2));

    // The damaged message stays until it is removed.
    reader.rewind();
    assert_eq!(reader.next(1, usize::MAX).unwrap().len(), 1);
    assert!(reader.next(1, usize::MAX).is_err());
    assert_eq!(store.depth(queue).messages, 5);
    block_on(store.remove(queue, vec![positions[1], positions[3]])).unwrap();
    assert_eq!(frames(&reader.next(9, usize::MAX).unwrap()), [&b"third"[..], b"fifth"]);
    assert_eq!(store.depth(queue), Depth { messages: 3, bytes: 15 });
}

#[test]
fn a_damaged_row_header_is_detected_and_the_counts_recover_when_the_queue_is_empty() {
    let (disk, store, queue) = memory();
    let failed = store.queue("failed").unwrap();
    let frame = SeededRng(1).bytes(300);
    let bad = put(&store, message(queue, 3, frame.clone()));
    let good = put(&store, message(queue, 3, "good"));
    drop(store);
    // Corrupt the length in the row header, 24 bytes before the checksums.
    let mut head = vec![1, 0, 0, 0];
    head.extend(300_u32.to_be_bytes());
    assert!(disk.damage(&head, |bytes| bytes[7] ^= 1));
    let store = Store::open_on(disk, options()).unwrap();
    assert!(matches!(store.reader(queue).next(9, 9), Err(StoreError::Unreadable { position, .. }) if position == bad));
    assert!(matches!(store.oldest(queue), Err(StoreError::Unreadable { position, .. }) if position == bad));
    let why = mqbridge::internals::store::SetAside { origin: "q".into(), class: 1, reason: "r".into(), at: 1 };
    let moved = block_on(store.set_aside(queue, bad, failed, why));
    assert!(matches!(moved, Err(StoreError::Unreadable { position, .. }) if position == bad));
    block_on(store.remove(queue, vec![bad])).unwrap();
    assert_eq!(store.depth(queue).messages, 1);
    block_on(store.remove(queue, vec![good])).unwrap();
    assert_eq!(store.total_depth(), Depth::default());
}

/// The read that finds the damage succeeds with the messages before it, so only later errors can report the damage.
#[test]
fn errors_name_the_remedy_after_a_read_stopped_at_a_damaged_page() {
    let (disk, store, queue) = memory();
    let sent: Vec<_> = (0..60).map(|seed| SeededRng(seed).bytes(900)).collect();
    // A single commit leaves no old copies of the pages.
    for outcome in submit_together(&store, sent.iter().map(|frame| message(queue, 3, frame.clone())).collect()) {
        stored(&outcome);
    }
    drop(store);
    assert!(disk.zero_page_of(&sent[30]));
    let store = Store::open_on(disk.clone(), options()).unwrap();
    // The reopening that the reader requests fails, so the database stays closed.
    disk.die_in(0);
    let mut reader = store.reader(queue);
    let before = reader.next(60, usize::MAX).unwrap();
    assert!((1..=30).contains(&before.len()), "{}", before.len());
    wait_until("the reopening fails", || store.condition().failures > 0);
    let error = reader.next(60, usize::MAX).unwrap_err().to_string();
    assert!(error.contains("mqbridge store salvage"), "{error}");
}

#[test]
fn errors_name_the_remedy_after_the_reopening_found_damage() {
    let (disk, store, queue) = memory();
    put(&store, message(queue, 3, "a"));
    disk.die_in(0);
    submit(&store, message(queue, 3, "b")).unwrap_err();
    // The file begins with redb's magic number.
    disk.flip(0);
    wait_until("readers report the damage", || {
        store.oldest(queue).is_err_and(|error| error.to_string().contains("mqbridge store salvage"))
    });
}
