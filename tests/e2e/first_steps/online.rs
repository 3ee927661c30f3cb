//! What `check --online` finds missing in a real RabbitMQ, and what it advises.

use testkit::SharedBroker;

use crate::harness::broker::unique;
use crate::harness::process::{mqbridge, route};
use crate::harness::setup::Setup;
use crate::harness::terminal::finish;
use crate::harness::virtual_host::VirtualHost;

#[test]
fn the_queue_that_the_routing_key_names_must_exist() {
    let (uri, queue) = (SharedBroker::uri().unwrap(), unique("absent"));
    let check = |text: &str| {
        let setup = Setup::with_broker(&uri, "", &[("it", text)]);
        finish(mqbridge(&["check", "--online", "--config"]).arg(setup.config()))
    };
    let to = |key| route(&queue, "", key, "", "");
    for (text, missing) in [
        (to("{queue}"), queue.clone()),
        (to("{queue}").replace("routing_key", "#"), queue.clone()),
        (to("in.{queue}"), format!("in.{queue}")),
    ] {
        let (code, said) = check(&text);
        assert!(code == 1 && said.contains(&format!("queue {missing:?}: 404")), "{text}: {said}");
        assert!(said.contains("or set declare = true"), "{said}");
    }
    for text in [to("{queue}.{label}"), to("{reply_to}"), format!("declare = true\n{}", to("{queue}"))] {
        let (code, said) = check(&text);
        assert_eq!(code, 0, "{text}: {said}");
    }
}

#[test]
fn the_templates_of_frameworks_are_not_advised_to_declare() {
    let host = VirtualHost::new();
    for template in ["nservicebus", "rebus", "masstransit"] {
        let folder = tempfile::tempdir().unwrap();
        let run = |words: &[&str]| finish(mqbridge(words).current_dir(&folder).env("MQBRIDGE_CONFIG", "mqbridge.toml"));
        assert_eq!(run(&["new", "--template", template, "--broker", &host.uri()]).0, 0);
        let (code, said) = run(&["check", "--online"]);
        assert!(code == 1 && said.matches("import_definitions").count() >= 3 && !said.contains("declare"), "{said}");
    }
}
