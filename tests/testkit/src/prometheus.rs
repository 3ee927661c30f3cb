use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use crate::install::Programs;
use crate::process::{Watchdog, run};
use crate::{PortBlock, ScratchDir, TestkitError};

const PROGRAM: &str = "prometheus";
const PROGRAMS: Programs = Programs { programs: &[PROGRAM, "promtool"], packages: &["prometheus"] };

/// The server's name in error messages.
const NAME: &str = "Prometheus";
/// Prometheus starts within two seconds on an idle machine, but much more slowly beside builds.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(50);

/// A private Prometheus server on loopback.
///
/// It is killed and its directory is removed when it is dropped, or when this process ends for any reason. The methods
/// block.
#[derive(Debug)]
pub struct PrivatePrometheus {
    // Fields are dropped in order: the process must stop before its ports and files are released.
    server: Child,
    ports: PortBlock,
    watchdog: Watchdog,
    _scratch: ScratchDir,
}

impl PrivatePrometheus {
    /// Installs Prometheus from the system's packages when it is missing and this process may do so. The package's own
    /// service is not started.
    pub fn install_if_missing() -> Result<(), TestkitError> {
        PROGRAMS.install_if_missing()
    }

    /// Runs `promtool` in a directory, optionally with a file as its standard input. If it finds problems, the error
    /// contains its output.
    pub fn promtool(directory: &Path, arguments: &[&str], input: Option<&Path>) -> Result<String, TestkitError> {
        Self::install_if_missing()?;
        let input = input.unwrap_or(Path::new("/dev/null"));
        let mut shell = Command::new("sh");
        shell.args(["-c", "exec promtool \"$@\" < \"$0\""]).arg(input).args(arguments).current_dir(directory);
        run(&mut shell)
    }

    /// Starts a server with these files in its directory. `prometheus.yml` is its configuration.
    pub fn running(files: &[(&str, &str)]) -> Result<Self, TestkitError> {
        Self::install_if_missing()?;
        let scratch = ScratchDir::new("prometheus")?;
        let home = scratch.path();
        for (name, text) in files {
            let path = home.join(name);
            fs::write(&path, text).map_err(TestkitError::file("writing", &path))?;
        }
        let ports = PortBlock::claim()?;
        let log = home.join("log");
        let output = File::create(&log).map_err(TestkitError::file("creating", &log))?;
        let errors = output.try_clone().map_err(TestkitError::file("creating", &log))?;
        let mut watchdog = Watchdog::over(home)?;
        let mut command = Command::new(PROGRAM);
        command
            .arg(format!("--web.listen-address=127.0.0.1:{}", ports.port(0)))
            .args(["--config.file=prometheus.yml", "--storage.tsdb.path=data", "--log.level=warn"])
            .current_dir(home)
            .stdin(Stdio::null())
            .stdout(output)
            .stderr(errors)
            .process_group(0);
        let server = command.spawn().map_err(TestkitError::running(PROGRAM))?;
        watchdog.add(&server)?;
        let mut prometheus = Self { server, ports, watchdog, _scratch: scratch };
        prometheus.wait_until_ready(&log)?;
        Ok(prometheus)
    }

    /// Sends a GET request for a path such as `/api/v1/alerts`, and returns the body of the response.
    pub fn ask(&self, path: &str) -> Result<String, TestkitError> {
        let exchange = || -> std::io::Result<String> {
            let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.ports.port(0)))?;
            stream.set_read_timeout(Some(TIMEOUT))?;
            // HTTP/1.0 avoids a chunked response.
            stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n").as_bytes())?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer)?;
            Ok(answer)
        };
        let answer = exchange().map_err(TestkitError::running(NAME))?;
        match answer.split_once("\r\n\r\n") {
            Some((head, body)) if head.contains(" 200 ") => Ok(body.to_owned()),
            _ => Err(TestkitError::Command { command: format!("GET {path}"), output: answer }),
        }
    }

    fn wait_until_ready(&mut self, log: &Path) -> Result<(), TestkitError> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if self.ask("/-/ready").is_ok() {
                return Ok(());
            }
            let ended = self.server.try_wait().map_err(TestkitError::running(NAME))?;
            if ended.is_none() && Instant::now() < deadline {
                thread::sleep(POLL);
                continue;
            }
            let reason =
                ended.map_or_else(|| "it is still starting".to_owned(), |status| format!("it exited with {status}"));
            let log = fs::read_to_string(log).unwrap_or_default();
            return Err(TestkitError::NotStarted { server: NAME, seconds: TIMEOUT.as_secs(), reason, log });
        }
    }
}

impl Drop for PrivatePrometheus {
    fn drop(&mut self) {
        // Killing fails only if the server has already exited. If waiting fails, the watchdog kills it.
        let _ = self.server.kill();
        if self.server.wait().is_ok() {
            let _ = self.watchdog.forget(self.server.id());
        }
    }
}
