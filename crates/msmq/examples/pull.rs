//! Prints the first messages of a queue on a Windows machine, and leaves them there:
//!
//!     export MSMQ_USER='CORP\mqbridge'; read -rs MSMQ_PASSWORD; export MSMQ_PASSWORD
//!     cargo run --features remote --example pull -- 'DIRECT=OS:win01\private$\orders'

use std::error::Error;
use std::io::Write;
use std::pin::Pin;
use std::time::Duration;

use msmq::net::{Clock, RemoteLogin, RemoteMachine, RemoteQueue};
use msmq::remote::{Access, EndReceive, Ntlm, QueuedPacket, SecurityContext, SecurityError};
use msmq::wire::{DirectName, FormatName, Guid, WideText};

const USAGE: &str = "usage: pull DIRECT=OS:MACHINE\\QUEUE, with the account in MSMQ_USER and MSMQ_PASSWORD";

pub(crate) struct Password {
    pub(crate) user: String,
    pub(crate) password: String,
    pub(crate) host: String,
}

impl RemoteLogin for Password {
    fn context(
        &self,
    ) -> Pin<Box<dyn Future<Output = Result<Option<Box<dyn SecurityContext>>, SecurityError>> + Send + '_>> {
        let now = Clock::start().since_epoch();
        let ntlm = Ntlm::new(&self.user, &self.password, "PULL", &self.host, rand::random(), now);
        Box::pin(async { Ok(Some(Box::new(ntlm) as _)) })
    }
}

pub(crate) async fn print_first(
    machine: &RemoteMachine,
    login: &Password,
    name: &DirectName,
    out: &mut impl Write,
) -> Result<(), Box<dyn Error>> {
    let mut queue = RemoteQueue::open(machine, login, name, Access::Receive, Guid::from_random(rand::random())).await?;
    let mut locked = 0;
    while locked < 10 {
        // Windows locks the message until its receive is ended, or the connection is lost.
        let Some(pulled) = queue.start_receive(locked, Duration::ZERO).await? else { break };
        locked += 1;
        let message = QueuedPacket::decode(&pulled.packet)?.message;
        let label = message.properties.label.as_ref().map_or_default(WideText::to_text);
        writeln!(out, "{} {label:?}, {} bytes", message.id(), message.properties.body.len())?;
    }
    for request in 0..locked {
        // A program that has stored the message ends with `EndReceive::Delete`.
        queue.end_receive(request, EndReceive::GiveBack).await?;
    }
    Ok(queue.close().await?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), String> {
    let [_, name] = &std::env::args().collect::<Vec<_>>()[..] else { return Err(USAGE.into()) };
    let (Ok(FormatName::Direct(name)), Ok(user), Ok(password)) =
        (name.parse(), std::env::var("MSMQ_USER"), std::env::var("MSMQ_PASSWORD"))
    else {
        return Err(USAGE.into());
    };
    let (machine, login) = (RemoteMachine::new(&name.address), Password { user, password, host: name.address.clone() });
    print_first(&machine, &login, &name, &mut std::io::stdout()).await.map_err(|error| error.to_string())
}
