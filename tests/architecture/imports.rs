//! Reads the import graph of the crate from its tokens: `use` trees, and paths in code and macro arguments.

use std::fs;
use std::path::{Path, PathBuf};

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// A path that a source file names, from the root of the crate.
pub(crate) struct Import {
    pub(crate) file: PathBuf,
    /// The module of the file.
    pub(crate) from: Vec<String>,
    pub(crate) to: Vec<String>,
}

/// Returns the imports of all files in `src`, except those of unit tests.
pub(crate) fn of_crate() -> Vec<Import> {
    let files = crate::files("src").into_iter().filter(|file| !file.ends_with("tests.rs"));
    let of_file = |file: PathBuf| {
        let from = module_of(&file);
        let paths = paths(&fs::read_to_string(&file).unwrap(), &from);
        paths.into_iter().map(move |to| Import { file: file.clone(), from: from.clone(), to })
    };
    files.flat_map(of_file).collect()
}

fn module_of(file: &Path) -> Vec<String> {
    let path = file.strip_prefix("src").unwrap().with_extension("");
    let parts = path.iter().map(|part| part.to_str().unwrap().to_owned());
    parts.filter(|part| !["mod", "lib", "main"].contains(&part.as_str())).collect()
}

/// Returns the absolute form of each path in `source` that begins with `crate` or `super`.
fn paths(source: &str, module: &[String]) -> Vec<Vec<String>> {
    let mut found = Vec::new();
    scan(source.parse().unwrap(), module, &mut found);
    found
}

fn scan(tokens: TokenStream, module: &[String], found: &mut Vec<Vec<String>>) {
    let tokens: Vec<_> = tokens.into_iter().collect();
    let mut rest = tokens.as_slice();
    loop {
        rest = match rest {
            [] => return,
            [TokenTree::Ident(keyword), TokenTree::Ident(name), TokenTree::Group(body), rest @ ..]
                if keyword == "mod" =>
            {
                if name != "tests" {
                    scan(body.stream(), &[module, &[name.to_string()]].concat(), found);
                }
                rest
            }
            // A visibility such as `pub(in crate::bridge)` imports nothing.
            [TokenTree::Ident(keyword), TokenTree::Group(_), rest @ ..] if keyword == "pub" => rest,
            [TokenTree::Ident(root), ..] if root == "crate" || root == "super" => {
                read_path(rest, module.to_vec(), found)
            }
            [TokenTree::Group(group), rest @ ..] => {
                scan(group.stream(), module, found);
                rest
            }
            [_, rest @ ..] => rest,
        };
    }
}

/// Reads one path or `use` tree relative to `path`, and returns the tokens after it.
fn read_path<'a>(mut tokens: &'a [TokenTree], mut path: Vec<String>, found: &mut Vec<Vec<String>>) -> &'a [TokenTree] {
    loop {
        match tokens {
            [TokenTree::Group(group), rest @ ..] if group.delimiter() == Delimiter::Brace => {
                let branches: Vec<_> = group.stream().into_iter().collect();
                for branch in branches.split(|token| is(token, ',')).filter(|branch| !branch.is_empty()) {
                    read_path(branch, path.clone(), found);
                }
                return rest;
            }
            [TokenTree::Ident(name), rest @ ..] => {
                match name.to_string().as_str() {
                    "crate" => path.clear(),
                    "super" => drop(path.pop()),
                    "self" => {}
                    name => path.push(name.to_owned()),
                }
                tokens = rest;
            }
            _ => break,
        }
        match tokens {
            [first, second, rest @ ..] if is(first, ':') && is(second, ':') => tokens = rest,
            _ => break,
        }
    }
    found.push(path);
    tokens
}

fn is(token: &TokenTree, punctuation: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == punctuation)
}

#[test]
fn every_way_to_name_a_module_is_found() {
    let source = r#"
        use crate::{a::{self, B}, c::*};
        use super::super::d::E as F;
        pub(in crate::not_an_import) fn f() { log!(x = crate::g::h::<u8>(), "crate::text"); } // crate::comment
        mod inner { use super::super::i; }
        mod tests { use crate::test_only; }
    "#;
    let found = paths(source, &["x", "y", "z"].map(str::to_owned));
    let found: Vec<_> = found.iter().map(|path| path.join("::")).collect();
    assert_eq!(found, ["a", "a::B", "c", "x::d::E", "g::h", "x::y::i"]);
}
