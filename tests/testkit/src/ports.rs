use std::fs::{self, File};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use crate::TestkitError;
use crate::scratch::{random, user_root};

/// The range lies below Linux's ephemeral ports (32768 and up by default), so that no outgoing connection takes a port
/// between its allocation and its use.
const FIRST: u16 = 20_000;
const LAST: u16 = 31_999;
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// A block of consecutive free loopback ports. A lock file reserves it until it is dropped, so that concurrent test
/// runs use different ports.
#[derive(Debug)]
pub struct PortBlock {
    base: u16,
    _claim: File,
}

impl PortBlock {
    /// The number of ports in a block.
    pub const SIZE: u16 = 16;

    /// Claims a block.
    pub fn claim() -> Result<Self, TestkitError> {
        let locks = user_root()?.join("ports");
        fs::create_dir_all(&locks).map_err(TestkitError::file("creating", &locks))?;
        let blocks = (LAST - FIRST + 1) / Self::SIZE;
        let start = (random() % u32::from(blocks)) as u16;
        for step in 0..blocks {
            let base = FIRST + (start + step) % blocks * Self::SIZE;
            let path = locks.join(base.to_string());
            let claim = File::create(&path).map_err(TestkitError::file("creating", &path))?;
            if claim.try_lock().is_ok() && all_free(base) {
                return Ok(Self { base, _claim: claim });
            }
        }
        Err(TestkitError::NoPorts { wanted: Self::SIZE, from: FIRST, to: LAST })
    }

    /// Returns a port of the block. `offset` must be less than [`SIZE`](Self::SIZE).
    pub fn port(&self, offset: u16) -> u16 {
        debug_assert!(offset < Self::SIZE, "a block has {} ports", Self::SIZE);
        self.base + offset
    }
}

fn all_free(base: u16) -> bool {
    (base..base + PortBlock::SIZE).all(|port| is_free((Ipv4Addr::LOCALHOST, port).into()))
}

/// Returns whether a listener can be bound to the address.
pub(crate) fn is_free(address: SocketAddr) -> bool {
    TcpListener::bind(address).map(drop).is_ok() && wait_until_closed(address).is_ok()
}

/// Waits until a port whose listener was dropped refuses connections, and so can be bound again. A child process that
/// another thread is spawning holds a copy of every socket until its `exec`.
pub fn wait_until_closed(address: SocketAddr) -> Result<(), TestkitError> {
    let deadline = Instant::now() + CLOSE_TIMEOUT;
    while !TcpStream::connect_timeout(&address, CLOSE_TIMEOUT)
        .is_err_and(|it| it.kind() == ErrorKind::ConnectionRefused)
    {
        if Instant::now() >= deadline {
            return Err(TestkitError::Io { what: format!("closing {address}"), source: ErrorKind::TimedOut.into() });
        }
        thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_closed_only_once_every_copy_of_its_listener_is() {
        let ports = PortBlock::claim().unwrap();
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, ports.port(0)));
        let copy = TcpListener::bind(address).unwrap().try_clone().unwrap();
        let child = thread::spawn(move || {
            thread::sleep(Duration::from_millis(200));
            drop(copy);
        });
        wait_until_closed(address).unwrap();
        TcpListener::bind(address).unwrap();
        child.join().unwrap();
    }
}
