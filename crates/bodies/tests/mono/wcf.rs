//! WCF messages that Mono writes.

use msmq_bodies::{JsonShape, OutputFormat};
use serde_json::json;

use crate::common::converted;
use crate::common::wcf::{action, session};
use crate::common::xml::{SHAPES, json_text, json_value};
use crate::xml::serialized::Serialized;

#[test]
fn a_double_in_a_float_record_is_exact_and_a_float_stays_short() {
    let Some(mono) = Serialized::by_mono() else { return };
    let third = "0.3333333432674408";
    assert_eq!((third.parse(), third.parse()), (Ok(1.0_f32 / 3.0), Ok(f64::from(1.0_f32 / 3.0))));
    let numbers = json!({"Numbers": {
        "Double": "1234567.25", "Doubles": ["1234567.25", "0.1"], "Widened": third, "Whole": "123456992",
        "Float": "0.1", "FloatList": ["0.1"], "Floats": ["0.1"],
    }});
    assert_eq!(json_value(mono.body("numbers"), JsonShape::Stable, &[]), numbers);
    assert_eq!(json_value(mono.body("numbers"), JsonShape::Literal, &[])["Numbers"]["Double"], "1234567.25");
    assert!(converted(mono.body("numbers"), 0, OutputFormat::Text).contains("<Double>1234567.25</Double>"));
}

#[test]
fn compact_arrays_and_long_names_are_read() {
    let Some(mono) = Serialized::by_mono() else { return };
    let flags: Vec<_> = (0..45_000).map(|number| (number % 3 == 0).to_string()).collect();
    assert_eq!(
        json_value(mono.body("bool[45000]"), JsonShape::Literal, &[])["ArrayOfboolean"]["boolean"],
        json!(flags)
    );
    for (name, value, count) in
        [("bool[45000]", "false", 30_000), ("short[100000]", "-32768", 100_000), ("long names", "false", 20_000)]
    {
        assert_eq!(converted(mono.body(name), 0, OutputFormat::Text).matches(value).count(), count, "{name}");
        for shape in SHAPES {
            assert_eq!(json_text(mono.body(name), shape, &[]).matches(value).count(), count, "{name}");
        }
    }
}

#[test]
fn a_session_is_always_an_array_in_the_stable_shape() {
    let Some(mono) = Serialized::by_mono() else { return };
    let call = |name| json!({"Part": {"Name": name}});
    assert_eq!(json_value(mono.body("session 1"), JsonShape::Stable, &[]), json!([call("a")]));
    assert_eq!(json_value(mono.body("session 2"), JsonShape::Stable, &[]), json!([call("a"), call("b")]));
    assert!(json_value(mono.body("session 1"), JsonShape::Literal, &[]).is_object());
    assert_eq!(json_text(session(&[("", b"")]), JsonShape::Stable, &[]), "[{}]");
}

#[test]
fn the_action_is_that_of_the_first_call() {
    let Some(mono) = Serialized::by_mono() else { return };
    for name in ["basket 1", "basket soap 1"] {
        assert_eq!(action(mono.body(name)).as_deref(), Some("http://tempuri.org/IShop/Place"));
    }
    assert_eq!(action(mono.body("session 2")).as_deref(), Some("urn:call0"));
    assert_eq!(action(mono.body("order 1")), None);
}
