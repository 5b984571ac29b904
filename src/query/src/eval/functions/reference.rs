//! The rows of `SHOW FUNCTIONS`, read from the reference page. Tests ensure that the page lists every function.

/// Read through a link inside this package, which `cargo vendor` and `cargo package` copy on its own.
const PAGE: &str = include_str!("../../../functions.md");

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) name: String,
    pub(crate) signature: String,
    pub(crate) category: &'static str,
    pub(crate) description: &'static str,
}

/// One entry for each name, in ascending order.
pub(crate) fn entries() -> Vec<Entry> {
    let (mut entries, mut category) = (Vec::new(), "");
    for line in PAGE.lines() {
        category = line.strip_prefix("## ").unwrap_or(category);
        let mut cells = line.strip_prefix("| `").unwrap_or_default().trim_end_matches(" |").split(" | ");
        let (Some(calls), Some(description)) = (cells.next(), cells.next()) else { continue };
        for signature in calls.split('`').step_by(2).map(|call| call.replace("\\|", "|")) {
            if let Some((name, _)) = signature.split_once('(').filter(|(name, _)| !name.is_empty()) {
                entries.push(Entry {
                    name: name.to_owned(),
                    signature: signature.clone(),
                    category,
                    description,
                });
            }
        }
    }
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    entries.dedup_by(|a, b| a.name == b.name);
    entries
}
