//! Checks of the documentation: links lead to files and headings that exist, every page is linked
//! from an index, and the commands in examples are valid.

use std::fs;
use std::path::{Path, PathBuf};

use crate::advice_tests::parse;

/// Maximum length of the README.
const README_LINES_MAX: usize = 100;
/// Pages about one task each.
const HOW_TO: &str = "docs/how-to";

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// All documents with their texts.
fn documents() -> Vec<(PathBuf, String)> {
    let mut paths: Vec<PathBuf> = [
        "README.md",
        "ARCHITECTURE.md",
        "CONTRIBUTING.md",
        "SECURITY.md",
        "CHANGELOG.md",
        "assets/drills/README.md",
    ]
    .map(PathBuf::from)
    .into();
    paths.extend(pages("docs"));
    paths.extend(pages(HOW_TO));
    let read = |path: PathBuf| {
        let text = fs::read_to_string(root().join(&path));
        let text = text.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        (path, text)
    };
    paths.into_iter().map(read).collect()
}

/// The pages in a directory.
fn pages(directory: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(root().join(directory)).unwrap().map(|entry| entry.unwrap().path());
    let pages = entries.filter(|path| path.extension().is_some_and(|extension| extension == "md"));
    pages.map(|path| path.strip_prefix(root()).unwrap().to_owned()).collect()
}

/// Lines with whether they are in a code block, fenced or indented.
fn lines(text: &str) -> Vec<(&str, bool)> {
    let mut fenced = false;
    let mut lines = Vec::new();
    for line in text.lines() {
        let is_fence = line.starts_with("```");
        lines.push((line, fenced || is_fence || line.starts_with("    ")));
        fenced ^= is_fence;
    }
    lines
}

/// Targets of the links in a document.
fn links(text: &str) -> Vec<String> {
    let prose = lines(text).into_iter().filter(|(_, is_code)| !is_code).map(|(line, _)| line);
    let prose = prose.collect::<Vec<_>>().join("\n");
    let targets = prose.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    targets.map(str::to_owned).collect()
}

/// The fragments by which GitHub finds the headings of a document.
fn anchors(text: &str) -> Vec<String> {
    let headings =
        lines(text).into_iter().filter(|(line, is_code)| !is_code && line.starts_with('#'));
    let anchor = |heading: &str| {
        let heading = heading.trim_start_matches('#').trim().to_lowercase();
        let kept = heading.chars().filter(|c| c.is_alphanumeric() || [' ', '-', '_'].contains(c));
        kept.map(|c| if c == ' ' { '-' } else { c }).collect()
    };
    headings.map(|(line, _)| anchor(line)).collect()
}

#[test]
fn links_lead_to_files_and_headings() {
    let mut broken = Vec::new();
    for (path, text) in documents() {
        for link in links(&text).into_iter().filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((&link, ""));
            let target = match file {
                "" => path.clone(),
                file => path.parent().unwrap().join(file),
            };
            let exists = root().join(&target).exists();
            let has_anchor = || {
                let text = fs::read_to_string(root().join(&target)).unwrap_or_default();
                anchor.is_empty() || anchors(&text).iter().any(|known| known == anchor)
            };
            if !exists || !has_anchor() {
                broken.push(format!("{}: {link}", path.display()));
            }
        }
    }
    assert!(broken.is_empty(), "\n{}", broken.join("\n"));
}

#[test]
fn the_readme_is_short_and_the_index_links_every_page() {
    let readme = fs::read_to_string(root().join("README.md")).unwrap();
    assert!(readme.lines().count() <= README_LINES_MAX);
    assert!(links(&readme).contains(&"docs/README.md".to_owned()));
    let links = links(&fs::read_to_string(root().join("docs/README.md")).unwrap());
    for page in pages("docs") {
        let name = page.file_name().unwrap().to_str().unwrap();
        assert!(name == "README.md" || links.iter().any(|link| link == name), "{name}");
    }
}

#[test]
fn the_list_of_tasks_links_every_page_about_one() {
    let list = fs::read_to_string(root().join(HOW_TO).join("README.md")).unwrap();
    let links = links(&list);
    for page in pages(HOW_TO) {
        let name = page.file_name().unwrap().to_str().unwrap();
        assert!(name == "README.md" || links.iter().any(|link| link == name), "{name}");
    }
}

/// Commands of this program in code blocks: after a prompt, or indented. Continued lines are
/// joined; comments and shell syntax are left out.
fn commands(text: &str) -> Vec<String> {
    let code = lines(text).into_iter().filter(|(_, is_code)| *is_code).map(|(line, _)| line);
    let code = code.collect::<Vec<_>>().join("\n").replace("\\\n", " ");
    let command = |line: &str| {
        let line = line.strip_prefix("$ ").or_else(|| line.strip_prefix("    "))?;
        let end = [" #", " > ", " &"].iter().filter_map(|mark| line.find(mark)).min();
        Some(line[..end.unwrap_or(line.len())].trim_end().to_owned())
    };
    let ours = code.lines().filter_map(command).filter(|line| line.starts_with("etcd-tui "));
    ours.filter(|line| !line.contains('…')).collect()
}

#[test]
fn commands_in_the_documentation_are_valid() {
    let mut checked = 0;
    for (path, text) in documents() {
        for line in commands(&text) {
            // These subcommands have etcd's flags.
            let etcd = ["node", "gateway", "grpc-proxy"].map(|name| format!("etcd-tui {name} "));
            if etcd.iter().any(|own| line.starts_with(own)) {
                continue;
            }
            parse(&line).unwrap_or_else(|error| panic!("{}: {line}: {error}", path.display()));
            checked += 1;
        }
    }
    assert!(checked > 30, "{checked} commands found");
}

#[test]
fn documents_are_read_as_github_reads_them() {
    let text = "# A `b`: c-d\n[x](y.md#z)\n```text\n[a](b)\n$ etcd-tui up \\\n    -d # now\n```\n";
    assert_eq!(anchors(text), ["a-b-c-d"]);
    assert_eq!(links(text), ["y.md#z"]);
    assert_eq!(commands(text), ["etcd-tui up      -d"]);
}
