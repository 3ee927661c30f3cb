//! Routes that keep failing, beside healthy ones on the same connector.

use std::cell::Cell;
use std::time::Duration;

use connector_amqp091::Amqp091Connector;
use connector_api::conformance::numbered;
use connector_api::{Address, Connector, DeliveryError, Inlet, InletOptions, Outlet, Value};
use futures_util::StreamExt;
use futures_util::future::join_all;
use lapin::options::{
    BasicConsumeOptions, ExchangeDeclareOptions, QueueBindOptions, QueueDeclareOptions, QueueDeleteOptions,
};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{Channel, ExchangeKind};
use tokio::time::{Instant, sleep, timeout};

use crate::peer::{BrokerClient, ExclusiveBroker, TIMEOUT, connector, deliver_one, fresh_name, open};

const ROUTES: usize = 100;
/// Enough to use up the 2,047 channel numbers of both connections.
const ATTEMPTS: usize = 5200;

async fn inlet(connector: &Amqp091Connector, route: &str, queue: &str) -> Box<dyn Inlet> {
    let options = InletOptions { route: route.to_owned(), address: queue.to_owned(), prefetch: 10 };
    timeout(TIMEOUT, connector.inlet(options)).await.expect("an inlet opens or fails")
}

/// A route in each direction, through one queue. It fails if either loses its channel.
struct Healthy {
    queue: Address,
    outlet: Box<dyn Outlet>,
    inlet: Box<dyn Inlet>,
}

impl Healthy {
    async fn new(connector: &Amqp091Connector, peer: &BrokerClient) -> Self {
        let queue = peer.queue(&[]).await;
        let inlet = inlet(connector, "healthy-in", &queue.routing_key).await;
        Self { queue, outlet: open(connector, "healthy-out").await, inlet }
    }

    async fn pass_message(&mut self) -> Duration {
        let began = Instant::now();
        assert_eq!(deliver_one(&mut *self.outlet, numbered(&self.queue, 0)).await, Ok(()));
        timeout(TIMEOUT, self.inlet.receive()).await.unwrap().unwrap().accept();
        began.elapsed()
    }

    /// Passes messages until the flag is set, and returns the longest time that one has taken.
    async fn slowest_during(&mut self, is_over: &Cell<bool>) -> Duration {
        let mut slowest = Duration::ZERO;
        while !is_over.get() {
            slowest = slowest.max(self.pass_message().await);
            sleep(Duration::from_millis(20)).await;
        }
        slowest
    }
}

#[derive(Clone, Copy, Debug)]
enum Trouble {
    MissingSource,
    LockedSource,
    MissingExchange,
    MissingTarget,
    FullTarget,
}

struct Failing {
    trouble: Trouble,
    /// The route's name, and that of its queue or exchange.
    name: String,
}

impl Failing {
    async fn new(number: usize, channel: &Channel) -> Self {
        use Trouble::{FullTarget, LockedSource, MissingExchange, MissingSource, MissingTarget};
        // On each of the two connections, 46 or more routes make the broker close their channels.
        let trouble = match number {
            0..3 => MissingTarget,
            3..6 => FullTarget,
            6..16 => LockedSource,
            _ if number.is_multiple_of(2) && number < 92 => MissingSource,
            _ => MissingExchange,
        };
        let (name, mut arguments) = (fresh_name(), FieldTable::default());
        arguments.insert("x-max-length".into(), AMQPValue::LongInt(0));
        arguments.insert("x-overflow".into(), AMQPValue::LongString("reject-publish".into()));
        if matches!(trouble, LockedSource | FullTarget) {
            let exclusive = QueueDeclareOptions { exclusive: true, ..QueueDeclareOptions::default() };
            channel.queue_declare(name.as_str().into(), exclusive, arguments).await.unwrap();
        }
        Self { trouble, name }
    }

    async fn works(&self, connector: &Amqp091Connector) -> bool {
        let name = self.name.clone();
        let address = match self.trouble {
            Trouble::MissingSource | Trouble::LockedSource => return inlet(connector, &name, &name).await.has_opened(),
            Trouble::MissingExchange => Address { exchange: name.clone(), routing_key: name },
            Trouble::MissingTarget | Trouble::FullTarget => Address { exchange: String::new(), routing_key: name },
        };
        deliver_one(&mut *open(connector, &self.name).await, numbered(&address, 0)).await.is_ok()
    }

    async fn repair(&self, channel: &Channel) {
        let (name, mut expiring) = (|| self.name.as_str().into(), FieldTable::default());
        expiring.insert("x-expires".into(), AMQPValue::LongInt(600_000));
        channel.queue_delete(name(), QueueDeleteOptions::default()).await.unwrap();
        let durable = QueueDeclareOptions { durable: true, ..QueueDeclareOptions::default() };
        channel.queue_declare(name(), durable, expiring).await.unwrap();
        if matches!(self.trouble, Trouble::MissingExchange) {
            let options = ExchangeDeclareOptions { auto_delete: true, ..ExchangeDeclareOptions::default() };
            channel.exchange_declare(name(), ExchangeKind::Fanout, options, FieldTable::default()).await.unwrap();
            channel
                .queue_bind(name(), name(), "".into(), QueueBindOptions::default(), FieldTable::default())
                .await
                .unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hundred_failing_routes_delay_no_healthy_one_and_resume_after_their_repair() {
    let fragile = ExclusiveBroker::turn().await;
    let peer = BrokerClient::at(fragile.broker.uri());
    let (_connection, channel) = peer.channel().await;
    let (connector, separate) = (connector(&[peer.uri()]), connector(&[peer.uri()]));
    let (mut healthy, mut reference) = (Healthy::new(&connector, &peer).await, Healthy::new(&separate, &peer).await);
    let mut routes = Vec::new();
    for number in 0..ROUTES {
        routes.push(Failing::new(number, &channel).await);
    }

    let is_over = Cell::new(false);
    let fail = async |route: &Failing| {
        for _ in 0..ATTEMPTS / ROUTES {
            // Skips the pause, so that hours of attempts take seconds.
            connector.begin(&route.name);
            assert!(!route.works(&connector).await, "{:?}", route.trouble);
        }
    };
    let failing = async {
        join_all(routes.iter().map(fail)).await;
        is_over.set(true);
    };
    let ((), slowest, usual) =
        tokio::join!(failing, healthy.slowest_during(&is_over), reference.slowest_during(&is_over));
    // The reference has connections of its own, and shows what a busy machine adds.
    assert!(slowest < Duration::from_secs(1) + 4 * usual, "{slowest:?}, {usual:?}");

    for route in &routes {
        route.repair(&channel).await;
    }
    let resume = async |route: &Failing| while !route.works(&connector).await {};
    timeout(TIMEOUT, join_all(routes.iter().map(resume))).await.expect("all routes resume");
    healthy.pass_message().await;
    tokio::join!(connector.close(), separate.close());
}

/// Stops or restarts the only member of a quorum queue.
async fn act_on_member(fragile: &ExclusiveBroker, action: &str, queue: &Address) {
    let name = format!("rabbit_misc:r(<<\"/\">>, queue, <<\"{}\">>)", queue.routing_key);
    let code = format!(
        "{{ok, Queue}} = rabbit_amqqueue:lookup({name}), ok = ra:{action}(quorum_queues, amqqueue:get_pid(Queue))."
    );
    fragile.act(move |broker| drop(broker.rabbitmqctl(&["eval", &code]).unwrap())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queues_without_a_leader_close_the_shared_connection_only_once_and_keep_their_order() {
    let fragile = ExclusiveBroker::turn().await;
    let peer = BrokerClient::at(fragile.broker.uri());
    let connector = connector(&[peer.uri()]);
    let mut outlet = open(&connector, "outward").await;
    let mut queues = Vec::new();
    for _ in 0..2 {
        let quorum = ("x-queue-type", AMQPValue::LongString("quorum".into()));
        let queue = peer.queue(&[quorum, ("x-delivery-limit", AMQPValue::LongInt(20))]).await;
        for number in 0..3 {
            assert_eq!(deliver_one(&mut *outlet, numbered(&queue, number)).await, Ok(()));
        }
        // A trial must also keep the order of messages that a consumer has returned.
        let (former, channel) = peer.channel().await;
        let name = queue.routing_key.as_str().into();
        let consuming = channel.basic_consume(name, "".into(), BasicConsumeOptions::default(), FieldTable::default());
        let mut consumer = consuming.await.unwrap();
        assert_eq!(timeout(TIMEOUT, consumer.by_ref().take(3).count()).await, Ok(3));
        former.close(200, "OK".into()).await.unwrap();
        act_on_member(&fragile, "stop_server", &queue).await;
        queues.push(queue);
    }
    let subscribe = async |queue: &Address| inlet(&connector, &queue.routing_key, &queue.routing_key).await;
    let fail = async |queue: &Address| {
        let error = timeout(TIMEOUT, subscribe(queue).await.receive()).await.unwrap().unwrap_err();
        assert!(
            error.to_string().contains("has no leader") && error.to_string().contains(&queue.routing_key),
            "{error}"
        );
    };
    fail(&queues[0]).await;

    let mut healthy = Healthy::new(&connector, &peer).await;
    for queue in [&queues[1], &queues[0], &queues[1]] {
        fail(queue).await;
        healthy.pass_message().await;
    }

    for queue in &queues {
        act_on_member(&fragile, "restart_server", queue).await;
        let resumed = async {
            loop {
                let inlet = subscribe(queue).await;
                if inlet.has_opened() {
                    return inlet;
                }
            }
        };
        let mut inlet = timeout(TIMEOUT, resumed).await.unwrap();
        for number in 0..3 {
            let delivery = timeout(TIMEOUT, inlet.receive()).await.unwrap().unwrap();
            assert_eq!(delivery.message.message_id, Some(numbered(queue, number).message_id));
            delivery.accept();
        }
    }
    healthy.pass_message().await;
    connector.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delay_header_does_not_hide_a_missing_binding_of_an_ordinary_exchange() {
    let peer = BrokerClient::shared().await;
    let connector = connector(&[peer.uri()]);
    let mut message = numbered(&Address { exchange: "amq.direct".to_owned(), routing_key: fresh_name() }, 0);
    message.headers.set("x-delay", Value::Text("5000".to_owned()));
    let outcome = deliver_one(&mut *open(&connector, "outward").await, message).await;
    assert!(matches!(outcome, Err(DeliveryError::Unroutable(_))), "{outcome:?}");
    connector.close().await;
}
