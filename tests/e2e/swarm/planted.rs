//! Tests the judge: an earlier failure must not excuse what happens to later messages.

use super::case::{Action, Direction, RouteCase, Settings};
use super::message::{Kind, number_of};
use super::rabbit::number_in;
use super::run;
use super::scenario::{SAFE, case, with_broker};
use super::world::World;

/// The words of the report. Each direction has one route for each.
const FATES: [&str; 3] = ["lost", "repeated", "overtaken"];

/// Lets a message meet its fate. The message after it must be of the same route.
fn tamper<T: Clone>(arrived: &mut Vec<T>, fate: &str, is_victim: impl Fn(&T) -> bool) {
    let at = arrived.iter().position(is_victim).unwrap();
    match fate {
        "lost" => _ = arrived.remove(at),
        "repeated" => arrived.push(arrived[at].clone()),
        _ => arrived.swap(at, at + 1),
    }
}

fn plant(world: &mut World<'_>, index: usize, fate: &str, victim: u32) {
    if world.routes[index].sender.is_some() {
        let queue = world.routes[index].queue();
        let deliveries = world.client.drain(&queue, false);
        let mut arrived: Vec<_> = deliveries.iter().collect();
        tamper(&mut arrived, fate, |delivery| number_in(delivery) == victim);
        world.client.put_back(&queue, &arrived);
    } else {
        let mut windows = world.windows.state();
        tamper(&mut windows.accepted, fate, |number| *number == victim);
        tamper(windows.messages.as_mut().unwrap(), fate, |message| {
            number_of(&message.properties.label.as_ref().unwrap().to_string()) == Some(victim)
        });
    }
}

#[test]
fn a_lost_a_repeated_and_a_swapped_message_are_found_after_an_unrelated_failure() {
    let mut case = case(1, SAFE, (0, 0), 20);
    // With such a queue, a lost disk excuses all three fates.
    case.routes[0].queue.has_single_active_consumer = false;
    let routes = [Direction::ToMsmq, Direction::ToAmqp]
        .map(|direction| RouteCase { settings: Settings { direction, ..SAFE }, ..case.routes[0].clone() });
    case.routes = routes.map(|route| vec![route; FATES.len()]).concat();
    let mut expected = Vec::new();
    let steps = |world: &mut World<'_>| {
        world.start();
        world.send_burst();
        world.act(Action::KillAndLoseDisk);
        world.recover()?;
        for (index, fate) in FATES.repeat(2).into_iter().enumerate() {
            let first = world.routes[index].messages.len();
            world.send(index, vec![(4, Kind::Ordinary); 3]);
            world.wait_for_rest()?;
            let victim = world.routes[index].messages[first].number;
            plant(world, index, fate, victim);
            expected.push(format!("safety of route {index}: {fate}: 1 messages, {victim}..={victim}"));
        }
        // A later failure is no excuse either.
        world.act(Action::KillAndLoseDisk);
        world.recover()
    };
    let report = with_broker(|brokers| run(&case, brokers, steps)).unwrap_err();
    let violations: Vec<_> = report.lines().take_while(|line| !line.starts_with("Case")).collect();
    assert_eq!(violations, expected, "{report}");
}
