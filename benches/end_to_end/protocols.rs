//! The same route over AMQP 0-9-1 and over AMQP 1.0.

use testkit::Release;

use super::daemon::{Bridge, route};
use super::link;
use super::program::Program;
use super::queues::Queue;
use super::stats::Table;
use super::trial::Trial;

pub(super) async fn amqp10(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    if Release::of_this_run() != Release::Newest {
        return println!("left out: AMQP 1.0 needs {}={}", Release::VARIABLE, Release::Newest.word());
    }
    let uri = queue.uri();
    let connector = format!("[connectors.other]\ntype = 'amqp10'\nuris = ['{uri}']\n{}\n", link::keys(&uri));
    for acknowledge in ["safe", "confirmed"] {
        let trial = Trial { acknowledge, ..Trial::of(messages) };
        let route = route("bench", &queue.name, acknowledge)
            .replace("'rabbit'\nexchange = ''\nrouting_key", "'other'\naddress");
        for program in Program::all() {
            let (older, _) = trial.run_with(&program, queue).await;
            let directory = tempfile::tempdir().unwrap();
            Bridge::configure(directory.path(), &uri, &[("bench", route.clone())], &connector);
            let newer = trial.on(&Bridge::start(&program, directory.path()), queue).await;
            for (protocol, stats) in [("AMQP 0-9-1", older), ("AMQP 1.0", newer)] {
                table.add(format!("{acknowledge}, {protocol}{}", program.suffix), stats.beside(older));
            }
        }
    }
}
