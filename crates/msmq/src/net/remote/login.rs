use std::future::ready;
use std::pin::Pin;

use crate::remote::{SecurityContext, SecurityError};

type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Supplies the login for each new connection.
pub trait RemoteLogin: Send + Sync {
    /// Returns a new security context, or `None` for anonymous access in clear.
    ///
    /// It is called after the TCP connection is made, just before each bind that needs a login: that of the queue, and
    /// that of an endpoint mapper that has denied anonymous access. No timeout applies to it.
    fn context(&self) -> BoxFuture<'_, Result<Option<Box<dyn SecurityContext>>, SecurityError>>;
}

/// No login: the connection is neither signed nor encrypted.
#[derive(Clone, Copy, Debug, Default)]
pub struct Anonymous;

impl RemoteLogin for Anonymous {
    fn context(&self) -> BoxFuture<'_, Result<Option<Box<dyn SecurityContext>>, SecurityError>> {
        Box::pin(ready(Ok(None)))
    }
}
