//! `mqbridge receive`: a queue manager that prints messages instead of storing them.

mod printed;

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;

use clap::Args;
use msmq::Receiver;
use msmq::net::ListenError;
use msmq::wire::Guid;
use tokio::signal::unix::{SignalKind, signal};

use self::printed::PrintedMessage;
use super::context::{CommandContext, Exit, report_failure};
use super::decode::inspection::DecodeOptions;
use super::files;
use super::output::json_line;
use crate::security::Keyring;
use crate::text::counted;

/// Arguments of `receive`.
#[derive(Args, Debug)]
pub struct ReceiveArgs {
    /// The IP address and TCP port to listen on. Port 0 selects a free one
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:1802")]
    listen: SocketAddr,
    /// Exit after this many messages. Later ones stay with their senders
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Decrypt bodies with this private key, as "key new" writes it
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// The GUID of this machine, for senders that use PRIVATE= or PUBLIC= names. Otherwise it is random
    #[arg(long, value_name = "GUID", value_parser = Guid::from_str)]
    id: Option<Guid>,
    /// Print one JSON object per message, each on one line
    #[arg(long)]
    json: bool,
}

#[derive(Debug, thiserror::Error)]
enum ReceiveError {
    #[error(transparent)]
    Listen(#[from] ListenError),
    #[error("signals can't be received: {0}")]
    Signals(io::Error),
    #[error("standard output can't be written: {0}; the message stays with its sender")]
    Output(io::Error),
    #[error("stopped after {received} of {}", counted(*.wanted, "message"))]
    Interrupted { received: u64, wanted: u64 },
}

pub(super) async fn run(args: &ReceiveArgs, context: &mut CommandContext<'_>) -> Exit {
    let keys = match args.key.as_deref().map(files::private_key).transpose() {
        Ok(key) => key.as_ref().map(Keyring::new),
        Err(why) => return report_failure(context, &why),
    };
    // Sessions log why they fail, for example when a sender addresses another GUID. They run on this thread.
    let warnings = tracing_subscriber::fmt().with_writer(io::stderr).with_max_level(tracing::Level::WARN);
    let _warnings = tracing::subscriber::set_default(warnings.with_target(false).without_time().finish());
    match listen(args, DecodeOptions { bodies: true, keys }, context).await {
        Ok(()) => Exit::Done,
        Err(error) => report_failure(context, &error),
    }
}

async fn listen(
    args: &ReceiveArgs,
    options: DecodeOptions,
    context: &mut CommandContext<'_>,
) -> Result<(), ReceiveError> {
    let mut interrupt = signal(SignalKind::interrupt()).map_err(ReceiveError::Signals)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(ReceiveError::Signals)?;
    let guid = args.id.unwrap_or_else(|| Guid::from_random(rand::random()));
    let mut receiver = Receiver::bind_as(args.listen, guid).await?;
    let _ = writeln!(
        context.err,
        "listening at {} as machine {guid}; messages for any queue are printed, acknowledged and discarded",
        receiver.address()
    );
    let mut received = 0;
    let outcome = loop {
        if args.count == Some(received) {
            break Ok(());
        }
        let delivery = tokio::select! {
            delivery = receiver.receive() => Some(delivery),
            _ = interrupt.recv() => None,
            _ = terminate.recv() => None,
        };
        let Some(delivery) = delivery else {
            break args.count.map_or(Ok(()), |wanted| Err(ReceiveError::Interrupted { received, wanted }));
        };
        let printed = PrintedMessage::new(delivery.message(), delivery.peer(), &options);
        let text = if args.json { json_line(&printed) } else { printed.to_text() };
        if let Err(error) = context.out.write_all(text.as_bytes()).and_then(|()| context.out.flush()) {
            break Err(ReceiveError::Output(error));
        }
        delivery.acknowledge().await;
        received += 1;
    };
    receiver.close().await;
    outcome
}
