//! Cargo features, and the builds in which an item's `cfg` attributes hold.

use std::collections::{BTreeMap, BTreeSet};

use syn::{Attribute, Expr, ExprLit, Lit, Meta, Token, punctuated::Punctuated};

/// The build without features.
pub(crate) const NONE: &str = "no-default-features";
const ALL: &str = "all-features";

/// A set of builds, each named by its single feature, [`NONE`] or [`ALL`].
pub(crate) type Builds = BTreeSet<String>;

/// The features and optional dependencies (`dep:NAME`) that each build enables, transitively.
pub(crate) struct Features(BTreeMap<String, BTreeSet<String>>);

impl Features {
    pub(crate) fn parse(manifest: &str) -> Self {
        let lines = manifest.lines().skip_while(|line| *line != "[features]").skip(1);
        let table: String = lines
            .take_while(|line| !line.starts_with('['))
            .filter(|line| !line.trim().starts_with('#'))
            .collect();
        let direct: BTreeMap<_, _> = table
            .split(']')
            .filter_map(|entry| entry.split_once('='))
            .map(|(name, list)| (name.trim(), list))
            .collect();
        let mut builds = BTreeMap::from([(NONE.to_owned(), BTreeSet::new())]);
        for &name in direct.keys() {
            let enabled = builds.entry(name.to_owned()).or_default();
            let mut pending = vec![name];
            while let Some(feature) = pending.pop() {
                if enabled.insert(feature.to_owned())
                    && let Some(list) = direct.get(feature)
                {
                    pending.extend(list.split('"').skip(1).step_by(2));
                }
            }
        }
        builds.insert(ALL.to_owned(), builds.values().flatten().cloned().collect());
        Self(builds)
    }

    pub(crate) fn builds(&self) -> Builds {
        self.0.keys().cloned().collect()
    }

    /// The builds that have this dependency: all, unless it is optional.
    pub(crate) fn builds_with(&self, dependency: &str) -> Builds {
        let name = format!("dep:{dependency}");
        let mut builds = self.builds();
        builds.retain(|build| self.0[build].contains(&name) || !self.0[ALL].contains(&name));
        builds
    }

    /// Each feature, paired with each feature that it enables.
    pub(crate) fn implications(&self) -> impl Iterator<Item = (&String, &String)> {
        let features = self.0.iter().filter(|(name, _)| *name != ALL);
        features
            .flat_map(|(name, enabled)| enabled.iter().map(move |other| (name, other)))
            .filter(|(_, other)| self.0.contains_key(*other))
    }

    /// The subset of `builds` in which all `cfg` attributes hold.
    pub(crate) fn restrict(&self, builds: &Builds, attributes: &[Attribute]) -> Builds {
        let mut builds = builds.clone();
        for attribute in attributes.iter().filter(|attribute| attribute.path().is_ident("cfg")) {
            let predicate = attribute.parse_args().expect("a cfg predicate");
            builds.retain(|build| holds(&predicate, &self.0[build]));
        }
        builds
    }

    /// The builds that include no other one of `builds`.
    pub(crate) fn minimal<'a>(&self, builds: &'a Builds) -> Vec<&'a str> {
        if builds.contains(NONE) {
            return vec![NONE];
        }
        let is_minimal = |build: &&String| self.0[*build].intersection(builds).all(|other| other == *build);
        builds.iter().filter(is_minimal).map(String::as_str).collect()
    }
}

/// Evaluates a predicate for a production build on Linux: `test`, `madsim` and `kotoba_mutants` are off.
fn holds(predicate: &Meta, features: &BTreeSet<String>) -> bool {
    match predicate {
        Meta::Path(path) => path.is_ident("unix"),
        Meta::NameValue(pair) => {
            let Expr::Lit(ExprLit { lit: Lit::Str(value), .. }) = &pair.value else {
                panic!("a cfg value is a string")
            };
            if pair.path.is_ident("feature") {
                features.contains(&value.value())
            } else {
                value.value() == "linux"
            }
        }
        Meta::List(list) => {
            let operands =
                list.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated).expect("predicates");
            let count = operands.iter().filter(|operand| holds(operand, features)).count();
            match list.path.segments[0].ident.to_string().as_str() {
                "all" => count == operands.len(),
                "any" => count > 0,
                "not" => count == 0,
                other => panic!("unknown cfg operator {other}"),
            }
        }
    }
}
