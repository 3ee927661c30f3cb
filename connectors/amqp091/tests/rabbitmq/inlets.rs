//! RabbitMQ-specific behavior of inlets.

use std::time::Duration;

use bytes::Bytes;
use connector_api::conformance::{ArrivedMessage, numbered, numbers, reasons};
use connector_api::{
    BrokerEntity, Connector, Delivery, Headers, Inlet, InletError, InletOptions, MAX_DEPTH, MAX_VALUES, Value,
};
use lapin::options::{QueueBindOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable};
use testkit::{Proxy, Release};
use tokio::time::{Instant, sleep, timeout};

use crate::peer::{BrokerClient, ExclusiveBroker, TIMEOUT, config, connector, deliver, fresh_name, make, open};
use crate::raw::{PropertyFlag, RawSender, long, nested_lists, short};

async fn open_inlet(connector: &dyn Connector, queue: &str) -> Box<dyn Inlet> {
    let options = InletOptions { route: "inward".to_owned(), address: queue.to_owned(), prefetch: 10 };
    timeout(TIMEOUT, connector.inlet(options)).await.expect("an inlet opens")
}

async fn receive(inlet: &mut dyn Inlet) -> Delivery {
    timeout(TIMEOUT, inlet.receive()).await.expect("a delivery comes").expect("the inlet works")
}

async fn expect_error(inlet: &mut dyn Inlet) -> InletError {
    timeout(TIMEOUT, inlet.receive()).await.expect("receiving ends").expect_err("the inlet fails")
}

/// Publishes one message for each raw header table.
async fn send_raw(port: u16, queue: &str, tables: Vec<Vec<u8>>) {
    let queue = queue.to_owned();
    let sending = tokio::task::spawn_blocking(move || {
        let mut sender = RawSender::connect(port);
        for table in tables {
            sender.publish(b"", queue.as_bytes(), &[(PropertyFlag::Headers, long(&table))], b"body");
        }
        sender.finish();
    });
    sending.await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn headers_of_every_type_arrive() {
    let peer = BrokerClient::shared().await;
    let queue = peer.queue(&[]).await.routing_key;
    let inner = [short(b"n"), vec![b'I', 0, 0, 0, 7]].concat();
    let values: Vec<(&[u8], Vec<u8>, Value)> = vec![
        (b"bool", vec![b't', 1], Value::Bool(true)),
        (b"i8", vec![b'b', 0x80], Value::Int(-128)),
        (b"u8", vec![b'B', 0xFF], Value::Int(255)),
        (b"i16", vec![b's', 0x80, 0], Value::Int(-32_768)),
        (b"u16", vec![b'u', 0xFF, 0xFF], Value::Int(65_535)),
        (b"i32", vec![b'I', 0x80, 0, 0, 0], Value::Int(-2_147_483_648)),
        (b"u32", vec![b'i', 0xFF, 0xFF, 0xFF, 0xFF], Value::Int(4_294_967_295)),
        (b"i64", [b"l", &i64::MIN.to_be_bytes()[..]].concat(), Value::Int(i64::MIN)),
        (b"f32", [b"f", &0.25_f32.to_be_bytes()[..]].concat(), Value::Float(0.25)),
        (b"f64", [b"d", &(-1e300_f64).to_be_bytes()[..]].concat(), Value::Float(-1e300)),
        (b"decimal", vec![b'D', 2, 0, 0, 4, 0xE2], Value::Decimal { scale: 2, unscaled: 1250 }),
        (b"text", [vec![b'S'], long("Grüße".as_bytes())].concat(), Value::Text("Grüße".to_owned())),
        (b"latin-1", [vec![b'S'], long(b"Gr\xFC\xDFe")].concat(), Value::Bytes(Bytes::from_static(b"Gr\xFC\xDFe"))),
        (b"bytes", [vec![b'x'], long(&[0, 0xFF])].concat(), Value::Bytes(Bytes::from_static(&[0, 0xFF]))),
        (b"time", [b"T", &4_000_000_000_u64.to_be_bytes()[..]].concat(), Value::Timestamp(4_000_000_000)),
        (b"null", vec![b'V'], Value::Null),
        (b"list", [vec![b'A'], long(&[b't', 0, b'V'])].concat(), Value::List(vec![Value::Bool(false), Value::Null])),
        (
            b"table",
            [vec![b'F'], long(&inner)].concat(),
            Value::Table([("n".into(), Value::Int(7))].into_iter().collect()),
        ),
    ];
    let table = values.iter().flat_map(|(name, value, _)| [short(name), value.clone()].concat()).collect();
    send_raw(peer.port(), &queue, vec![table]).await;

    let connector = connector(&[peer.uri()]);
    let Delivery { message, receipt } = receive(&mut *open_inlet(&connector, &queue).await).await;
    for (name, _, expected) in &values {
        let name = std::str::from_utf8(name).unwrap();
        assert_eq!(message.headers.get(name), Some(expected), "{name}");
    }
    assert_eq!(message.headers.len(), values.len());
    assert_eq!((message.durable, message.priority, &message.message_id), (false, None, &None));
    let shown = format!("{message:?}");
    assert!(!shown.contains("Grüße") && !shown.contains("latin-1"), "headers are counted, not printed: {shown}");
    receipt.accept();
    connector.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_property_arrives_whatever_bytes_it_has() {
    let peer = BrokerClient::shared().await;
    let queue = peer.queue(&[]).await.routing_key;
    let (_connection, channel) = peer.channel().await;
    let (bind, none) = (QueueBindOptions::default(), FieldTable::default());
    channel.queue_bind(queue.as_str().into(), "amq.fanout".into(), "".into(), bind, none).await.unwrap();
    let port = peer.port();
    let sending = tokio::task::spawn_blocking(move || {
        let mut sender = RawSender::connect(port);
        let properties = [
            (PropertyFlag::ContentType, short(b"text/xml")),
            (PropertyFlag::ContentEncoding, short(b"gzip")),
            (PropertyFlag::DeliveryMode, vec![2]),
            (PropertyFlag::Priority, vec![200]),
            (PropertyFlag::CorrelationId, short(b"question \xFF")),
            (PropertyFlag::ReplyTo, short(b"replies")),
            (PropertyFlag::Expiration, short(b"3600000")),
            (PropertyFlag::MessageId, short(b"\xC3 answer")),
            (PropertyFlag::Timestamp, 1_700_000_000_u64.to_be_bytes().to_vec()),
            (PropertyFlag::Kind, short(b"order")),
            (PropertyFlag::UserId, short(b"guest")),
            (PropertyFlag::AppId, short(b"shop")),
        ];
        sender.publish(b"amq.fanout", b"k\xE4se", &properties, b"");
        sender.finish();
    });
    sending.await.unwrap();

    let connector = connector(&[peer.uri()]);
    let Delivery { message, receipt } = receive(&mut *open_inlet(&connector, &queue).await).await;
    let text = |value: &str| Some(value.to_owned());
    assert_eq!((message.address.exchange.as_str(), message.address.routing_key.as_str()), ("amq.fanout", "k?se"));
    assert_eq!((message.content_type, message.content_encoding), (text("text/xml"), text("gzip")));
    assert_eq!((message.durable, message.priority), (true, Some(200)));
    assert_eq!((message.correlation_id, message.message_id), (text("question ?"), text("? answer")));
    assert_eq!((message.reply_to, message.expiration), (text("replies"), Some(3_600_000)));
    assert_eq!((message.timestamp, message.kind), (Some(1_700_000_000), text("order")));
    assert_eq!((message.user_id, message.app_id), (text("guest"), text("shop")));
    assert_eq!((message.headers, message.body.len()), (Headers::new(), 0));
    receipt.accept();
    connector.close().await;
}

/// Without the connector's protection, lapin would overflow the stack.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hostile_headers_do_not_crash_the_process() {
    let peer = BrokerClient::shared().await;
    let queue = peer.queue(&[]).await.routing_key;
    let deep = [short(b"deep"), nested_lists(20_000)].concat();
    let long_list = [short(b"list"), vec![b'A'], long(&vec![b'V'; 100_000]), short(b"after"), vec![b't', 1]].concat();
    let many = (0..20_000).flat_map(|n: u32| [short(n.to_string().as_bytes()), vec![b'V']].concat()).collect();
    let not_utf_8 = [short(b"\xFFname"), vec![b'V']].concat();
    send_raw(peer.port(), &queue, vec![deep, long_list, many, not_utf_8]).await;

    let connector = connector(&[peer.uri()]);
    let mut inlet = open_inlet(&connector, &queue).await;
    let deep = receive(&mut *inlet).await;
    let mut value = deep.message.headers.get("deep").unwrap();
    let mut depth = 0;
    while let Value::List(values) = value {
        value = &values[0];
        depth += 1;
    }
    assert_eq!(depth, MAX_DEPTH);
    assert!(matches!(value, Value::Bytes(bytes) if bytes.len() > 50_000), "as it came");
    deep.accept();

    let list = receive(&mut *inlet).await;
    assert!(matches!(list.message.headers.get("list"), Some(Value::Bytes(bytes)) if bytes.len() == 100_000));
    assert_eq!(list.message.headers.get("after"), Some(&Value::Bool(true)), "its neighbours are as they were");
    list.accept();

    let many = receive(&mut *inlet).await;
    assert!((MAX_VALUES - 10..=MAX_VALUES).contains(&many.message.headers.len()), "{}", many.message.headers.len());
    many.accept();

    let renamed = receive(&mut *inlet).await;
    assert_eq!(renamed.message.headers.get("?name"), Some(&Value::Null));
    renamed.accept();
    connector.close().await;
    assert_eq!(peer.drain(&numbered_address(&queue)).await, []);
}

/// The broker sends oversized headers in one frame, which would make lapin close the connection that all inlets share.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn headers_larger_than_a_frame_arrive_without_affecting_other_inlets() {
    let peer = BrokerClient::shared().await;
    let [queue, other] = [peer.queue(&[]).await.routing_key, peer.queue(&[]).await.routing_key];
    let connector = connector(&[&format!("{}?frame_max=8192", peer.uri())]);
    let mut of_other = open_inlet(&connector, &other).await;
    let mut inlet = open_inlet(&connector, &queue).await;
    let table = |length| [short(b"text"), vec![b'S'], long(&vec![b'x'; length])].concat();
    // The largest length fills a 128 KiB frame, less the property flags and length fields.
    let lengths = [10, 8192, 100_000, 131_072 - 50];
    send_raw(peer.port(), &queue, lengths.iter().map(|length| table(*length)).collect()).await;
    for length in lengths {
        let Delivery { message, receipt } = receive(&mut *inlet).await;
        assert!(matches!(message.headers.get("text"), Some(Value::Text(text)) if text.len() == length), "{length}");
        assert_eq!((message.headers.len(), &message.body[..]), (1, &b"body"[..]));
        receipt.accept();
    }
    send_raw(peer.port(), &other, vec![table(1)]).await;
    receive(&mut *of_other).await.accept();
    connector.close().await;
}

fn numbered_address(queue: &str) -> connector_api::Address {
    connector_api::Address { exchange: String::new(), routing_key: queue.to_owned() }
}

/// Waits until the queue holds exactly `messages` messages.
async fn is_back(channel: &lapin::Channel, queue: &str, messages: u32) {
    let passive = QueueDeclareOptions { passive: true, ..QueueDeclareOptions::default() };
    while channel.queue_declare(queue.into(), passive, FieldTable::default()).await.unwrap().message_count() != messages
    {
        sleep(Duration::from_millis(20)).await;
    }
}

/// A quorum queue without a delivery limit requeues rejected messages at the back.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_inlet_that_ends_leaves_a_quorum_queue_in_order() {
    const TOTAL: usize = 30;
    let peer = BrokerClient::shared().await;
    let mut arguments = vec![("x-queue-type", AMQPValue::LongString("quorum".into()))];
    if Release::of_this_run() == Release::Newest {
        arguments.push(("x-delivery-limit", AMQPValue::LongInt(-1)));
    }
    let address = peer.queue(&arguments).await;
    let queue = address.routing_key.as_str();
    let (_connection, channel) = peer.channel().await;
    let connector = connector(&[peer.uri()]);
    let burst = (0..TOTAL).map(|number| numbered(&address, number)).collect();
    assert!(deliver(&mut *open(&connector, "outward").await, burst).await.iter().all(Result::is_ok));
    let number = |delivery: &Delivery| numbers(&[ArrivedMessage::from(&delivery.message)])[0];

    // Vary whether deliveries are dropped before or after closing, and whether the close is awaited.
    for round in 0..12 {
        let mut inlet = open_inlet(&connector, queue).await;
        let mut deliveries = Vec::new();
        for expected in round..round + 4 {
            let delivery = receive(&mut *inlet).await;
            assert_eq!(number(&delivery), expected, "round {round}");
            deliveries.push(delivery);
        }
        deliveries.remove(0).accept();
        match round % 3 {
            0 => {
                drop(deliveries);
                timeout(TIMEOUT, inlet.close()).await.unwrap();
            }
            1 => {
                let closing = inlet.close();
                drop(deliveries);
                timeout(TIMEOUT, closing).await.unwrap();
            }
            _ => {
                drop(inlet);
                drop(deliveries);
                // The requeue was not awaited, so an immediate consumer could get later messages first.
                let left = u32::try_from(TOTAL - round - 1).unwrap();
                timeout(TIMEOUT, is_back(&channel, queue, left)).await.unwrap();
            }
        }
    }
    connector.close().await;
    assert_eq!(numbers(&peer.drain(&address).await), (12..TOTAL).collect::<Vec<_>>());
}

/// Suspends the channel of the consumer of QUEUE for a moment after it has confirmed its close, as a busy node may.
const DELAY_THE_END_OF_A_CHANNEL: &str = r#"
    {ok, Queue} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"/">>, queue, <<"QUEUE">>)),
    [Channel] = [element(1, Consumer) || Consumer <- rabbit_amqqueue:consumers(Queue)],
    {dictionary, Dictionary} = process_info(Channel, dictionary),
    {_, [Supervisor | _]} = lists:keyfind('$ancestors', 1, Dictionary),
    {_, Writer, _, _} = lists:keyfind(writer, 1, gen_server:call(Supervisor, which_children)),
    Wait = fun Wait(Left) when Left > 0 ->
        case string:find(io_lib:format("~w", [process_info(Writer, messages)]), "channel.close_ok") of
            nomatch -> timer:sleep(5), Wait(Left - 1);
            _ -> ok
        end
    end,
    Caller = self(),
    spawn(fun() ->
        erlang:suspend_process(Writer), Caller ! suspended, Wait(10000),
        erlang:suspend_process(Channel), erlang:resume_process(Writer), timer:sleep(150)
    end),
    receive suspended -> ok end."#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_inlet_does_not_overtake_a_channel_that_ends_after_confirming_its_close() {
    let fragile = ExclusiveBroker::turn().await;
    let peer = BrokerClient::at(fragile.broker.uri());
    let address = peer.queue(&[("x-queue-type", AMQPValue::LongString("quorum".into()))]).await;
    let (queue, connector) = (address.routing_key.as_str(), connector(&[peer.uri()]));
    let burst = (0..30).map(|number| numbered(&address, number)).collect();
    assert!(deliver(&mut *open(&connector, "outward").await, burst).await.iter().all(Result::is_ok));
    let (mut inlet, mut deliveries) = (open_inlet(&connector, queue).await, Vec::new());
    for _ in 0..10 {
        deliveries.push(receive(&mut *inlet).await);
    }

    let code = DELAY_THE_END_OF_A_CHANNEL.replace("QUEUE", queue);
    fragile.act(move |broker| drop(broker.rabbitmqctl(&["eval", &code]).unwrap())).await;
    drop(deliveries);
    timeout(TIMEOUT, inlet.close()).await.unwrap();

    let first = receive(&mut *open_inlet(&connector, queue).await).await;
    assert_eq!(numbers(&[ArrivedMessage::from(&first.message)]), [0]);
    connector.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_exclusive_to_another_connection_is_reported_with_the_broker_reason() {
    let peer = BrokerClient::shared().await;
    let (owner, channel) = peer.channel().await;
    let name = fresh_name();
    let exclusive = QueueDeclareOptions { exclusive: true, ..QueueDeclareOptions::default() };
    channel.queue_declare(name.as_str().into(), exclusive, FieldTable::default()).await.unwrap();
    let connector = connector(&[peer.uri()]);
    let error = expect_error(&mut *open_inlet(&connector, &name).await).await;
    assert!(error.to_string().contains("405") && error.to_string().contains("RESOURCE_LOCKED"), "{error}");
    let sentences = reasons(&connector.missing(&[BrokerEntity::Queue(name.clone())], TIMEOUT).await.unwrap());
    assert!(sentences[0].contains(&name) && sentences[0].contains("RESOURCE_LOCKED"), "{sentences:?}");

    let error = expect_error(&mut *open_inlet(&connector, &"x".repeat(256)).await).await;
    assert!(error.to_string().contains("256") && error.to_string().contains("255"), "{error}");
    connector.close().await;
    owner.close(200, "OK".into()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_is_refused_with_a_reason() {
    let peer = BrokerClient::shared().await;
    let (_connection, channel) = peer.channel().await;
    let mut arguments = FieldTable::default();
    arguments.insert("x-queue-type".into(), AMQPValue::LongString("stream".into()));
    let (stream, durable) = (fresh_name(), QueueDeclareOptions { durable: true, ..QueueDeclareOptions::default() });
    channel.queue_declare(stream.as_str().into(), durable, arguments).await.unwrap();
    let mut queues = vec![stream.clone(), "no-such-queue".to_owned()];
    for kind in ["classic", "quorum"] {
        queues.push(peer.queue(&[("x-queue-type", AMQPValue::LongString(kind.into()))]).await.routing_key);
    }

    let connector = connector(&[peer.uri()]);
    let unfit = reasons(&connector.unfit(&queues, TIMEOUT).await.unwrap());
    assert!(unfit.len() == 1 && unfit[0].contains(&stream) && unfit[0].contains("stream"), "{unfit:?}");
    let error = expect_error(&mut *open_inlet(&connector, &stream).await).await;
    assert_eq!(error.to_string(), unfit[0]);
    assert_eq!(
        connector.missing(&[BrokerEntity::Queue(stream.clone())], TIMEOUT).await,
        Ok(vec![]),
        "one may send there"
    );
    connector.close().await;
    peer.delete(&stream).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_exchanges_are_detected() {
    let peer = BrokerClient::shared().await;
    let queue = peer.queue(&[]).await;
    let (there, nowhere) = (fresh_name(), fresh_name());
    peer.exchange(&there, &queue).await;
    let connector = connector(&[peer.uri()]);
    let wanted =
        [BrokerEntity::Exchange(nowhere.clone()), BrokerEntity::Exchange(there), BrokerEntity::Queue("y".repeat(300))];
    let sentences = reasons(&connector.missing(&wanted, TIMEOUT).await.unwrap());
    assert_eq!(sentences.len(), 2, "{sentences:?}");
    assert!(sentences[0].contains("404") && sentences[0].contains(&nowhere), "{sentences:?}");
    assert!(sentences[1].contains("300"), "{sentences:?}");
    connector.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_read_permission_is_reported() {
    let fragile = ExclusiveBroker::turn().await;
    let peer = BrokerClient::at(fragile.broker.uri());
    let address = peer.queue(&[]).await;
    fragile
        .act(|broker| {
            broker.rabbitmqctl(&["add_user", "writer", "secret"]).unwrap();
            broker.rabbitmqctl(&["set_permissions", "writer", "", ".*", ""]).unwrap();
        })
        .await;
    let uri = format!("amqp://writer:secret@127.0.0.1:{}/%2f", fragile.broker.port());
    let connector = connector(&[&uri]);
    let error = expect_error(&mut *open_inlet(&connector, &address.routing_key).await).await;
    assert!(error.to_string().contains("403") && error.to_string().contains(&address.routing_key), "{error}");
    assert!(deliver(&mut *open(&connector, "outward").await, vec![numbered(&address, 0)]).await[0].is_ok());
    let there = [BrokerEntity::Queue(address.routing_key)];
    assert_eq!(connector.missing(&there, TIMEOUT).await, Ok(vec![]), "looking needs no right");
    connector.close().await;
    fragile.act(|broker| drop(broker.rabbitmqctl(&["delete_user", "writer"]).unwrap())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_connection_is_made_only_for_inlets_and_shows_what_it_is_for() {
    let fragile = ExclusiveBroker::turn().await;
    let peer = BrokerClient::at(fragile.broker.uri());
    let address = peer.queue(&[]).await;
    let mut named = config(&[&fragile.broker.uri()]);
    named.connection_name = "mqbridge rabbit".to_owned();
    let connector = make(named);
    let mut outlet = open(&connector, "outward").await;
    assert!(deliver(&mut *outlet, (0..3).map(|number| numbered(&address, number)).collect()).await[2].is_ok());
    assert_eq!(await_names(&fragile, 1).await, ["mqbridge rabbit"]);
    let mut inlet = open_inlet(&connector, &address.routing_key).await;
    let open_one = receive(&mut *inlet).await;
    assert_eq!(await_names(&fragile, 2).await, ["mqbridge rabbit", "mqbridge rabbit (consuming)"]);
    let consumers = fragile.broker.rabbitmqctl(&["list_consumers", "consumer_tag", "prefetch_count"]).unwrap();
    assert!(consumers.contains("mqbridge inward\t10"), "{consumers}");

    // The error includes the broker's reason for closing the connection.
    fragile.act(|broker| drop(broker.rabbitmqctl(&["close_all_connections", "maintenance tonight"]).unwrap())).await;
    let error = expect_error(&mut *inlet).await;
    assert!(error.to_string().contains("320") && error.to_string().contains("maintenance tonight"), "{error}");
    open_one.accept();
    let mut inlet = open_inlet(&connector, &address.routing_key).await;
    for number in 0..3 {
        let delivery = receive(&mut *inlet).await;
        let arrived = ArrivedMessage::from(&delivery.message);
        assert_eq!(numbers(&[arrived]), [number]);
        delivery.accept();
    }
    connector.close().await;
}

/// Waits for `count` connections of the connector and returns their names.
async fn await_names(fragile: &ExclusiveBroker, count: usize) -> Vec<String> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let list = fragile.broker.rabbitmqctl(&["list_connections", "client_properties"]).unwrap();
        let of_ours = list.lines().filter(|line| line.contains("\"mqbridge\""));
        let name = |line: &str| {
            let (_, rest) = line.split_once("{\"connection_name\",\"")?;
            rest.split_once('"').map(|(name, _)| name.to_owned())
        };
        let mut names: Vec<_> = of_ours.filter_map(name).collect();
        names.sort();
        if names.len() == count {
            return names;
        }
        assert!(Instant::now() < deadline, "{list}");
        sleep(Duration::from_millis(50)).await;
    }
}

/// The broker replaces each acknowledged delivery. It would requeue a replacement that follows the consumer's
/// cancellation ahead of the prefetched messages.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delayed_acknowledgment_does_not_reorder_messages_for_the_next_inlet() {
    let peer = BrokerClient::shared().await;
    let (address, proxy) = (peer.queue(&[]).await, Proxy::to(peer.port()).unwrap());
    let connector = connector(&[&proxy.uri()]);
    let messages = (0..15).map(|number| numbered(&address, number)).collect();
    assert!(deliver(&mut *open(&connector, "outward").await, messages).await.iter().all(Result::is_ok));
    let mut inlet = open_inlet(&connector, &address.routing_key).await;
    let (first, unsettled) = (receive(&mut *inlet).await, receive(&mut *inlet).await);
    // Prefetched deliveries that are still on their way would be delayed too.
    let mut prefetched = Vec::new();
    for _ in 2..10 {
        prefetched.push(receive(&mut *inlet).await);
    }
    drop(prefetched);

    proxy.stall();
    first.accept();
    timeout(TIMEOUT, inlet.close()).await.unwrap();
    let heal = async {
        sleep(Duration::from_millis(300)).await;
        proxy.heal().unwrap();
    };
    let (mut next, ()) = tokio::join!(open_inlet(&connector, &address.routing_key), heal);
    let mut arrived = Vec::new();
    for _ in 2..15 {
        let delivery = receive(&mut *next).await;
        arrived.push(ArrivedMessage::from(&delivery.message));
        delivery.accept();
    }
    assert_eq!(numbers(&arrived), (2..15).collect::<Vec<_>>());
    unsettled.accept();
    connector.close().await;
}
