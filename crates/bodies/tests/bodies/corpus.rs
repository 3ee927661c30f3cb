//! The fuzz target's checks, on its corpus, on damaged copies of it, and on generated documents.

use proptest::prelude::*;
use proptest::sample::{Index, select};
use test_support::oracles::bodies;

fn corpus() -> Vec<Vec<u8>> {
    let inputs = test_support::corpus::read("bodies");
    assert!(inputs.len() > 20);
    inputs
}

/// Names and values that the converters treat specially, as they are written in JSON.
const NAMES: &[&str] = &[
    "Order",
    "Parcel",
    "Lines",
    "Line",
    "Stops",
    "Tags",
    "string",
    "int",
    "v",
    "Key",
    "Value",
    "a:b",
    "i:b",
    "ä",
    "a b",
    "",
    "@k",
    "@xmlns",
    "@xmlns:a",
    "@xmlns:xsi",
    "@xsi:nil",
    "@xsi:type",
    "@i:type",
    "@xml:space",
    "#text",
    "$type",
    "$id",
    "$ref",
    "$values",
];
const VALUES: &[&str] = &[
    "null",
    "true",
    "7",
    "7.0",
    "-0",
    "1e-05",
    "1e400",
    "123456789012345678901234567890",
    r#""""#,
    r#"" ""#,
    r#""true""#,
    r#""urn:a""#,
    r#""a\r\n<&\"]]>""#,
    r#""\u0000\u0001\uffff""#,
    r#""\ud800""#,
    r#""Zoë 𝄞""#,
];

/// Returns JSON as text, so that it can have duplicate names and unusual numbers.
fn json() -> impl Strategy<Value = String> {
    let value = select(VALUES).prop_map(str::to_owned).prop_recursive(4, 16, 3, |value| {
        let member = (select(NAMES), value.clone()).prop_map(|(name, value)| format!("\"{name}\":{value}"));
        prop_oneof![
            1 => prop::collection::vec(value, 0..3).prop_map(|items| format!("[{}]", items.join(","))),
            3 => prop::collection::vec(member, 0..4).prop_map(|members| format!("{{{}}}", members.join(","))),
        ]
    });
    (select(&NAMES[..9]), value).prop_map(|(name, value)| format!("{{\"{name}\":{value}}}"))
}

fn xml() -> impl Strategy<Value = String> {
    const ELEMENTS: &[&str] = &[
        "Parcel",
        "Lines",
        "Line",
        "Stops",
        "string",
        "v",
        "a:string",
        "ArrayOfint",
        "a:KeyValueOfstringint",
        "a:Key",
        "a:Value",
        "_x003C_Id_x003E_k__BackingField",
        "_x0000_",
        "ä",
    ];
    const ATTRIBUTES: &[&str] = &[
        "",
        "",
        "",
        " k='&lt;\r'",
        " i:nil='true'",
        " i:type='a:int'",
        " xml:space='preserve'",
        " xmlns='urn:a'",
        " xmlns=''",
        " z:Id='i1'",
        " z:Ref='i1'",
        " z:Id='i2' z:Size='2'",
        " z:Ref='i2' i:nil='true'",
    ];
    const TEXTS: &[&str] = &["", " ", "\r\n", "7", "Zoë", "&amp;", "&#0;", "<![CDATA[<]]>", "<!-- c -->", "<?p i?>"];
    const NAMESPACES: &str = " xmlns:i='http://www.w3.org/2001/XMLSchema-instance' \
        xmlns:z='http://schemas.microsoft.com/2003/10/Serialization/' \
        xmlns:a='http://schemas.microsoft.com/2003/10/Serialization/Arrays'";
    let content = select(TEXTS).prop_map(str::to_owned).prop_recursive(4, 16, 3, |content| {
        (select(ELEMENTS), select(ATTRIBUTES), prop::collection::vec(content, 0..4))
            .prop_map(|(name, attributes, content)| format!("<{name}{attributes}>{}</{name}>", content.concat()))
    });
    (select(ELEMENTS), prop::collection::vec(content, 0..4))
        .prop_map(|(name, content)| format!("<{name}{NAMESPACES}>{}</{name}>", content.concat()))
}

#[test]
fn the_corpus_satisfies_the_invariants() {
    for input in corpus() {
        bodies::bodies(&input);
    }
}

proptest! {
    #![proptest_config(test_support::seeds::properties(5000))]

    #[test]
    fn damaged_bodies_satisfy_the_invariants(
        mut input in select(corpus()),
        changes in prop::collection::vec(any::<(Index, u8)>(), 1..4),
    ) {
        for (at, byte) in changes {
            *at.get_mut(&mut input) = byte;
        }
        bodies::bodies(&input);
    }

    #[test]
    fn spliced_bodies_satisfy_the_invariants(
        (head, tail) in (select(corpus()), select(corpus())),
        (end, start) in any::<(Index, Index)>(),
    ) {
        bodies::bodies(&[&head[..end.index(head.len())], &tail[start.index(tail.len())..]].concat());
    }
}

// Fewer cases, because each of these is converted in every format instead of being refused early.
proptest! {
    #![proptest_config(test_support::seeds::properties(1500))]

    #[test]
    fn generated_documents_satisfy_the_invariants(document in prop_oneof![json(), xml()]) {
        bodies::bodies(&[&[0], document.as_bytes()].concat());
    }
}
