use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Output, Stdio};
use std::time::{Duration, Instant};
use std::{fs, thread};

use crate::TestkitError;

/// Generous, because a thread that waits for the disk stops only afterwards.
const FREEZE_TIMEOUT: Duration = Duration::from_mins(2);

/// Kills the registered processes and removes a directory when this process ends for any reason. It is a shell that
/// waits on a pipe, which the kernel closes when this process exits.
#[derive(Debug)]
pub(crate) struct Watchdog {
    shell: Child,
    orders: Option<ChildStdin>,
}

/// Reads `add PID` and `drop PID` until the pipe closes. It ignores the signals that a terminal or test runner sends to
/// all processes, because it must clean up after them.
const WATCHDOG: &str = r#"
trap '' INT TERM HUP
pids=
while read -r verb pid; do
  case $verb in
    add) pids="$pids $pid" ;;
    drop) rest=; for p in $pids; do [ "$p" = "$pid" ] || rest="$rest $p"; done; pids=$rest ;;
  esac
done
[ -z "$pids" ] || kill -KILL $pids 2>/dev/null
# While they die they may still make files.
for second in 1 2 3 4 5 6 7 8 9 10; do rm -rf "$1" 2>/dev/null && break; sleep 1; done
"#;

impl Watchdog {
    pub(crate) fn over(directory: &Path) -> Result<Self, TestkitError> {
        let mut shell = Command::new("sh")
            .args(["-c", WATCHDOG, "watchdog"])
            .arg(directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()
            .map_err(TestkitError::running("sh"))?;
        let orders = shell.stdin.take();
        Ok(Self { shell, orders })
    }

    pub(crate) fn add(&mut self, process: &Child) -> Result<(), TestkitError> {
        self.order("add", process.id())
    }

    /// Unregisters a process. Call it only after waiting for the process, when its id can be reused.
    pub(crate) fn forget(&mut self, pid: u32) -> Result<(), TestkitError> {
        self.order("drop", pid)
    }

    fn order(&mut self, verb: &str, pid: u32) -> Result<(), TestkitError> {
        let Some(orders) = &mut self.orders else { return Ok(()) };
        writeln!(orders, "{verb} {pid}").map_err(TestkitError::running("the watchdog"))
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        drop(self.orders.take());
        let _ = self.shell.wait();
    }
}

/// Sends a signal by name, such as `STOP`. Uses the shell's `kill`, which exists on every system.
pub(crate) fn signal(name: &str, pid: u32) -> Result<(), TestkitError> {
    run(Command::new("sh").args(["-c", "kill -$0 $1", name, &pid.to_string()])).map(drop)
}

/// Pauses a process with SIGSTOP, and waits until all of its threads have stopped. On a busy machine they can still answer
/// requests after the signal was sent.
pub fn freeze(pid: u32) -> Result<(), TestkitError> {
    signal("STOP", pid)?;
    let (threads, deadline) = (PathBuf::from(format!("/proc/{pid}/task")), Instant::now() + FREEZE_TIMEOUT);
    while !are_stopped(&threads).map_err(TestkitError::file("reading", &threads))? {
        if Instant::now() >= deadline {
            let source = io::ErrorKind::TimedOut.into();
            return Err(TestkitError::Io { what: format!("stopping process {pid}"), source });
        }
        thread::sleep(Duration::from_millis(5));
    }
    Ok(())
}

fn are_stopped(threads: &Path) -> io::Result<bool> {
    for thread in fs::read_dir(threads)? {
        // The thread has exited since the directory was read.
        let Ok(stat) = fs::read_to_string(thread?.path().join("stat")) else { continue };
        // The state follows the thread's name, which is in parentheses.
        if !stat.rsplit_once(')').is_some_and(|(_, rest)| rest.starts_with(" T")) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Runs a command and returns its standard output. If it fails, the error contains all of its output.
pub(crate) fn run(command: &mut Command) -> Result<String, TestkitError> {
    let words: Vec<_> = std::iter::once(command.get_program())
        .chain(command.get_args())
        .map(|word| word.to_string_lossy().into_owned())
        .collect();
    let line = words.join(" ");
    let Output { status, stdout, stderr } =
        command.stdin(Stdio::null()).output().map_err(TestkitError::running(&line))?;
    if status.success() {
        return Ok(String::from_utf8_lossy(&stdout).into_owned());
    }
    let output = [stdout, stderr].map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned()).join("\n");
    Err(TestkitError::Command { command: line, output: output.trim().to_owned() })
}

/// Returns whether a program is in `PATH`.
pub(crate) fn is_in_path(program: &str) -> bool {
    std::env::var_os("PATH").is_some_and(|path| std::env::split_paths(&path).any(|dir| dir.join(program).is_file()))
}
