//! Every cell of the guide's table for bodies, with the keys that it prints and the options that it ships.
//!
//! The old program runs on Mono and the new service on .NET. Each compares what arrives with its own copy of the samples.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use base64ct::{Base64, Encoding as _};
use lapin::BasicProperties;
use serde_json::{Value, json};
use testkit::{Mono, SharedBroker};

use crate::bodies::{stdout, with_body};
use crate::dotnet::DotnetProgram;
use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::broker::{Publisher, QueueConsumer, unique};
use crate::harness::process::{RETURNING, return_route, route};
use crate::harness::sender::{deliver, runtime};
use crate::harness::setup::Setup;

const PAGE: &str = include_str!("../../docs/recipes.md");

/// A cell of the table that offers a way.
struct Recipe {
    name: String,
    formatter: &'static str,
    text: &'static str,
}

impl Recipe {
    fn all() -> Vec<Self> {
        let table = PAGE.lines().skip_while(|line| !line.starts_with("| The old program uses"));
        let mut recipes = Vec::new();
        for row in table.skip(2).take_while(|line| line.starts_with('|')) {
            let cells: Vec<_> = row.split('|').skip(1).take(3).collect();
            let formatter = code(cells[0]).next().unwrap();
            for text in cells[1..].iter().filter(|text| !text.contains("cannot read")) {
                recipes.push(Self { name: format!("recipe{}", recipes.len()), formatter, text });
            }
        }
        recipes
    }

    fn options(&self) -> &str {
        code(self.text).find(|code| code.starts_with("For")).unwrap_or("none")
    }

    fn schema(&self) -> Option<&str> {
        code(self.text).find_map(|code| code.strip_prefix("schema = \"")?.strip_suffix('"'))
    }

    fn keys_from_windows(&self, folder: &Path) -> String {
        self.keys(self.text.split("way back").next().unwrap(), folder)
    }

    fn keys_to_windows(&self, folder: &Path) -> Option<String> {
        Some(self.keys(self.text.split_once("way back")?.1, folder))
    }

    fn keys(&self, text: &str, folder: &Path) -> String {
        let keys: Vec<_> = code(text).filter(|code| code.contains(" = ") && !code.starts_with("schema")).collect();
        let has_schema = text.contains("schema");
        let schema =
            self.schema().filter(|_| has_schema).map(|name| format!("schema = '{}'", folder.join(name).display()));
        format!("{}\n{}", keys.join("\n"), schema.unwrap_or_default())
    }
}

fn code(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

struct Programs {
    mono: Mono,
    service: DotnetProgram,
}

impl Programs {
    fn build(mono: Mono, dotnet: PathBuf) -> Self {
        let service = DotnetProgram::build(dotnet, "tests/e2e/recipes", "Shop");
        // The compiler reads the names of the sources from this file.
        let sources = Path::new("@tests/e2e/recipes/OldProgram.rsp");
        let libraries = ["System.Messaging", "System.ServiceModel", "System.Runtime.Serialization"];
        mono.compile(sources, &libraries, &service.folder().join("Shop.exe")).unwrap();
        Self { mono, service }
    }

    fn old(&self, action: &str, recipe: &Recipe) -> Command {
        let mut command = self.mono.command(&self.service.folder().join("Shop.exe"));
        command.args([action, recipe.formatter]);
        command
    }

    fn new_service(&self, action: &str, recipe: &Recipe) -> Command {
        let mut command = self.service.command();
        command.args([action, recipe.formatter, recipe.options()]);
        command
    }

    /// Exports the schema of a recipe, if it has one, and returns the folder.
    fn export(&self, recipe: &Recipe) -> PathBuf {
        let folder = self.service.folder().join(&recipe.name);
        fs::create_dir(&folder).unwrap();
        if recipe.text.contains("`xsd.exe") {
            let types = ["Order", "Order[]", "Page`1[Shop.Order]", "Invoice", "Refund", "Line[]"];
            let mut xsd = Command::new(Path::new(self.old("", recipe).get_program()).with_file_name("xsd"));
            stdout(xsd.arg("../Shop.exe").args(types.map(|name| format!("/type:Shop.{name}"))).current_dir(&folder));
        } else if let Some(name) = recipe.schema() {
            let main = lines(self.old("export", recipe).current_dir(&folder)).remove(0);
            fs::rename(folder.join(main), folder.join(name)).unwrap();
        }
        folder
    }

    #[track_caller]
    fn assert_equal(&self, mut reader: Command, messages: &[String]) {
        let input = self.service.folder().join("input");
        fs::write(&input, messages.join("\n")).unwrap();
        let verdicts = lines(reader.stdin(File::open(input).unwrap()));
        assert!(messages.len() >= 6);
        assert_eq!(verdicts, vec!["equal"; messages.len()], "{reader:?}");
    }
}

fn lines(command: &mut Command) -> Vec<String> {
    String::from_utf8(stdout(command)).unwrap().lines().map(str::to_owned).collect()
}

#[test]
fn each_recipe_gives_an_equal_object_in_each_direction_that_it_offers() {
    let Some(mono) = testkit::require("mono", Mono::installed()) else { return };
    let Some(dotnet) = testkit::require("dotnet", testkit::dotnet()) else { return };
    let programs = Programs::build(mono, dotnet);
    let recipes = Recipe::all();
    assert_eq!(recipes.len(), 7);

    let uri = SharedBroker::uri().unwrap();
    let name = unique("recipes");
    let runtime = runtime();
    let consumer = runtime.block_on(QueueConsumer::declare(&uri, &name));
    let publisher = runtime.block_on(Publisher::connect(&uri));
    let setup = Setup::with_broker(&uri, RETURNING, &[]);
    let mut ways_back = Vec::new();
    for recipe in &recipes {
        let folder = programs.export(recipe);
        let keys = recipe.keys_from_windows(&folder);
        setup.write(&format!("routes/{}.toml", recipe.name), route(&recipe.name, &name, "k", "", &keys));
        let Some(keys) = recipe.keys_to_windows(&folder) else { continue };
        let queue = format!("{name}-{}", recipe.name);
        runtime.block_on(publisher.declare(&queue, None));
        let back = return_route(&queue, r"DIRECT=OS:win01\private$\old", "", &keys);
        setup.write(&format!("routes/{}-back.toml", recipe.name), back);
        ways_back.push((recipe, queue));
    }
    assert_eq!(ways_back.len(), 6);
    let machine = BlockingMachine::known_to(&setup, "win01");
    let bridge = setup.spawn();

    let mut ids = 1..;
    for recipe in &recipes {
        let to_message = |(line, id): (String, _)| {
            let (body_type, body) = line.split_once(' ').unwrap();
            with_body(&recipe.name, id, &Base64::decode_vec(body).unwrap(), body_type.parse().unwrap())
        };
        let sent: Vec<_> = lines(&mut programs.old("send", recipe)).into_iter().zip(&mut ids).map(to_message).collect();
        deliver(bridge.address, &sent);
        let mut deliveries = Vec::new();
        for arrived in runtime.block_on(consumer.receive(sent.len())) {
            assert_eq!(arrived.text("msmq-body-unread"), None);
            let body = Base64::encode_string(arrived.body());
            deliveries.push(json!({ "Action": arrived.text("msmq-soap-action"), "Body": body }).to_string());
        }
        programs.assert_equal(programs.new_service("read", recipe), &deliveries);
    }

    let mut received = 0;
    for (recipe, queue) in ways_back {
        let to_message = |line: &String| {
            let message: Value = serde_json::from_str(line).unwrap();
            let body = Base64::decode_vec(message["Body"].as_str().unwrap()).unwrap();
            (BasicProperties::default().with_type(message["Type"].as_str().unwrap().into()), body)
        };
        let published = lines(&mut programs.new_service("publish", recipe));
        runtime.block_on(publisher.publish_all(&queue, published.iter().map(to_message)));
        let messages = machine.wait_for(received + published.len()).split_off(received);
        received += published.len();
        let bodies: Vec<_> = messages.iter().map(|message| Base64::encode_string(&message.properties.body)).collect();
        let mut doubts = bridge.log();
        doubts.retain(|line| line["event"] == "body_unwritten" || line["event"] == "body_incomplete");
        assert!(doubts.is_empty(), "{doubts:?}");
        programs.assert_equal(programs.old("read", recipe), &bodies);
    }

    // EasyNetQ loads the class that the property names.
    let names = PAGE.split("type = \"").skip(1).filter_map(|rest| rest.split('"').next());
    let names = names.map(|name| name.replace("{body_class}", "Order"));
    let found = lines(programs.service.command().arg("resolve").args(names));
    assert_eq!(found, ["Shop.Order", "Shop.Order[]", "Shop.Page`1[Shop.Order]"]);
}
