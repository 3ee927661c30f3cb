//! Prints the messages that MSMQ machines send to this one, until Ctrl-C:
//!
//!     cargo run --example receive -- 127.0.0.1:1801
#![allow(clippy::print_stdout, reason = "a command-line program")]

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [_, address] = &std::env::args().collect::<Vec<_>>()[..] else { return Err(USAGE.into()) };
    let mut receiver = msmq::Receiver::bind(address.parse()?).await?;
    println!("listening at {}", receiver.address());
    loop {
        let delivery = receiver.receive().await;
        println!("{}: {:?}", delivery.message().id(), delivery.text().unwrap_or_default());
        // The sender deletes the message only now, so acknowledge it after the work is done.
        delivery.acknowledge().await;
    }
}

const USAGE: &str = "usage: receive ADDRESS:PORT";
