//! Measures the conversion time of each body format in microseconds, for the table in docs/development/benchmarks.md.
#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::disallowed_methods, reason = "it measures and prints")]

use std::hint::black_box;
use std::time::{Duration, Instant};

use msmq_bodies::{JsonShape, OutputFormat, ReadOptions, Schema, WriteFormat, WriteOptions, decode_body, encode_body};
use test_support::bodies::{read, write};
use test_support::body_encoders;
use test_support::oracles::bodies::SHOP_SCHEMA;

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
        ("activex-string", WriteFormat::ActiveXString),
        ("xml-string", WriteFormat::XmlString),
        ("xml", WriteFormat::Xml),
    ] {
        let times = answers.each_ref().map(|json| median(|| write(json.as_bytes(), target.clone()).unwrap()));
        println!("| JSON | `{word}` | {} |", times.join(" | "));
    }
    by_schema();
}

/// Compares `to.schema` with the settings that it replaces, on the same bodies.
fn by_schema() {
    let schema = Schema::parse(&[("shop.xsd".to_owned(), SHOP_SCHEMA.into())]).unwrap();
    let line = "<Line><Count>2</Count><Price>3.50</Price></Line>";
    let orders =
        SIZES.map(|size| format!("<Order><Id>7</Id><Lines>{}</Lines></Order>", line.repeat(size / line.len())));
    let mut stable = ReadOptions { shape: JsonShape::Stable, ..ReadOptions::default() };
    stable.lists.add("Lines/Line").unwrap();
    let mut lists = WriteOptions::new(WriteFormat::Xml);
    lists.lists = stable.lists.clone();
    let rows = orders.each_ref().map(|xml| {
        let with_schema = || schema.to_json(xml.as_bytes(), 0, None).unwrap().body;
        let without = || decode_body(xml.as_bytes(), 0, OutputFormat::Json, &stable).unwrap().body;
        let json = with_schema();
        let rooted = [b"{\"Order\":", &json[..], b"}"].concat();
        [
            compare(micros(with_schema), micros(without)),
            compare(
                micros(|| schema.to_xml(&json, None, &[]).unwrap()),
                micros(|| encode_body(&rooted, "", &lists).unwrap()),
            ),
        ]
    });
    println!("| `xml` | `json` by a schema | {} |", rows.each_ref().map(|row| row[0].as_str()).join(" | "));
    println!("| JSON | `xml` by a schema | {} |", rows.each_ref().map(|row| row[1].as_str()).join(" | "));
}

fn compare(micros: f64, without_schema: f64) -> String {
    format!("{} ({:.2})", shown(micros), micros / without_schema)
}

fn median<T>(convert: impl Fn() -> T) -> String {
    shown(micros(convert))
}

fn shown(micros: f64) -> String {
    format!("{micros:.*} µs", usize::from(micros < 10.0))
}

fn micros<T>(convert: impl Fn() -> T) -> f64 {
    let (begun, mut times) = (Instant::now(), Vec::new());
    while times.len() < 11 || begun.elapsed() < Duration::from_millis(200) {
        let start = Instant::now();
        black_box(convert());
        times.push(start.elapsed());
    }
    times.sort_unstable();
    times[times.len() / 2].as_secs_f64() * 1e6
}
