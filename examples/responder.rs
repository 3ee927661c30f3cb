//! Answers requests that the bridge has published: `cargo run --example responder -- --help`.
//!
//! It knows nothing of MSMQ: it publishes to the queue in reply-to, with the request's message-id as correlation-id and a
//! message-id of its own, as every responder should.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a program for a terminal")]

mod common;

use futures_util::StreamExt;
use lapin::options::{BasicAckOptions, BasicConsumeOptions, BasicPublishOptions};
use lapin::types::FieldTable;
use lapin::{BasicProperties, Connection, ConnectionProperties};

const USAGE: &str = "\
usage: responder URI REQUESTS ANSWERS

Declares the durable queues REQUESTS and ANSWERS if they are missing, then answers what comes into REQUESTS.

example: responder amqp://guest:guest@127.0.0.1:5672/%2f requests answers";

#[tokio::main(flavor = "current_thread")]
async fn main() -> std::process::ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [uri, requests, answers] = arguments.as_slice() else {
        eprintln!("{USAGE}");
        return 2.into();
    };
    match respond(uri, requests, answers).await {
        Ok(()) => 0.into(),
        Err(error) => {
            eprintln!("responder: {error}");
            1.into()
        }
    }
}

async fn respond(uri: &str, requests: &str, answers: &str) -> Result<(), Box<dyn std::error::Error>> {
    let connection = Connection::connect(uri, ConnectionProperties::default()).await?;
    let channel = connection.create_channel().await?;
    for queue in [requests, answers] {
        common::declare_if_missing(&connection, queue).await?;
    }
    let (options, table) = (BasicConsumeOptions::default(), FieldTable::default());
    let mut consumer = channel.basic_consume(requests.into(), "responder".into(), options, table).await?;
    println!("waiting for requests in {requests}");
    while let Some(delivery) = consumer.next().await {
        let delivery = delivery?;
        let request = &delivery.properties;
        if let (Some(reply_to), Some(id)) = (request.reply_to(), request.message_id()) {
            let body = format!("the answer to: {}", String::from_utf8_lossy(&delivery.data));
            let answer = BasicProperties::default()
                // The bridge detects duplicate answers by this id, so it must be the same when a request is answered
                // again.
                .with_message_id(format!("answer-to-{id}").into())
                .with_correlation_id(id.clone())
                .with_content_type("text/plain".into())
                // Without a charset, Windows would read the UTF-8 in its own code page.
                .with_content_encoding("utf-8".into())
                .with_delivery_mode(2);
            let options = BasicPublishOptions::default();
            channel.basic_publish("".into(), reply_to.clone(), options, body.as_bytes(), answer).await?.await?;
            println!("answered {id} to {reply_to}");
        }
        delivery.ack(BasicAckOptions::default()).await?;
    }
    Err("the broker ended the subscription".into())
}
