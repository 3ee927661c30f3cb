//! Object graphs whose paths are longer than JSON may be deep.

use std::collections::{HashMap, HashSet};

use msmq_bodies::JsonShape::{self, Literal, Stable};
use serde_json::{Map, Value};

use super::{Case, cases};
use crate::common::binary::json;

/// Parses the JSON with an ordinary parser, and checks its depth.
fn parse(case: &Case, shape: JsonShape) -> Value {
    let text = json(&case.body, shape).unwrap_or_else(|why| panic!("{} {shape:?}: {why}", case.name));
    let root = serde_json::from_str(&text).unwrap();
    assert!(depth(&root) <= 100, "{}", case.name);
    root
}

fn children(value: &Value) -> Vec<&Value> {
    match value {
        Value::Array(items) => items.iter().collect(),
        Value::Object(members) => members.values().collect(),
        _ => Vec::new(),
    }
}

fn depth(value: &Value) -> usize {
    usize::from(value.is_array() || value.is_object()) + children(value).into_iter().map(depth).max().unwrap_or(0)
}

/// Follows references as a consumer does.
struct Resolver<'a>(HashMap<u64, &'a Value>);

impl<'a> Resolver<'a> {
    fn new(root: &'a Value) -> Self {
        let (mut by_id, mut referenced, mut pending) = (HashMap::new(), HashSet::new(), vec![root]);
        while let Some(value) = pending.pop() {
            if let Some(id) = value["$id"].as_u64() {
                assert!(by_id.insert(id, value).is_none(), "$id {id} occurs twice");
            }
            referenced.extend(value["$ref"].as_u64());
            pending.extend(children(value));
        }
        assert_eq!(referenced, by_id.keys().copied().collect());
        Self(by_id)
    }

    fn get(&self, value: &'a Value) -> &'a Value {
        let value = value["$ref"].as_u64().map_or(value, |id| self.0[&id]);
        value.get("$values").unwrap_or(value)
    }

    fn items(&self, value: &'a Value) -> Vec<&'a Value> {
        self.get(value).as_array().into_iter().flatten().map(|item| self.get(item)).collect()
    }
}

#[test]
fn every_link_of_a_deep_graph_is_kept() {
    for (case, shape) in cases("graphs").into_iter().flat_map(|case| [(case, Literal), (case, Stable)]) {
        let document = parse(case, shape);
        let resolver = Resolver::new(&document);
        let root = document.get("$root").unwrap_or(&document);
        let mut pending = if root.is_array() { resolver.items(root) } else { vec![root] };
        let mut reached = Map::new();
        while let Some(node) = pending.pop() {
            if node.is_null() || reached.contains_key(&node["Id"].to_string()) {
                continue;
            }
            assert!(shape == Literal || !node["Links"].is_object(), "{}: a list is not an array", case.name);
            let targets = [vec![resolver.get(&node["Next"])], resolver.items(&node["Links"])].concat();
            reached.insert(node["Id"].to_string(), targets.iter().map(|target| target["Id"].clone()).collect());
            pending.extend(targets);
        }
        assert!(reached == serde_json::from_str(&case.expected).unwrap(), "{} {shape:?}", case.name);
    }
}

#[test]
fn a_chain_is_cut_only_if_it_does_not_fit() {
    for (case, shape) in cases("graphs").into_iter().flat_map(|case| [(case, Literal), (case, Stable)]) {
        match case.name.as_str() {
            "chain of 100" => assert!(!json(&case.body, shape).unwrap().contains("$ref")),
            "chain of 101" | "doubly linked 5000" => assert!(depth(&parse(case, shape)) <= 64),
            _ => {}
        }
    }
}

#[test]
fn students_and_courses_are_written_in_their_own_lists() {
    for (case, shape) in cases("school").into_iter().flat_map(|case| [(case, Literal), (case, Stable)]) {
        let school = parse(case, shape);
        let resolver = Resolver::new(&school);
        let taken: u64 = case.expected.parse().unwrap();
        let (students, courses) = (school["Students"].as_array().unwrap(), school["Courses"].as_array().unwrap());
        assert_eq!((students.len(), courses.len()), (100, 40));
        let ids = |list| resolver.items(list).iter().map(|item| item["Id"].as_u64().unwrap()).collect::<Vec<_>>();
        for (id, student) in (0..).zip(students) {
            assert_eq!(ids(&student["Courses"]), (id..id + taken).map(|course| course % 40).collect::<Vec<_>>());
        }
        for (id, course) in (0..).zip(courses) {
            let attends = |student: &u64| (*student..student + taken).any(|course| course % 40 == id);
            assert_eq!(ids(&course["Students"]), (0..100).filter(attends).collect::<Vec<_>>());
        }
    }
}

#[test]
fn a_long_list_dictionary_keeps_its_literal_shape() {
    for case in cases("long") {
        let dictionary = parse(case, Literal);
        let resolver = Resolver::new(&dictionary);
        let mut node = &dictionary["head"];
        for number in 0..120 {
            assert_eq!((&node["key"], &node["value"]), (&format!("k{number}").into(), &number.into()));
            node = resolver.get(&node["next"]);
        }
        assert!(node.is_null());
    }
}
