//! The layers of `src/`: a crate or module uses only what its row in `ARCHITECTURE.md` allows.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};

const PAGE: &str = include_str!("../../ARCHITECTURE.md");

/// The table that begins with `heading`. A row may use the rows that its last cell names; a crate also all that those may use.
/// Modules that share a row may use each other.
fn table(heading: &str) -> BTreeMap<String, BTreeSet<String>> {
    let rows = PAGE.lines().skip_while(|line| !line.starts_with(heading)).skip(2);
    let mut table = BTreeMap::<String, BTreeSet<String>>::new();
    for row in rows.take_while(|line| line.starts_with('|')) {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let name = cells[1].split('`').nth(1).expect("a name in backticks");
        let parent = &name[..name.find('/').map_or(0, |at| at + 1)];
        let siblings = cells[1].split('`').skip(3).step_by(2).map(|sibling| format!("{parent}{sibling}"));
        let layer = BTreeSet::from_iter(siblings.chain([name.to_owned()]));
        let mut allowed = layer.clone();
        for used in cells[3].split(", ").filter(|used| *used != "–") {
            let used = format!("{parent}{used}");
            let below =
                table.get(&used).unwrap_or_else(|| panic!("`{name}` uses {used}, which has no row above"));
            if parent.is_empty() {
                allowed.extend(below.clone());
            }
            allowed.insert(used);
        }
        table.extend(layer.into_iter().map(|name| (name, allowed.clone())));
    }
    assert!(table.len() > 10, "the table was not found");
    table
}

/// Notes the paths of one file that leave its module, from the crate's root.
struct Paths {
    found: BTreeSet<Vec<String>>,
}

impl Paths {
    /// What `tokens` of the module `inside` name.
    fn read(&mut self, tokens: TokenStream, inside: &[String]) {
        let tokens: Vec<TokenTree> = tokens.into_iter().collect();
        let mut at = 0;
        while let Some(token) = tokens.get(at) {
            at += 1;
            match token {
                TokenTree::Punct(punct) if punct.as_char() == '#' => {
                    if let Some(TokenTree::Group(attribute)) = tokens.get(at)
                        && attribute.stream().to_string().replace(' ', "").starts_with("cfg(test")
                    {
                        at = behind_item(&tokens, at + 1);
                    }
                }
                TokenTree::Ident(word) if word == "pub" => {
                    // `pub(in crate::driver)` says who may look in.
                    at += usize::from(matches!(tokens.get(at), Some(TokenTree::Group(_))));
                }
                TokenTree::Ident(word) if word == "mod" => {
                    if let (Some(TokenTree::Ident(name)), Some(TokenTree::Group(body))) =
                        (tokens.get(at), tokens.get(at + 1))
                    {
                        let inner: Vec<String> = inside.iter().cloned().chain([name.to_string()]).collect();
                        self.read(body.stream(), &inner);
                        at += 2;
                    }
                }
                TokenTree::Ident(word)
                    if word == "crate" || word == "super" || word == "self" && inside.is_empty() =>
                {
                    let mut path = inside.to_vec();
                    if word == "crate" {
                        path.clear();
                    } else {
                        path.pop();
                    }
                    at = self.path(&tokens, at, path);
                }
                TokenTree::Group(group) => self.read(group.stream(), inside),
                _ => {}
            }
        }
    }

    /// Follows a path on from `at`; returns where it ends.
    fn path(&mut self, tokens: &[TokenTree], mut at: usize, mut path: Vec<String>) -> usize {
        let colon =
            |at: usize| matches!(tokens.get(at), Some(TokenTree::Punct(punct)) if punct.as_char() == ':');
        while colon(at) && colon(at + 1) {
            match tokens.get(at + 2) {
                Some(TokenTree::Ident(word)) if word == "super" => drop(path.pop()),
                Some(TokenTree::Ident(word)) => path.push(word.to_string()),
                Some(TokenTree::Group(group)) if group.delimiter() == Delimiter::Brace => {
                    self.branches(group, &path);
                    return at + 3;
                }
                _ => break,
            }
            at += 3;
        }
        self.found.insert(path);
        at
    }

    /// `{a, b::{c, d}}` of a `use`.
    fn branches(&mut self, group: &Group, path: &[String]) {
        let tokens: Vec<TokenTree> = group.stream().into_iter().collect();
        let comma = |token: &TokenTree| matches!(token, TokenTree::Punct(punct) if punct.as_char() == ',');
        for branch in tokens.split(comma) {
            if let Some(TokenTree::Ident(first)) = branch.first() {
                let path = path.iter().cloned().chain((first != "self").then(|| first.to_string())).collect();
                self.path(branch, 1, path);
            }
        }
    }
}

fn paths_in(file: impl AsRef<Path>, module: &[String]) -> BTreeSet<Vec<String>> {
    let mut paths = Paths { found: BTreeSet::new() };
    paths.read(
        fs::read_to_string(file).expect("readable source").parse().expect("the crate compiles"),
        module,
    );
    paths.found
}

/// Where the item that begins at `at` is over.
fn behind_item(tokens: &[TokenTree], mut at: usize) -> usize {
    let is =
        |at: usize, sign| matches!(tokens.get(at), Some(TokenTree::Punct(punct)) if punct.as_char() == sign);
    while is(at, '#') {
        at += 2;
    }
    let is_use = |token: &TokenTree| matches!(token, TokenTree::Ident(word) if word == "use");
    let ends_with_body = !tokens[at..].iter().take(3).any(is_use);
    while at < tokens.len() {
        let body = matches!(&tokens[at], TokenTree::Group(group) if group.delimiter() == Delimiter::Brace);
        at += 1;
        if is(at - 1, ';') || body && ends_with_body {
            break;
        }
    }
    at
}

/// Every source file but the tests, with its module's path.
fn files(directory: &Path, module: &[String], into: &mut Vec<(String, Vec<String>)>) {
    let mut entries: Vec<_> =
        fs::read_dir(directory).expect("a module").map(|entry| entry.expect("readable")).collect();
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let path = entry.path();
        let name = path.file_stem().expect("a name").to_string_lossy().into_owned();
        if name.ends_with("tests") {
            continue;
        }
        let inner: Vec<String> = module.iter().cloned().chain((name != "mod").then_some(name)).collect();
        if path.is_dir() {
            files(&path, &inner, into);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            into.push((path.to_string_lossy().into_owned(), inner));
        }
    }
}

/// The folders of `src/`, from the bottom up.
const GROUPS: [&str; 3] = ["engine", "database", "shell"];

/// Every crate's directory and the index of its group, by its name.
fn crates() -> BTreeMap<String, (PathBuf, usize)> {
    let mut crates = BTreeMap::new();
    for (level, group) in GROUPS.iter().enumerate() {
        let group = Path::new(env!("CARGO_MANIFEST_DIR")).join("src").join(group);
        for entry in fs::read_dir(group).expect("the sources").map(|entry| entry.expect("readable")) {
            if entry.path().join("Cargo.toml").exists() {
                crates.insert(entry.file_name().to_string_lossy().into_owned(), (entry.path(), level));
            }
        }
    }
    crates
}

#[test]
fn a_crate_depends_only_on_what_lies_below_it() {
    let (mut rows, crates) = (table("| crate |"), crates());
    for (name, (directory, level)) in &crates {
        let manifest = fs::read_to_string(directory.join("Cargo.toml")).expect("a manifest");
        let allowed = rows.remove(name).unwrap_or_else(|| panic!("ARCHITECTURE.md has no row for `{name}`"));
        for used in manifest.lines().filter_map(|line| line.strip_prefix("kotoba-")?.split([' ', '.']).next())
        {
            let used =
                if used == "db-cluster-proto" { "rpc" } else { used.trim_start_matches("db-cluster-") };
            assert!(allowed.contains(used), "by ARCHITECTURE.md, `{name}` may not use `{used}`");
            assert!(crates[used].1 <= *level, "`{used}` is not below src/{}", GROUPS[*level]);
        }
    }
    assert!(rows.is_empty(), "these crates do not exist: {:?}", rows.keys());
}

#[test]
fn a_module_uses_only_what_lies_below_it() {
    let modules = table("| module |");
    let mut wrong = Vec::new();
    for krate in BTreeSet::from_iter(modules.keys().filter_map(|name| name.split('/').next())) {
        let mut all = Vec::new();
        files(&crates()[krate].0, &[], &mut all);
        let exports = paths_in(crates()[krate].0.join("lib.rs"), &[]);
        for (file, module) in all.into_iter().filter(|(_, module)| module != &["lib"] && module != &["build"])
        {
            let Some(allowed) = modules.get(&format!("{krate}/{}", module[0])) else {
                wrong.push(format!("{file}: no row of the table is for it"));
                continue;
            };
            for path in paths_in(&file, &module).iter().filter(|path| !path.is_empty()) {
                // An item that the crate's root re-exports belongs to the module that it comes from.
                let origin = exports.iter().find(|export| export.last() == path.first()).unwrap_or(path);
                if !allowed.contains(&format!("{krate}/{}", origin[0])) {
                    wrong.push(format!("{file} may not use {}", path.join("::")));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "against the table in ARCHITECTURE.md:\n{}", wrong.join("\n"));
}

/// Otherwise the README's `cargo test --no-default-features --lib raft::` would pass without running a test.
#[test]
fn the_consensus_crate_is_a_default_member() {
    let members = include_str!("../../Cargo.toml").lines().find(|line| line.starts_with("default-members"));
    assert!(members.is_some_and(|line| line.contains("\"src/engine/consensus\"")), "{members:?}");
}

/// `cargo vendor` and `cargo package` copy each crate on its own.
#[test]
fn no_crate_compiles_a_file_outside_of_its_package() {
    let mut all = Vec::new();
    files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), &[], &mut all);
    for (file, _) in all {
        let depth =
            Path::new(&file).ancestors().skip(1).position(|folder| folder.join("Cargo.toml").exists());
        let outside = format!("!(\"{}", "../".repeat(depth.expect("a package") + 1));
        assert!(!fs::read_to_string(&file).expect("readable source").contains(&outside), "{file}");
    }
}

/// `rustdoc` takes seconds for a crate, so those without examples opt out. A new example must not go untested.
#[test]
fn a_crate_without_doctests_has_no_code_block() {
    for (directory, _) in crates().into_values() {
        let mut all = Vec::new();
        if fs::read_to_string(directory.join("Cargo.toml")).expect("a manifest").contains("doctest = false") {
            files(&directory, &[], &mut all);
        }
        for (file, _) in all {
            let source = fs::read_to_string(&file).expect("readable source");
            let count = |fence: &str| source.matches(fence).count();
            let fences = count("/// ```") + count("//! ```");
            assert_eq!(fences, 2 * count(" ```text"), "{file} has a code block");
        }
    }
}
