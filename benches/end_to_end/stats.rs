//! Collects and prints the rates and CPU times of the bridge, the broker and the reference programs.

use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};
use testkit::PrivateBroker;

#[derive(Clone, Copy, Default)]
pub(super) struct Stats {
    pub(super) rate: f64,
    pub(super) client_cpu: f64,
    pub(super) broker_cpu: f64,
}

impl Stats {
    pub(super) fn cells(self) -> Cells {
        vec![("messages/s", self.rate), ("CPU µs", self.client_cpu), ("broker CPU µs", self.broker_cpu)]
    }

    /// Adds the [ratios](RATIOS) to a reference measurement of the same round.
    pub(super) fn beside(self, other: Self) -> Cells {
        let references = vec![("rate ratio", other.rate), ("CPU ratio", other.client_cpu)];
        [self.cells(), references].concat()
    }
}

/// The ratios, each with the column that it divides. Their cells hold the divisors, so that a printed ratio is that of
/// two printed medians.
const RATIOS: [(&str, usize); 2] = [("rate ratio", 0), ("CPU ratio", 1)];

/// The values of a row, each with the heading of its column.
pub(super) type Cells = Vec<(&'static str, f64)>;

/// Named rows, with their cells of each round.
#[derive(Default)]
pub(super) struct Table(Vec<(String, Vec<Cells>)>);

impl Table {
    pub(super) fn add(&mut self, name: impl Into<String>, cells: Cells) {
        let name = name.into();
        match self.0.iter_mut().find(|row| row.0 == name) {
            Some((_, rounds)) => rounds.push(cells),
            None => self.0.push((name, vec![cells])),
        }
    }

    /// Returns the number of earlier rounds. Call it after adding the first row of a round.
    pub(super) fn rounds(&self) -> usize {
        self.0.first().map_or(0, |(_, rounds)| rounds.len() - 1)
    }

    /// Prints the medians.
    pub(super) fn print(&self, title: &str) {
        let Some((_, first)) = self.0.first() else { return };
        print!("\n{title:<40}");
        for (heading, _) in &first[0] {
            print!("{heading:>14}");
        }
        for (name, rounds) in &self.0 {
            print!("\n  {name:<38}");
            let median = |column: usize| percentile(rounds.iter().map(|cells| cells[column].1), 50);
            for (column, (heading, _)) in first[0].iter().enumerate() {
                let ratio = RATIOS.iter().find(|(name, _)| name == heading);
                let value = ratio.map_or_else(|| median(column), |(_, dividend)| median(*dividend) / median(column));
                let decimals = usize::from(value < 100.0) + usize::from(value < 10.0);
                let text = if value.is_nan() { String::new() } else { format!("{value:.decimals$}") };
                print!("{text:>14}");
            }
        }
        println!();
    }
}

pub(super) fn percentile(values: impl Iterator<Item = f64>, percent: usize) -> f64 {
    let mut values: Vec<_> = values.collect();
    values.sort_by(f64::total_cmp);
    values[values.len() * percent / 100]
}

/// Runs `work` and reads the clocks around it.
pub(super) async fn measure<T>(
    broker: &PrivateBroker,
    messages: usize,
    client: impl Fn() -> Duration,
    work: impl Future<Output = T>,
) -> Stats {
    let (client_before, broker_before, started) = (client(), broker.cpu_time().unwrap(), Instant::now());
    work.await;
    let elapsed = started.elapsed().as_secs_f64();
    let each = |cpu: Duration| cpu.as_secs_f64() * 1e6 / messages as f64;
    Stats {
        rate: messages as f64 / elapsed,
        client_cpu: each(client() - client_before),
        broker_cpu: each(broker.cpu_time().unwrap() - broker_before),
    }
}

pub(super) fn own_cpu() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap()
}

/// Returns the one-minute load average.
pub(super) fn load() -> String {
    let text = std::fs::read_to_string("/proc/loadavg").unwrap();
    text.split_whitespace().next().unwrap().to_owned()
}
