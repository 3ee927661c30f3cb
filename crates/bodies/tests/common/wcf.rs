//! Builds and reads WCF messages.

use msmq_bodies::{OutputFormat, ReadOptions, decode_body};
use test_support::body_encoders::{envelope, frame, sized};

pub(crate) fn session(envelopes: &[(&str, &[u8])]) -> Vec<u8> {
    let mut rest = vec![3, 8, 12];
    for (string, records) in envelopes {
        rest.push(6);
        rest.extend(sized([sized(sized(string)), envelope(records)].concat()));
    }
    rest.push(7);
    frame(3, &rest)
}

pub(crate) fn action(body: &[u8]) -> Option<String> {
    let [text, json] = [OutputFormat::Text, OutputFormat::Json]
        .map(|wanted| decode_body(body, 0, wanted, &ReadOptions::default()).unwrap().soap_action);
    assert_eq!(text, json);
    json
}
