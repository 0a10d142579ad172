//! Checks that the modules of a crate use each other in one direction only. Unit tests are exempt.

use std::collections::BTreeSet;

use crate::source::Source;

/// The order of some modules of a crate.
pub struct Floors {
    /// The crate's source directory.
    pub sources: &'static str,
    /// The directory of the modules within it: empty, or a path that ends with a slash.
    pub root: &'static str,
    /// The paths of the modules within the root, the lowest first.
    pub modules: &'static [&'static str],
}

impl Floors {
    /// Complaints about files outside the listed modules, and about uses of higher modules.
    pub fn check(&self, sources: &[Source]) -> Vec<String> {
        let (mut complaints, mut files) = (Vec::new(), Vec::new());
        let directory = format!("{}/{}", self.sources, self.root);
        for source in
            sources.iter().filter(|source| source.path.starts_with(&directory) && !source.path.contains("/tests/"))
        {
            let module = source.path[self.sources.len() + 1..].trim_end_matches(".rs").trim_end_matches("/mod");
            // No listed module may import from a file that stands above them all.
            let is_above = ["lib", "former_names"].contains(&module)
                || self
                    .modules
                    .iter()
                    .any(|listed| format!("{}{listed}", self.root).starts_with(&format!("{module}/")));
            match self.rank(module) {
                Some(rank) => files.push((source, module, rank, tokens(&source.code))),
                None if is_above && (module == "former_names" || !tokens(&source.code).contains(&"impl")) => {}
                None => complaints.push(format!("{} is in no module of FLOORS", source.path)),
            }
        }
        let mut types = BTreeSet::new();
        for (_, _, rank, tokens) in &files {
            types.extend(
                tokens.windows(2).filter(|pair| ["struct", "enum"].contains(&pair[0])).map(|pair| (*rank, pair[1])),
            );
        }
        for (Source { path, .. }, module, rank, tokens) in &files {
            for used in used_paths(module, tokens) {
                match self.rank(&used) {
                    Some(other) if other <= *rank => {}
                    Some(_) => complaints.push(format!("{path} uses {used}, which stands above it")),
                    None => complaints.push(format!("{path} uses {used}: name the module that defines it")),
                }
            }
            // A lower module could call such a method without an import.
            let foreign = extended_types(tokens).filter(|name| !types.contains(&(*rank, *name)));
            complaints.extend(foreign.map(|name| format!("{path} adds methods to {name}, a type of another module")));
        }
        let empty = (0..self.modules.len()).filter(|rank| files.iter().all(|(_, _, own, _)| own != rank));
        complaints.extend(empty.map(|rank| format!("FLOORS: {} is listed but has no file", self.modules[rank])));
        complaints
    }

    /// The place in the list of the module that contains a path from the crate's root.
    fn rank(&self, path: &str) -> Option<usize> {
        let path = format!("{}/", path.strip_prefix(self.root)?);
        self.modules.iter().position(|module| path.starts_with(&format!("{module}/")))
    }
}

fn is_word(letter: char) -> bool {
    letter == '_' || letter.is_alphanumeric()
}

/// Splits code into words, `::` and single signs.
fn tokens(code: &str) -> Vec<&str> {
    let (mut tokens, mut rest) = (Vec::new(), code.trim_start());
    while let Some(first) = rest.chars().next() {
        let word = rest.find(|letter| !is_word(letter)).unwrap_or(rest.len());
        let (token, after) = rest.split_at(if rest.starts_with("::") { 2 } else { word.max(first.len_utf8()) });
        tokens.push(token);
        rest = after.trim_start();
    }
    tokens
}

/// The paths from the crate's root of all that a module names through `crate` or `super`.
fn used_paths<'a>(module: &'a str, mut tokens: &[&'a str]) -> Vec<String> {
    let mut found = Vec::new();
    loop {
        tokens = match tokens {
            [] => return found,
            ["crate" | "super", "::", ..] => read_tree(module.split('/').collect(), tokens, &mut found),
            ["pub", "(", "in", _, rest @ ..] | [_, rest @ ..] => rest,
        };
    }
}

/// Reads one path, or a tree of paths in braces, and returns the tokens after it.
fn read_tree<'a, 'b>(mut path: Vec<&'b str>, mut tokens: &'a [&'b str], found: &mut Vec<String>) -> &'a [&'b str] {
    while let [segment, rest @ ..] = tokens {
        tokens = rest;
        match *segment {
            "{" => loop {
                tokens = match tokens {
                    [] => return tokens,
                    ["}", rest @ ..] => return rest,
                    [",", rest @ ..] | ["as", _, rest @ ..] => rest,
                    _ => read_tree(path.clone(), tokens, found),
                };
            },
            "crate" => path.clear(),
            "super" => _ = path.pop(),
            name => path.push(name),
        }
        let ["::", rest @ ..] = tokens else { break };
        tokens = rest;
    }
    found.push(path.join("/"));
    tokens
}

/// The types that get methods in `impl` blocks without a trait. The parameters of macros are left out.
fn extended_types<'a>(tokens: &[&'a str]) -> impl Iterator<Item = &'a str> {
    let blocks =
        (0..tokens.len()).filter(|at| tokens[*at] == "impl" && (*at == 0 || ["}", ";", "]"].contains(&tokens[at - 1])));
    blocks.filter_map(|at| {
        let (mut depth, mut name) = (0, None);
        for pair in tokens[at..].windows(2).take_while(|pair| !["{", "where"].contains(&pair[1])) {
            match pair[1] {
                "<" => depth += 1,
                ">" if pair[0] != "-" => depth -= 1,
                "for" | "$" if depth == 0 => return None,
                token if depth == 0 => name = Some(token),
                _ => {}
            }
        }
        name
    })
}

#[test]
fn each_way_to_reach_a_higher_module_is_found() {
    let floors = Floors { sources: "src", root: "", modules: &["low/a", "low/b", "high"] };
    let complaints = |path: &str, code: &str| {
        let files =
            [("src/low/a.rs", "struct A;"), ("src/low/b/mod.rs", "struct B;"), ("src/high.rs", ""), (path, code)];
        floors.check(&files.map(|(path, code)| Source::new(path, code)))
    };
    let allowed =
        "use super::super::a::{self, A as C}; pub(in crate::low) fn f() -> impl X {} impl B {} impl<T> X<T> for A {}";
    assert_eq!(complaints("src/low/b/c.rs", allowed), [""; 0]);
    for code in [
        "use crate::high::H;",
        "use crate::{low::{a::A, b}, high};",
        "fn f() { super::super::super::high::g() }",
        "use crate::Reexported;",
        "use crate::low;",
        "use crate::*;",
        "impl<T: Fn() -> u8> A<T> {}",
    ] {
        assert_eq!(complaints("src/low/b/c.rs", code).len(), 1, "{code}");
    }
    assert_eq!(complaints("src/low/a/c.rs", "use crate::low::b::B;").len(), 1);
    assert_eq!(complaints("src/low/mod.rs", "impl a::A {}").len(), 1);
    assert_eq!(complaints("src/low/new.rs", "").len(), 1);
}
