//! A key in the wrong table is told where it belongs.

use std::fs;

use super::{ConfigFiles, MAIN, ROUTE, main_with, route_to, wrong_in_main, wrong_in_route};

const TO_MSMQ: &str = "[from]\nconnector = 'rabbit'\nqueue = 'q'\n[to]\nqueue = 'DIRECT=OS:win01\\q'\n";

fn assert_ends(problems: &[String], expected: &str) {
    assert!(matches!(problems, [line] if line.ends_with(expected)), "{expected}: {problems:?}");
}

#[test]
fn a_key_of_another_table_is_sent_there() {
    for (route, expected) in [
        (route_to("transactional = true"), "to.transactional: unknown key in [to]; move it to [from]"),
        (format!("quota = '1 GiB'\n{ROUTE}"), "quota: unknown key at the top of the file; move it to [from]"),
        (route_to("required = false"), "move this line to the top of the file, above the first section"),
        (format!("{TO_MSMQ}prefetch = 1"), "unknown key in [to]; move it to [from]"),
        (format!("{TO_MSMQ}transactional = true"), "write delivery = \"transactional\" in [to]"),
    ] {
        assert_ends(&wrong_in_route(&route), expected);
    }
    for (main, expected) in [
        (format!("{MAIN}max_sessions = 1"), "unknown key in [connectors.rabbit]; move it to [queue_manager]"),
        (main_with("confirm_timeout = '1s'"), "move it to [connectors.rabbit]"),
        (format!("{MAIN}routes_dir = 'routes'"), "move this line to the top of the file, above the first section"),
    ] {
        assert_ends(&wrong_in_main(&main), expected);
    }
}

/// The user may as well have guessed at a key of the table that it is in.
#[test]
fn a_key_of_a_missing_table_or_another_file_is_also_offered_the_valid_keys() {
    for (problems, expected) in [
        (
            wrong_in_route(&route_to("mode = 'transparent'")),
            "move it to a new section [security], or write one of body, ",
        ),
        (wrong_in_route(&route_to("max_message = 1")), "move it to [queue_manager] of the main file, or write "),
        (wrong_in_main(&format!("{MAIN}declare = true")), "move this line to the top of a route file, or write "),
        // `[from]` has its own `queue` already.
        (wrong_in_route(&route_to("queue = 'orders'")), "unknown key; [to] may have "),
    ] {
        assert!(matches!(&problems[..], [line] if line.contains(expected)), "{expected}: {problems:?}");
    }
}

/// Returns the tables and keys that a shipped file shows.
fn keys_of(file: &str) -> Vec<(String, String)> {
    let (text, mut table, mut keys) = (fs::read_to_string(file).unwrap(), "", Vec::new());
    for line in text.lines().map(|line| line.strip_prefix('#').unwrap_or(line)) {
        let word = line.split(' ').next().unwrap();
        if word.starts_with('[') {
            table = word;
        } else if !word.is_empty() && !word.contains('.') {
            keys.push((table.to_owned(), word.to_owned()));
        }
    }
    keys
}

#[test]
fn every_documented_key_is_found_from_the_end_of_its_file() {
    // These tables have names that the user chooses, and the files here have none.
    let is_named =
        |table: &str| ["[addresses", "[machines.", "[foreign_computers."].iter().any(|it| table.starts_with(it));
    for (shipped, name, text, last) in [
        ("config/mqbridge.toml", "mqbridge.toml", MAIN, "[key_cache]"),
        ("config/routes/orders.toml", "routes/orders.toml", ROUTE, "[security]"),
        ("config/routes/replies.toml", "routes/orders.toml", TO_MSMQ, "[security]"),
    ] {
        let keys = keys_of(shipped);
        assert!(keys.len() > 20, "{keys:?}");
        for (table, key) in &keys {
            let is_set = text.contains(&format!("\n{key} ="));
            let is_for_pulling =
                name != "mqbridge.toml" && text == ROUTE && ["exclusive", "prefetch"].contains(&&**key);
            let places = keys.iter().filter(|(_, other)| other == key).count();
            if is_set || is_for_pulling || is_named(table) || table == last || places > 1 {
                continue;
            }
            let files = ConfigFiles::new(MAIN).with("routes/orders.toml", ROUTE);
            let problems = files.with(name, &format!("{text}{last}\n{key} = 1")).problems();
            let place = if table.is_empty() { "the top of the file" } else { table };
            let is_sent = |line: &String| line.split_once("; move ").is_some_and(|(_, to)| to.contains(place));
            assert!(problems.iter().any(is_sent), "{table} {key}: {problems:?}");
        }
    }
}
