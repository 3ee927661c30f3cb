//! Property test: no sequence of operator commands loses, duplicates or reorders messages.

use std::collections::BTreeMap;

use mqbridge::internals::bridge::Record;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;

use crate::harness::orders_route::{FAILED, ORDERS, between, message, orders, send};
use crate::harness::queue_admin::MoveRequest;
use crate::harness::setup::{RunningBridge, Setup};

const QUEUES: [&str; 4] = [ORDERS, FAILED, r"private$\orders;later", r"system$;deadletter"];

#[derive(Clone, Debug)]
enum OperatorAction {
    Send(u32),
    Move {
        from: usize,
        to: usize,
        limit: Option<u64>,
        only_even: bool,
    },
    Purge(usize),
    Export(usize),
    /// Imports the most recent export.
    Import(usize),
    Restart,
}

fn steps() -> impl Strategy<Value = Vec<OperatorAction>> {
    let queue = || 0..QUEUES.len();
    let step = prop_oneof![
        3 => (1..9_u32).prop_map(OperatorAction::Send),
        6 => (queue(), queue(), proptest::option::of(1..6_u64), any::<bool>())
            .prop_map(|(from, to, limit, only_even)| OperatorAction::Move { from, to, limit, only_even }),
        1 => queue().prop_map(OperatorAction::Purge),
        2 => queue().prop_map(OperatorAction::Export),
        2 => queue().prop_map(OperatorAction::Import),
        1 => Just(OperatorAction::Restart),
    ];
    prop::collection::vec(step, 1..16)
}

/// The expected contents of each queue, as message ordinals.
#[derive(Default)]
struct QueueModel {
    queues: BTreeMap<usize, Vec<u32>>,
    exported: (Vec<Record>, Vec<u32>),
    next: u32,
}

impl QueueModel {
    fn queue(&mut self, queue: usize) -> &mut Vec<u32> {
        self.queues.entry(queue).or_default()
    }

    async fn step(&mut self, running: RunningBridge, setup: &Setup, step: OperatorAction) -> RunningBridge {
        match step {
            OperatorAction::Send(count) => {
                let ordinals: Vec<_> = (self.next..self.next + count).map(|ordinal| ordinal + 1).collect();
                send(&running, ordinals.iter().copied().map(message)).await;
                self.next += count;
                self.queue(0).extend(ordinals);
            }
            OperatorAction::Move { from, to, limit, only_even } => {
                let conditions = if only_even { vec!["label=even".parse().unwrap()] } else { Vec::new() };
                let order = MoveRequest { conditions, limit, ..between(QUEUES[from], QUEUES[to]) };
                if !self.queues.contains_key(&from) || from == to {
                    assert!(running.order(order).await.is_err());
                    return running;
                }
                let mut left = limit.unwrap_or(u64::MAX);
                let mut moved = Vec::new();
                self.queue(from).retain(|ordinal| {
                    let is_moved = left > 0 && (!only_even || ordinal.is_multiple_of(2));
                    if is_moved {
                        left -= 1;
                        moved.push(*ordinal);
                    }
                    !is_moved
                });
                assert_eq!(running.order(order).await.unwrap().messages, moved.len() as u64);
                self.queue(to).extend(moved);
            }
            OperatorAction::Purge(queue) => {
                if self.queues.contains_key(&queue) {
                    let count = self.queue(queue).drain(..).count() as u64;
                    assert_eq!(running.purge(QUEUES[queue]).await.unwrap().messages, count);
                }
            }
            OperatorAction::Export(queue) => {
                if let Some(ordinals) = self.queues.get(&queue) {
                    self.exported = (running.export(QUEUES[queue]), ordinals.clone());
                }
            }
            OperatorAction::Import(queue) => {
                let (records, ordinals) = self.exported.clone();
                let mut seen = self.queue(queue).clone();
                let mut doubles = 0;
                for ordinal in &ordinals {
                    doubles += u64::from(seen.contains(ordinal));
                    seen.push(*ordinal);
                }
                let imported = running.import(QUEUES[queue], &records).await.unwrap();
                assert_eq!((imported.messages, imported.duplicates), (ordinals.len() as u64, doubles));
                self.queue(queue).extend(ordinals);
            }
            OperatorAction::Restart => {
                running.bridge.stop().await.unwrap();
                return setup.start().await;
            }
        }
        running
    }
}

#[test]
fn any_sequence_of_operator_commands_conserves_messages() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let config = ProptestConfig { max_shrink_iters: 50, ..test_support::seeds::properties(24) };
    TestRunner::new(config)
        .run(&steps(), |steps| {
            runtime.block_on(async {
                let setup = Setup::new("", &[orders("", "")]);
                setup.system.disconnect("away");
                let mut running = setup.start().await;
                let mut model = QueueModel::default();
                model.queues.extend([(0, Vec::new()), (3, Vec::new())]);
                for step in steps {
                    running = model.step(running, &setup, step).await;
                    for (queue, ordinals) in &model.queues {
                        assert_eq!(running.ordinals(QUEUES[*queue]), *ordinals, "{}", QUEUES[*queue]);
                    }
                }
                running.bridge.stop().await.unwrap();
            });
            Ok(())
        })
        .unwrap();
}
