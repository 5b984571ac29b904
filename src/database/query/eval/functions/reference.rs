//! Generates the tables of `docs/reference/functions.md`.

use super::{CATEGORIES, Implementation, listed};
use crate::Statement;

fn table(category: &str) -> String {
    let functions = Vec::from_iter(listed().filter(|entry| entry.0 == category).map(|entry| entry.1));
    let rows = functions.chunk_by(|a, b| a.description == b.description).map(|alike| {
        let signatures = Vec::from_iter(alike.iter().map(|function| function.signature.replace('|', "\\|")));
        format!("| `{}` | {} |", signatures.join("`, `"), alike[0].description)
    });
    format!("| Function | Result |\n|---|---|\n{}", Vec::from_iter(rows).join("\n"))
}

#[test]
fn the_reference_page_is_current() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/functions.md");
    let (found, mut heading, mut categories) = (std::fs::read_to_string(path).unwrap(), "", Vec::new());
    let paragraphs = found.split("\n\n").map(|paragraph| {
        heading = paragraph.strip_prefix("## ").unwrap_or(heading);
        if !paragraph.starts_with("| Function |") {
            return paragraph.to_owned();
        }
        categories.push(heading);
        table(heading)
    });
    let page = Vec::from_iter(paragraphs).join("\n\n");
    assert_eq!(categories, Vec::from_iter(CATEGORIES.iter().map(|category| category.0)));
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        return std::fs::write(path, &page).unwrap();
    }
    assert!(found == page, "docs/reference/functions.md is out of date: run this test with UPDATE_GOLDEN=1");
}

#[test]
fn each_function_can_be_called_and_internal_ones_cannot() {
    for (_, function) in listed().filter(|entry| !matches!(entry.1.implementation, Implementation::Syntax)) {
        let call = format!("RETURN {}({})", function.name, vec!["$x"; function.arguments.0].join(", "));
        assert_eq!(Statement::parse(&call).err(), None, "{call}");
    }
    for call in
        ["RETURN internal.nodeId(1)", "CALL internal.nodes(1)", "RETURN gds.util.asNode(INTERNAL.nodeId(1))"]
    {
        assert!(Statement::parse(call).is_err(), "{call}");
    }
}
