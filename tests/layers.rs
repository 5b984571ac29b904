//! The layers of `src/`: a module uses only what its row of the table in `ARCHITECTURE.md` allows.

use std::{collections::BTreeSet, fs, path::Path};

use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};

const TABLE: &str = include_str!("../ARCHITECTURE.md");
/// They see everything: the crate's front, the program, and its back door for the fuzz targets.
const FREE: [&str; 6] = ["lib.rs", "main.rs", "allocator.rs", "fuzzing.rs", "mutants.rs", "mutants/table.rs"];

/// A row of the table. `node/driver` is a part of `node`, and may use whatever that may.
#[derive(Debug)]
struct Layer {
    name: String,
    uses: BTreeSet<String>,
}

/// The rows, the lowest layer first.
fn layers() -> Vec<Layer> {
    let rows = TABLE.lines().skip_while(|line| !line.starts_with("| module |")).skip(2);
    let mut layers: Vec<Layer> = Vec::new();
    for row in rows.take_while(|line| line.starts_with('|')) {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let name = cells[1].trim_matches('`').to_owned();
        let family = name.rsplit_once('/').map_or("", |(family, _)| family).to_owned();
        let full = |part: &str| {
            let part = part.trim().trim_matches('`');
            if family.is_empty() { part.to_owned() } else { format!("{family}/{part}") }
        };
        let above = layers.iter().map(|layer| &layer.name).filter(|layer| layer.starts_with(&family));
        let mut uses: BTreeSet<String> = match cells[3].strip_prefix("all above") {
            Some(rest) => {
                let but: Vec<String> = rest.trim_start_matches(" but").split(',').map(full).collect();
                above.filter(|layer| !but.contains(layer)).cloned().collect()
            }
            None if cells[3] == "–" => BTreeSet::new(),
            None => cells[3].split(',').map(full).collect(),
        };
        for used in &uses {
            assert!(
                layers.iter().any(|layer| layer.name == *used),
                "`{name}` uses {used}, which has no row above"
            );
        }
        if let Some(whole) = layers.iter().find(|layer| layer.name == family) {
            uses.extend(whole.uses.iter().cloned());
        }
        uses.insert(name.clone());
        layers.push(Layer { name, uses });
    }
    assert!(layers.len() > 10, "the table was not found");
    layers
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
                    // `pub(in crate::node)` says who may look in.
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
                TokenTree::Ident(word) if word == "crate" || word == "super" => {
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

#[test]
fn a_module_uses_only_what_lies_below_it() {
    let layers = layers();
    let layer_of = |path: &[String]| {
        let path = path.join("/");
        let holds = |layer: &&Layer| {
            path.strip_prefix(&layer.name).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        layers.iter().filter(holds).max_by_key(|layer| layer.name.len())
    };
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut all = Vec::new();
    files(&root, &[], &mut all);
    let mut wrong = Vec::new();
    for (file, module) in all {
        let file = Path::new(&file).strip_prefix(&root).expect("inside").display().to_string();
        if FREE.contains(&file.as_str()) {
            continue;
        }
        let Some(layer) = layer_of(&module) else {
            wrong.push(format!("{file}: no row of the table is for it"));
            continue;
        };
        let text = fs::read_to_string(root.join(&file)).expect("readable source");
        let mut paths = Paths { found: BTreeSet::new() };
        paths.read(text.parse().expect("the crate compiles"), &module);
        for path in paths.found {
            // `crate` alone, or a macro.
            if path.len() < 2 {
                continue;
            }
            let used = layer_of(&path).map_or("the crate's root", |used| used.name.as_str());
            if !layer.uses.contains(used) {
                wrong.push(format!("{file}: `{}` may not use `{used}`: {}", layer.name, path.join("::")));
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "{} paths are against the table in ARCHITECTURE.md:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
}
