//! Many machines that encrypt, each with a key of its own, send in turn to a bridge with the default key cache.

use std::net::Ipv4Addr;

use bytes::Bytes;
use tokio::task::JoinSet;

use super::daemon::{Bridge, route};
use super::number;
use super::program::Program;
use super::queues::Queue;
use super::senders::{Sender, from_address, send};
use super::stats::{Table, measure};

/// The bridge throttles an address that has more new keys than this.
const PER_ADDRESS: usize = 64;
const TURNS: usize = 4;

pub(super) async fn in_turn(queue: &Queue<'_>, table: &mut Table) {
    let count = number("MQBRIDGE_BENCH_MACHINES", 1500);
    for program in Program::all() {
        let directory = tempfile::tempdir().unwrap();
        Bridge::configure(directory.path(), &queue.uri(), &[("bench", route("bench", &queue.name, "safe"))], "");
        let bridge = Bridge::start(&program, directory.path());
        bridge.wait_until_forwarding().await;
        let receiver = bridge.public_key();
        let mut machines: Vec<_> = (0..count).map(|number| Sender::sealed(number, &receiver)).collect();
        let turn = |_| machines.iter_mut().flat_map(|machine| machine.packets(1)).collect::<Vec<Bytes>>();
        let turns: Vec<_> = (0..TURNS).map(turn).collect();
        let stats = measure(queue.broker, count * TURNS, || bridge.cpu(), async {
            for (done, packets) in turns.iter().enumerate() {
                let mut sending = JoinSet::new();
                for (index, share) in (0..).zip(packets.chunks(PER_ADDRESS)) {
                    let address = Ipv4Addr::from_bits(Ipv4Addr::new(127, 1, 0, 1).to_bits() + index);
                    let proxy = from_address(address, bridge.address).await;
                    sending.spawn(send(proxy, share.to_vec()));
                    while sending.len() >= 32 {
                        sending.join_next().await.unwrap().unwrap();
                    }
                }
                sending.join_all().await;
                queue.wait_for(count * (done + 1)).await;
            }
        })
        .await;
        let cache = bridge.status().await.key_cache;
        let counts = [("hits", cache.hits as f64), ("RSA calls", cache.rsa_operations as f64)];
        let cells = [&counts[..], &[("CPU µs", stats.client_cpu), ("peak MiB", bridge.peak_resident())]].concat();
        table.add(format!("{count} machines, {TURNS} turns{}", program.suffix), cells);
        queue.purge().await;
    }
}
