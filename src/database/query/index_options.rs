//! The `OPTIONS` of an index or constraint. Each is applied or refused, except those that tune Neo4j's storage: its dumps have
//! them, and they change no result here.

use std::sync::Arc;

use crate::{
    Analyzer, Error, Map, Notification, SearchKind, Severity, Similarity, Value, model::excerpt::excerpt,
    show,
};

const DIMENSIONS_MAX: u16 = 4096;

/// The parsed `OPTIONS` of a command.
#[derive(Debug)]
pub(crate) struct IndexOptions {
    /// `None`: a range index or a constraint.
    pub(crate) kind: Option<SearchKind>,
    /// The keys that were accepted without effect.
    unused: Vec<Arc<str>>,
}

impl IndexOptions {
    pub(crate) fn read(kind: Option<SearchKind>, given: Option<&Value>) -> Result<Self, Error> {
        let mut options = Self { kind, unused: Vec::new() };
        let Some(given) = given else { return Ok(options) };
        for (key, value) in entries(given, "OPTIONS")? {
            match key.to_lowercase().as_str() {
                "indexconfig" => {
                    entries(value, "indexConfig")?
                        .try_for_each(|(key, value)| options.configure(key, value))?;
                }
                "indexprovider" => options.check_provider(key, value)?,
                _ => {
                    return Err(Error::argument(format!(
                        "OPTIONS takes indexConfig and indexProvider, not {}: an index's settings go into {{indexConfig: {{..}}}}",
                        excerpt(key)
                    )));
                }
            }
        }
        options.check_approximation().map(|()| options)
    }

    pub(crate) fn warnings(&self) -> impl Iterator<Item = Notification> {
        self.unused.iter().map(|key| Notification {
            code: "Kotoba.ClientNotification.Schema.IgnoredOption".into(),
            title: "An index or constraint was given an option without effect.".into(),
            description: format!("The option {} has no effect here: leave it out", excerpt(key)).into(),
            severity: Severity::Warning,
            category: "UNRECOGNIZED".into(),
            position: None,
        })
    }

    fn kind_name(&self) -> &'static str {
        self.kind.map_or("RANGE", SearchKind::name)
    }

    /// A provider is Neo4j's format for one kind of index, such as `vector-2.0`. That of another kind asks for another index.
    fn check_provider(&mut self, key: &Arc<str>, value: &Value) -> Result<(), Error> {
        let own = self.kind_name().to_lowercase();
        let provider =
            if let Value::String(provider) = value { provider.to_lowercase() } else { String::new() };
        let is_own = provider.rsplit_once('-').is_some_and(|(family, version)| {
            let is_of_neo4j_4 = self.kind.is_none() && matches!(family, "native-btree" | "lucene+native");
            (family == own || is_of_neo4j_4) && version.parse::<f32>().is_ok()
        });
        if !is_own {
            return Err(invalid(
                key,
                &format!("'{own}-1.0' or a later version for a {} index", self.kind_name()),
                value,
            ));
        }
        self.unused.push(Arc::clone(key));
        Ok(())
    }

    /// Takes one entry of `indexConfig`.
    fn configure(&mut self, key: &Arc<str>, value: &Value) -> Result<(), Error> {
        match (&mut self.kind, key.to_lowercase().as_str()) {
            (Some(SearchKind::FullText(analyzer)), "fulltext.analyzer") => {
                *analyzer = Analyzer::from_option(key, value)?;
            }
            (Some(SearchKind::FullText(_)), "fulltext.eventually_consistent")
                if *value == Value::Boolean(false) => {}
            (Some(SearchKind::Vector { similarity, .. }), "vector.similarity_function") => {
                let is_named = |known: &Similarity| matches!(value, Value::String(name) if known.name().eq_ignore_ascii_case(name));
                let named = [Similarity::Cosine, Similarity::Euclidean].into_iter().find(is_named);
                *similarity = named.ok_or_else(|| invalid(key, "'cosine' or 'euclidean'", value))?;
            }
            (Some(SearchKind::Vector { dimensions, .. }), "vector.dimensions") => {
                let count = if let Value::Integer(count) = value { u16::try_from(*count).ok() } else { None };
                let count = count.filter(|count| (1..=DIMENSIONS_MAX).contains(count));
                *dimensions = Some(count.ok_or_else(|| {
                    invalid(key, &format!("a whole number from 1 to {DIMENSIONS_MAX}"), value)
                })?);
            }
            (Some(SearchKind::Vector { is_approximate, .. }), "vector.approximate") => {
                let Value::Boolean(wanted) = value else { return Err(invalid(key, "true or false", value)) };
                *is_approximate = *wanted;
            }
            _ => self.accept_tuning(key, value)?,
        }
        Ok(())
    }

    fn accept_tuning(&mut self, key: &Arc<str>, value: &Value) -> Result<(), Error> {
        let (is_valid, wanted) = match (self.kind, key.to_lowercase().as_str()) {
            (Some(SearchKind::FullText(_)), "fulltext.eventually_consistent")
            | (Some(SearchKind::Vector { .. }), "vector.quantization.enabled") => {
                (matches!(value, Value::Boolean(_)), "true or false")
            }
            (Some(SearchKind::Vector { .. }), "vector.quantization.type") => {
                (matches!(value, Value::String(_)), "a string")
            }
            (
                Some(SearchKind::Vector { .. }),
                "vector.hnsw.m" | "vector.hnsw.ef_construction" | "vector.default_search_expansion_factor",
            ) => (matches!(value, Value::Integer(_) | Value::Float(_)), "a number"),
            // The dumps of Neo4j 4 have these for every index and constraint.
            (None | Some(SearchKind::Point), name) if is_spatial_bound(name) => {
                (matches!(value, Value::List(_)), "a list of numbers")
            }
            _ => {
                return Err(Error::argument(format!(
                    "A {} index has no option {}: leave it out",
                    self.kind_name(),
                    excerpt(key)
                )));
            }
        };
        if !is_valid {
            return Err(invalid(key, wanted, value));
        }
        self.unused.push(Arc::clone(key));
        Ok(())
    }

    fn check_approximation(&self) -> Result<(), Error> {
        let Some(SearchKind::Vector { dimensions, is_approximate: true, .. }) = self.kind else {
            return Ok(());
        };
        if dimensions.is_none() {
            return Err(Error::argument("An approximate index needs the option vector.dimensions: add it"));
        }
        // Tuning would change which neighbours such an index misses.
        self.unused.iter().find(|key| !key.eq_ignore_ascii_case("indexProvider")).map_or(Ok(()), |key| {
            Err(Error::argument(format!(
                "An approximate index cannot be tuned: leave out the option {}",
                excerpt(key)
            )))
        })
    }
}

/// The entries of a map that are not null.
fn entries<'a>(
    value: &'a Value,
    name: &str,
) -> Result<impl Iterator<Item = (&'a Arc<str>, &'a Value)>, Error> {
    let Value::Map(map) = value else {
        return Err(Error::type_mismatch(format!(
            "{name} is a map, as in OPTIONS {{indexConfig: {{..}}}}, not {}",
            excerpt(&show(value))
        )));
    };
    Ok(Map::iter(map).filter(|(_, value)| **value != Value::Null))
}

fn is_spatial_bound(name: &str) -> bool {
    matches!(
        name.strip_prefix("spatial.").and_then(|rest| rest.split_once('.')),
        Some(("cartesian" | "cartesian-3d" | "wgs-84" | "wgs-84-3d", "min" | "max"))
    )
}

fn invalid(key: &str, wanted: &str, found: &Value) -> Error {
    Error::argument(format!("The option {} is {wanted}, not {}", excerpt(key), excerpt(&show(found))))
}
