//! Validation of route options, individually and in combination.

use mqbridge::internals::config::{Framework, Unpack};

use super::{ConfigFiles, MAIN, NOTHING, route_from, route_to, wrong_in_route};

#[test]
fn headers_of_frameworks_are_unpacked_and_packed_where_a_route_says_so() {
    for (word, unpack) in [
        ("nservicebus", Unpack::Only(Framework::NServiceBus)),
        ("rebus", Unpack::Only(Framework::Rebus)),
        ("auto", Unpack::Auto),
    ] {
        let route = ConfigFiles::new(MAIN)
            .with("routes/orders.toml", &route_to(&format!("unpack = \"{word}\"")))
            .with_nothing_wrong();
        assert_eq!(route.routes[0].to.unpack, Some(unpack));
        assert!(route.summary().to_string().contains("in the extension become headers"), "{}", route.summary());
    }
    for (word, framework) in [("nservicebus", Framework::NServiceBus), ("rebus", Framework::Rebus)] {
        let text = format!("{PLAIN_TO_MSMQ}pack = \"{word}\"\n");
        let route = ConfigFiles::new(MAIN).with("routes/orders.toml", &text).with_nothing_wrong();
        assert_eq!(route.return_routes[0].to.pack, Some(framework));
        assert!(route.summary().to_string().contains(&format!("in the format of {word}")), "{}", route.summary());
    }
    for (text, expected) in [
        (
            route_to("unpack = \"nservicbus\""),
            "6: to.unpack: \"nservicbus\" is not \"nservicebus\", \"rebus\" or \"auto\"; did you mean \"nservicebus\"?",
        ),
        (format!("{PLAIN_TO_MSMQ}pack = \"auto\"\n"), "6: to.pack: \"auto\" is not \"nservicebus\" or \"rebus\""),
        (
            format!("{PLAIN_TO_MSMQ}carry_headers = true\npack = \"rebus\"\n"),
            "7: to.pack: carry_headers = true fills the extension too, in another form; remove one of them",
        ),
    ] {
        assert_eq!(wrong_in_route(&text), [format!("routes/orders.toml:{expected}")], "{text}");
    }
    assert_eq!(wrong_in_route(&format!("{PLAIN_TO_MSMQ}carry_headers = false\npack = \"rebus\"\n")), NOTHING);
}

#[test]
fn an_unresolvable_sender_is_a_warning_and_a_user_name_is_an_error() {
    for (keys, expected) in [
        (
            "senders = [\"clerks\"]",
            "mqbridge.toml: warning: route orders admits the group \"clerks\", but there is no [directory] that lists its members, so none \
             of them can send",
        ),
        (
            "authenticate = \"required\"",
            "mqbridge.toml: warning: route orders accepts only verified senders, but there is no [directory] with their \
             certificates, so it accepts nothing",
        ),
        (
            "senders = [\"S-1-5-21-1-2-3-1104x\"]",
            "routes/orders.toml:3: from.senders: \"S-1-5-21-1-2-3-1104x\" is not a SID: S-1-, an authority and up to 15 numbers are \
             expected, such as S-1-5-21-1-2-3-1104",
        ),
        (
            "senders = ['CORP\\anna']",
            "routes/orders.toml:3: from.senders: \"CORP\\anna\" is a user's name; write the SID, or a group that the user is in",
        ),
    ] {
        assert_eq!(wrong_in_route(&route_from(keys)), [expected], "{keys}");
    }
}

#[test]
fn an_escape_in_the_name_of_a_sender_is_a_warning() {
    let lines = wrong_in_route(&route_from(r#"senders = ["CORP\bob"]"#)).concat();
    assert!(lines.contains(r"warning: from.senders: in double quotes \b is a backspace"), "{lines}");
}

/// With other letters after the backslash the escape is invalid, and the TOML parser's own error suggests no fix.
#[test]
fn a_backslash_in_double_quotes_is_named_as_the_cause() {
    for name in ["alice", "xavier", "ursula", "Ute", "sam"] {
        let wrong = wrong_in_route(&route_from(&format!("senders = [\"CORP\\{name}\"]")));
        let first = wrong.first().map_or_default(String::as_str);
        assert!(first.starts_with("routes/orders.toml:3: not TOML: ") && first.ends_with(
            "; in double quotes a backslash begins an escape: write 'private$\\orders' or 'CORP\\alice' in single quotes"), "{wrong:?}");
    }
}

/// The documented example of a route to MSMQ.
const TO_MSMQ: &str = "\
[from]
connector = \"rabbit\"
queue = \"replies\"
prefetch = 256
settle_after = \"1m\"
[to]
queue = 'DIRECT=OS:win01\\private$\\replies'
delivery = \"recoverable\"
time_to_reach_queue = \"4d\"
time_to_be_received = \"infinite\"
body_type = \"bytes\"
journal = false
dead_letter = true
carry_headers = true
ack = [\"reach\", \"receive\"]
[security]
mode = \"non-transparent\"
sign = true
encrypt = \"aes256\"
signature_form = \"wire\"
";

#[test]
fn a_route_to_msmq_accepts_all_options() {
    let asking = TO_MSMQ.replace("journal = false", "journal = true").replace("\"recoverable\"", "\"transactional\"");
    for route in [TO_MSMQ, &asking] {
        assert_eq!(with_directory(route), NOTHING);
    }
}

/// Returns the problems of `route` when the main file configures a directory.
fn with_directory(route: &str) -> Vec<String> {
    ConfigFiles::new(&format!("{MAIN}[directory]\nkind = \"file\"\n")).with("routes/orders.toml", route).problems()
}

#[test]
fn unusable_settings_for_signing_are_reported() {
    for (security, expected) in [
        ("sign = true\nsign_as = 'account'", "8: security.sign_as: there is no [directory]"),
        ("sign = true\nsign_as = 'anonymous'\nsignature_version = '3.0'", "is not \"1.0\" or \"2.0\""),
        ("signature_version = '2.0'", "7: warning: security.signature_version: has no effect without sign = true"),
    ] {
        let problems = wrong_in_route(&format!("{PLAIN_TO_MSMQ}[security]\n{security}\n"));
        assert!(matches!(&problems[..], [problem] if problem.contains(expected)), "{problems:?}");
    }
}

#[test]
fn invalid_security_settings_are_reported() {
    let no_directory = "needs the receiver's public key, and there is no [directory] in the main file to look it up in";
    let signing = format!("{TO_MSMQ}sign_as = 'anonymous'");
    assert_eq!(wrong_in_route(&signing), [format!("routes/orders.toml:19: security.encrypt: {no_directory}")]);
    let reseal = route_to("[security]\nreseal_for = \"warehouse\"\nreseal_as = \"jwe\"");
    assert_eq!(wrong_in_route(&reseal), [format!("routes/orders.toml:7: security.reseal_for: {no_directory}")]);
    assert_eq!(with_directory(&reseal), NOTHING);
    let passes_on = "a transparent route passes signatures and encryption on unchanged; remove this key, or write mode = \"non-transparent\"";
    let opens_nothing =
        "a transparent route does not decrypt bodies, so it can't re-encrypt them; write mode = \"non-transparent\"";
    let transparent = |text: &str| text.replace("[security]\n", "[security]\nmode = \"transparent\"\n");
    for (route, expected) in [
        (
            transparent(&TO_MSMQ.replace("mode = \"non-transparent\"\n", "")),
            vec![format!("18: security.sign: {passes_on}"), format!("19: security.encrypt: {passes_on}")],
        ),
        (transparent(&reseal), vec![format!("8: security.reseal_for: {opens_nothing}")]),
        (
            route_to("[security]\nreseal_as = \"jwe\""),
            vec!["7: security.reseal_as: needs reseal_for, which names the machine to encrypt for".to_owned()],
        ),
        (
            route_to("[security]\nreseal_for = \"\""),
            vec!["7: security.reseal_for: write the name of a machine in the directory".to_owned()],
        ),
        (
            format!("{PLAIN_TO_MSMQ}[security]\nsignature_form = \"wire\"\n"),
            vec!["7: warning: security.signature_form: has no effect without sign = true".to_owned()],
        ),
        (
            format!("{PLAIN_TO_MSMQ}[security]\nencrypt = \"des\"\n"),
            vec![
                "7: security.encrypt: \"des\" is not \"aes128\", \"aes192\", \"aes256\", \"rc2\", \"rc4\" or \"none\""
                    .to_owned(),
            ],
        ),
    ] {
        let expected: Vec<_> = expected.iter().map(|line| format!("routes/orders.toml:{line}")).collect();
        assert_eq!(with_directory(&route), expected, "{route}");
    }
}

const PLAIN_TO_MSMQ: &str = "\
[from]
connector = \"rabbit\"
queue = \"replies\"
[to]
queue = 'DIRECT=OS:win01\\private$\\replies'
";

#[test]
fn errors_in_a_route_to_msmq_are_reported_with_line_and_remedy() {
    assert_eq!(wrong_in_route(PLAIN_TO_MSMQ), NOTHING);
    assert_eq!(wrong_in_route(&PLAIN_TO_MSMQ.replace(r"DIRECT=OS:win01\private$\replies", "{Reply_To}")), NOTHING);
    for (given, wrong, expected) in [
        ("\"rabbit\"", "\"rabit\"", "2: from.connector: there is no connector \"rabit\"; did you mean \"rabbit\"?"),
        (
            "queue = \"replies\"\n",
            "",
            "1: from.queue: is missing; write the name of the AMQP queue, such as queue = \"replies\"",
        ),
        ("\"replies\"", "\"\"", "3: from.queue: the name of a queue has 1 to 255 bytes"),
        ("[to]", "prefech = 1\n[to]", "4: from.prefech: unknown key; did you mean \"prefetch\"?"),
        (
            "win01",
            "bridge01",
            "5: to.queue: DIRECT=OS:bridge01\\private$\\replies is a queue of this machine; a route must lead to another machine",
        ),
        (
            "replies'",
            "replies;journal'",
            "5: to.queue: DIRECT=OS:win01\\private$\\replies;JOURNAL is a journal or dead-letter queue, which can't be sent to",
        ),
        (
            "replies'",
            "replies;retry'",
            "5: to.queue: DIRECT=OS:win01\\private$\\replies;retry is a sub-queue; other machines can't send to it",
        ),
        (
            "'DIRECT=OS:win01\\private$\\replies'",
            "'DL=c778ca24-7c5a-4060-80c0-aeee428d53ae'",
            "5: to.queue: DL=C778CA24-7C5A-4060-80C0-AEEE428D53AE is not one queue; DIRECT=, PRIVATE= and PUBLIC= names can be sent to",
        ),
        (
            "replies'\n",
            "replies'\nbody_type = \"blob\"\n",
            "6: to.body_type: is not a body type: \"bytes\", \"bstr\", \"lpstr\", \"lpwstr\" or a number such as \"0x1011\" is expected",
        ),
        (
            "replies'\n",
            "replies'\ntime_to_reach_queue = 4\n",
            "6: to.time_to_reach_queue: a time such as \"4d\" or \"infinite\" is expected, not an integer",
        ),
        (
            "replies'\n",
            "replies'\nack = [\"recieve\"]\n",
            "6: to.ack: \"recieve\" is not \"reach\" or \"receive\"; did you mean \"receive\"?",
        ),
    ] {
        let text = PLAIN_TO_MSMQ.replacen(given, wrong, 1);
        assert_eq!(wrong_in_route(&text), [format!("routes/orders.toml:{expected}")], "{wrong}");
    }
}
