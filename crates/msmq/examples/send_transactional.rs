//! Sends a text to a transactional queue of an MSMQ machine, and fails if the machine refuses it:
//!
//!     cargo run --example send_transactional -- 127.0.0.1:1801 'DIRECT=OS:win01\private$\orders' 'order 4711'

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [_, address, queue, text] = &std::env::args().collect::<Vec<_>>()[..] else { return Err(USAGE.into()) };
    let mut sender = msmq::Sender::connect_at(queue, address.parse()?).await?;
    let outcome = sender.send_transactional(text).await;
    // Also after a refusal, so that the machine learns that its answers have arrived.
    sender.close().await;
    Ok(outcome.map_err(|error| error.to_string())?)
}

const USAGE: &str = "usage: send_transactional ADDRESS:PORT FORMATNAME TEXT";
