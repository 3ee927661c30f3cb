//! Runs the scripts in `windows/` under PowerShell 7, with a stand-in for the Windows-only APIs.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::rc::Rc;
use std::sync::Once;

use bytes::Bytes;
use serde_json::{Value, json};

use crate::harness::process::{TIMEOUT, eventually};

#[derive(Clone)]
pub(super) struct PowerShell {
    program: PathBuf,
    folder: Rc<tempfile::TempDir>,
}

pub(super) fn value(value: impl Into<Value>) -> (Value, Bytes) {
    (json!({ "value": value.into() }), Bytes::new())
}

/// Returns a response that raises a `MessageQueueException`.
pub(super) fn error(code: &str) -> (Value, Bytes) {
    (json!({ "error": code }), Bytes::new())
}

impl PowerShell {
    /// Returns `None` if PowerShell cannot be installed.
    pub(super) fn new() -> Option<Self> {
        let program = testkit::require("powershell", testkit::powershell())?;
        Some(Self { program, folder: Rc::new(tempfile::tempdir().unwrap()) })
    }

    /// Returns the path of a file in the script's working directory.
    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Returns a PowerShell command without the stand-in. `$env:PROJECT` is the project root.
    pub(super) fn command(&self, line: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.args(["-NoProfile", "-NonInteractive", "-Command", line]).stdin(Stdio::null());
        command.current_dir(self.folder.path()).env("HOME", self.folder.path());
        command.env("STAND_IN_TYPES", Path::new(env!("CARGO_TARGET_TMPDIR")).join("StandIn.dll"));
        command.envs([
            ("PROJECT", env!("CARGO_MANIFEST_DIR")),
            ("COMPUTERNAME", "WIN01"),
            ("GITHUB_ACTIONS", "true"),
            ("USERDOMAIN", "CORP"),
            ("USERNAME", "o'brien"),
            ("POWERSHELL_TELEMETRY_OPTOUT", "1"),
            ("POWERSHELL_UPDATECHECK", "Off"),
            ("DOTNET_SYSTEM_GLOBALIZATION_INVARIANT", "1"),
        ]);
        command
    }

    /// Runs a script with its arguments while `windows` answers its calls. Returns the exit code and the output.
    pub(super) fn run(&self, script: &str, mut windows: impl FnMut(&Value, Bytes) -> (Value, Bytes)) -> (i32, String) {
        self.compile_types();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let output = File::create(self.file("output")).unwrap();
        let mut command = self.command(&format!(
            "Import-Module $env:PROJECT/tests/e2e/pilot/StandIn.psm1; & $env:PROJECT/windows/{script}; exit $LASTEXITCODE"
        ));
        command.env("STAND_IN", listener.local_addr().unwrap().to_string());
        let mut child = command.stdout(output.try_clone().unwrap()).stderr(output).spawn().unwrap();
        let connection = eventually("the script calls or ends", || match listener.accept() {
            Ok((connection, _)) => Some(Some(connection)),
            Err(_) => child.try_wait().unwrap().map(|_| None),
        });
        if let Some(mut connection) = connection {
            connection.set_nodelay(true).unwrap();
            connection.set_read_timeout(Some(TIMEOUT)).unwrap();
            while let Some(call) = read_part(&mut connection) {
                let body = read_part(&mut connection).unwrap();
                let (fields, body) = windows(&serde_json::from_slice(&call).unwrap(), body);
                for part in [fields.to_string().as_bytes(), &body] {
                    connection.write_all(&[&(part.len() as u32).to_le_bytes(), part].concat()).unwrap();
                }
            }
        }
        (child.wait().unwrap().code().unwrap(), fs::read_to_string(self.file("output")).unwrap())
    }

    /// Compiles the stand-in's C# types once for all tests, because that takes seconds.
    fn compile_types(&self) {
        static COMPILED: Once = Once::new();
        COMPILED.call_once(|| {
            let line = "Add-Type -Path $env:PROJECT/tests/e2e/pilot/StandIn.cs -OutputAssembly StandIn.dll && \
                        Move-Item -Force StandIn.dll $env:STAND_IN_TYPES";
            let output = self.command(line).output().unwrap();
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        });
    }
}

fn read_part(connection: &mut TcpStream) -> Option<Bytes> {
    let mut length = [0; 4];
    connection.read_exact(&mut length).ok()?;
    let mut part = vec![0; u32::from_le_bytes(length) as usize];
    connection.read_exact(&mut part).unwrap();
    Some(part.into())
}
