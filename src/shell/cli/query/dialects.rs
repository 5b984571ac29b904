//! Statements in the dumps of Neo4j and Memgraph that mean nothing here. The parser reads their other old syntax.

/// The first words in upper case, with `(` and `:` as words of their own.
fn words(statement: &str) -> Vec<String> {
    let start: String = statement.chars().take(200).collect();
    start
        .to_uppercase()
        .replace('(', " ( ")
        .replace(':', " : ")
        .split_whitespace()
        .map(str::to_owned)
        .collect()
}

pub(crate) fn is_schema_command(statement: &str) -> bool {
    let words = words(statement);
    let names_rule = words
        .iter()
        .take(4)
        .take_while(|word| *word != "(")
        .any(|word| word == "INDEX" || word == "CONSTRAINT");
    words.first().is_some_and(|verb| verb == "CREATE" || verb == "DROP") && names_rule
}

/// Why a statement is left out, if it is.
pub(crate) fn needless(statement: &str) -> Option<&'static str> {
    let words = words(statement);
    match Vec::from_iter(words.iter().map(String::as_str))[..] {
        ["CREATE", "LOOKUP", "INDEX", ..] => Some("labels and types need no index"),
        ["CREATE" | "DROP", "INDEX", "ON", ":", ..] | ["CREATE" | "DROP", "EDGE", "INDEX", "ON", ":", ..]
            if !statement.contains('(') =>
        {
            Some("labels and types need no index")
        }
        ["CALL", "DB.AWAITINDEX", "(", "'" | "\"", ":", ..] => Some("an index is usable at once"),
        ["STORAGE", "MODE", ..] | ["ANALYZE", "GRAPH"] | ["FREE", "MEMORY"] => Some("it tunes Memgraph"),
        _ => None,
    }
}

/// Notes the label by which a dump of ours, of APOC or of Memgraph finds its nodes, and forgets it when a statement removes it.
pub(crate) fn track_temporary_label(statement: &str, label: &mut Option<&str>) {
    const OWN: &str = "`DUMP IMPORT LABEL`";
    let labels = [OWN, "`UNIQUE IMPORT LABEL`", "__mg_vertex__"];
    let Some(named) = labels.into_iter().find(|label| statement.contains(label)) else { return };
    if !is_schema_command(statement) {
        let is_removed = ["n", "u"].iter().any(|node| statement.contains(&format!("REMOVE {node}:{named}")));
        *label = (!is_removed).then_some(named);
    } else if named == OWN && statement.starts_with("CREATE") {
        // Ours begins with an index on it, and removes it even from an empty graph.
        *label = Some(named);
    }
}
