//! Samba's RPC server and KDC judge the endpoint mapper, the logins and the sealing. Samba has no Message Queuing, so
//! the calls go to its account manager (MS-SAMR).

mod kerberos;
mod mapper;
mod ntlm;
mod samr;

use std::future::ready;

use futures_util::future::BoxFuture;
use msmq::net::{RemoteError, RemoteErrorKind, RemoteLogin, RemoteMachine};
use msmq::remote::{SecurityContext, SecurityError};
use testkit::{Domain, SharedDomain, require};

type Context = Result<Box<dyn SecurityContext>, SecurityError>;

/// Logs in with the contexts that a function makes.
struct Login<F>(F);

impl<F: Fn() -> Context + Send + Sync> RemoteLogin for Login<F> {
    fn context(&self) -> BoxFuture<'_, Result<Option<Box<dyn SecurityContext>>, SecurityError>> {
        // A Kerberos login must not run on the runtime's thread.
        let context = std::thread::scope(|scope| scope.spawn(&self.0).join().unwrap());
        Box::pin(ready(context.map(Some)))
    }
}

fn domain() -> Option<Domain> {
    require("samba", SharedDomain::open().unwrap())
}

fn machine(domain: &Domain) -> RemoteMachine {
    RemoteMachine::new(domain.address().to_string())
}

#[track_caller]
fn assert_fails<T>(result: Result<T, RemoteError>, kind: RemoteErrorKind, text: &str) {
    let error = result.err().expect("it should have failed");
    assert_eq!(error.kind(), kind, "{error}");
    assert!(error.to_string().contains(text), "{error}");
}
