//! The comparison of the current API with a baseline.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    features,
    listing::{self, Facts, REQUIRES},
    modules::Crate,
};

/// The changes that break a program written against `baseline`.
pub(crate) fn breaks(baseline: &str, crates: &[Crate]) -> Vec<String> {
    let released: BTreeMap<_, _> = baseline.lines().map(parse).collect();
    let paths: BTreeSet<_> = released.keys().map(|(path, _)| *path).collect();
    let current: Facts = crates.iter().flat_map(|krate| listing::facts(krate, &paths)).collect();
    let mut breaks = Vec::new();
    for (&(path, fact), needed) in released.iter().filter(|((_, fact), _)| !fact.starts_with(REQUIRES)) {
        match current.get(&(path.to_owned(), fact.to_owned())) {
            None => breaks.push(format!("removed or changed: {path} | {fact}")),
            Some(builds) => {
                let lost = needed.split(' ').filter(|build| !builds.contains(*build));
                breaks.extend(lost.map(|build| format!("missing with {build}: {path} | {fact}")));
            }
        }
    }
    for (path, fact) in current.keys() {
        if fact.starts_with(REQUIRES)
            && paths.contains(path.as_str())
            && !released.contains_key(&(path, fact))
        {
            breaks.push(format!("new for implementors: {path} | {fact}"));
        }
    }
    breaks
}

fn parse(line: &str) -> ((&str, &str), &str) {
    let (path, rest) = line.split_once(" | ").expect("a path and a fact");
    let (fact, builds) = rest.rsplit_once(" | ").unwrap_or((rest, features::NONE));
    ((path, fact), builds)
}
