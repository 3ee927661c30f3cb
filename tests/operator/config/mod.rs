//! Configuration validation reports all problems in one pass and never ignores a setting that it cannot honor.

mod amqp10;
mod azure;
mod bodies;
mod destinations;
mod doubtful_names;
mod errors;
mod files;
mod misplaced;
mod options;
mod pasted_addresses;
mod pulling;
mod queues;
mod route_options;
mod schemas;
mod secrets;
mod shipped;
mod trust;
mod values;

use std::collections::BTreeMap;
use std::fs;

use mqbridge::internals::config::{self, Config, Problems};
use tempfile::TempDir;

/// A directory with configuration files.
struct ConfigFiles {
    dir: TempDir,
    environment: BTreeMap<&'static str, &'static str>,
}

const MAIN: &str = "\
[queue_manager]
name = \"bridge01\"
accept_as = [\"bridge01.corp.example\", \"10.1.2.3\"]
[connectors.rabbit]
type = \"amqp091\"
uris = [\"amqp://guest:guest@127.0.0.1:5672/%2f\"]
";

const NOTHING: [String; 0] = [];

const ROUTE: &str = "\
[from]
queue = 'private$\\orders'
[to]
connector = \"rabbit\"
exchange = \"orders\"
";

impl ConfigFiles {
    fn with_nothing_wrong(self) -> Config {
        match self.load() {
            Ok(config) => {
                assert_eq!(config.warnings, []);
                config
            }
            Err(problems) => panic!("{problems}"),
        }
    }

    fn new(main: &str) -> Self {
        let files = Self { dir: TempDir::new().unwrap(), environment: BTreeMap::new() };
        fs::create_dir(files.dir.path().join("routes")).unwrap();
        files.with("mqbridge.toml", main)
    }

    fn with(self, name: &str, text: &str) -> Self {
        fs::write(self.dir.path().join(name), text).unwrap();
        self
    }

    fn with_variable(mut self, name: &'static str, value: &'static str) -> Self {
        self.environment.insert(name, value);
        self
    }

    fn load(&self) -> Result<Config, Problems> {
        let environment = |name: &str| self.environment.get(name).map(|value| (*value).to_owned());
        config::load(&self.dir.path().join("mqbridge.toml"), environment)
    }

    /// Returns the problems of the files that the configuration refers to, with relative paths.
    fn inspected(&self) -> Vec<String> {
        let prefix = format!("{}/", self.dir.path().display());
        let problems = self.load().unwrap().inspect();
        problems.iter().map(|problem| problem.to_string().replace(&prefix, "")).collect()
    }

    /// Returns the errors and warnings as printed, with relative paths.
    fn problems(&self) -> Vec<String> {
        let problems = match self.load() {
            Ok(config) => config.warnings.iter().map(ToString::to_string).collect(),
            Err(problems) => problems.iter().map(ToString::to_string).collect::<Vec<_>>(),
        };
        let prefix = format!("{}/", self.dir.path().display());
        problems.into_iter().map(|line| line.replace(&prefix, "")).collect()
    }
}

/// Returns the problems of the main file `text`, combined with a valid route.
fn wrong_in_main(text: &str) -> Vec<String> {
    ConfigFiles::new(text).with("routes/orders.toml", ROUTE).problems()
}

/// Returns the problems of the route `text`, combined with a valid main file.
fn wrong_in_route(text: &str) -> Vec<String> {
    ConfigFiles::new(MAIN).with("routes/orders.toml", text).problems()
}

/// `MAIN` with one more line at the end of `[queue_manager]`, which is line 4.
fn main_with(line: &str) -> String {
    MAIN.replace("[connectors.rabbit]", &format!("{line}\n[connectors.rabbit]"))
}

/// `ROUTE` with one more line in `[from]`, which is line 3.
fn route_from(line: &str) -> String {
    ROUTE.replace("[to]", &format!("{line}\n[to]"))
}

/// `ROUTE` with one more line in `[to]`, which is line 6.
fn route_to(line: &str) -> String {
    format!("{ROUTE}{line}\n")
}
