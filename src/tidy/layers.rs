//! The layers of a crate: the modules below its `src`, top to bottom, as `ARCHITECTURE.md` lists
//! them.
//!
//! A fenced block ```` ```layers node ```` has one layer a line. A module may import only modules
//! on lines below its own. Every module stands in the list; the crate's root file and code that is
//! compiled for tests only are free.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use super::{Source, assert_none, root, sources};

/// Crates whose modules stand in layers. Those that are not required yet are checked as soon as
/// they have a block.
const CRATES: &[(&str, bool)] = &[
    ("node", true),
    ("node/state", true),
    ("playground", true),
    ("playground/bench", true),
    ("playground/drills", true),
    ("tui", true),
    ("tui/operations", true),
];

/// The line on which each module stands; 0 is the top.
type Layers = BTreeMap<String, usize>;

/// The block of one crate. The error says what is wrong with the text.
fn read_block(text: &str, name: &str) -> Result<Option<Layers>, String> {
    let opening = format!("```layers {name}");
    let mut lines = text.lines().skip_while(|line| line.trim_end() != opening);
    if lines.next().is_none() {
        return Ok(None);
    }
    let mut layers = Layers::new();
    for (number, line) in lines.enumerate() {
        if line.starts_with("```") {
            return Ok(Some(layers));
        }
        for module in line.split_whitespace() {
            if layers.insert(module.to_owned(), number).is_some() {
                return Err(format!("layers of {name}: {module} is listed twice"));
            }
        }
    }
    Err(format!("layers of {name}: the block has no end"))
}

/// The path of a source file below the crate's `src`, as modules: `api/kv.rs` is `[api, kv]`.
fn module_path(source: &Source) -> Vec<&str> {
    let below = source.path.split_once("src/").map_or(&*source.path, |(_, below)| below);
    let mut path: Vec<&str> = below.trim_end_matches(".rs").split('/').collect();
    if matches!(path.last(), Some(&"mod" | &"lib" | &"main")) {
        path.pop();
    }
    path
}

/// Code without comments and test modules, with the line each byte stands on.
fn code(source: &Source) -> (String, Vec<usize>) {
    let (mut text, mut numbers) = (String::new(), Vec::new());
    for (number, line) in source.lines() {
        text.push_str(line.split("//").next().unwrap_or_default());
        text.push('\n');
        numbers.resize(text.len(), number);
    }
    (text, numbers)
}

/// The first names of a path or of a group of paths: `{a::b, c}` begins with `a` and `c`.
fn first_names(path: &str) -> Vec<&str> {
    let path = path.trim_start();
    let Some(group) = path.strip_prefix('{') else {
        let end = path.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(path.len());
        return vec![&path[..end]];
    };
    let (mut depth, mut start, mut names) = (0, 0, Vec::new());
    for (at, character) in group.char_indices() {
        match character {
            '{' => depth += 1,
            '}' if depth > 0 => depth -= 1,
            '}' | ',' if depth == 0 => {
                names.extend(first_names(&group[start..at]));
                start = at + 1;
                if character == '}' {
                    break;
                }
            }
            _ => {}
        }
    }
    names.retain(|name| !name.is_empty());
    names
}

/// Names at the crate's root that the source uses, with their lines. `super` counts where it
/// leads to the root.
fn root_names(source: &Source) -> Vec<(usize, String)> {
    let (text, numbers) = code(source);
    let to_root = "super::".repeat(module_path(source).len());
    let mut found = Vec::new();
    for prefix in ["crate::", to_root.as_str()] {
        for (at, _) in text.match_indices(prefix).filter(|_| !prefix.is_empty()) {
            let before = text[..at].chars().next_back();
            if before.is_some_and(|c| c.is_alphanumeric() || matches!(c, '_' | ':' | '$')) {
                continue;
            }
            let names = first_names(&text[at + prefix.len()..]);
            found.extend(names.into_iter().map(|name| (numbers[at], name.to_owned())));
        }
    }
    found
}

/// Names that the root file takes out of its modules, and which module each is from.
fn reexports(root_file: &Source) -> BTreeMap<String, String> {
    let (text, _) = code(root_file);
    let mut names = BTreeMap::new();
    for statement in text.split(';').filter_map(|it| it.trim_start().strip_prefix("pub use ")) {
        let module = first_names(statement)[0].to_owned();
        let words = statement.split(|c: char| !c.is_alphanumeric() && c != '_');
        names.extend(words.skip(1).map(|word| (word.to_owned(), module.clone())));
    }
    names
}

/// Modules that exist for tests only, by `#[cfg(test)] mod name;`.
fn test_modules(sources: &[Source]) -> BTreeSet<Vec<String>> {
    let mut found = BTreeSet::new();
    for source in sources {
        let lines: Vec<&str> = source.text.lines().collect();
        for pair in lines.windows(2).filter(|pair| pair[0] == "#[cfg(test)]") {
            let declared = pair[1].trim_start_matches("pub ").strip_prefix("mod ");
            if let Some(name) = declared.and_then(|name| name.strip_suffix(';')) {
                let path = module_path(source).into_iter().chain([name]);
                found.insert(path.map(str::to_owned).collect());
            }
        }
    }
    found
}

/// Everything in the sources of one crate that breaks the order.
fn violations(layers: &Layers, sources: &[Source]) -> Vec<String> {
    let for_tests = test_modules(sources);
    let is_for_tests = |path: &[&str]| {
        (1..=path.len()).any(|length| {
            let part: Vec<String> = path[..length].iter().map(|name| name.to_string()).collect();
            for_tests.contains(&part)
        })
    };
    let root_file = sources.iter().find(|source| module_path(source).is_empty());
    let reexports = root_file.map(reexports).unwrap_or_default();
    let (mut findings, mut seen) = (BTreeSet::new(), BTreeSet::new());
    for source in sources {
        let path = module_path(source);
        let Some(own) = path.first().copied().filter(|_| !is_for_tests(&path)) else { continue };
        seen.insert(own.to_owned());
        let Some(own_layer) = layers.get(own) else {
            findings.insert(format!("{own}: not in the list of layers"));
            continue;
        };
        for (line, name) in root_names(source) {
            let module = reexports.get(&name).unwrap_or(&name);
            if module != own && layers.get(module).is_some_and(|layer| layer <= own_layer) {
                let place = format!("{}:{line}", source.path);
                findings.insert(format!("{place}: {own} must not import {module}: not below it"));
            }
        }
    }
    let gone = layers.keys().filter(|module| !seen.contains(*module));
    findings.extend(gone.map(|module| format!("{module}: listed as a layer, but does not exist")));
    findings.into_iter().collect()
}

#[test]
fn modules_import_downwards_only() {
    let text = fs::read_to_string(root().join("ARCHITECTURE.md")).expect("ARCHITECTURE.md");
    let mut findings = Vec::new();
    for (name, required) in CRATES {
        match read_block(&text, name) {
            Ok(Some(layers)) => {
                findings.extend(violations(&layers, &sources(&format!("{name}/src"))))
            }
            Ok(None) if *required => findings.push(format!("ARCHITECTURE.md: no ```layers {name}")),
            Ok(None) => {}
            Err(error) => findings.push(format!("ARCHITECTURE.md: {error}")),
        }
    }
    assert_none(findings);
}

mod reading {
    use super::*;

    const TEXT: &str = "text\n```layers a\ntop\nleft right\nlow\n```\n```layers b\nx\n```\n";

    fn check(files: &[(&str, &str)]) -> Vec<String> {
        let layers = read_block(TEXT, "a").unwrap().unwrap();
        let all = [("top.rs", ""), ("left/mod.rs", ""), ("right.rs", ""), ("low.rs", "")];
        let others = all.iter().filter(|(path, _)| files.iter().all(|(file, _)| file != path));
        let source = |(path, text): &(&str, &str)| Source {
            path: format!("a/src/{path}"),
            text: text.to_string(),
        };
        violations(&layers, &others.chain(files).map(source).collect::<Vec<_>>())
    }

    #[test]
    fn a_block_is_found_by_the_name_of_its_crate() {
        let layers = read_block(TEXT, "a").unwrap().unwrap();
        assert_eq!(layers["top"], 0);
        assert_eq!((layers["left"], layers["right"], layers["low"]), (1, 1, 2));
        assert_eq!(read_block(TEXT, "b").unwrap().unwrap().len(), 1);
        assert_eq!(read_block(TEXT, "c"), Ok(None));
        assert!(read_block("```layers a\nx\n", "a").is_err());
        assert!(read_block("```layers a\nx\ny x\n```\n", "a").is_err());
    }

    #[test]
    fn imports_of_lower_modules_pass() {
        let top = "use crate::low;\nuse crate::{left::A, right};\nfn f() { crate::top::g() }\n";
        assert_eq!(check(&[("top.rs", top)]), [""; 0]);
    }

    #[test]
    fn imports_upwards_and_sideways_are_found() {
        let up = "a/src/low.rs:2: low must not import top: not below it";
        assert_eq!(check(&[("low.rs", "\nuse crate::top::A;\n")]), [up]);
        assert_eq!(check(&[("low.rs", "\nuse crate::{low::B, top::{A, C}};\n")]), [up]);
        assert_eq!(check(&[("low.rs", "\nuse super::top;\n")]), [up]);
        let sideways = "a/src/left/x.rs:1: left must not import right: not below it";
        assert_eq!(check(&[("left/x.rs", "fn f() { crate::right::g() }\n")]), [sideways]);
        assert_eq!(check(&[("left/x.rs", "use super::super::right;\n")]), [sideways]);
        assert_eq!(check(&[("left/x.rs", "use super::right;\n")]), [""; 0]);
    }

    #[test]
    fn a_name_of_the_root_belongs_to_its_module() {
        let root = ("lib.rs", "pub use top::{A, B};\n");
        let found = check(&[root, ("low.rs", "use crate::B;\n")]);
        assert_eq!(found, ["a/src/low.rs:1: low must not import top: not below it"]);
    }

    #[test]
    fn every_module_is_listed_and_every_listed_one_exists() {
        assert_eq!(check(&[("new.rs", "")]), ["new: not in the list of layers"]);
        let layers = read_block(TEXT, "b").unwrap().unwrap();
        assert_eq!(violations(&layers, &[]), ["x: listed as a layer, but does not exist"]);
    }

    #[test]
    fn comments_and_tests_do_not_count() {
        let text = "// crate::top\n#[cfg(test)]\nmod tests {\n    use crate::top;\n}\n";
        assert_eq!(check(&[("low.rs", text)]), [""; 0]);
        let declares = ("low.rs", "#[cfg(test)]\nmod checks;\n");
        assert_eq!(check(&[declares, ("low/checks/a.rs", "use crate::top;\n")]), [""; 0]);
    }
}
