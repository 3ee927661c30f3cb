use super::*;

const SETTINGS: Settings =
    Settings { prefetch: 3, exclusive: true, yields_queue: false, retry_interval: Duration::from_secs(5) };

fn at(seconds: u64) -> Moment {
    Moment::from_start(Duration::from_secs(seconds))
}

fn open(settings: Settings) -> PullMachine {
    let mut machine = PullMachine::new(settings, at(0));
    assert_eq!(machine.poll(at(0)), None, "the queue stays closed until the route can publish");
    machine.set_can_take(at(0), true);
    assert_eq!(machine.poll(at(0)), Some(Action::Open));
    machine.opened();
    machine
}

fn start(machine: &mut PullMachine, now: Moment) -> (Ticket, Duration) {
    match machine.poll(now) {
        Some(Action::Start { ticket, wait }) => (ticket, wait),
        other => panic!("{other:?}"),
    }
}

fn take<const N: usize>(machine: &mut PullMachine) -> [Ticket; N] {
    [(); N].map(|()| {
        let (ticket, _) = start(machine, at(0));
        machine.received(at(0), 100, 3);
        ticket
    })
}

fn actions(machine: &mut PullMachine, now: Moment) -> Vec<Action> {
    let mut actions: Vec<_> = std::iter::from_fn(|| machine.poll(now)).take(8).collect();
    actions.dedup();
    actions
}

#[test]
fn receives_end_in_order_and_before_further_starts() {
    let mut machine = open(SETTINGS);
    let [first, second, _] = take(&mut machine);
    machine.settled(second, Ok(()));
    assert_eq!(machine.poll(at(0)), None);
    machine.settled(first, Ok(()));
    assert_eq!([machine.poll(at(0)), machine.poll(at(0))], [first, second].map(Action::Delete).map(Some));
    assert_eq!(start(&mut machine, at(0)).1, Duration::ZERO);
}

#[test]
fn windows_waits_only_while_nothing_is_held() {
    let mut machine = open(SETTINGS);
    let [first] = take(&mut machine);
    assert_eq!(start(&mut machine, at(0)).1, Duration::ZERO);
    machine.found_nothing();
    assert_eq!(machine.poll(at(1)), None);
    machine.settled(first, Ok(()));
    assert_eq!(machine.poll(at(1)), Some(Action::Delete(first)));
    assert_eq!(start(&mut machine, at(1)).1, LONG_POLL);
    machine.found_nothing();
    assert_eq!((machine.poll(at(1)), machine.deadline(at(1))), (None, Some(at(1) + MIN_POLL_INTERVAL)));
}

#[test]
fn large_messages_limit_the_prefetch() {
    let mut machine = open(SETTINGS);
    for _ in 0..2 {
        start(&mut machine, at(0));
        machine.received(at(0), 4 << 20, 3);
    }
    assert_eq!(machine.poll(at(0)), None);
}

#[test]
fn overdue_messages_go_back_and_the_route_waits_for_the_store() {
    for yields_queue in [false, true] {
        let mut machine = open(Settings { yields_queue, ..SETTINGS });
        let [first, second, third] = take(&mut machine);
        machine.settled(second, Ok(()));
        assert_eq!((machine.poll(at(44)), machine.deadline(at(44))), (None, Some(at(45))));
        let unwind = Action::Unwind { count: 2, cause: Unwinding::Overdue };
        let mut expected = vec![unwind, Action::GiveBack(first), Action::Delete(second), Action::GiveBack(third)];
        expected.extend(yields_queue.then_some(Action::Close));
        assert_eq!(actions(&mut machine, at(45)), expected);
        machine.settled(first, Ok(()));
        assert_eq!(machine.poll(at(600)), None);
        machine.settled(third, Ok(()));
        assert_eq!(machine.poll(at(600)).map(|action| action == Action::Open), Some(yields_queue));
    }
}

#[test]
fn a_failed_write_gives_back_everything_until_the_retry() {
    let mut machine = open(SETTINGS);
    let [first, second] = take(&mut machine);
    machine.settled(first, Err("full".to_owned()));
    machine.settled(second, Err("interrupted".to_owned()));
    let unwind = Action::Unwind { count: 2, cause: Unwinding::NotStored("full".to_owned()) };
    assert_eq!(actions(&mut machine, at(1)), [unwind, Action::GiveBack(first), Action::GiveBack(second)]);
    assert_eq!(machine.deadline(at(1)), Some(at(6)));
    start(&mut machine, at(6));
}

#[test]
fn a_blocked_route_yields_its_queue_only_if_it_keeps_nothing_on_disk() {
    for yields_queue in [false, true] {
        let mut machine = open(Settings { yields_queue, ..SETTINGS });
        machine.set_can_take(at(10), false);
        machine.set_can_take(at(20), false);
        assert_eq!((machine.poll(at(54)), machine.deadline(at(54))), (None, yields_queue.then_some(at(55))));
        assert_eq!(machine.poll(at(55)), yields_queue.then_some(Action::Close));
    }
}

#[test]
fn a_stop_deletes_what_becomes_safe_in_time_and_gives_back_the_rest() {
    let mut machine = open(SETTINGS);
    let [first, second] = take(&mut machine);
    machine.stop(at(2));
    assert_eq!(machine.poll(at(0)), None);
    machine.settled(first, Ok(()));
    assert_eq!(actions(&mut machine, at(1)), [Action::Delete(first)]);
    let unwind = Action::Unwind { count: 1, cause: Unwinding::Stopping };
    assert_eq!(actions(&mut machine, at(2)), [unwind, Action::GiveBack(second), Action::Close, Action::Exit]);
}

#[test]
fn the_first_messages_of_each_priority_are_in_doubt_until_the_queue_was_empty() {
    let mut machine = open(Settings { prefetch: 2, ..SETTINGS });
    let pull = |machine: &mut PullMachine, priority| {
        let (ticket, _) = start(machine, at(9));
        let is_in_doubt = machine.received(at(0), 100, priority);
        machine.settled(ticket, Ok(()));
        assert_eq!(machine.poll(at(9)), Some(Action::Delete(ticket)));
        is_in_doubt
    };
    assert_eq!([7, 7, 7, 3, 3, 3].map(|priority| pull(&mut machine, priority)), [true, true, false, true, true, false]);
    start(&mut machine, at(0));
    machine.found_nothing();
    assert!(!pull(&mut machine, 0));
}

#[test]
fn a_message_that_was_given_back_is_still_in_doubt() {
    let mut machine = open(Settings { prefetch: 1, ..SETTINGS });
    let [refused] = take(&mut machine);
    machine.settled(refused, Err("full".to_owned()));
    assert_eq!(actions(&mut machine, at(0)).last(), Some(&Action::GiveBack(refused)));
    for is_in_doubt in [true, false] {
        let (ticket, _) = start(&mut machine, at(9));
        assert_eq!(machine.received(at(9), 100, 3), is_in_doubt);
        machine.settled(ticket, Ok(()));
        assert_eq!(machine.poll(at(9)), Some(Action::Delete(ticket)));
    }
}

#[test]
fn a_message_whose_transfer_was_slow_has_time_to_become_safe() {
    let mut machine = open(Settings { prefetch: 1, ..SETTINGS });
    let (ticket, _) = start(&mut machine, at(0));
    machine.received(at(60), 4 << 20, 3);
    assert_eq!((machine.poll(at(60)), machine.deadline(at(60))), (None, Some(at(65))));
    machine.settled(ticket, Ok(()));
    assert_eq!(machine.poll(at(61)), Some(Action::Delete(ticket)));
}

#[test]
fn the_first_start_does_not_wait() {
    let mut machine = open(SETTINGS);
    assert_eq!(start(&mut machine, at(0)).1, Duration::ZERO);
    machine.found_nothing();
    assert_eq!(start(&mut machine, at(0)).1, LONG_POLL);
    assert!(!machine.received(at(1), 100, 3), "it arrived after the queue was empty");
}

#[test]
fn a_halt_ends_the_earlier_messages_and_then_closes_the_queue() {
    let mut machine = open(SETTINGS);
    let [first] = take(&mut machine);
    let (second, _) = start(&mut machine, at(0));
    machine.halt(at(0));
    assert_eq!(machine.poll(at(10)), None);
    machine.settled(first, Ok(()));
    assert_eq!(actions(&mut machine, at(1)), [Action::Delete(first), Action::GiveBack(second), Action::Close]);
    assert_eq!((machine.deadline(at(1)), machine.poll(at(5))), (Some(at(5)), Some(Action::Open)));
}

#[test]
fn a_refused_lock_limits_the_next_connection_to_one() {
    let mut machine = open(SETTINGS);
    let [first] = take(&mut machine);
    start(&mut machine, at(0));
    assert_eq!(machine.lock_refused(at(0)), 1);
    machine.settled(first, Ok(()));
    assert_eq!(machine.poll(at(0)), Some(Action::Open));
    machine.opened();
    let [second] = take(&mut machine);
    assert_eq!(machine.poll(at(0)), None);

    machine.settled(second, Ok(()));
    machine.disconnected(at(0));
    assert_eq!(machine.poll(at(5)), Some(Action::Open));
    machine.opened();
    for _ in 0..SETTINGS.prefetch {
        start(&mut machine, at(5));
        machine.received(at(5), 100, 3);
    }
}
