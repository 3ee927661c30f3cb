//! Routing keys that senders choose, some of which have no binding.

use std::panic::catch_unwind;

use rand::SeedableRng;
use rand::rngs::StdRng;

use super::audit::Fate;
use super::broker::Condition;
use super::{DEFAULTS, Random, SEEDS, SENDERS, UNBOUND, World};
use crate::bridge::from_msmq::publishing::machine::{OnUnroutable, Settings};

fn world(seed: u64, condition: Condition) -> World {
    World::new(seed, 1, Settings { unroutable: OnUnroutable::RetryUntilOthersPass, ..DEFAULTS }, condition)
}

fn assert_only_unbound_keys_have_failed(world: &World) {
    for (id, message) in world.env.audit.messages.iter().enumerate() {
        let expected = if message.key >= UNBOUND { Fate::DeadLetter } else { Fate::Delivered };
        assert_eq!(message.fate, Some(expected), "message {id}");
    }
    assert_eq!(world.env.audit.overtaking, 0);
}

#[test]
fn an_unbound_key_fails_within_a_second_of_the_next_message() {
    for (first, second) in [(0, 0), (1, 1), (1, 2), (0, 1)] {
        let mut world = world(1, Condition::Healthy);
        world.send_with_key(first, UNBOUND);
        world.run(60);
        assert_eq!(world.env.audit.messages[0].fate, None, "nothing shows that anything is bound");
        world.send_with_key(second, 0);
        world.run(1);
        assert_only_unbound_keys_have_failed(&world);
    }
}

#[test]
fn a_backlog_of_unbound_keys_does_not_hide_the_messages_behind_it() {
    // The same key from the same transactional sender, and different keys from another sender or without a transaction.
    for (step, first, second) in [(0, 1, 1), (1, 1, 2), (1, 0, 0)] {
        let mut world = world(1, Condition::Healthy);
        (0..300).for_each(|number| world.send_with_key(first, UNBOUND + step * number));
        world.send_with_key(second, 0);
        world.run(3);
        assert_eq!(world.env.audit.count(Fate::Delivered), 1);
        world.run(15);
        assert_only_unbound_keys_have_failed(&world);
    }
}

#[test]
fn a_sender_with_ever_new_unbound_keys_slows_the_others_little() {
    let mut world = world(1, Condition::Healthy);
    (0..1200).for_each(|number| world.send_with_key(0, if number % 12 == 0 { UNBOUND + number } else { 0 }));
    world.run(5);
    assert_only_unbound_keys_have_failed(&world);
}

#[test]
fn messages_wait_while_nothing_is_bound_and_any_overtaking_is_reported() {
    for seed in test_support::seeds::range(SEEDS) {
        let mut world = world(seed, Condition::Unbound);
        (0..30).for_each(|number| world.send_with_key((number % 3) as u8, number % 4));
        world.run(1 + seed % 20);
        assert_eq!(world.nodes[0].rows.len(), 30);
        world.finish();
        let audit = &world.env.audit;
        assert_eq!(audit.count(Fate::Delivered), 30, "seed {seed}");
        assert!(audit.overtaking <= audit.reported_overtaking.min(1), "seed {seed}");
    }
}

#[test]
fn a_binding_that_is_removed_after_a_failure_makes_new_messages_wait() {
    let mut world = world(1, Condition::Healthy);
    world.send_with_key(1, UNBOUND);
    world.send_with_key(1, 0);
    world.run_with(1, |world| {
        if world.env.audit.count(Fate::DeadLetter) == 1 && world.env.broker.condition == Condition::Healthy {
            world.env.broker.condition = Condition::Unbound;
            (0..5).for_each(|key| world.send_with_key(1, key));
        }
    });
    world.run(30);
    assert_eq!(world.nodes[0].rows.len(), 5);
}

#[test]
fn unbound_keys_survive_faults() {
    let run = |seed: u64| {
        let (mut world, mut random) = (world(seed, Condition::Healthy), Random(StdRng::seed_from_u64(!seed)));
        world.run_with(20, |world| {
            if random.one_in(10) {
                let key = random.below(3) + if random.one_in(8) { UNBOUND } else { 0 };
                world.send_with_key(random.below(SENDERS.into()) as u8, key);
            }
            if random.one_in(100) {
                world.inject_fault();
            }
        });
        (world.env.broker.condition, world.env.dead_letters_are_full) = (Condition::Healthy, false);
        // The last unbound keys need messages behind them.
        for _ in 0..40 {
            world.send_with_key(0, 0);
            world.run(1);
        }
        world.finish();
    };
    for seed in test_support::seeds::range(SEEDS / 4) {
        assert!(catch_unwind(|| run(seed)).is_ok(), "seed {seed}");
    }
}
