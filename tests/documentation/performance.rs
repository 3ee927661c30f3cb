//! The ratios of the rates by message size follow from the figures beside them.

/// Returns the numbers of a cell such as `3,425/s (0.95), 101 µs (1.6)`.
fn numbers(cell: &str) -> Vec<f64> {
    let words = cell.split_whitespace().map(|word| word.replace([',', '(', ')', '/', 's'], ""));
    words.filter_map(|word| word.parse().ok()).collect()
}

#[test]
fn each_ratio_is_that_of_a_figure_and_the_reference_above_it() {
    let text = std::fs::read_to_string("docs/development/benchmarks.md").unwrap();
    let rows = text.lines().skip_while(|line| !line.starts_with("| Body |")).take_while(|line| !line.is_empty());
    let (mut references, mut checked) = ([(0.0, 0.0); 4], 0);
    for row in rows.skip(2) {
        for (cell, reference) in row.split('|').skip(2).zip(&mut references) {
            match numbers(cell)[..] {
                [] => {}
                [rate, cpu] => *reference = (rate, cpu),
                [rate, rate_ratio, cpu, cpu_ratio] => {
                    let expected = format!("{:.2} {:.1}", rate / reference.0, cpu / reference.1);
                    assert_eq!(format!("{rate_ratio:.2} {cpu_ratio:.1}"), expected, "{row}");
                    checked += 1;
                }
                _ => panic!("{cell}"),
            }
        }
    }
    assert!(checked >= 20, "{checked}");
}
