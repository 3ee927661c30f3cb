//! White space in values.

use msmq_bodies::{JsonShape, OutputFormat};
use serde_json::json;

use super::serialized::Serialized;
use crate::common::converted;
use crate::common::xml::{SHAPES, json_text, json_value};

const HL7: &str = "MSH|1\rPID|2\r\nPV1|3\r";

#[test]
fn members_and_attributes_are_what_xml_message_formatter_reads() {
    let Some(mono) = Serialized::by_mono() else { return };
    for name in ["hl7", "cdata"] {
        assert_eq!(mono.text(&format!("{name} text")), HL7);
        for shape in SHAPES {
            let report = &json_value(mono.body(name), shape, &[])["Report"];
            assert_eq!(report["Text"], HL7, "{name}");
            assert_eq!(report["@Sender"], mono.text(&format!("{name} sender")), "{name}");
        }
        assert_eq!(converted(mono.body(name), 0, OutputFormat::Text), mono.text(name));
    }
}

#[test]
fn wcf_keeps_line_ends_in_both_encodings() {
    let Some(mono) = Serialized::by_mono() else { return };
    for name in ["hl7 binary", "hl7 soap"] {
        for shape in SHAPES {
            assert_eq!(json_value(mono.body(name), shape, &[])["Part"]["Name"], HL7, "{name}");
        }
        assert!(converted(mono.body(name), 0, OutputFormat::Text).contains(&HL7.replace('\r', "&#xD;")), "{name}");
    }
}

#[test]
fn spaces_are_kept_under_xml_space() {
    let Some(mono) = Serialized::by_mono() else { return };
    for shape in SHAPES {
        let spaced = &json_value(mono.body("spaced"), shape, &[])["Spaced"];
        assert_eq!((&spaced["Text"], spaced.get("#text")), (&json!("  a "), None));
    }
    let changed = json_text(mono.body("set changed"), JsonShape::Literal, &[]);
    assert!(changed.contains(r##""Article":{"@xml:space":"preserve","#text":" "}"##), "{changed}");
}
