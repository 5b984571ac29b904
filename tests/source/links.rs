//! Every relative link in a Markdown file leads to a file, and to a heading if it names one.

use std::{
    fs,
    path::{Path, PathBuf},
};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

fn pages_in(directory: &Path, pages: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "md") {
            pages.push(path);
        } else if path.is_dir() && path.starts_with(Path::new(ROOT).join("docs")) {
            pages_in(&path, pages);
        } else if path.join("README.md").is_file() {
            pages.push(path.join("README.md"));
        }
    }
}

/// The lines of a page that are outside its code blocks.
fn prose(page: &Path) -> Vec<String> {
    let text = fs::read_to_string(page).unwrap();
    let lines: Vec<_> = text.lines().collect();
    let parts = lines.split(|line| line.trim_start().starts_with("```"));
    parts.step_by(2).flatten().map(|line| (*line).to_owned()).collect()
}

/// The anchor that GitHub and mdBook give to a heading.
fn anchor(line: &str) -> Option<String> {
    let title = line.strip_prefix('#')?.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    Some(title.replace(|letter: char| !letter.is_alphanumeric() && !"-_".contains(letter), ""))
}

fn resolves(page: &Path, link: &str) -> bool {
    let (path, fragment) = link.split_once('#').unwrap_or((link, ""));
    let target = if path.is_empty() { page.to_owned() } else { page.with_file_name(path) };
    target.exists()
        && (fragment.is_empty()
            || prose(&target).iter().any(|line| anchor(line).as_deref() == Some(fragment)))
}

#[test]
fn every_link_has_a_target() {
    let (mut pages, mut checked, mut broken) = (Vec::new(), 0, Vec::new());
    pages_in(Path::new(ROOT), &mut pages);
    for page in pages {
        for line in prose(&page) {
            let outside_code: String = line.split('`').step_by(2).collect();
            let links = outside_code.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
            for link in links.filter(|link| !link.contains("://")) {
                checked += 1;
                if !resolves(&page, link) {
                    broken.push(format!("{}: {link}", page.display()));
                }
            }
        }
    }
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
    assert!(checked > 300, "only {checked} links were found");
}
