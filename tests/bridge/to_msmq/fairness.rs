//! A route that works off a backlog shares its thread with the tasks that it wakes, such as the sender of its queue.

use std::future::poll_fn;
use std::task::Poll;

use test_support::machine::FakeQueueManager;

use super::TIMEOUT;
use crate::harness::setup::{Setup, incoming, route};

/// The backlog is within the prefetch and the limit of uncommitted bytes, so that nothing else makes the route wait.
#[tokio::test]
async fn a_backlog_of_large_messages_does_not_starve_other_tasks() {
    const COUNT: usize = 7;
    let mut machine = FakeQueueManager::new("win01");
    machine.switch_on().await;
    let setup = Setup::new("", &[("back", route(&machine.queue("q"), "", ""))]);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    for number in 0..COUNT {
        setup.system.put("out", incoming(&format!("{number}{}", "x".repeat(1 << 20))));
    }
    let (broker, mut left, mut longest) = (setup.system.clone(), COUNT, 0);
    let observer = tokio::spawn(poll_fn(move |context| {
        let before = std::mem::replace(&mut left, broker.waiting("out"));
        longest = longest.max(before - left);
        // Stays runnable. With `yield_now` it would also wait for tasks that are woken later.
        context.waker().wake_by_ref();
        if left == 0 { Poll::Ready(longest) } else { Poll::Pending }
    }));
    let longest = tokio::time::timeout(TIMEOUT, observer).await.unwrap().unwrap();
    machine.wait_for(COUNT).await;
    bridge.bridge.stop().await.unwrap();
    assert!(longest <= 2, "the route took {longest} deliveries before another task had a turn");
}
