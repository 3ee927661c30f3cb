//! Notifications that the real process sends to a mock systemd socket.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::{Duration, Instant};

use test_support::wait::median;

use super::TIMEOUT;
use super::process::{MockSystemd, SystemdService, is_renewal};

fn systemd_at(setup: &SystemdService) -> (MockSystemd, String) {
    let path = setup.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    (MockSystemd(socket), path.to_str().unwrap().to_owned())
}

#[test]
fn systemd_is_notified_throughout_the_process_lifecycle() {
    let setup = SystemdService::new("shutdown_timeout = \"1s\"");
    let (systemd, path) = systemd_at(&setup);
    let mut process = setup.start(&[("NOTIFY_SOCKET", &path)]);
    let ready = systemd.word();
    assert_eq!(ready, ["READY=1", "STATUS=0 of 1 routes forwarding; 0 messages waiting, 0 failed"]);
    // The port accepts connections as soon as the process reports readiness.
    let listening = process.wait_for_event("listening");
    std::net::TcpStream::connect(listening["address"].as_str().unwrap()).unwrap();

    process.signal("HUP");
    let word = systemd.news();
    assert_eq!(word[0], "RELOADING=1");
    let said: i128 = word[1].strip_prefix("MONOTONIC_USEC=").unwrap().parse().unwrap();
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    let now = i128::from(now.tv_sec) * 1_000_000 + i128::from(now.tv_nsec) / 1000;
    assert!((now - 60_000_000..=now).contains(&said), "{said} of {now}");
    assert_eq!(systemd.news(), ["READY=1"]);
    process.wait_for_event("keys_reloaded");

    process.signal("TERM");
    let word = systemd.news();
    assert_eq!(word[0], "STOPPING=1");
    assert!(word[1].starts_with("STATUS=stopping"), "{word:?}");
    let more_time = ["EXTEND_TIMEOUT_USEC=15000000"];
    assert_eq!(systemd.news(), more_time);
    assert!(process.wait().success());
    // A slow shutdown repeats its request for more time.
    let mut rest = systemd.rest();
    rest.retain(|word| *word != more_time && !is_renewal(word));
    assert!(rest.is_empty(), "no watchdog was asked for, and nothing else is told: {rest:?}");
}

#[test]
fn an_abstract_socket_name_works_and_the_status_is_refreshed() {
    let setup = SystemdService::new("");
    let name = format!("mqbridge-test-{}-{}", std::process::id(), setup.path().file_name().unwrap().to_str().unwrap());
    let socket = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let systemd = MockSystemd(socket);
    let began = Instant::now();
    let _process =
        setup.start(&[("NOTIFY_SOCKET", &format!("@{name}")), ("WATCHDOG_USEC", "200000"), ("WATCHDOG_PID", "1")]);
    let ready = systemd.word();
    assert_eq!(ready[0], "READY=1");
    let renewed = systemd.word();
    assert_eq!(renewed, &ready[1..], "nothing comes between: the watchdog is another process's");
    assert!(began.elapsed() >= Duration::from_secs(9), "not all the time");
}

#[test]
fn the_watchdog_is_pinged_twice_in_each_timeout_and_again_after_a_pause() {
    let setup = SystemdService::new("");
    let (systemd, path) = systemd_at(&setup);
    let process = setup.start(&[("NOTIFY_SOCKET", &path), ("WATCHDOG_USEC", "8000000")]);
    let time_to_next_ping = || {
        let started = Instant::now();
        systemd.words_until("WATCHDOG=1");
        started.elapsed()
    };
    time_to_next_ping();
    let intervals: [_; 5] = std::array::from_fn(|_| time_to_next_ping());
    assert!((Duration::from_secs(3)..Duration::from_secs(6)).contains(&median(&intervals)), "{intervals:?}");

    // A paused process, as under a debugger, must not consider itself stuck afterwards.
    process.freeze();
    systemd.rest();
    std::thread::sleep(Duration::from_secs(5));
    process.signal("CONT");
    time_to_next_ping();
}

#[test]
fn an_unreachable_notify_socket_does_not_stop_the_bridge() {
    let setup = SystemdService::new("");
    for name in ["relative", "/nonexistent/socket", "vsock:1:1"] {
        let mut process = setup.start(&[("NOTIFY_SOCKET", name), ("WATCHDOG_USEC", "100000")]);
        let line = process.wait_for_event("notify_failed");
        assert_eq!(line["level"], "warn");
        process.wait_for_event("listening");
        std::thread::sleep(Duration::from_millis(300));
        process.signal("TERM");
        assert!(process.wait().success());
        let said = process.count("notify_failed");
        assert_eq!(said, 1, "{name}: once");
    }
}
