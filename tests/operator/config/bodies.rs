//! `to.body` and `to.body_policy`.

use super::{ConfigFiles, MAIN, ROUTE};

const BACK: &str = "[from]\nconnector = \"rabbit\"\nqueue = \"q\"\n[to]\nqueue = 'DIRECT=OS:win01\\private$\\q'\n";

fn files(route: &str, keys: &str) -> ConfigFiles {
    ConfigFiles::new(MAIN).with("routes/r.toml", &format!("{route}{keys}\n"))
}

#[test]
fn a_conversion_that_cannot_happen_is_reported() {
    for (route, keys, expected) in [
        (ROUTE, "body = 'xml'\nbody_policy = 'set-aside'", "json"),
        (BACK, "body = 'json'", "xml-string"),
        (ROUTE, "body = 'json'\n[security]\nmode = 'transparent'", "a transparent route"),
        (BACK, "body = 'xml'\n[security]\nmode = 'transparent'", "a transparent route"),
    ] {
        let problems = files(route, keys).problems();
        assert!(matches!(&problems[..], [only] if only.contains("to.body") && only.contains(expected)), "{problems:?}");
    }
}

#[test]
fn the_summary_shows_body_conversions() {
    for (route, keys, expected) in
        [(ROUTE, "body = 'json'", "bodies become JSON"), (BACK, "body = 'xml'", "JSON becomes XML")]
    {
        let summary = files(route, keys).with_nothing_wrong().summary().to_string();
        assert!(summary.contains(expected), "{summary}");
    }
}
