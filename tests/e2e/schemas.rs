//! `to.schema`, judged by .NET: it exports the schemas, writes the samples, and compares what arrives with them.

use std::collections::BTreeMap;
use std::fs;

use lapin::BasicProperties;
use lapin::types::{AMQPValue, FieldTable};
use serde::Deserialize;
use serde_json::{Value, json};
use testkit::SharedBroker;

use crate::bodies::{stdout, with_body};
use crate::dotnet::DotnetProgram;
use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::broker::{Publisher, QueueConsumer, unique};
use crate::harness::process::{RETURNING, return_route, route};
use crate::harness::sender::{deliver, runtime};
use crate::harness::setup::Setup;

/// One object, as the old program and the new service write it.
#[derive(Deserialize)]
struct Sample {
    case: String,
    #[serde(rename = "sample")]
    number: usize,
    schema: String,
    xml: String,
    json: Vec<String>,
}

impl Sample {
    fn result(&self, body: &[u8]) -> Value {
        json!({ "case": self.case, "sample": self.number, "body": str::from_utf8(body).unwrap() })
    }
}

#[test]
fn dotnet_reads_equal_objects_in_both_directions() {
    let Some(dotnet) = testkit::require("dotnet", testkit::dotnet()) else { return };
    let judge = DotnetProgram::build(dotnet, "tests/e2e/schemas", "Judge");
    let samples: Vec<Sample> =
        serde_json::from_slice(&stdout(judge.command().arg("export").arg(judge.folder()))).unwrap();
    let schemas: BTreeMap<_, _> = samples.iter().map(|sample| (&sample.case, &sample.schema)).collect();
    let contracts = schemas.keys().filter(|case| case.starts_with("contract")).count();
    assert!(contracts >= 15 && schemas.len() - contracts >= 15);

    let uri = SharedBroker::uri().unwrap();
    let name = unique("schemas");
    let runtime = runtime();
    let service = runtime.block_on(QueueConsumer::declare(&uri, &name));
    let publisher = runtime.block_on(Publisher::connect(&uri));
    let setup = Setup::with_broker(&uri, RETURNING, &[]);
    for (case, schema) in schemas {
        let queue = format!("{name}-{case}");
        let schema = format!("schema = '{}'", judge.folder().join(schema).display());
        runtime.block_on(publisher.declare(&queue, None));
        setup.write(&format!("routes/{case}.toml"), route(case, &name, "k", "", &format!("body = 'json'\n{schema}")));
        // Without its nulls, one such object is `{}`.
        let policy = if case.ends_with("nullables") { "pass" } else { "set-aside" };
        let to = format!("body = 'xml'\nbody_policy = '{policy}'\n{schema}");
        let back = return_route(&queue, r"DIRECT=OS:win01\private$\old", "", &to);
        setup.write(&format!("routes/{case}-back.toml"), back);
    }
    let machine = BlockingMachine::known_to(&setup, "win01");
    let bridge = setup.spawn();

    let sent = samples.iter().zip(1..).map(|(sample, id)| with_body(&sample.case, id, sample.xml.as_bytes(), 0));
    deliver(bridge.address, &sent.collect::<Vec<_>>());
    let mut results = Vec::new();
    for arrived in runtime.block_on(service.receive(samples.len())) {
        assert_eq!(arrived.text("msmq-body-unread"), None);
        results.push(samples[arrived.ordinal() as usize - 1].result(arrived.body()));
    }

    for (index, sample) in (0..).zip(&samples) {
        let mut headers = FieldTable::default();
        headers.insert("msmq-app-specific".into(), AMQPValue::LongInt(index));
        let messages = sample.json.iter().map(|json| (BasicProperties::default().with_headers(headers.clone()), json));
        runtime.block_on(publisher.publish_all(&format!("{name}-{}", sample.case), messages));
    }
    for message in machine.wait_for(samples.iter().map(|sample| sample.json.len()).sum()) {
        let body = &message.properties.body;
        assert!(body.starts_with(b"<"), "{body:?}: {}", bridge.wait_for_event("body_unwritten"));
        results.push(samples[message.properties.app_specific as usize].result(body));
    }

    let file = judge.folder().join("results.json");
    fs::write(&file, json!(results).to_string()).unwrap();
    let verdicts = String::from_utf8(stdout(judge.command().arg("verify").arg(file))).unwrap();
    let (equal, others): (Vec<_>, Vec<_>) = verdicts.lines().partition(|line| *line == "equal");
    assert_eq!(equal.len(), results.len(), "{}", others.join("\n"));
}
