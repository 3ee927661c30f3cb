//! A TCP relay that connects from a chosen source address, to simulate a machine with several addresses.

use std::net::SocketAddr;

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpSocket};

/// Starts a relay that forwards connections to `to` from the address `source`. Returns the address on which it listens.
pub async fn relay(source: [u8; 4], to: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind(SocketAddr::from((source, 0))).unwrap();
            let Ok(mut far) = socket.connect(to).await else { continue };
            // Either side may disconnect first, so errors are ignored.
            tokio::spawn(async move { copy_bidirectional(&mut near, &mut far).await });
        }
    });
    address
}
