//! The shipped definitions for RabbitMQ can be imported into one broker, in any order.

use std::fs;
use std::path::PathBuf;

use serde_json::Value;

fn policies() -> Vec<Value> {
    let folders = ["config/examples", "packaging"].into_iter().flat_map(|root| fs::read_dir(root).unwrap());
    let files = folders.map(|folder| folder.unwrap().path().join("definitions.json")).filter(|file| file.exists());
    let read = |file: PathBuf| serde_json::from_slice::<Value>(&fs::read(file).unwrap()).unwrap();
    files.map(read).flat_map(|all| all["policies"].as_array().cloned().unwrap_or_default()).collect()
}

/// Returns the names in a pattern such as `^(a|b)$`.
fn queues(policy: &Value) -> Vec<&str> {
    let names = policy["pattern"].as_str().unwrap().trim_matches(['^', '(', ')', '$']);
    assert!(names.chars().all(|it| it.is_alphanumeric() || "|_-".contains(it)), "no list of names: {policy}");
    names.split('|').collect()
}

#[test]
fn no_shipped_policy_replaces_another_or_hides_its_settings() {
    let policies = policies();
    assert!(policies.len() >= 8);
    for one in &policies {
        assert_ne!(one["name"], "mqbridge", "it would replace the policy from another file of version 0.4");
        for other in policies.iter().filter(|other| *other != one) {
            assert_ne!(one["name"], other["name"]);
            // Only one policy applies to a queue: any of those with the highest priority.
            let overlaps = queues(one).iter().any(|queue| queues(other).contains(queue));
            if overlaps && one["priority"].as_i64() >= other["priority"].as_i64() {
                for (key, value) in other["definition"].as_object().unwrap() {
                    assert_eq!(one["definition"].get(key), Some(value), "{one} hides {other}");
                }
            }
        }
    }
}
