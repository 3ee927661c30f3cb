//! Chaos test with one broker and one bridge that keeps its disk, with a route for each setting of `from.acknowledge`.
//! On RabbitMQ 4 an additional route uses AMQP 1.0, with a setting that depends on the seed.

use std::thread::sleep;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use testkit::{PrivateBroker, Proxy, Release};

use super::host::BridgeHost;
use super::run::ChaosRun;
use super::senders::SenderGroup;
use super::sink::SinkQueue;
use super::{number, pause, seeds};

#[derive(Clone, Copy, Debug)]
enum InjectedFault {
    BridgeKilled,
    /// Confirms are withheld so that the in-memory queue heads fill. The kill comes before, during or after their write
    /// to disk.
    BridgeKilledWithFullHeads,
    BridgeStopped,
    ConnectionCut,
    BrokerFrozen,
    BrokerStopped,
    BrokerKilled,
    MemoryAlarm,
}

#[test]
fn messages_survive_everything_that_breaks() {
    let chosen = std::env::var("MQBRIDGE_CHAOS_ACKNOWLEDGE");
    let settings = chosen.as_deref().map_or_else(|_| vec!["stored", "safe", "confirmed"], |setting| vec![setting]);
    let messages = number("MQBRIDGE_CHAOS_MESSAGES", 9_000);
    let amqp10 = (Release::of_this_run() == Release::Newest).then_some("amqp10");
    let queues: Vec<_> = settings.iter().copied().chain(amqp10).collect();
    for seed in seeds() {
        let broker = PrivateBroker::running().unwrap();
        let proxy = Proxy::to(broker.port()).unwrap();
        let title = format!("{}, seed {seed}", queues.join(" + "));
        let mut run = ChaosRun::new(
            title,
            SenderGroup::new(&queues, messages),
            SinkQueue::declare(&broker, Release::of_this_run()),
        );
        let mut host = BridgeHost::new(&[proxy.uri()], &run.sink, &run.senders);
        for setting in &settings {
            host.route(setting, Some(setting));
        }
        if let Some(queue) = amqp10 {
            host.route(queue, Some(settings[(seed as usize + 1) % settings.len()]));
            host.switch_to_amqp10(queue, &proxy.uri());
        }
        host.start();
        let address = host.address();
        run.senders.call(move |_, _| address);

        let mut random = StdRng::seed_from_u64(seed);
        let mut faults = faults(seed, messages);
        faults.shuffle(&mut random);
        run.disturb(run.senders.each, &faults, &mut random, |fault, random| {
            strike(fault, random, &mut host, &proxy, &broker);
        });
        run.judge(&mut [host]);
    }
}

fn faults(seed: u64, messages: u32) -> Vec<InjectedFault> {
    let kills = [InjectedFault::BridgeKilled, InjectedFault::BridgeKilled, InjectedFault::BridgeKilledWithFullHeads];
    let mut faults = kills.repeat(2 + messages as usize / 50_000);
    faults.extend([InjectedFault::BridgeStopped, InjectedFault::ConnectionCut, InjectedFault::BrokerFrozen]);
    // These faults take many seconds each. Seed 0 injects all of them; other seeds rotate through them.
    let slow = [InjectedFault::BrokerStopped, InjectedFault::BrokerKilled, InjectedFault::MemoryAlarm];
    if seed == 0 {
        faults.extend(slow);
    } else {
        faults.push(slow[seed as usize % slow.len()]);
    }
    faults
}

fn strike(fault: InjectedFault, random: &mut StdRng, host: &mut BridgeHost, proxy: &Proxy, broker: &PrivateBroker) {
    match fault {
        InjectedFault::BridgeKilled => {
            host.kill();
            host.start();
        }
        InjectedFault::BridgeKilledWithFullHeads => {
            proxy.stall();
            sleep(Duration::from_millis(random.random_range(2..120)));
            host.kill();
            proxy.drop_connections();
            proxy.heal().unwrap();
            host.start();
        }
        InjectedFault::BridgeStopped => {
            host.stop();
            host.start();
        }
        InjectedFault::ConnectionCut => {
            proxy.cut();
            sleep(pause() / 2);
            proxy.heal().unwrap();
        }
        InjectedFault::BrokerFrozen => {
            broker.pause().unwrap();
            sleep(pause());
            broker.resume().unwrap();
        }
        InjectedFault::BrokerStopped => {
            broker.rabbitmqctl(&["stop_app"]).unwrap();
            broker.rabbitmqctl(&["start_app"]).unwrap();
        }
        InjectedFault::BrokerKilled => broker.restart().unwrap(),
        InjectedFault::MemoryAlarm => {
            broker.rabbitmqctl(&["set_vm_memory_high_watermark", "0.000001"]).unwrap();
            sleep(pause());
            broker.rabbitmqctl(&["set_vm_memory_high_watermark", "0.6"]).unwrap();
        }
    }
}
