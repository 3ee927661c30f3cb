//! Keys of the routes, their defaults, and what the summary says of them.

use super::{ConfigFiles, MAIN, ROUTE};

const CONFIRMED: &str = "acknowledge = 'confirmed'";
const TRANSACTIONAL: &str = "delivery = 'transactional'";

fn to_msmq(from: &str, to: &str) -> String {
    format!("[from]\nconnector = 'rabbit'\nqueue = 'q'\n{from}\n[to]\nqueue = 'DIRECT=OS:win01\\q'\n{to}\n")
}

fn from_msmq(from: &str, rest: &str) -> String {
    ROUTE.replace("[to]", &format!("{from}\n[to]")) + rest
}

/// Returns the configuration summary, or the problems if `route` is invalid.
fn checked(route: &str) -> String {
    let files = ConfigFiles::new(MAIN).with("routes/r.toml", route);
    let loaded = mqbridge::internals::config::load(&files.dir.path().join("mqbridge.toml"), |_| None);
    loaded.map_or_else(|problems| problems.to_string(), |settings| settings.summary().to_string())
}

#[test]
fn refused_messages_may_take_at_most_half_of_the_store() {
    let problems = |size: &str| {
        let main = format!("{MAIN}[store]\nquota = \"4 GiB\"\nrefused_quota = {size}\n");
        let files = ConfigFiles::new(&main).with("routes/r.toml", ROUTE);
        mqbridge::internals::config::load(&files.dir.path().join("mqbridge.toml"), |_| None)
            .err()
            .map(|problems| problems.to_string())
    };
    for size in ["0", "\"0 MiB\"", "\"2 GiB\""] {
        assert_eq!(problems(size), None, "{size}");
    }
    assert!(problems("\"3 GiB\"").unwrap().contains("set at most half of [store] quota"));
}

#[test]
fn options_and_their_defaults_are_checked_and_shown() {
    for (route, expected) in [
        (from_msmq("", "[on_failure]\nunroutable = 'drop'"), "unroutable messages: dropped"),
        (
            from_msmq(CONFIRMED, "[on_failure]\nrefused = 'exchange:x'\nunroutable = 'drop'"),
            "unroutable messages: dropped",
        ),
        (to_msmq("", ""), "256 deliveries open, settled after 1m"),
        (to_msmq("", TRANSACTIONAL), "2048 deliveries open"),
        (to_msmq("prefetch = 7", TRANSACTIONAL), "; 7 deliveries open"),
        (to_msmq("", ""), "what can't be delivered becomes a failed message"),
        (to_msmq("", "ack = []"), "what expires on the bridge becomes a failed message"),
        (to_msmq("", TRANSACTIONAL), "what can't be delivered becomes a failed message"),
        (to_msmq("", "dead_letter = false"), "is dropped"),
        (to_msmq("", &format!("{TRANSACTIONAL}\ndead_letter = false")), "is dropped"),
        (to_msmq(CONFIRMED, ""), "settled only when the destination"),
        (to_msmq("acknowledge = 'stored'", ""), "is not \"safe\" or \"confirmed\""),
        (to_msmq(CONFIRMED, "").replace("DIRECT=OS:win01\\q", "{reply_to}"), "has many destinations"),
    ] {
        let shown = checked(&route);
        assert!(shown.contains(expected), "{route}\n{shown}");
    }
}

#[test]
fn the_default_message_id_depends_on_acknowledge_and_mode() {
    for (from, to, is_new) in [
        ("", "", false),
        ("", "message_id = 'new'", true),
        (CONFIRMED, "", true),
        (CONFIRMED, "message_id = 'keep'", false),
        (CONFIRMED, "[security]\nmode = 'transparent'", false),
    ] {
        let shown = checked(&to_msmq(from, to));
        assert!(shown.contains("deliveries open") && shown.contains("a new id") == is_new, "{from} {to}\n{shown}");
    }
}

#[test]
fn keeping_the_ids_of_transactional_messages_is_warned_of() {
    let route = to_msmq("", &format!("{TRANSACTIONAL}\nmessage_id = 'keep'"));
    let warnings = ConfigFiles::new(MAIN).with("routes/r.toml", &route).load().unwrap().warnings[0].to_string();
    assert!(warnings.contains("to.message_id") && warnings.contains("has no effect"), "{warnings}");
}

#[test]
fn the_keys_for_replies_are_checked_and_shown() {
    let replies = |to: &str| format!("[from]\nqueue = 'private$\\replies'\n[to]\nconnector = 'rabbit'\n{to}\n");
    let valid = replies("exchange = ''\nrouting_key = '{reply_to}'");
    for (route, expected) in [
        (valid.clone(), "routing key \"{reply_to}\""),
        (valid.clone(), "unroutable messages: the sub-queue \"failed\""),
        (format!("{valid}[on_failure]\nunroutable = 'retry'"), "would block all replies"),
        (format!("declare = true\n{valid}"), "create their own reply queues"),
        (replies("exchange = 'x'\nrouting_key = '{reply_to}'"), "exchange \"x\", routing key \"{reply_to}\""),
        (replies("exchange = ''\nrouting_key = 'a.{reply_to}'"), "must be the whole routing key"),
        (to_msmq("", "reply_timeout = '2h'"), "expects replies for 2h"),
        (to_msmq("", "response_queue = 'none'"), "expects no replies"),
        (to_msmq("", "response_queue = 'private$\\replies'"), "private$\\replies is not from.queue of a route"),
        (to_msmq("", "response_queue = 'DIRECT=OS:win01\\q'"), "accept_as"),
        (to_msmq("", "reply_timeout = '2h'\npack = 'rebus'"), "matches its own replies"),
    ] {
        let shown = checked(&route);
        assert!(shown.contains(expected), "{expected:?} is not in {shown}");
    }
    let calls = to_msmq("", "response_queue = 'Private$\\Replies'");
    let files = ConfigFiles::new(MAIN).with("routes/calls.toml", &calls).with("routes/replies.toml", &valid);
    let shown = mqbridge::internals::config::load(&files.dir.path().join("mqbridge.toml"), |_| None)
        .unwrap()
        .summary()
        .to_string();
    assert!(shown.to_lowercase().contains(r"expects replies in direct=os:bridge01\private$\replies for 5d"), "{shown}");
}

#[test]
fn the_keys_for_bodies_are_checked_and_shown() {
    const PUBLIC: &str = "PUBLIC=0f8fad5b-d9cb-469f-a165-70867728950e";
    for (route, expected) in [
        (
            from_msmq("", "body = 'json'\nshape = 'stable'\ncode_page = 932"),
            "stable shape (to.body); 8-bit text is read as Shift_JIS",
        ),
        (from_msmq("", "body = 'text'\nshape = 'stable'"), "needs to.body = \"json\""),
        (from_msmq("", "lists = ['Lines/Line']"), "needs to.body = \"json\""),
        (from_msmq("", "body = 'json'\nlists = ['Lines.Line/']"), "is not a list"),
        (from_msmq("", "body = 'text'\ncode_page = 850"), "OEM code page"),
        (to_msmq("", "code_page = 'cp1251'"), "windows-1251 (to.code_page); other bodies fail"),
        (to_msmq("", "code_page = 1251\nbody = 'xml'"), "the other forms are Unicode"),
        (to_msmq("", "code_page = 1251\n[security]\nmode = 'transparent'"), "forwards bodies unchanged"),
        (to_msmq("", "code_page = 1251\nbody_type = 'bstr'"), "only body type 30"),
        (to_msmq("", "body = 'xml'"), "arrays become repeated elements unless to.lists"),
        (to_msmq("", "body = 'wcf'\nwcf.address = 'net.msmq://win01/private$/q'"), "net.msmq://win01/private/orders"),
        (to_msmq("", "body = 'binary-string'"), "BinaryMessageFormatter"),
        (to_msmq("", "body = 'wcf'\nwcf.member_namespaces = { Lines = 'Shop' }"), "a call of a WCF service"),
        (to_msmq("", "body = 'wcf'\nwcf.acton = 'x'"), "action"),
        (to_msmq("", "body = 'wcf'\nwcf.address = 'http://win01/q'"), "net.msmq://"),
        (to_msmq("", "body = 'wcf'").replace("DIRECT=OS:win01\\q", PUBLIC), "add wcf.address"),
        (to_msmq("", "wcf.action = 'x'"), "needs to.body = \"wcf\""),
    ] {
        let shown = checked(&route);
        assert!(shown.contains(expected), "{expected:?} is not in {shown}");
    }
}

#[test]
fn fixed_properties_and_priorities_are_checked_and_shown() {
    for (route, expected) in [
        (
            from_msmq("", "headers = { tenant = 'eu' }\ntype = 'Order'"),
            "sets the header \"tenant\"\n  sets the type \"Order\"",
        ),
        (from_msmq("", "headers.msmq-authenticated = 'true'"), "can't be set"),
        (from_msmq("", "headers.BCC = 'x'"), "add a binding"),
        (from_msmq("", "headers.version = 2"), "a string"),
        (from_msmq("", "type = ''"), "1 to 255 bytes"),
        (from_msmq("", &format!("headers.a = '{}'", "x".repeat(17_000))), "more than 16 KiB"),
        (from_msmq("", "priority = 'omit'"), "priorities are left out"),
        (from_msmq("", "priority = [1, 31]"), "become [1, 31]"),
        (from_msmq("", "priority = []"), "the list is empty"),
        (to_msmq("", "priority = [1, 8]"), "8 is not in the range 0 to 7"),
        (to_msmq("", "priority = 'high'"), "\"omit\""),
        (to_msmq("", &format!("{TRANSACTIONAL}\npriority = 4")), "priority 0"),
        (to_msmq("", "label = 'GetPrice'"), "sets the label \"GetPrice\""),
        (to_msmq("", &format!("label = '{}'", "x".repeat(250))), "at most 249"),
    ] {
        assert!(checked(&route).contains(expected), "{expected}: {}", checked(&route));
    }
}

#[test]
fn only_an_unknown_placeholder_gets_a_warning() {
    for (route, is_unknown) in [
        (from_msmq("", "type = '{label}'"), false),
        (from_msmq("", r#"headers.a = '{"from": "{queue}"}'"#), false),
        (to_msmq("", "label = '{type}'"), false),
        (from_msmq("", "type = '{Label}'"), true),
        (from_msmq("", "headers.a = '{label}.{type}'"), true),
        (to_msmq("", "label = '{app_specific}'"), true),
    ] {
        let files = ConfigFiles::new(MAIN).with("routes/r.toml", &route);
        let settings = mqbridge::internals::config::load(&files.dir.path().join("mqbridge.toml"), |_| None).unwrap();
        let has_warning = settings.warnings.iter().any(|warning| warning.text.contains("is used as it is"));
        assert_eq!(has_warning, is_unknown, "{route}");
    }
}

#[test]
fn declared_queues_that_share_messages_get_a_warning() {
    for (keys, warnings) in [
        (["orders", "orders"], 2),
        (["{label}", "{label}"], 2),
        (["{queue}-{label}", "{queue}-{label}"], 2),
        (["orders.{label}", "orders.new"], 2),
        (["{label}.new", "orders"], 0),
        (["{queue}.{label}", "{queue}.{label}"], 0),
        (["{queue}", "{queue}"], 0),
    ] {
        let route = |name, key| format!("declare = true{}", crate::harness::process::route(name, "shop", key, "", ""));
        let files = ConfigFiles::new(MAIN)
            .with("routes/a.toml", &route("a", keys[0]))
            .with("routes/b.toml", &route("b", keys[1]));
        let settings = mqbridge::internals::config::load(&files.dir.path().join("mqbridge.toml"), |_| None).unwrap();
        let found = settings.warnings.iter().filter(|warning| warning.text.contains("also gets messages of route"));
        assert_eq!(found.count(), warnings, "{keys:?}");
    }
}

#[test]
fn the_management_section_is_checked_and_shown() {
    for (keys, expected) in [
        ("url = 'http://127.0.0.1:15672/#/'", "reads bindings and policies from http://127.0.0.1:15672\n"),
        ("url = 'https://r'\nuser = 'watcher'\npassword = 'hidden'", "from https://r as \"watcher\""),
        ("user = 'watcher'\npassword = 'hidden'", "url: is missing"),
        ("url = 'https://r'\nuser = 'watcher'", "password_file: is missing"),
        ("url = 'https://watcher:hidden@r'", "must not contain a login"),
        ("url = 'r:15672'", "write http:// or https://"),
        ("url = 'http://r'\ntls.ca_file = 'ca.pem'", "is not encrypted"),
    ] {
        let files = ConfigFiles::new(&format!("{MAIN}\n[connectors.rabbit.management]\n{keys}\n"));
        let loaded = mqbridge::internals::config::load(&files.dir.path().join("mqbridge.toml"), |_| None);
        let text = loaded.map_or_else(|problems| problems.to_string(), |settings| settings.summary().to_string());
        assert!(text.contains(expected) && !text.contains("hidden"), "{expected}: {text}");
    }
}
