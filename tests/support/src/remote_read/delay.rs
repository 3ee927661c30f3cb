//! Exact delays, which stand in for a network.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

/// `thread::sleep` returns late by up to about this much, so the end of a delay is spent awake.
const SLEEP_ERROR: Duration = Duration::from_micros(150);

pub(super) fn wait_until(due: Instant) {
    thread::sleep(due.saturating_duration_since(Instant::now()).saturating_sub(SLEEP_ERROR));
    while Instant::now() < due {
        std::hint::spin_loop();
    }
}

/// Measures how much loopback and the scheduler add to this delay, by exchanging single bytes over TCP.
pub fn loopback_round_trip(delay: Duration) -> Duration {
    const EXCHANGES: usize = 200;
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let (mut server, _) = listener.accept().unwrap();
    let echo = thread::spawn(move || {
        for _ in 0..EXCHANGES {
            server.read_exact(&mut [0]).unwrap();
            wait_until(Instant::now() + delay);
            server.write_all(&[0]).unwrap();
        }
    });
    let mut times = [(); EXCHANGES].map(|()| {
        let began = Instant::now();
        client.write_all(&[0]).unwrap();
        client.read_exact(&mut [0]).unwrap();
        began.elapsed().saturating_sub(delay)
    });
    echo.join().unwrap();
    *times.select_nth_unstable(EXCHANGES / 2).1
}
