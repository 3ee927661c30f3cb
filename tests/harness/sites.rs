//! Twelve sending machines, which the directory file names `site01` to `site12`.

use msmq::wire::Guid;

use crate::harness::bridge::{message, send_as};
use crate::harness::orders_route::orders;
use crate::harness::setup::{Builder, RunningBridge, Setup};

pub const SITES: u8 = 12;

pub fn name(site: u8) -> String {
    format!("site{site:02}")
}

pub fn guid(site: u8) -> Guid {
    Guid::derived(Guid::NULL, &name(site))
}

/// Returns a bridge with the route `orders`. `settings` is added to `[queue_manager]`.
pub fn setup(settings: &str) -> Setup {
    let setup = Builder::in_process().settings(settings).routes(&[orders("", "")]).build();
    (1..=SITES).for_each(|site| setup.know_machine(&name(site), guid(site), ([127, 0, 1, site], 1).into()));
    setup
}

/// Sends one message from each site but `silent`.
pub async fn send_round(running: &RunningBridge, ordinal: u32, silent: Option<u8>) {
    let send =
        |site| send_as(guid(site), running.address, [message(guid(site), r"OS:bridge01\private$\orders", ordinal)]);
    futures_util::future::join_all((1..=SITES).filter(|site| Some(*site) != silent).map(send)).await;
}
