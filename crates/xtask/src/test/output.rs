//! Reads the output of Rust's test harness, and the skips that the tests have recorded.

use std::collections::BTreeMap;

use crate::report::Report;

const RESULT: &str = "test result: ";
const FAILURES: &str = "\nfailures:\n";

/// Counts the results of one test binary. `skips` is the content of the file that `testkit::skip` writes.
pub(super) fn parse(job: &str, output: &str, skips: &str, exited_with_success: bool) -> Report {
    let mut report = Report::default();
    // Some tests run their own binary as a child process, whose result comes earlier.
    let Some((before, result)) = output.rsplit_once(RESULT) else {
        report.fail(format!("{job}: crashed or timed out before it printed a result"));
        return report;
    };
    let failed: Vec<_> = match before.rsplit_once(FAILURES) {
        Some((_, list)) if count(result, "failed") > 0 => {
            list.lines().filter_map(|line| line.strip_prefix("    ")).collect()
        }
        _ => Vec::new(),
    };
    report.failed.extend(failed.iter().map(|test| format!("{job} {test}")));
    if failed.is_empty() && !exited_with_success {
        report.fail(format!("{job}: crashed or timed out"));
    }
    // A test can record several skips, or record one and then fail.
    let skipped: BTreeMap<_, _> =
        skips.lines().filter_map(parse_skip).filter(|(test, _)| !failed.contains(test)).collect();
    report.passed = count(result, "passed").saturating_sub(skipped.len());
    for (test, (requirement, reason)) in skipped {
        report.skip(&format!("{job} {test}"), requirement, &reason);
    }
    for _ in 0..count(result, "ignored") {
        report.skip(job, "ignored-test", &"a test is marked as ignored");
    }
    report
}

/// Counts the results of a successful `cargo test --doc`, which prints a result for each crate.
pub(super) fn parse_documentation_tests(output: &str) -> Report {
    let mut report = Report::default();
    for line in output.lines().filter(|line| line.starts_with(RESULT)) {
        report.merge(parse("documentation tests", line, "", true));
    }
    report
}

/// Counts the tests that have ended, in the output of a binary that is still running.
pub(super) fn count_ended(output: &str) -> usize {
    output.matches(" ... ok").count() + output.matches(" ... FAILED").count()
}

/// Returns the part of the output that explains a failure: the failed tests, or else the last lines.
pub(super) fn excerpt(output: &str) -> &str {
    let last_lines = || output.rmatch_indices('\n').nth(40).map(|(at, _)| at);
    output[output.find(FAILURES).or_else(last_lines).unwrap_or(0)..].trim()
}

/// Reads one number from a result such as `ok. 3 passed; 0 failed; 0 ignored`.
fn count(result: &str, kind: &str) -> usize {
    let number = |part: &str| part.strip_suffix(kind)?.split_whitespace().next_back()?.parse().ok();
    result.split(';').find_map(number).unwrap_or(0)
}

fn parse_skip(line: &str) -> Option<(&str, (&str, &str))> {
    let (test, rest) = line.split_once('\t')?;
    Some((test, rest.split_once('\t')?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSED: &str =
        "test result: ok. 3 passed; 0 failed; 0 ignored; 0 measured; 7 filtered out; finished in 0.1s\n";
    const FAILED: &str = "test a::b ... FAILED\n\nfailures:\n\n---- a::b stdout ----\n    indented output\n\nfailures:\n    \
                          a::b\n    a::c\n\ntest result: FAILED. 12 passed; 2 failed; 1 ignored; 0 measured; 0 filtered out\n";

    #[test]
    fn a_skipped_test_does_not_count_as_passed() {
        assert_eq!(parse("job", PASSED, "", true).counts(), "3 passed, 0 failed, 0 skipped");
        let report = parse("job", PASSED, "a::b\tmono\tmissing\na::b\tnode\tmissing\na::c\tsamba\tneeds root\n", true);
        assert_eq!(report.counts(), "1 passed, 0 failed, 2 skipped");
        let skip = &report.skipped[1];
        assert_eq!([&skip.name, &skip.requirement, &skip.reason], ["job a::c", "samba", "needs root"]);
    }

    #[test]
    fn failed_tests_are_named_and_ignored_tests_are_skips() {
        let report = parse("job", &format!("{PASSED}{FAILED}"), "a::b\tmono\tmissing\n", false);
        assert_eq!(report.failed, ["job a::b", "job a::c"]);
        assert_eq!(report.counts(), "12 passed, 2 failed, 1 skipped");
        assert!(excerpt(FAILED).starts_with("failures:\n\n---- a::b"));
    }

    #[test]
    fn a_crash_or_a_missing_result_is_a_failure() {
        for (output, exited_with_success) in
            [("running 3 tests\n", false), ("running 3 tests\n", true), (PASSED, false)]
        {
            assert_eq!(parse("job", output, "", exited_with_success).failed.len(), 1, "{output}");
        }
    }

    #[test]
    fn the_documentation_tests_of_all_crates_are_added_up() {
        assert_eq!(parse_documentation_tests(&format!("{PASSED}\nrunning 3 tests\n{PASSED}")).passed, 6);
    }
}
