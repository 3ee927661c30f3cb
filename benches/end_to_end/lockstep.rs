//! A proxy that counts round trips to the broker. It holds the broker's answers until the traffic has stopped, so the
//! bridge has sent all that it can send without them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// Longer than the bridge gathers a burst or a batch of removals.
const QUIET: Duration = Duration::from_millis(25);

pub(super) struct Lockstep {
    pub(super) uri: String,
    round_trips: Arc<AtomicUsize>,
    _accepting: JoinSet<()>,
}

impl Lockstep {
    pub(super) async fn start(broker_port: u16) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let uri = format!("amqp://guest:guest@{}/%2f", listener.local_addr().unwrap());
        let (round_trips, mut accepting) = (Arc::<AtomicUsize>::default(), JoinSet::new());
        let counter = Arc::clone(&round_trips);
        accepting.spawn(async move {
            while let Ok((bridge, _)) = listener.accept().await {
                let broker = TcpStream::connect(("127.0.0.1", broker_port)).await.unwrap();
                tokio::spawn(relay(bridge, broker, Arc::clone(&counter)));
            }
        });
        Self { uri, round_trips, _accepting: accepting }
    }

    pub(super) fn round_trips(&self) -> usize {
        self.round_trips.load(Ordering::Relaxed)
    }
}

/// Runs until either side closes.
async fn relay(mut bridge: TcpStream, mut broker: TcpStream, round_trips: Arc<AtomicUsize>) -> std::io::Result<()> {
    bridge.set_nodelay(true).and(broker.set_nodelay(true))?;
    let (mut requests, mut answers) = (BytesMut::new(), BytesMut::new());
    loop {
        requests.reserve(1 << 16);
        answers.reserve(1 << 16);
        let count = tokio::select! {
            count = bridge.read_buf(&mut requests) => count?,
            count = broker.read_buf(&mut answers) => count?,
            () = tokio::time::sleep(QUIET), if !answers.is_empty() => {
                round_trips.fetch_add(1, Ordering::Relaxed);
                bridge.write_all_buf(&mut answers).await?;
                continue;
            }
        };
        if count == 0 {
            return bridge.write_all_buf(&mut answers).await;
        }
        broker.write_all_buf(&mut requests).await?;
    }
}
