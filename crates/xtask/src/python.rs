//! Python packages that tasks need, in virtual environments under `target/`.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::command::{TaskError, headline, root, run, succeeds};

/// Independent RabbitMQ clients, and a library that decrypts our messages.
/// pika 2 will drop `BlockingConnection`.
const PACKAGES: [&str; 4] = ["pika<2", "aio-pika", "kombu", "cryptography"];
const IMPORTS: &str = "import pika, aio_pika, kombu, cryptography";

/// Returns a Python that has [`PACKAGES`]: the system's, or else one in a virtual environment under `target/`.
pub(crate) fn with_test_packages() -> Result<PathBuf, TaskError> {
    let environment = root().join("target/python");
    let python = environment.join("bin/python");
    for candidate in ["python3".into(), "/usr/bin/python3".into(), python.clone()] {
        if has_packages(&candidate) {
            return Ok(candidate);
        }
    }
    install(&environment, &PACKAGES).map_err(needs_python)?;
    if has_packages(&python) { Ok(python) } else { Err(needs_python(format!("`{IMPORTS}` failed"))) }
}

fn has_packages(python: &Path) -> bool {
    succeeds(Command::new(python).args(["-c", IMPORTS]))
}

fn needs_python(cause: impl std::fmt::Display) -> TaskError {
    TaskError::Other(format!(
        "the tests need Python 3 with pika, aio-pika, kombu and cryptography ({cause}); install them with pip, or run \
         `apt-get install python3-venv` so that this task can"
    ))
}

/// Returns the folder of Ruff and mypy.
pub(crate) fn linters() -> Result<PathBuf, TaskError> {
    with_programs(&["ruff", "mypy"], &["ruff==0.17.*", "mypy==2.5.*"])
}

/// Installs Python packages that contain programs into a virtual environment, and returns the folder of the programs.
pub(crate) fn with_programs(programs: &[&str], packages: &[&str]) -> Result<PathBuf, TaskError> {
    let ours = root().join("target/python-programs");
    let folder = ours.join("bin");
    let are_there = || programs.iter().all(|program| folder.join(program).is_file());
    if !are_there() {
        install(&ours, packages)?;
    }
    if are_there() {
        Ok(folder)
    } else {
        Err(TaskError::Other(format!(
            "{} are missing from {} after the installation",
            programs.join(", "),
            folder.display()
        )))
    }
}

/// Creates a virtual environment and installs prebuilt packages into it.
fn install(environment: &Path, packages: &[&str]) -> Result<(), TaskError> {
    headline(&format!("installing the Python packages {}", packages.join(", ")));
    run(Command::new("python3").args(["-m", "venv"]).arg(environment))?;
    let mut pip = Command::new(environment.join("bin/python"));
    pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--only-binary", ":all:"]);
    run(pip.args(packages))
}
