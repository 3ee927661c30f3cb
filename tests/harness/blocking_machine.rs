//! Blocking wrapper around the fake MSMQ machine, for tests without an async runtime.

use std::net::SocketAddr;

use msmq::wire::UserMessage;
use test_support::machine;
use tokio::runtime::Runtime;

use crate::harness::setup::Setup;

pub struct BlockingMachine {
    runtime: Runtime,
    peer: machine::FakeQueueManager,
}

impl BlockingMachine {
    pub fn new(name: &str) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        Self { runtime, peer: machine::FakeQueueManager::new(name) }
    }

    /// A machine that is on, and that the bridge of `setup` knows.
    pub fn known_to(setup: &Setup, name: &str) -> Self {
        let mut machine = Self::new(name);
        machine.switch_on();
        machine.introduce_to(setup);
        machine
    }

    pub fn introduce_to(&self, setup: &Setup) {
        setup.know_machine(&self.peer.name, self.peer.guid, self.peer.address);
    }

    pub const fn address(&self) -> SocketAddr {
        self.peer.address
    }

    pub fn switch_on(&mut self) {
        self.runtime.block_on(self.peer.switch_on());
    }

    /// Acknowledges at most `most` messages, so that the sender is mid-transfer when the machine goes offline.
    pub fn take_no_more_than(&self, most: usize) {
        self.peer.inbox.take_no_more_than(Some(most));
    }

    /// Takes the machine offline, dropping its sessions abruptly.
    pub fn switch_off(&mut self) {
        self.runtime.block_on(self.peer.switch_off());
        self.peer.inbox.take_no_more_than(None);
    }

    pub fn messages(&self) -> Vec<UserMessage> {
        self.peer.inbox.messages()
    }

    pub fn wait_for(&self, count: usize) -> Vec<UserMessage> {
        self.runtime.block_on(self.peer.wait_for(count))
    }
}
