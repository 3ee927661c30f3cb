//! From an empty folder to a working bridge: the default of `--config`, `declare`, `[addresses]`, and the manual's
//! walkthroughs.

mod addresses;
mod config_file;
mod declare;
mod online;
mod walkthrough;

#[test]
fn getting_started_works_word_for_word() {
    walkthrough::run("getting-started.md");
}

#[test]
fn both_security_modes_and_signatures_work_word_for_word() {
    walkthrough::run("security-modes.md");
}

#[test]
fn the_production_site_works_word_for_word() {
    walkthrough::run_production(None);
}

/// Its name lacks `word_for_word`, because the machine that tests the package has only Debian's RabbitMQ.
#[test]
fn the_production_site_also_works_on_the_newest_rabbitmq() {
    let Some(()) = testkit::require("rabbitmq-4", testkit::Release::Newest.install_if_missing()) else { return };
    walkthrough::run_production(Some(testkit::Release::Newest));
}

#[test]
fn a_migration_and_its_way_back_work_word_for_word() {
    walkthrough::run("migrating.md");
}

#[test]
fn the_replay_of_misaddressed_messages_works_word_for_word() {
    walkthrough::run("troubleshooting.md");
}

#[test]
fn two_bridges_work_word_for_word() {
    walkthrough::run("cluster.md");
}

#[test]
fn the_steps_that_templates_print_work_word_for_word() {
    let trial = |template: &str, output: &str| {
        let steps = std::fs::read_to_string(format!("config/examples/{template}/next.txt")).unwrap();
        let steps = steps.lines().take_while(|line| !line.starts_with("For senders on Windows"));
        let commands: Vec<_> = steps.filter_map(|line| line.strip_prefix("  ")).collect();
        let commands = commands.join("\n");
        format!(
            "```sh\nmqbridge new {template} --template {template}\ncd {template}\n{commands}\n```\n```text\n{output}\n```\n"
        )
    };
    let trials = [
        trial("starter", "label 4711\nbody hello"),
        trial("non-transparent", "encryption none\nbody secret\n1 hit, 1 miss…"),
        trial("transparent", "encryption aes256, decrypted\nbody secret") + SIGNED_FOR_THE_CONSUMER,
    ];
    walkthrough::run_text(&trials.map(|trial| trial + "<!-- stop: mqbridge -->\n").concat());
}

/// The signature covers the queue's name, so it stays valid only with the template's `keep_destination`.
const SIGNED_FOR_THE_CONSUMER: &str = r"```sh
openssl req -x509 -newkey rsa:2048 -nodes -days 365 -subj /CN=alice -keyout alice.pem -out alice-cert.pem
mqbridge send --to 'DIRECT=TCP:127.0.0.1\private$\orders' --body signed --encrypt aes256,consumer.pub --sign alice.pem,alice-cert.pem
mqbridge receive --key consumer.pem --count 1
```
```text
signature matches its certificate …
body signed
```
";
