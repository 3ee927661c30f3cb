//! Measures the time and the CPU time of a command, with everything that it starts.

use std::process::{Command, ExitStatus};
use std::time::Duration;
use std::{fmt, fs, thread};

use crate::command::{TaskError, clock, spawn_error};

const POLL: Duration = Duration::from_millis(50);
const POLLS_PER_SAMPLE: u32 = 20;
/// `/proc` reports process times in hundredths of a second, whatever the kernel's own tick rate is.
const MILLISECONDS_PER_TICK: u64 = 10;

pub(crate) struct Usage {
    elapsed: Duration,
    cpu: Duration,
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.0} s, CPU {:.0} s", self.elapsed.as_secs_f64(), self.cpu.as_secs_f64())
    }
}

/// Runs a command to its end, and calls `each_second` meanwhile.
///
/// The kernel adds a child's time to its parent's only when that waits for it, and nobody waits for a broker that
/// lives as long as its test process. So the whole tree of processes is sampled.
pub(crate) fn measure(command: &mut Command, mut each_second: impl FnMut()) -> Result<(ExitStatus, Usage), TaskError> {
    let started = clock();
    let mut child = command.spawn().map_err(|source| spawn_error(command, source))?;
    let pid = child.id();
    let has_ended = || Process::read(pid).is_none_or(|process| process.has_ended);
    let mut ticks = 0;
    while !has_ended() {
        each_second();
        (0..POLLS_PER_SAMPLE).take_while(|_| !has_ended()).for_each(|_| thread::sleep(POLL));
        ticks = ticks.max(ticks_of_tree(pid, &Process::all()));
    }
    let status = child.wait().map_err(|source| spawn_error(command, source))?;
    Ok((status, Usage { elapsed: started.elapsed(), cpu: Duration::from_millis(ticks * MILLISECONDS_PER_TICK) }))
}

fn ticks_of_tree(root: u32, all: &[Process]) -> u64 {
    let own = all.iter().filter(|process| process.pid == root).map(|process| process.ticks);
    let children = all.iter().filter(|process| process.parent == root).map(|child| ticks_of_tree(child.pid, all));
    own.chain(children).sum()
}

struct Process {
    pid: u32,
    parent: u32,
    has_ended: bool,
    /// User and system time, with that of the children that it has waited for.
    ticks: u64,
}

impl Process {
    fn all() -> Vec<Self> {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        entries.filter_map(|entry| Self::read(entry.file_name().to_str()?.parse().ok()?)).collect()
    }

    fn read(pid: u32) -> Option<Self> {
        Self::parse(pid, &fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
    }

    /// See `proc_pid_stat(5)`. The fields are counted from the end of the name, which may contain anything.
    fn parse(pid: u32, stat: &str) -> Option<Self> {
        let fields: Vec<_> = stat.rsplit_once(") ")?.1.split(' ').take(15).collect();
        let ticks = fields.get(11..)?.iter().filter_map(|field| field.parse::<u64>().ok()).sum();
        Some(Self { pid, parent: fields[1].parse().ok()?, has_ended: fields[0] == "Z", ticks })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn running_descendants_count_and_other_processes_do_not() {
        let all = [(10, 1), (11, 10), (12, 11), (13, 1)].map(|(pid, parent)| {
            Process::parse(pid, &format!("{pid} (a) b) S {parent} 9 9 9 9 9 9 9 9 9 1000 200 30 3 20 0")).unwrap()
        });
        assert_eq!(ticks_of_tree(10, &all), 3 * 1233);
    }

    #[test]
    fn the_work_of_a_child_that_has_ended_counts() {
        let script = "(ulimit -t 1; while :; do :; done) 2>/dev/null & wait; exit 3";
        let (status, usage) = measure(Command::new("sh").args(["-c", script]), || {}).unwrap();
        assert_eq!(status.code(), Some(3));
        assert!((500..5000).contains(&usage.cpu.as_millis()), "{usage}");
    }
}
