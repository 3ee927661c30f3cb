//! Names that a single-threaded test defines. Others go to the system's resolver.

use std::cell::RefCell;
use std::collections::HashMap;
use std::net::SocketAddr;

#[derive(Clone)]
pub(crate) enum Answer {
    At(Vec<SocketAddr>),
    Failure,
    Silence,
}

thread_local! {
    static NAMES: RefCell<HashMap<String, Answer>> = RefCell::default();
}

pub(crate) fn set(host: &str, answer: Answer) {
    NAMES.with_borrow_mut(|names| names.insert(host.to_owned(), answer));
}

pub(super) async fn resolve(host: &str, port: u16) -> Result<Vec<SocketAddr>, String> {
    match NAMES.with_borrow(|names| names.get(host).cloned()) {
        Some(Answer::At(addresses)) => Ok(addresses),
        Some(Answer::Failure) => Err(format!("cannot resolve {host}: Try again")),
        Some(Answer::Silence) => std::future::pending().await,
        None => msmq::net::resolve(host, port).await,
    }
}
