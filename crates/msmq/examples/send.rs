//! Sends a text to a queue of an MSMQ machine, without a bridge:
//!
//!     cargo run --example send -- 127.0.0.1:1801 'DIRECT=OS:win01\private$\orders' 'order 4711'

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [_, address, queue, text] = &std::env::args().collect::<Vec<_>>()[..] else { return Err(USAGE.into()) };
    Ok(msmq::Sender::connect_at(queue, address.parse()?).await?.send(text).await?)
}

const USAGE: &str = "usage: send ADDRESS:PORT FORMATNAME TEXT";
