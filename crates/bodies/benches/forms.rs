//! Measures the conversion time of each body format in microseconds, for the table in docs/development/benchmarks.md.
#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::disallowed_methods, reason = "it measures and prints")]

use std::hint::black_box;
use std::time::{Duration, Instant};

use msmq_bodies::{OutputFormat, TargetFormat, read, write};
use test_support::body_encoders;

const SIZES: [usize; 3] = [1 << 10, 64 << 10, 4 << 20];

fn main() {
    println!("| From | To | 1 KiB | 64 KiB | 4 MiB |\n| --- | --- | --- | --- | --- |");
    let orders = SIZES.map(body_encoders::orders);
    for (form, (name, body_type, small)) in orders[0].iter().enumerate() {
        for (word, wanted) in [("text", OutputFormat::Text), ("json", OutputFormat::Json)] {
            if read(small, *body_type, wanted).is_ok() {
                let times =
                    orders.each_ref().map(|orders| median(|| read(&orders[form].2, *body_type, wanted).unwrap()));
                println!("| `{name}` | `{word}` | {} |", times.join(" | "));
            }
        }
    }
    let line = r#"{"Article":"Green tea","Count":2}"#;
    let answers =
        SIZES.map(|size| format!(r#"{{"Order":{{"Line":[{}]}}}}"#, vec![line; size / (line.len() + 1)].join(",")));
    for (word, target) in [
        ("activex-string", TargetFormat::ActiveXString),
        ("xml-string", TargetFormat::XmlString),
        ("xml", TargetFormat::Xml),
    ] {
        let times = answers.each_ref().map(|json| median(|| write(json.as_bytes(), target).unwrap()));
        println!("| JSON | `{word}` | {} |", times.join(" | "));
    }
}

fn median<T>(convert: impl Fn() -> T) -> String {
    let (begun, mut times) = (Instant::now(), Vec::new());
    while times.len() < 11 || begun.elapsed() < Duration::from_millis(200) {
        let start = Instant::now();
        black_box(convert());
        times.push(start.elapsed());
    }
    times.sort_unstable();
    let micros = times[times.len() / 2].as_secs_f64() * 1e6;
    format!("{micros:.*} µs", usize::from(micros < 10.0))
}
