//! Configuration errors and the exact line that is printed for each.

use super::{ConfigFiles, MAIN, ROUTE, main_with, route_from, route_to, wrong_in_main, wrong_in_route};

#[test]
#[allow(clippy::too_many_lines, reason = "a table")]
fn errors_in_the_main_file_are_reported_with_line_and_remedy() {
    for (line, expected) in [
        ("max_sesions = 1", "mqbridge.toml:4: queue_manager.max_sesions: unknown key; did you mean \"max_sessions\"?"),
        (
            "colour = 1",
            "mqbridge.toml:4: queue_manager.colour: unknown key; [queue_manager] may have accept_as, clock_skew, \
             connect_timeout, handshake_timeout, idle_timeout, insecure_nacks, listen, max_message, max_sessions, name, \
             ping, ping_first, retry_interval, retry_interval_max, shutdown_timeout, slow_sender_timeout, state_dir",
        ),
        (
            "listen = []",
            "mqbridge.toml:4: queue_manager.listen: the list is empty, so no sender can connect; write [\"[::]:1801\"]",
        ),
        (
            "listen = \"0.0.0.0:1801\"",
            "mqbridge.toml:4: queue_manager.listen: a list of strings is expected, not a string",
        ),
        (
            "listen = [\"0.0.0.0\"]",
            "mqbridge.toml:4: queue_manager.listen: \"0.0.0.0\" has no port; write \"0.0.0.0:1801\"",
        ),
        ("ping = [\"::1\"]", "mqbridge.toml:4: queue_manager.ping: \"::1\" has no port; write \"[::1]:3527\""),
        (
            "listen = [\n  \"0.0.0.0:1801\",\n  \"bridge01:1801\",\n]",
            "mqbridge.toml:6: queue_manager.listen: \"bridge01:1801\" is not an IP address and port such as \"[::]:1801\"",
        ),
        (
            "listen = [\"127.0.0.1:1801\", \"127.0.0.1:1801\"]",
            "mqbridge.toml:4: queue_manager.listen: \"127.0.0.1:1801\" is listed twice",
        ),
        ("max_sessions = 0", "mqbridge.toml:4: queue_manager.max_sessions: 0 is not in the range 1 to 65535"),
        ("max_sessions = -1", "mqbridge.toml:4: queue_manager.max_sessions: -1 is not a positive number"),
        (
            "max_sessions = \"7\"",
            "mqbridge.toml:4: queue_manager.max_sessions: a whole number is expected, not a string",
        ),
        ("max_sessions = 1.5", "mqbridge.toml:4: queue_manager.max_sessions: a whole number is expected, not a float"),
        (
            "max_message = \"5 MiB\"",
            "mqbridge.toml:4: queue_manager.max_message: 5 MiB is not in the range 1 KiB to 4 MiB",
        ),
        (
            "max_message = \"4 MB\"",
            "mqbridge.toml:4: queue_manager.max_message: \"4 MB\" is not a size; did you mean \"4 MiB\"?",
        ),
        (
            "clock_skew = 300",
            "mqbridge.toml:4: queue_manager.clock_skew: a time such as \"30s\" is expected, not an integer",
        ),
        (
            "clock_skew = \"300\"",
            "mqbridge.toml:4: queue_manager.clock_skew: \"300\" is not a time; the unit is missing: \"300s\" is 300 seconds",
        ),
        ("idle_timeout = \"0s\"", "mqbridge.toml:4: queue_manager.idle_timeout: 0ms is not in the range 1s to 1h"),
        ("state_dir = \"\"", "mqbridge.toml:4: queue_manager.state_dir: the path is empty"),
        ("[http]", "mqbridge.toml:4: http.listen: is missing; write listen = \"127.0.0.1:9180\", or remove [http]"),
        (
            "[http]\nlisten = \"127.0.0.1:9180\"\nbody_preview_limit = \"1 MiB\"",
            "mqbridge.toml:6: http.body_preview_limit: 1 MiB is not in the range 1 B to 4 KiB",
        ),
        (
            "[http]\nlisten = \"127.0.0.1:9180\"\nhosts = [\"http://status.corp.example/\"]",
            "mqbridge.toml:6: http.hosts: \"http://status.corp.example/\" is not the name of a host such as \
             \"status.corp.example\", without port",
        ),
        (
            "[log]\nlevel = \"warning\"",
            "mqbridge.toml:5: log.level: \"warning\" is not \"error\", \"warn\", \"info\", \"debug\" or \"trace\"",
        ),
        (
            "[log]\nlevel = \"Debug\"",
            "mqbridge.toml:5: log.level: \"Debug\" is not \"error\", \"warn\", \"info\", \"debug\" or \"trace\"; did you mean \"debug\"?",
        ),
        (
            "[log]\nformat = \"jsn\"",
            "mqbridge.toml:5: log.format: \"jsn\" is not \"auto\", \"text\", \"json\" or \"journald\"; did you mean \"json\"?",
        ),
        ("[stores]", "mqbridge.toml:4: stores: unknown key; did you mean \"store\"?"),
        ("[store]\nquota = \"1 KiB\"", "mqbridge.toml:5: store.quota: 1 KiB is not in the range 1 MiB to 1024 TiB"),
        (
            "[directory]\nkind = \"ldap\"\nuris = [\"ldaps://dc1\"]\nbase_dn = \"DC=corp\"\nbind_dn = \"mqbridge@corp\"\n\
             bind_password_file = \"p\"\ntls.starttls = true",
            "mqbridge.toml:10: directory.tls.starttls: applies only to ldap://, and ldaps:// always uses TLS; remove it",
        ),
        (
            "[keys.aes]\n",
            "mqbridge.toml:4: keys.aes.private_key_file: is missing; write the key of the aes provider, or remove [keys.aes]",
        ),
        (
            "[keys.enhanced]\nformer_key_files = [\"x\"]\nprivate_key_file = \"y\"",
            "mqbridge.toml:5: keys.enhanced.former_key_files: unknown key in [keys.enhanced]; move it to [keys]",
        ),
        (
            "[keys]\nformer_key_files = [\"a\", \"b\", \"c\", \"d\"]",
            "mqbridge.toml:5: keys.former_key_files: at most 3 former keys are tried; remove the oldest",
        ),
        ("[keys]\nformer_key_files = [\"a\", \"a\"]", "mqbridge.toml:5: keys.former_key_files: \"a\" is listed twice"),
        (
            "[directory]\npath = \"directory.toml\"",
            "mqbridge.toml:4: directory.kind: is missing; write kind = \"file\", or remove [directory]",
        ),
    ] {
        assert_eq!(wrong_in_main(&main_with(line)), [expected], "{line}");
    }
}

#[test]
fn errors_in_names_and_connectors_are_reported_with_line_and_remedy() {
    let connector = |lines: &str| MAIN.replace("uris = [\"amqp://guest:guest@127.0.0.1:5672/%2f\"]", lines);
    for (main, expected) in [
        (
            MAIN.replace("name = \"bridge01\"\n", ""),
            "mqbridge.toml:1: queue_manager.name: is missing; write the computer name that senders use, such as name = \
             \"bridge01\"",
        ),
        (
            MAIN.replace("\"10.1.2.3\"", "\"10.1.2.3:1801\""),
            "mqbridge.toml:3: queue_manager.accept_as: \"10.1.2.3:1801\" is neither the name nor the address of a machine \
             (without port or queue)",
        ),
        (
            MAIN.replace("amqp091", "stomp"),
            "mqbridge.toml:5: connectors.rabbit.type: \"stomp\" is not a type of connector; write \"amqp091\" for RabbitMQ, or \"amqp10\" for \
             a broker that needs AMQP 1.0",
        ),
        (
            MAIN.replace("type = \"amqp091\"\n", ""),
            "mqbridge.toml:4: connectors.rabbit.type: is missing; write type = \"amqp091\" or \"amqp10\"",
        ),
        (
            connector(""),
            "mqbridge.toml:4: connectors.rabbit.uris: is missing; write uris = [\"amqp://user:password@host:5672/%2f\"], or \
             uri_file",
        ),
        (connector("uris = []"), "mqbridge.toml:6: connectors.rabbit.uris: the list is empty; write at least one URI"),
        (
            connector("uris = [\"http://rabbit\"]"),
            "mqbridge.toml:6: connectors.rabbit.uris: not an AMQP URI; amqp://user:password@host:5672/%2f is expected",
        ),
        (
            connector("uris = [\"amqp://rabbit\"]\nuri_file = \"x\""),
            "mqbridge.toml:7: connectors.rabbit.uri_file: conflicts with uris; write only one of them",
        ),
        (
            connector("uris = [\"amqp://rabbit\"]\ntls.ca_file = \"ca.pem\""),
            "mqbridge.toml:7: connectors.rabbit.tls: amqp://rabbit is not encrypted; write amqps:// or remove the \
             certificates",
        ),
        (
            connector("uris = [\"amqps://rabbit\"]\ntls.cert_file = \"client.pem\""),
            "mqbridge.toml:7: connectors.rabbit.tls.key_file: is missing; a client certificate needs its key",
        ),
        (
            connector("uris = [\"amqps://rabbit\"]\nheart_beat = \"5s\""),
            "mqbridge.toml:7: connectors.rabbit.heart_beat: unknown key; did you mean \"heartbeat\"?",
        ),
        (
            format!("{MAIN}[connectors.\"ra bbit\"]\ntype = \"amqp091\"\nuris = [\"amqp://rabbit\"]\n"),
            "mqbridge.toml:7: connectors.ra bbit: a connector name may contain only ASCII letters, digits, \"-\" and \"_\"",
        ),
        (
            format!("{MAIN}[connectors]\nspare = 1\n"),
            "mqbridge.toml:8: connectors.spare: a section is expected, not an integer",
        ),
        (
            format!("{MAIN}[admin]\nsocket = \"/{}\"\n", "x".repeat(107)),
            &format!(
                "mqbridge.toml:8: admin.socket: the path of a socket has at most 107 bytes; /{} has 108",
                "x".repeat(107)
            ),
        ),
    ] {
        assert_eq!(wrong_in_main(&main), [expected]);
    }
}

#[test]
fn the_set_aside_destination_must_be_valid() {
    for (line, expected) in [
        (
            "unroutable = \"skip\"",
            "unroutable: \"skip\" is not \"retry\", \"drop\", \"dead-letter\", \"exchange:NAME\" or the name of a sub-queue such as \";failed\"",
        ),
        (
            "refused = \"retry\"",
            "refused: \"retry\" is not \"dead-letter\", \"exchange:NAME\" or the name of a sub-queue such as \";failed\"",
        ),
        ("refused = \";\"", "refused: \";\" can't be a sub-queue: it must have 1 to 32 characters after the semicolon"),
        (
            "refused = \";Journal\"",
            "refused: \";Journal\" can't be a sub-queue: that name is reserved for a system queue",
        ),
        (
            "unroutable = \";a;b\"",
            "unroutable: \";a;b\" can't be a sub-queue: it can't contain a backslash, semicolon, plus, comma, quote or control character",
        ),
    ] {
        let lines = wrong_in_route(&route_to(&format!("[on_failure]\n{line}")));
        assert_eq!(lines, [format!("routes/orders.toml:7: on_failure.{expected}")]);
    }
    let lines = ConfigFiles::new(&format!("{MAIN}[store]\nquota = \"3 GiB\"\n"))
        .with("routes/orders.toml", &route_from("journal = true"))
        .problems();
    assert_eq!(
        lines,
        [
            "mqbridge.toml: warning: failed messages and the journals may hold 3 GiB together, and [store] quota is 3 GiB: \
        once they are full, no more messages are accepted; raise quota, or lower dead_letter_quota and journal_quota"
        ]
    );
}

#[test]
fn errors_in_a_route_are_reported_with_line_and_remedy() {
    for (route, expected) in [
        (
            ROUTE.replace("\"rabbit\"", "\"rabit\""),
            "routes/orders.toml:4: to.connector: there is no connector \"rabit\"; did you mean \"rabbit\"?",
        ),
        (
            ROUTE.replace("\"rabbit\"", "\"kafka\""),
            "routes/orders.toml:4: to.connector: there is no connector \"kafka\"; there are rabbit",
        ),
        (
            ROUTE.replace("connector = \"rabbit\"\n", ""),
            "routes/orders.toml:3: to.connector: is missing; write the name of a section [connectors.NAME]",
        ),
        (
            ROUTE.replace("exchange = \"orders\"\n", ""),
            "routes/orders.toml:3: to.exchange: is missing; write exchange = \"\" for the default exchange, which treats the \
             routing key as a queue name",
        ),
        (
            ROUTE.replace("queue = 'private$\\orders'\n", ""),
            "routes/orders.toml:1: from.queue: is missing; write the MSMQ queue of this machine, such as queue = \
             'private$\\orders'",
        ),
        (
            route_to("routing_key = \"{lable}\""),
            "routes/orders.toml:6: to.routing_key: \"lable\" is not a placeholder; did you mean \"label\"?",
        ),
        (
            route_to("routing_key = \"{body}\""),
            "routes/orders.toml:6: to.routing_key: \"body\" is not a placeholder; there are app_specific, class, label, \
             queue, reply_to, sender_machine",
        ),
        (
            route_to("routing_key = \"{label\""),
            "routes/orders.toml:6: to.routing_key: \"{label\" has a single brace; write {{ or }} for a literal brace",
        ),
        (
            route_to(&format!("routing_key = \"{}\"", "x".repeat(256))),
            "routes/orders.toml:6: to.routing_key: a routing key has at most 255 bytes, not 256",
        ),
        (
            route_to("max_in_flight = 65536"),
            "routes/orders.toml:6: to.max_in_flight: 65536 is not in the range 1 to 65535",
        ),
        (
            route_to("max_inflight = 1"),
            "routes/orders.toml:6: to.max_inflight: unknown key; did you mean \"max_in_flight\"?",
        ),
        (
            route_to("extension_policy = \"drop\""),
            "routes/orders.toml:6: to.extension_policy: \"drop\" is not \"omit\" or \"dead-letter\"",
        ),
        (
            route_to("[security]\nmode = \"nontransparent\""),
            "routes/orders.toml:7: security.mode: \"nontransparent\" is not \"transparent\" or \"non-transparent\"; did you \
             mean \"non-transparent\"?",
        ),
        (route_to("[form]"), "routes/orders.toml:6: form: unknown key; did you mean \"from\"?"),
        (
            route_from("transactional = \"yes\""),
            "routes/orders.toml:3: from.transactional: \"yes\" is not true, false or \"both\"",
        ),
        (
            route_from("transactional = \"false\""),
            "routes/orders.toml:3: from.transactional: \"false\" is not true, false or \"both\"; did you mean false?",
        ),
        (
            route_from("senders = []"),
            "routes/orders.toml:3: from.senders: the list is empty, so no sender is admitted; write senders = [\"everyone\"] or remove the route",
        ),
        (
            route_from("private_id = 4"),
            "routes/orders.toml:3: from.private_id: 4 is the number of the queue manager's own order_queue$",
        ),
        (route_from("private_id = 0"), "routes/orders.toml:3: from.private_id: 0 is not in the range 1 to 4294967295"),
        (
            route_from("guid = \"a0c5c6a0-3c1e-4b53-9f4e-2f3c0d6f1b7a\""),
            "routes/orders.toml:3: from.guid: a private queue has no GUID of its own; write private_id",
        ),
        (
            route_from("guid = \"x\"").replace("private$\\", ""),
            "routes/orders.toml:3: from.guid: \"x\" is not a GUID: 8-4-4-4-12 hexadecimal digits are expected",
        ),
        (
            route_from("private_id = 10").replace("private$\\", ""),
            "routes/orders.toml:3: from.private_id: a public queue has no such number; write guid, or private$\\ before the \
             queue's name",
        ),
        (
            "required = 1\n".to_owned() + ROUTE,
            "routes/orders.toml:1: required: true or false is expected, not an integer",
        ),
    ] {
        assert_eq!(wrong_in_route(&route), [expected]);
    }
}

#[test]
fn confirmed_needs_exchanges_for_failures_and_has_no_journal() {
    let wrong = |from: &str, on_failure: &str| {
        let route = route_from(&format!("acknowledge = \"confirmed\"\n{from}"));
        wrong_in_route(&format!("{route}[on_failure]\n{on_failure}\n"))
    };
    let refused = "refused = \"exchange:refused\"";
    assert_eq!(wrong("", refused), [""; 0]);
    for (from, on_failure, fault, remedy) in [
        ("", "", "on_failure.refused: is missing", "write \"exchange:NAME\""),
        ("", "refused = \";failed\"", ":9: on_failure.refused", "write \"exchange:NAME\""),
        ("", "refused = \"exchange:\"", ":9: on_failure.refused", "a name of 1 to 255 bytes"),
        ("", "refused = \"exchange: x\"", ":9: on_failure.refused", "without spaces"),
        ("", &format!("{refused}\nunroutable = \"retry\""), ":10: on_failure.unroutable", "remove the key"),
        (
            "",
            "refused = \"exchange:orders\"",
            "warning: on_failure: this is also to.exchange",
            "for failed messages alone",
        ),
        ("journal = true", refused, ":4: from.journal", "remove the journal"),
    ] {
        let lines = wrong(from, on_failure);
        assert!(matches!(&lines[..], [line] if line.contains(fault) && line.contains(remedy)), "{lines:?}");
    }
}
