//! Decides how many jobs and tests run at once.

use super::plan::Load;

/// With three, the cores are often idle, because most tests wait for a timer or a peer. More only make each test
/// slower, and bring it closer to its timeouts.
const TESTS_PER_CORE: usize = 4;
const CORES_PER_HEAVY_JOB: usize = 2;

pub(super) const fn tests_per_core(load: Load) -> usize {
    match load {
        Load::Light => 2,
        Load::Alone | Load::Heavy | Load::Normal => 1,
    }
}

/// Returns whether a job may start beside the running ones.
pub(super) fn may_start(load: Load, running: &[Load], cores: usize) -> bool {
    let tests: usize = running.iter().copied().chain([load]).map(tests_per_core).sum();
    let has_room = tests <= TESTS_PER_CORE && !running.contains(&Load::Alone);
    let heavy = running.iter().filter(|other| **other == Load::Heavy).count();
    match load {
        Load::Alone => running.is_empty(),
        Load::Heavy => has_room && heavy < cores.div_ceil(CORES_PER_HEAVY_JOB),
        Load::Light | Load::Normal => has_room,
    }
}

#[cfg(test)]
mod tests {
    use super::Load::{Alone, Heavy, Light, Normal};
    use super::*;

    #[test]
    fn heavy_jobs_run_one_after_the_other_on_two_cores() {
        assert!(may_start(Heavy, &[Light], 2));
        assert!(!may_start(Heavy, &[Heavy], 2));
        assert!(may_start(Heavy, &[Heavy], 4));
    }

    #[test]
    fn all_jobs_together_have_a_limit() {
        assert!(may_start(Normal, &[Heavy, Light], 2));
        assert!(!may_start(Light, &[Heavy, Light], 2));
        assert!(!may_start(Normal, &[Heavy, Light, Normal], 2));
    }

    #[test]
    fn any_job_starts_on_an_idle_machine_and_none_beside_one_that_runs_alone() {
        for load in [Alone, Heavy, Light, Normal] {
            assert!(may_start(load, &[], 1));
            assert!(!may_start(load, &[Alone], 64) && !may_start(Alone, &[load], 64));
        }
    }
}
