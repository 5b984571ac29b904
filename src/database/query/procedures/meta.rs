//! The options of `apoc.meta` and `apoc.schema`.

use super::{
    handler::{Call, CallResult, rows},
    options::Options,
    values::texts,
};
use crate::{Value, executor::DynContext};

/// The options under their newer names, with null for an empty filter.
pub(super) async fn meta_options(call: Call<'_>, _: &mut DynContext<'_>) -> CallResult {
    let mut options = Options::of_apoc("apoc.meta", &call.arguments[0])?;
    for (older, key) in [
        ("labels", "includeLabels"),
        ("rels", "includeRels"),
        ("excludes", "excludeLabels"),
        ("excludeRelationships", "excludeRels"),
    ] {
        let names = [options.names(older, &[])?, options.names(key, &[])?]
            .into_iter()
            .find(|names| !names.is_empty());
        options.set(key, names.map_or(Value::Null, texts));
    }
    options.boolean("addRelationshipsBetweenNodes", true)?;
    // These allow an approximate answer, and get the exact one.
    for key in ["sample", "maxRels"] {
        options.integer(key, -1)?;
    }
    rows([vec![options.finish()?]])
}
