//! The same route over other connections than plain AMQP 0-9-1: with TLS, and over AMQP 1.0.

use testkit::Release;

use super::daemon::{Bridge, route};
use super::figures::Table;
use super::program::Program;
use super::queues::Queue;
use super::trial::Trial;

pub(super) async fn tls(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    let (uri, authority) = (queue.broker.tls_uri(), queue.broker.certificates().unwrap().authority_file());
    let connector = format!("type = 'amqp091'\nuris = ['{uri}']\ntls.ca_file = '{}'", authority.display());
    compare("TLS", &connector, "exchange = ''\nrouting_key", queue, messages, table).await;
}

pub(super) async fn amqp10(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    if Release::of_this_run() != Release::Newest {
        return println!("left out: AMQP 1.0 needs {}={}", Release::VARIABLE, Release::Newest.word());
    }
    let connector = format!("type = 'amqp10'\nuris = ['{}']", queue.broker.uri());
    compare("AMQP 1.0", &connector, "address", queue, messages, table).await;
}

/// `connector` has the keys of the other connector, and `address` those of `[to]` up to the queue's name.
async fn compare(name: &str, connector: &str, address: &str, queue: &Queue<'_>, messages: usize, table: &mut Table) {
    for acknowledge in ["safe", "confirmed"] {
        let trial = Trial { acknowledge, ..Trial::of(messages) };
        let route = route("bench", &queue.name, acknowledge)
            .replace("'rabbit'\nexchange = ''\nrouting_key", &format!("'other'\n{address}"));
        for program in Program::all() {
            let Some(plain) = trial.run_with(&program, queue).await else { continue };
            let (directory, connector) = (tempfile::tempdir().unwrap(), format!("[connectors.other]\n{connector}\n"));
            Bridge::configure(directory.path(), &queue.broker.uri(), &[("bench", route.clone())], &connector);
            let other = trial.on(&Bridge::start(&program, directory.path()), queue).await;
            for (connection, figures) in [("plain", plain), (name, other)] {
                table.add(format!("{acknowledge}, {connection}{}", program.suffix), figures.beside(plain));
            }
        }
    }
}
