//! The recorded bodies of Mono's formatters (`fixtures/make.sh`).

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

pub(crate) struct Fixture {
    pub(crate) name: &'static str,
    pub(crate) body_type: u32,
    pub(crate) body: Vec<u8>,
    pub(crate) json: &'static str,
    /// The expected text, or `None` if the body has no text form.
    pub(crate) text: Option<String>,
}

pub(crate) fn fixtures() -> impl Iterator<Item = Fixture> {
    include_str!("../fixtures/bodies.tsv").lines().map(|line| {
        let [name, body_type, body, json, text] =
            line.split('\t').collect::<Vec<_>>().try_into().expect("five columns");
        Fixture {
            name,
            body_type: body_type.parse().expect("a number"),
            body: BASE64_STANDARD.decode(body).expect("Base64"),
            json,
            text: (!text.is_empty()).then(|| serde_json::from_str(text).expect("a JSON string")),
        }
    })
}
