//! The read-only HTTP server for health probes, metrics and the status page.

mod health;
mod metrics;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use msmq::net::{ListenError, Stop, open_port};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};

use super::page::{self, Page};
use crate::bridge::BridgeView;

/// Builds the router for all endpoints.
fn router(view: Arc<BridgeView>, page: Option<Arc<Page>>) -> Router {
    let router = Router::new().merge(health::router(Arc::clone(&view))).merge(metrics::router(view));
    page.into_iter().map(page::router).fold(router, Router::merge)
}

/// The most concurrent connections. A new one evicts the oldest, so that idle connections cannot lock out a prompt
/// client.
const MAX_CONNECTIONS: usize = 64;
/// The time limit for a whole connection, covering the request and the response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after `accept` fails, for example for lack of file descriptors or memory.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The HTTP port, bound but not yet serving.
#[derive(Debug)]
pub struct Endpoint {
    socket: TcpListener,
    address: SocketAddr,
}

impl Endpoint {
    /// Opens the port.
    pub async fn bind(address: SocketAddr) -> Result<Self, ListenError> {
        let (socket, address) = open_port(address).await?;
        Ok(Self { socket, address })
    }

    /// Returns the bound address, with the port that the system assigned if 0 was requested.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Serves until shutdown, which aborts requests in progress.
    pub async fn run(self, view: Arc<BridgeView>, page: Option<Arc<Page>>, shutdown: Stop) {
        let history = async {
            if let Some(page) = &page {
                page.keep_history(shutdown.clone()).await;
            }
        };
        tokio::join!(self.serve(router(view, page.clone()), shutdown.clone()), history);
    }

    async fn serve(self, routes: Router, mut shutdown: Stop) {
        let mut connections = JoinSet::new();
        let mut oldest_first: VecDeque<AbortHandle> = VecDeque::new();
        loop {
            tokio::select! {
                accepted = self.socket.accept() => match accepted {
                    Ok((stream, _)) => {
                        oldest_first.retain(|connection| !connection.is_finished());
                        if oldest_first.len() >= MAX_CONNECTIONS
                            && let Some(oldest) = oldest_first.pop_front()
                        {
                            oldest.abort();
                        }
                        oldest_first.push_back(connections.spawn(answer(stream, routes.clone())));
                    }
                    Err(error) => {
                        tracing::warn!(event = "health_failed", reason = %error, "cannot accept a connection on the HTTP port");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                },
                Some(_) = connections.join_next(), if !connections.is_empty() => {}
                () = shutdown.requested() => return,
            }
        }
    }
}

/// Serves one request on a connection, and closes it if the client is too slow.
async fn answer(stream: TcpStream, routes: Router) {
    let connection = http1::Builder::new()
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(routes));
    match tokio::time::timeout(REQUEST_TIMEOUT, connection).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!(event = "health_failed", reason = %error, "an HTTP connection failed"),
        Err(_) => tracing::debug!(event = "health_failed", reason = "too slow", "an HTTP request timed out"),
    }
}

#[cfg(test)]
mod tests {
    use axum::routing::get;
    use msmq::net::StopSwitch;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    async fn serve() -> (SocketAddr, StopSwitch) {
        let endpoint = Endpoint::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let address = endpoint.address();
        let (switch, stop) = StopSwitch::new();
        tokio::spawn(endpoint.serve(Router::new().route("/livez", get(|| async { "alive\n" })), stop));
        (address, switch)
    }

    async fn ask(address: SocketAddr) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(b"GET /livez HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    }

    #[tokio::test(start_paused = true)]
    async fn idle_and_slow_clients_are_disconnected() {
        let (address, _running) = serve().await;
        for beginning in ["", "GET /livez HTTP/1.1\r\nHost: "] {
            let mut silent = TcpStream::connect(address).await.unwrap();
            silent.write_all(beginning.as_bytes()).await.unwrap();
            let mut answer = Vec::new();
            // In virtual time, fail after a minute if the endpoint never closes the connection.
            let closed = tokio::time::timeout(Duration::from_mins(1), silent.read_to_end(&mut answer)).await;
            assert!(closed.is_ok(), "{beginning:?}");
        }
    }

    #[tokio::test]
    async fn idle_connections_do_not_block_new_clients() {
        let (address, _running) = serve().await;
        let mut silent = Vec::new();
        for _ in 0..3 * MAX_CONNECTIONS {
            silent.push(TcpStream::connect(address).await.unwrap());
        }
        assert!(ask(address).await.ends_with("alive\n"));
        let mut open = 0;
        for mut stream in silent {
            let closed = tokio::time::timeout(Duration::from_millis(20), stream.read(&mut [0])).await;
            open += usize::from(closed.is_err());
        }
        assert!(open > 0 && open < MAX_CONNECTIONS, "{open}");
    }
}
