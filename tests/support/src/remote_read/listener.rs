//! A loopback port with one thread for each connection.

use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use socket2::{Domain, SockRef, Socket, Type};

use super::connection::{Service, serve};
use super::state::Shared;

/// A port that stays bound while nothing listens on it, so that no other test is given it.
pub(super) struct Port(Socket);

impl Port {
    pub(super) fn reserve() -> Self {
        Self(bind(0))
    }

    pub(super) fn number(&self) -> u16 {
        self.0.local_addr().unwrap().as_socket().unwrap().port()
    }
}

fn bind(port: u16) -> Socket {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.set_reuse_address(true).unwrap();
    socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into()).unwrap();
    socket
}

/// Dropping it closes the port and its connections, and waits for their threads.
pub(super) struct Listener {
    socket: Arc<TcpListener>,
    thread: Option<JoinHandle<()>>,
}

impl Listener {
    pub(super) fn start(port: &Port, service: Service, shared: &Arc<Shared>) -> Self {
        let socket = bind(port.number());
        socket.listen(1024).unwrap();
        let socket = Arc::new(TcpListener::from(socket));
        let (listening, shared) = (Arc::clone(&socket), Arc::clone(shared));
        Self { socket, thread: Some(thread::spawn(move || accept(&listening, service, &shared))) }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        // This ends `accept`, and the listening also in a child process that has inherited the socket.
        let stopped = SockRef::from(&*self.socket).shutdown(Shutdown::Both).is_ok();
        let succeeded = stopped && self.thread.take().is_some_and(|thread| thread.join().is_ok());
        assert!(succeeded || thread::panicking(), "a thread of the remote read server has failed");
    }
}

fn accept(listener: &TcpListener, service: Service, shared: &Shared) {
    thread::scope(|scope| {
        let mut streams: Vec<Arc<TcpStream>> = Vec::new();
        while let Ok((stream, _)) = listener.accept() {
            let stream = Arc::new(stream);
            streams.retain(|stream| Arc::strong_count(stream) > 1);
            streams.push(Arc::clone(&stream));
            scope.spawn(move || serve(&stream, service, shared));
        }
        // Under the lock, so that a call cannot begin to wait between the two steps.
        shared.change(|_| streams.iter().for_each(|stream| drop(stream.shutdown(Shutdown::Both))));
    });
}
