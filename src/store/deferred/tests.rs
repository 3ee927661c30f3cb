use std::time::Duration;

use futures_util::FutureExt;
use msmq::wire::{Guid, QueueField};
use tokio::sync::oneshot;

use super::pending::MAX_DECODED;
use super::*;
use crate::store::StoreOptions;

struct Decoded {
    message: Option<Box<UserMessage>>,
    taken: Option<oneshot::Sender<()>>,
}

impl OfferCallback for Decoded {
    fn taken(&mut self, _position: Position) {
        self.taken.take().unwrap().send(()).unwrap();
    }

    fn settled(self: Box<Self>, _outcome: Result<Enqueued, StoreError>) {}

    fn take_decoded(&mut self) -> Option<Box<UserMessage>> {
        self.message.take()
    }
}

fn open() -> (tempfile::TempDir, Store, QueueId) {
    let directory = tempfile::tempdir().unwrap();
    let options = StoreOptions { quota: 1 << 30, history_lifetime: Duration::from_mins(1), history_rows: 10 };
    let store = Store::open(&directory.path().join("store"), options).unwrap();
    let queue = store.queue("orders").unwrap();
    (directory, store, queue)
}

/// Returns when the messages are in the head.
async fn offer(store: &Store, queue: QueueId, ordinals: impl IntoIterator<Item = u32>) {
    for ordinal in ordinals {
        let (id, (taken, is_taken)) = (MessageId { source: Guid::NULL, ordinal }, oneshot::channel());
        let decoded = UserMessage::new(id, 0, Guid::NULL, QueueField::PrivateOnDestination(1));
        let message = NewMessage::plain(queue, 3, decoded.to_packet().unwrap(), 0);
        let waiter = Box::new(Decoded { message: Some(Box::new(decoded)), taken: Some(taken) });
        store.offer(Offer { message, id, writing: WritePolicy::Never, may_be_repeated: false, waiter });
        is_taken.await.unwrap();
    }
    // The writer calls `taken` just before it inserts.
    store.checkpoint().await.unwrap();
}

fn ordinals(store: &Store, queue: QueueId, messages: &[StoredMessage]) -> Vec<Option<u32>> {
    store.take_decoded(queue, messages).into_iter().map(|message| Some(message?.id().ordinal)).collect()
}

#[tokio::test]
async fn every_reader_is_woken_for_each_burst_whichever_reads_first() {
    let (_directory, store, queue) = open();
    let (mut eager, mut slow) = (store.reader(queue), store.reader(queue));
    for round in 0..3 {
        for reader in [&mut eager, &mut slow] {
            assert_eq!(reader.next(10, 10_000).unwrap(), []);
            assert_eq!(reader.wait().now_or_never(), None);
        }
        offer(&store, queue, [3 * round, 3 * round + 1]).await;
        assert_eq!(eager.wait().now_or_never(), Some(()));
        assert_eq!(eager.read(10, 10_000).await.unwrap().len(), 2);
        offer(&store, queue, [3 * round + 2]).await;
        for (reader, unread) in [(&mut eager, 1), (&mut slow, 3)] {
            assert_eq!(reader.wait().now_or_never(), Some(()));
            assert_eq!(reader.read(10, 10_000).await.unwrap().len(), unread);
        }
    }
}

#[tokio::test]
async fn the_decoded_form_is_handed_over_once_and_does_not_survive_the_write() {
    let (_directory, store, queue) = open();
    offer(&store, queue, 0..3).await;
    let messages = store.reader(queue).next(10, 10_000).unwrap();
    assert_eq!(ordinals(&store, queue, &messages[1..2]), [Some(1)]);
    assert_eq!(ordinals(&store, queue, &[0, 2].map(|index| messages[index].clone())), [Some(0), Some(2)]);
    assert_eq!(ordinals(&store, queue, &messages), [None; 3]);
    offer(&store, queue, [3]).await;
    let messages = store.reader(queue).next(10, 10_000).unwrap();
    store.write_head(queue).await.unwrap();
    assert_eq!(ordinals(&store, queue, &messages), [None; 4]);
}

#[tokio::test]
async fn a_backlog_keeps_a_bounded_number_of_decoded_messages() {
    let (_directory, store, queue) = open();
    offer(&store, queue, 0..MAX_DECODED as u32 + 5).await;
    let messages = store.reader(queue).next(usize::MAX, usize::MAX).unwrap();
    let decoded = ordinals(&store, queue, &messages).into_iter().flatten().count();
    assert_eq!((messages.len() as u64, decoded as u64), (MAX_DECODED + 5, MAX_DECODED));
}
