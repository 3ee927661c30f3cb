use std::time::Duration;

use connector_api::TlsFiles;
use connector_management::{Keys, ReadError, Topology};
use serde_json::json;
use test_support::management::Administrator;
use testkit::{BrokerOptions, Certificates, PrivateBroker};

use crate::client::{read, read_within};

const TIMEOUT: Duration = Duration::from_secs(120);

/// One test, because a broker takes long to start.
#[tokio::test]
async fn a_monitoring_user_reads_routing_and_effective_policies() {
    let broker =
        PrivateBroker::new(BrokerOptions { plugins: vec!["rabbitmq_management"], ..Default::default() }).unwrap();
    let certificates = Certificates::make(&broker.directory().join("tls"), "watcher").unwrap();
    let file = broker.directory().join("rabbitmq.conf");
    let (port, cert, key) = (broker.tls_port(), certificates.server_file(), certificates.server_key_file());
    let tls = format!(
        "management.ssl.ip = 127.0.0.1\nmanagement.ssl.port = {port}\nmanagement.ssl.certfile = {}\nmanagement.ssl.keyfile = {}\n",
        cert.display(),
        key.display()
    );
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap() + &tls).unwrap();
    broker.start().unwrap();
    let admin = Administrator::new(broker.management_port());
    admin.user("watcher", "monitoring", "^$");

    policies(&admin).await;
    routing(&admin).await;
    pages(&admin).await;

    let (url, trusted) = (format!("https://localhost:{port}"), Some(certificates.authority_file()));
    let files = TlsFiles { ca_file: trusted, client: None };
    assert!(read_within(&url, "watcher", &files, TIMEOUT).await.unwrap().has_exchange("amq.topic"));
    assert!(matches!(read(&url).await, Err(ReadError::Handshake { .. })));
    assert!(matches!(read_within(&url, "wrong", &files, TIMEOUT).await, Err(ReadError::Refused(_))));
    admin.request("DELETE", "permissions/%2f/watcher", &json!({}));
    assert!(read(&admin.url()).await.unwrap_err().to_string().contains("virtual host"));
    broker.kill().unwrap();
    assert!(matches!(read(&admin.url()).await, Err(ReadError::Network(_))));
}

async fn policies(admin: &Administrator) {
    let rejecting = json!({ "max-length": 5, "overflow": "reject-publish" });
    for kind in ["classic", "quorum"] {
        let name = |what| format!("{kind}-{what}");
        admin.queue(&name("plain"), &json!({ "x-queue-type": kind }));
        admin
            .queue(&name("dropping"), &json!({ "x-queue-type": kind, "x-max-length-bytes": 5, "x-message-ttl": 9000 }));
        admin.queue(&name("unlimited"), &json!({ "x-queue-type": kind, "x-overflow": "reject-publish" }));
        admin.queue(&name("policy"), &json!({ "x-queue-type": kind }));
        admin.policy("policies", &name("policy"), &rejecting);
        admin.policy("policies", &name("dropping"), &json!({ "message-ttl": 4000, "dead-letter-exchange": "dead" }));
        // At once: the statistics would not show the queues or their policies yet.
        let topology = read(&admin.url()).await.unwrap();
        let queues = ["plain", "dropping", "unlimited", "policy"].map(|what| topology.queue(&name(what)).unwrap());
        assert_eq!(
            queues.map(|it| (it.may_reject(), it.drops_head())),
            [(false, false), (false, true), (false, false), (true, false)]
        );
        assert_eq!(
            (queues[1].message_ttl(), queues[1].dead_letters()),
            (Some(Duration::from_secs(4)), Some(("dead", None)))
        );
        assert_eq!(queues[0].delivery_limit(), (kind == "quorum" && topology.version() >= (4, 0)).then_some(20));
    }

    admin.policy("operator-policies", "quorum-unlimited", &json!({ "max-length": 5, "message-ttl": 2000 }));
    assert!(read(&admin.url()).await.unwrap().queue("quorum-unlimited").unwrap().may_reject());
    // RabbitMQ 3.10 names the operator policy with the next statistics.
    for attempt in 0.. {
        if read(&admin.url()).await.unwrap().queue("quorum-unlimited").unwrap().message_ttl()
            == Some(Duration::from_secs(2))
        {
            break;
        }
        assert!(attempt < 240, "the operator policy is not seen");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

fn reached(topology: &Topology, exchange: &str, keys: &Keys) -> (String, bool) {
    let reach = topology.reach(exchange, keys);
    assert!(reach.is_complete);
    (reach.queues.iter().map(|queue| queue.name()).collect::<Vec<_>>().join(" "), reach.is_always_routed)
}

async fn routing(admin: &Administrator) {
    for (name, kind) in [("shop", "topic"), ("europe", "direct"), ("rest", "fanout")] {
        admin.exchange(name, kind);
    }
    for name in ["orders", "paris", "other"] {
        admin.queue(name, &json!({}));
    }
    admin.bind("shop", "orders.#", "q/orders");
    admin.bind("shop", "*.eu", "e/europe");
    admin.bind("europe", "sales.eu", "q/paris");
    admin.bind("europe", "sales.eu", "e/shop");
    admin.bind("rest", "", "q/other");
    let (one, like) = (|key: &str| Keys::One(key.to_owned()), |keys: &str| Keys::Like(keys.to_owned()));
    assert_eq!(reached(&read(&admin.url()).await.unwrap(), "shop", &one("lost")), (String::new(), false));

    admin.policy("policies", "shop", &json!({ "alternate-exchange": "rest" }));
    let topology = read(&admin.url()).await.unwrap();
    for (exchange, keys, queues, is_routed) in [
        ("", one("orders"), "orders", true),
        ("shop", like("orders.#"), "orders", true),
        ("shop", one("sales.eu"), "paris", true),
        ("shop", one("lost"), "other", true),
        // It is bound to an exchange, so the alternate exchange does not get it.
        ("shop", one("lost.eu"), "", false),
        ("shop", like("#"), "orders other paris", false),
    ] {
        assert_eq!(reached(&topology, exchange, &keys), (queues.to_owned(), is_routed), "{keys:?}");
    }
}

async fn pages(admin: &Administrator) {
    let exchange = |number| json!({ "name": format!("x{number}"), "type": "direct", "durable": true, "auto_delete": false, "arguments": {} });
    admin.request("POST", "definitions/%2f", &json!({ "exchanges": (0..510).map(exchange).collect::<Vec<_>>() }));
    let topology = read(&admin.url()).await.unwrap();
    assert!((0..510).all(|number| topology.has_exchange(&format!("x{number}"))));
}
