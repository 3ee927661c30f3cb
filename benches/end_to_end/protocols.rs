//! The same route over AMQP 0-9-1 and over AMQP 1.0.

use testkit::Release;

use super::daemon::{Bridge, route};
use super::figures::Table;
use super::queues::Queue;
use super::trial::Trial;

pub(super) async fn compare(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    if Release::of_this_run() != Release::Newest {
        return println!("left out: AMQP 1.0 needs {}={}", Release::VARIABLE, Release::Newest.word());
    }
    let uri = queue.broker.uri();
    let connector = format!("[connectors.bus]\ntype = 'amqp10'\nuris = ['{uri}']\n");
    for acknowledge in ["safe", "confirmed"] {
        let trial = Trial { acknowledge, ..Trial::of(messages) };
        let older = trial.run(queue).await;
        let route =
            route("bench", &queue.name, acknowledge).replace("'rabbit'\nexchange = ''\nrouting_key", "'bus'\naddress");
        let directory = tempfile::tempdir().unwrap();
        let newer = trial.on(&Bridge::with_route(directory.path(), &uri, &route, &connector), queue).await;
        for (protocol, figures) in [("0-9-1", older), ("1.0", newer)] {
            table.add(format!("{acknowledge}, AMQP {protocol}"), figures.beside(older));
        }
    }
}
