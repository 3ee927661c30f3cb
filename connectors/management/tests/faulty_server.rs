//! The client against a server that answers wrongly.
#![cfg(test)]

#[path = "management/client.rs"]
mod client;

use std::time::Duration;

use connector_api::TlsFiles;
use connector_management::{Keys, ReadError};
use serde_json::json;
use test_support::management::{Answer, FakeManagement};

use crate::client::{read, read_within};

#[tokio::test]
async fn the_number_of_requests_is_bounded() {
    let api = FakeManagement::start();
    let names: Vec<_> = (0..1001).map(|number| format!("q{number}")).collect();
    api.queues(&names.iter().map(|name| (name.as_str(), json!({}))).collect::<Vec<_>>());
    let topology = read(&api.url()).await.unwrap();
    assert!(names.iter().all(|name| topology.queue(name).is_some()));
    assert_eq!(api.requests().len(), 7 + 2);
    assert!(api.requests().iter().all(|request| request.starts_with("GET ")));

    api.set("queues", json!({ "items": [], "page_count": 1_000_000 }));
    assert!(matches!(read(&api.url()).await, Err(ReadError::TooMany { resource: "queues", .. })));
    assert_eq!(api.requests().len(), 9 + 2);
}

#[tokio::test]
async fn a_slow_answer_times_out() {
    let api = FakeManagement::start();
    api.answer("bindings", Answer::Silence);
    let result = read_within(&api.url(), "watcher", &TlsFiles::default(), Duration::from_millis(300)).await;
    assert!(matches!(result, Err(ReadError::Timeout(_))), "{result:?}");
}

#[tokio::test]
async fn a_wrong_answer_is_an_error_that_does_not_repeat_it() {
    let ok = |body: &str| format!("HTTP/1.1 200 OK\r\n\r\n{body}");
    for (answer, expected) in [
        (ok("<html>private</html>"), "/api/queues is malformed"),
        (ok(r#"{"items": "private", "page_count": 1}"#), "malformed"),
        (ok(r#"{"items": [{"name": "q", "arguments": ["private"]}], "page_count": 1}"#), "malformed"),
        (ok(r#"{"items": ["#), "malformed"),
        (ok(&format!(r#"{{"items": [{{"arguments": {}"#, "[".repeat(100_000))), "malformed"),
        (ok(&" ".repeat(33 << 20)), "length limit"),
        ("HTTP/1.1 302 Found\r\nLocation: /private\r\n\r\n".to_owned(), "status 302"),
        ("HTTP/1.1 503 Busy\r\n\r\nprivate".to_owned(), "status 503"),
        ("HTTP/1.1 403 No\r\n\r\nprivate".to_owned(), "access refused"),
        ("AMQP\0\0\t\x01".to_owned(), "HTTP"),
        (String::new(), "connection closed"),
    ] {
        let api = FakeManagement::start();
        api.answer("queues", Answer::Raw(answer));
        let text = read(&api.url()).await.unwrap_err().to_string();
        assert!(text.contains(expected) && !text.contains("private"), "{expected}: {text}");
    }
}

#[tokio::test]
async fn what_the_api_does_not_show_counts_as_a_doubt() {
    let api = FakeManagement::start();
    let known = |name| json!({ "name": name, "type": "classic", "state": "live", "arguments": {} });
    let mut with_unlisted_policy = known("new-policy");
    with_unlisted_policy["policy"] = json!("unlisted");
    api.set("queues", json!([known("plain"), { "name": "down" }, with_unlisted_policy]));
    api.routing(
        &[("x", "fanout"), ("delayed", "x-delayed-message")],
        &[("x", "", "unlisted"), ("delayed", "", "plain")],
    );
    let topology = read(&api.url()).await.unwrap();
    assert_eq!(
        ["plain", "down", "new-policy"].map(|name| topology.queue(name).unwrap().may_reject()),
        [false, true, true]
    );
    for exchange in ["x", "delayed", "missing"] {
        assert!(!topology.reach(exchange, &Keys::One("k".to_owned())).is_complete, "{exchange}");
    }
    assert!(!topology.reach("", &Keys::Like("#".to_owned())).is_complete);
}
