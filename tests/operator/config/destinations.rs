//! A route names one queue, with the characters that MSMQ allows.

use super::{ConfigFiles, MAIN, NOTHING, ROUTE, wrong_in_route};

const PUBLIC: &str = "PUBLIC=aac490a4-e621-46ea-9520-85bb0466ddec";

fn to_msmq(queue: &str) -> String {
    format!("[from]\nconnector = 'rabbit'\nqueue = 'q'\n[to]\nqueue = '{queue}'\n")
}

fn assert_fails(route: &str, key: &str, cause: &str) {
    let main = format!("{MAIN}[machines.win01]\nhost = 'win01'\nlogin = 'none'\n");
    let files = ConfigFiles::new(if route.contains("machine =") { &main } else { MAIN }).with("routes/r.toml", route);
    let problems = files.problems();
    let is_it =
        |line: &String| line.contains(&format!(": {key}: ")) && line.contains(cause) && !line.contains("warning");
    assert!(problems.iter().any(is_it), "{route}\n{problems:?}");
}

#[test]
fn a_list_of_queues_is_an_error_with_the_remedy() {
    for list in [
        r"DIRECT=OS:win01\private$\a,DIRECT=OS:win02\private$\b",
        r"DIRECT=OS:bridge01\private$\a, DIRECT=OS:bridge01\private$\b",
        r"DIRECT=OS:win01\a,b",
        r"DIRECT=OS:win01\a,",
        &format!(r"DIRECT=TCP:10.0.0.1\private$\a,{PUBLIC}"),
        &format!("{PUBLIC},{PUBLIC}"),
        &format!("{PUBLIC},MULTICAST=234.1.1.1:57"),
    ] {
        let remedy = "write one route for each";
        assert_fails(&to_msmq(list), "to.queue", remedy);
        assert_fails(&(to_msmq(PUBLIC) + &format!("response_queue = '{list}'")), "to.response_queue", remedy);
        let from = ROUTE.replace(r"private$\orders", list);
        assert_fails(&from, "from.queue", remedy);
        assert_fails(&from.replace("[to]", "machine = 'win01'\n[to]"), "from.queue", remedy);
    }
}

#[test]
fn a_destination_that_no_machine_can_have_is_an_error() {
    for (name, cause) in [
        (r"DIRECT=OS:win01,win02\private$\a", "its machine can't contain a comma"),
        (r"DIRECT=OS:win01\private$\a DIRECT=OS:win02\private$\b", "can't contain a backslash"),
        (r"DIRECT=OS:win01\private$\a+b", "plus"),
        ("DL=aac490a4-e621-46ea-9520-85bb0466ddec", "is not one queue"),
        ("MULTICAST=234.1.1.1:57", "is not one queue"),
    ] {
        assert_fails(&to_msmq(name), "to.queue", cause);
    }
    assert_eq!(wrong_in_route(&to_msmq(r"DIRECT=OS:würzburg\private$\new orders/a.svc")), NOTHING);
}
