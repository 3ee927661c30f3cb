use super::*;

const SETTINGS: Settings = Settings {
    max_in_flight: 8,
    max_read: usize::MAX,
    transactional_order: true,
    strict_order: false,
    unroutable: OnUnroutable::Retry,
    expiry: OnExpiry::ToDisk,
    max_deadlines: 100,
    chance: || 1.0,
};

type Actions = Vec<Action<(), u64>>;

struct Fixture {
    machine: ForwarderMachine<(), u64>,
    now: Moment,
    clock_offset: u64,
}

fn at(number: u64) -> Position {
    Position::of_lowest_priority(number)
}

fn plain(number: u64) -> QueuedMessage<()> {
    QueuedMessage { position: at(number), size: 100, sender: None, time_left: None, is_repeat: false, message: () }
}

fn from(sender: u8, number: u64) -> QueuedMessage<()> {
    QueuedMessage { sender: Some(Guid::from_random([sender; 16])), ..plain(number) }
}

fn lasting(seconds: u64, number: u64) -> QueuedMessage<()> {
    QueuedMessage { time_left: Some(Duration::from_secs(seconds)), ..plain(number) }
}

fn read(rewind: bool, limit: usize) -> Action<(), u64> {
    Action::Read { rewind, limit, bytes: READ_BYTES }
}

impl Fixture {
    fn forwarding(settings: Settings) -> Self {
        let mut it =
            Self { machine: ForwarderMachine::new(settings, BrokerLink::Up), now: Moment::default(), clock_offset: 0 };
        assert_eq!(it.on(Event::Locked(UnconfirmedPositions::new())), [Action::OpenOutlet]);
        assert_eq!(it.on(Event::OutletOpened), [Action::ReportForwarding, read(false, 8)]);
        it
    }

    fn on(&mut self, event: Event<(), u64>) -> Actions {
        self.machine.handle(self.now, event);
        let mut actions = Vec::new();
        while !matches!(actions.last(), Some(Action::Exit { .. }))
            && let Some(action) = self.machine.poll(self.now)
        {
            if let Action::Publish(messages) = &action {
                for message in messages {
                    self.machine.handle(self.now, Event::Published(message.position, message.size));
                }
            }
            actions.push(action);
        }
        actions
    }

    fn read(&mut self, messages: impl IntoIterator<Item = QueuedMessage<()>>) -> Actions {
        self.on(Event::Read(Ok(messages.into_iter().collect())))
    }

    fn answer(&mut self, number: u64, answer: Result<(), DeliveryError>) -> Actions {
        self.on(Event::Answered(vec![(at(number), number, answer)]))
    }

    fn next_timer(&mut self, depth: u64) -> Actions {
        self.now = self.machine.deadline().unwrap();
        self.on(Event::Timer { depth, unix_now: self.now.since_start().as_secs() + self.clock_offset })
    }

    fn scan(&mut self, message: QueuedMessage<()>) {
        self.on(Event::Scannable);
        assert_eq!(self.next_timer(1), [Action::Scan { rewind: false }]);
        self.on(Event::Scanned { messages: vec![message], is_end: true });
    }
}

#[test]
fn only_transactional_messages_of_one_sender_wait_for_each_other() {
    let mut it = Fixture::forwarding(SETTINGS);
    let actions = it.read([from(1, 1), from(1, 2), from(2, 3), plain(4), plain(5)]);
    assert_eq!(actions, [Action::Publish(vec![from(1, 1), from(2, 3), plain(4), plain(5)])]);
    assert_eq!(it.answer(1, Ok(())), [Action::Remove(vec![1]), Action::Publish(vec![from(1, 2)]), read(false, 4)]);
}

#[test]
fn the_first_message_of_each_outlet_is_confirmed_before_the_next_is_published() {
    let mut it = Fixture::forwarding(SETTINGS);
    it.on(Event::MayReject(false));
    for first in [1, 4] {
        assert_eq!(it.read([from(1, first), from(1, first + 1)]), [Action::Publish(vec![from(1, first)])]);
        assert_eq!(it.answer(first, Ok(())), [Action::Remove(vec![first]), read(true, 8)]);
        let rest = [first + 1, first + 2];
        assert_eq!(it.read(rest.map(|number| from(1, number))), [Action::Publish(rest.map(plain).into())]);
        it.on(Event::Answered(rest.map(|number| (at(number), number, Ok(()))).into()));
        it.on(Event::Link(BrokerLink::Down));
        it.on(Event::Link(BrokerLink::Up));
        assert_eq!(it.next_timer(0), [Action::OpenOutlet]);
        it.on(Event::OutletOpened);
    }
}

#[test]
fn pipelined_messages_are_answered_before_the_route_waits_again() {
    let mut it = Fixture::forwarding(SETTINGS);
    let unordered = |number| QueuedMessage { sender: None, ..from(1, number) };
    it.on(Event::MayReject(false));
    it.read([plain(0)]);
    it.answer(0, Ok(()));
    assert_eq!(it.read([from(1, 1), from(1, 2)]), [Action::Publish(vec![unordered(1), unordered(2)])]);
    it.on(Event::MayReject(true));
    assert_eq!(it.answer(1, Ok(())), [Action::Remove(vec![1]), read(false, 7)]);
    assert_eq!(it.read([from(1, 3), from(1, 4)]), []);
    assert_eq!(it.answer(2, Ok(())), [Action::Remove(vec![2]), read(true, 8)]);
    assert_eq!(it.read([from(1, 3), from(1, 4)]), [Action::Publish(vec![from(1, 3)])]);
}

#[test]
fn after_a_nack_the_window_drains_and_reopens_from_one_message() {
    let mut it = Fixture::forwarding(SETTINGS);
    it.read([plain(1), plain(2)]);
    assert!(
        it.answer(1, Err(DeliveryError::interrupted("full")))
            .contains(&Action::ReportFailing(RouteFailure::Broker(DeliveryError::interrupted("full"))))
    );
    assert_eq!(it.machine.deadline(), None);
    assert_eq!(it.answer(2, Ok(())), [Action::Remove(vec![2])]);
    assert_eq!(it.next_timer(2), [Action::OpenOutlet]);
    assert_eq!(it.on(Event::OutletOpened), [read(true, 1)]);
    assert_eq!(it.read([plain(1)]), [Action::Publish(vec![QueuedMessage { is_repeat: true, ..plain(1) }])]);
    assert_eq!(it.answer(1, Ok(())), [Action::ReportForwarding, Action::Remove(vec![1]), read(false, 1)]);
    assert_eq!(it.read([plain(2)]), [read(false, 1)], "confirmed, though not removed yet");
    for (number, limit) in [(3, 1), (4, 1), (5, 2)] {
        it.read([plain(number)]);
        assert_eq!(it.answer(number, Ok(())).pop(), Some(read(false, limit)));
    }
}

#[test]
fn an_unroutable_message_is_handled_as_configured() {
    let error = || DeliveryError::Unroutable(connector_api::Fault::unclassified("NO_ROUTE"));
    for (unroutable, expected) in [
        (OnUnroutable::Retry, Action::ReportRetry(1, error())),
        (OnUnroutable::SetAside, Action::SetAside(vec![(1, error())])),
        (OnUnroutable::Drop, Action::Drop(vec![1])),
    ] {
        let mut it = Fixture::forwarding(Settings { unroutable, ..SETTINGS });
        it.read([plain(1)]);
        assert_eq!(it.answer(1, Err(error()))[0], expected);
        assert!(!it.machine.is_in_doubt(at(1)));
    }
}

#[test]
fn waiting_messages_count_towards_the_byte_limit() {
    let mut it = Fixture::forwarding(SETTINGS);
    it.read([from(1, 1), QueuedMessage { size: MAX_BYTES, ..from(1, 2) }]);
    assert_eq!(it.on(Event::Readable), []);
}

#[test]
fn a_stop_times_out_for_confirms_but_not_for_removals() {
    let mut it = Fixture::forwarding(SETTINGS);
    it.read([from(1, 1), plain(2), from(1, 3)]);
    assert_eq!(it.on(Event::Stop { timeout: Duration::from_secs(1) }), []);
    assert_eq!(it.answer(1, Ok(())), [Action::Remove(vec![1])]);
    assert_eq!(it.next_timer(3), []);
    assert_eq!(it.on(Event::RemovalsEnded), [Action::Exit { is_settled: false }]);
    assert_eq!(it.machine.into_unconfirmed(), UnconfirmedPositions::from([at(2)]));
}

#[test]
fn an_empty_queue_needs_no_timer() {
    let mut it = Fixture::forwarding(SETTINGS);
    it.on(Event::Scannable);
    assert_eq!(it.next_timer(0), [Action::Scan { rewind: true }]);
    it.on(Event::Scanned { messages: Vec::new(), is_end: true });
    assert!(it.machine.deadline().is_none() && it.machine.wants_scan());
}

#[test]
fn deadlines_follow_the_wall_clock() {
    let mut it = Fixture::forwarding(SETTINGS);
    it.scan(lasting(0, 1));
    assert_eq!(it.next_timer(1), [Action::Load(vec![at(1)])]);
    assert_eq!(it.on(Event::Loaded(vec![lasting(3600, 1)])), [], "the clock was set back");
    assert_eq!(it.next_timer(1), []);
    it.clock_offset = 7200;
    assert_eq!(it.next_timer(1), [Action::Scan { rewind: true }]);
}

#[test]
fn a_failed_load_is_retried_after_a_pause() {
    let mut it = Fixture::forwarding(SETTINGS);
    it.scan(lasting(0, 1));
    assert_eq!(it.next_timer(1), [Action::Load(vec![at(1)])]);
    it.on(Event::ScanFailed);
    assert_eq!(it.machine.deadline(), Some(it.now + Duration::from_secs(5)));
    assert_eq!(it.next_timer(1), [Action::Scan { rewind: true }]);
}
