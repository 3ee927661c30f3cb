//! Memory use for a 4 MiB body. Each body is converted in a separate process to measure its peak.

use std::process::{Command, Stdio};
use std::{env, fs};

use msmq_bodies::{BodyDecodeError, OutputFormat};
use test_support::bodies::read;
use test_support::body_encoders::{class, datagram, envelope, nrbf, orders, record};

const SIZE: usize = 4 << 20;
/// The environment variable that passes the body type, limit and file to the child process.
const CASE: &str = "MSMQ_BODIES_MEMORY_CASE";

#[test]
fn a_large_body_costs_a_few_times_its_size() {
    if let Ok(case) = env::var(CASE) {
        return measure(&case);
    }
    let ordinary = orders(SIZE).map(|(name, body_type, body)| (name, body_type, body, 6));
    let strings = (2..SIZE as u32 / 6).flat_map(|id| record(6, &[id]).into_iter().chain([0])).collect();
    let chain = (2..SIZE as u32 / 14).flat_map(|id| [record(9, &[id]), record(1, &[id, 1])].concat()).collect();
    let hostile = [
        ("chain", 768, nrbf(&[class(1, "Node", &["Next"]), chain, record(9, &[1])]), 16),
        ("nulls", 768, nrbf(&[record(16, &[1, 1 << 30]), record(14, &[1 << 30]), strings]), 16),
        ("elements", 0, format!("<a>{}</a>", "<b/>".repeat(SIZE / 4 - 2)).into_bytes(), 16),
        ("records", 0, datagram(7, &envelope(&b"\x42\x02\x81".repeat(SIZE / 3))), 16),
    ];
    let folder = tempfile::tempdir().unwrap();
    let mut children = Vec::new();
    for (name, body_type, body, times) in ordinary.into_iter().chain(hostile) {
        let file = folder.path().join(name);
        fs::write(&file, body).unwrap();
        let mut child = Command::new(env::current_exe().unwrap());
        child.arg("a_large_body_costs").env(CASE, format!("{body_type} {times} {}", file.display()));
        children.push((name, child.stdout(Stdio::piped()).spawn().unwrap()));
    }
    for (name, child) in children {
        let said = String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap();
        assert!(said.contains(" 1 passed"), "{name}: {said}");
    }
}

fn measure(case: &str) {
    let [body_type, times, file] = case.splitn(3, ' ').collect::<Vec<_>>().try_into().unwrap();
    let (body, times) = (fs::read(file).unwrap(), times.parse::<usize>().unwrap());
    let before = peak();
    match read(&body, body_type.parse().unwrap(), OutputFormat::Json) {
        Ok(read) => assert!(read.form.is_some()),
        Err(why) => assert!(matches!(why, BodyDecodeError::Excessive(_)) && times > 6, "{why}"),
    }
    let cost = peak().saturating_sub(before);
    assert!(cost <= times * SIZE, "{} MiB", cost >> 20);
}

fn peak() -> usize {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let kibibytes = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1).unwrap();
    kibibytes.parse::<usize>().unwrap() << 10
}
