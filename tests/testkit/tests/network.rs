//! Blocks of ports, and the proxy that injects faults.
#![cfg(test)]

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::thread;
use std::time::Duration;

use testkit::{PortBlock, Proxy};

/// Long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);

#[test]
fn blocks_of_ports_do_not_overlap() {
    let blocks: Vec<_> = (0..20).map(|_| PortBlock::claim().unwrap()).collect();
    let mut bases: Vec<_> = blocks.iter().map(|block| block.port(0)).collect();
    bases.sort_unstable();
    assert!(bases.windows(2).all(|pair| pair[0] + PortBlock::SIZE <= pair[1]), "{bases:?}");
}

#[test]
fn a_proxy_passes_cuts_stalls_and_heals() {
    let echo = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = echo.local_addr().unwrap().port();
    thread::spawn(move || {
        for stream in echo.incoming().flatten() {
            thread::spawn(move || std::io::copy(&mut &stream, &mut &stream));
        }
    });
    let proxy = Proxy::refusing(port).unwrap();
    let connect = || TcpStream::connect(("127.0.0.1", proxy.port()));
    assert!(connect().is_err(), "refuses until healed");
    proxy.heal().unwrap();

    let mut stream = connect().unwrap();
    assert_eq!(echoed(&mut stream, TIMEOUT), Some(b'x'));
    proxy.stall();
    assert_eq!(echoed(&mut stream, Duration::from_millis(200)), None, "stalled");
    proxy.heal().unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    assert_eq!(read_one(&mut stream), Some(b'x'), "what was held back arrives");

    proxy.cut();
    let end = stream.read(&mut [0]);
    assert!(matches!(&end, Ok(0)) || end.is_err_and(|error| error.kind() == ErrorKind::ConnectionReset), "closed");
    assert!(connect().is_err(), "refused");
    proxy.heal().unwrap();
    assert_eq!(echoed(&mut connect().unwrap(), TIMEOUT), Some(b'x'));
}

fn echoed(stream: &mut TcpStream, patience: Duration) -> Option<u8> {
    stream.set_read_timeout(Some(patience)).unwrap();
    stream.write_all(b"x").unwrap();
    read_one(stream)
}

fn read_one(stream: &mut TcpStream) -> Option<u8> {
    let mut byte = [0];
    stream.read_exact(&mut byte).ok().map(|()| byte[0])
}
