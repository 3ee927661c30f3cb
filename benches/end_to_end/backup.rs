//! Measures how `mqbridge store` scales with the number of messages, and how a backup slows a busy bridge.

use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::daemon::{Bridge, command, route};
use super::queues::Queue;
use super::senders::{Sender, intake_rate};
use super::stats::{Cells, Table};
use super::trial::Trial;
use super::{SOURCES, number};

pub(super) async fn commands(table: &mut Table) {
    let large = number("MQBRIDGE_BENCH_BACKLOG", 500_000);
    for messages in [large / 10, large] {
        let (home, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        fill(home.path(), messages).await;
        let (file, store) = (home.path().join("backup.tar"), home.path().join("state/store.redb"));
        let began = Instant::now();
        std::fs::copy(&store, &file).and_then(|_| std::fs::File::open(&file)?.sync_all()).unwrap();
        let copy = began.elapsed();
        std::fs::remove_file(&file).unwrap();
        let mut add = |name: &str, directory: &Path, words: &[&str]| {
            table.add(format!("{name}, {messages}"), cells(run(directory, words), copy, messages));
        };
        add("backup", home.path(), &["backup", file.to_str().unwrap()]);
        add("restore", elsewhere.path(), &["restore", file.to_str().unwrap()]);
        add("verify", home.path(), &["verify"]);
        // Without its header the whole file has to be searched.
        let damaged = std::fs::OpenOptions::new().write(true).open(&store).unwrap();
        std::os::unix::fs::FileExt::write_all_at(&damaged, &[0; 4096], 0).unwrap();
        add("salvage", home.path(), &["salvage"]);
    }
}

/// Backups follow each other for the whole trial.
pub(super) async fn under_load(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    let home = tempfile::tempdir().unwrap();
    fill(home.path(), number("MQBRIDGE_BENCH_BACKLOG", 500_000)).await;
    let backlog = home.path().join("backup.tar");
    run(home.path(), &["backup", backlog.to_str().unwrap()]);
    for acknowledge in ["safe", "stored"] {
        let mut alone = None;
        for name in ["alone", "during a backup"] {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().to_owned();
            Bridge::with_route(&path, &queue.uri(), &route("bench", &queue.name, acknowledge), QUOTA).stop();
            std::fs::remove_dir_all(path.join("state")).unwrap();
            run(&path, &["restore", backlog.to_str().unwrap()]);
            let (bridge, is_over) = (Bridge::run(&path), Arc::new(AtomicBool::new(alone.is_none())));
            let backups = std::thread::spawn({
                let is_over = Arc::clone(&is_over);
                move || {
                    while !is_over.load(Ordering::Relaxed) {
                        run(&path, &["backup", path.join("backup.tar").to_str().unwrap()]);
                    }
                }
            });
            let stats = Trial { acknowledge, ..Trial::of(3 * messages) }.on(&bridge, queue).await;
            is_over.store(true, Ordering::Relaxed);
            backups.join().unwrap();
            table.add(format!("{acknowledge}, {name}"), stats.beside(*alone.get_or_insert(stats)));
        }
    }
}

const QUOTA: &str = "[store]\nquota = \"100 GiB\"\n";

/// Leaves a stopped bridge with messages in a queue of their own.
async fn fill(directory: &Path, messages: usize) {
    let route = route("backlog", "none", "stored").replacen("[to]", "quota = \"100 GiB\"\n[to]", 1);
    let bridge = Bridge::with_route(directory, "amqp://127.0.0.1:1", &route, QUOTA);
    let shares = (0..SOURCES).map(|number| Sender::clear(number).to("backlog").packets(messages / SOURCES));
    intake_rate(bridge.address, shares.collect()).await;
    bridge.stop();
}

/// Returns the time, and the peak memory in MiB.
fn run(directory: &Path, words: &[&str]) -> (Duration, f64) {
    let (began, mut peak) = (Instant::now(), 0.0);
    let mut child = command(&[&["store"], words].concat(), directory).stdout(Stdio::null()).spawn().unwrap();
    loop {
        let status = std::fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap();
        if let Some(kib) = status.lines().find_map(|line| line.strip_prefix("VmHWM:")) {
            peak = kib.trim().trim_end_matches(" kB").parse::<f64>().unwrap() / 1024.0;
        }
        if let Some(exit) = child.try_wait().unwrap() {
            assert!(exit.success(), "{words:?}");
            return (began.elapsed(), peak);
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

fn cells((time, peak): (Duration, f64), copy: Duration, messages: usize) -> Cells {
    let seconds = time.as_secs_f64();
    vec![
        ("s", seconds),
        ("µs/message", seconds * 1e6 / messages as f64),
        ("file copies", time.div_duration_f64(copy)),
        ("MiB", peak),
    ]
}
