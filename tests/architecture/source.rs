//! Reads the paths that source files name, from their tokens: in `use` trees, code and macro arguments. Comments,
//! strings and whatever has `#[cfg(test)]` are left out.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use proc_macro2::{Delimiter, TokenStream, TokenTree};

pub(crate) struct SourceFile {
    pub(crate) file: PathBuf,
    /// The module of the file, from the root of its crate.
    pub(crate) module: Vec<String>,
    /// Those with `super` and `self` begin with `crate` here.
    pub(crate) paths: Vec<Vec<String>>,
    pub(crate) searches: Vec<Search>,
    /// All paths, each between `::` on a line of its own.
    text_of_paths: String,
    /// The modules that the file declares only for tests.
    test_modules: Vec<String>,
}

/// A call of a method that looks for something in a text.
pub(crate) struct Search {
    /// The names in the chain of fields and calls, including the method.
    pub(crate) receiver: Vec<String>,
    pub(crate) argument: String,
}

#[rustfmt::skip]
const SEARCHES: [&str; 11] = [
    "contains", "starts_with", "ends_with", "strip_prefix", "strip_suffix", "split", "rsplit", "split_once",
    "rsplit_once", "find", "rfind",
];

/// Returns the product's files below `folder`: those in a `src`, except what only tests compile.
pub(crate) fn read(folder: &str) -> Vec<&'static SourceFile> {
    static ALL: LazyLock<Vec<SourceFile>> = LazyLock::new(|| {
        let files = ["src", "crates", "connectors"].into_iter().flat_map(files);
        let parse = |file: PathBuf| SourceFile::parse(&file, &fs::read_to_string(&file).unwrap());
        let mut sources: Vec<_> = files.filter(|file| file.iter().any(|part| part == "src")).map(parse).collect();
        let for_tests: Vec<_> = sources.iter().flat_map(SourceFile::test_paths).collect();
        sources.retain(|source| !for_tests.iter().any(|path| source.file.with_extension("").starts_with(path)));
        sources
    });
    ALL.iter().filter(|source| source.file.starts_with(folder)).collect()
}

pub(crate) fn files(root: impl AsRef<Path>) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![root.as_ref().to_path_buf()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                found.push(path);
            }
        }
    }
    found.sort();
    found
}

impl SourceFile {
    pub(crate) fn parse(file: &Path, text: &str) -> Self {
        let stem = file.with_extension("");
        let parts = stem.iter().map(|part| part.to_str().unwrap().to_owned()).skip_while(|part| part != "src").skip(1);
        let module: Vec<_> = parts.filter(|part| !is_index(part)).collect();
        let mut source = Self {
            file: file.to_owned(),
            module: module.clone(),
            paths: Vec::new(),
            searches: Vec::new(),
            text_of_paths: String::new(),
            test_modules: Vec::new(),
        };
        source.scan(text.parse().unwrap(), &module);
        source.text_of_paths = source.paths.iter().map(|path| ["::", &path.join("::"), "::\n"].concat()).collect();
        source
    }

    /// Returns whether a path contains `name`, such as `std::fs`. A name that ends with `*` matches every ending.
    pub(crate) fn mentions(&self, name: &str) -> bool {
        let part = name.strip_suffix('*').map_or_else(|| format!("::{name}::"), |start| format!("::{start}"));
        self.text_of_paths.contains(&part)
    }

    /// Returns where the test modules are, without `.rs`.
    fn test_paths(&self) -> impl Iterator<Item = PathBuf> {
        let stem = self.file.with_extension("");
        let is_index = is_index(stem.file_name().unwrap().to_str().unwrap());
        let folder = if is_index { stem.parent().unwrap().to_owned() } else { stem };
        self.test_modules.iter().map(move |name| folder.join(name))
    }

    fn scan(&mut self, tokens: TokenStream, module: &[String]) {
        let tokens: Vec<_> = tokens.into_iter().collect();
        let mut rest = tokens.as_slice();
        loop {
            if let [dot, TokenTree::Ident(method), TokenTree::Group(arguments), ..] = rest
                && is(dot, '.')
                && SEARCHES.iter().any(|search| method == search)
            {
                let receiver = chain_of(&tokens[..tokens.len() - rest.len() + 2]);
                self.searches.push(Search { receiver, argument: arguments.stream().to_string() });
            }
            rest = match rest {
                [] => return,
                [hash, TokenTree::Group(attribute), rest @ ..]
                    if is(hash, '#') && attribute.stream().to_string().replace(' ', "") == "cfg(test)" =>
                {
                    self.skip_item(rest)
                }
                [TokenTree::Ident(keyword), TokenTree::Ident(name), body, rest @ ..] if keyword == "mod" => {
                    if let TokenTree::Group(body) = body {
                        self.scan(body.stream(), &[module, &[name.to_string()]].concat());
                    }
                    rest
                }
                // A visibility such as `pub(in crate::bridge)` imports nothing.
                [TokenTree::Ident(keyword), TokenTree::Group(_), rest @ ..] if keyword == "pub" => rest,
                [TokenTree::Ident(root), ..] if root == "super" || root == "self" => {
                    self.read_path(rest, [&["crate".to_owned()], module].concat())
                }
                [TokenTree::Ident(_), ..] => self.read_path(rest, Vec::new()),
                [TokenTree::Group(group), rest @ ..] => {
                    self.scan(group.stream(), module);
                    rest
                }
                [_, rest @ ..] => rest,
            };
        }
    }

    /// Skips one item, field or statement, and returns the tokens after it. A comma in a signature ends it early, which
    /// only checks more.
    fn skip_item<'a>(&mut self, tokens: &'a [TokenTree]) -> &'a [TokenTree] {
        let is_end = |token: &TokenTree| {
            is(token, ';')
                || is(token, ',')
                || matches!(token, TokenTree::Group(group) if group.delimiter() == Delimiter::Brace)
        };
        let (item, rest) = tokens.split_at(tokens.iter().position(is_end).map_or(tokens.len(), |end| end + 1));
        if let [.., TokenTree::Ident(keyword), TokenTree::Ident(name), _] = item
            && keyword == "mod"
        {
            self.test_modules.push(name.to_string());
        }
        rest
    }

    /// Reads one path or `use` tree relative to `path`, and returns the tokens after it.
    fn read_path<'a>(&mut self, mut tokens: &'a [TokenTree], mut path: Vec<String>) -> &'a [TokenTree] {
        loop {
            match tokens {
                [TokenTree::Group(group), rest @ ..] if group.delimiter() == Delimiter::Brace => {
                    let branches: Vec<_> = group.stream().into_iter().collect();
                    for branch in branches.split(|token| is(token, ',')).filter(|branch| !branch.is_empty()) {
                        self.read_path(branch, path.clone());
                    }
                    return rest;
                }
                [TokenTree::Ident(name), rest @ ..] => {
                    match name.to_string().as_str() {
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
        self.paths.push(path);
        tokens
    }
}

/// Returns the names of the chain `a.b().c` with which the tokens end.
fn chain_of(mut tokens: &[TokenTree]) -> Vec<String> {
    let mut names = Vec::new();
    while let [before @ .., TokenTree::Ident(name)] | [before @ .., TokenTree::Ident(name), TokenTree::Group(_)] =
        tokens
    {
        names.insert(0, name.to_string());
        match before {
            [before @ .., dot] if is(dot, '.') => tokens = before,
            _ => break,
        }
    }
    names
}

/// Returns whether a file with this stem stands for its folder.
fn is_index(stem: &str) -> bool {
    ["mod", "lib", "main"].contains(&stem)
}

fn is(token: &TokenTree, punctuation: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == punctuation)
}

#[test]
fn every_way_to_name_a_module_is_found() {
    let text = r#"
        #[cfg(test)]
        mod checks;
        use crate::{a::{self, B}, c::*};
        use super::super::d::E as F;
        pub(in crate::not_an_import) fn f() { log!(x = crate::g::h::<u8>(), "crate::text"); } // crate::comment
        #[cfg(test)]
        mod tests { use crate::test_only; }
        mod inner { use super::super::i; use std::{io, time::Instant}; }
    "#;
    let source = SourceFile::parse(Path::new("src/x/y/z.rs"), text);
    let found: Vec<_> = source.paths.iter().filter(|path| path.len() > 1).map(|path| path.join("::")).collect();
    let own = ["a", "a::B", "c", "x::d::E", "g::h", "x::y::i"].map(|path| format!("crate::{path}"));
    assert_eq!(found, [&own[..], &["std::io".to_owned(), "std::time::Instant".to_owned()]].concat());
    assert_eq!(
        source.test_paths().collect::<Vec<_>>(),
        ["checks", "tests"].map(|name| Path::new("src/x/y/z").join(name))
    );
}

#[test]
fn the_state_machines_are_read_to_their_end_and_their_tests_are_not() {
    let sources = read("src/bridge");
    let of = |file: &str| sources.iter().find(|source| source.file == Path::new("src/bridge").join(file));
    for file in [
        "from_msmq/publishing/machine/mod.rs",
        "to_msmq/consuming/consumer.rs",
        "to_msmq/sending/transmitter.rs",
        "tracking/deliveries/tracker.rs",
    ] {
        assert!(of(file).unwrap().mentions("Vec"), "{file}");
    }
    assert!(of("simulation/mod.rs").is_none() && of("operator/status/problems/tests.rs").is_none());
}
