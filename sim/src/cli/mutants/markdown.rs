//! The results of `mutants` as a Markdown table.

use super::results::Row;

/// One line for each bug; the worst of its ranges is shown.
pub(super) fn table(rows: &[Row]) -> String {
    let mut text = String::from(
        "| bug | what is done wrong | found by | CPU s, worst | CPU s, median | seeds, worst | choices left |\n\
         |---|---|---|---:|---:|---:|---:|\n",
    );
    for row in rows {
        let choices = row.shrunk_choices.map_or_else(|| "–".to_owned(), |choices| choices.to_string());
        text.push_str(&format!(
            "| {} | {} | {} | {:.1} | {:.1} | {} | {choices} |\n",
            row.id,
            row.title,
            found_by(row),
            row.worst.cpu_seconds,
            row.median_cpu_seconds(),
            row.worst.seeds,
        ));
    }
    text
}

/// The checks, each with the number of ranges where there are several; and whether a range was searched
/// in vain.
fn found_by(row: &Row) -> String {
    let (found, all) = (row.found(), row.hunts.len());
    let mut parts: Vec<_> = match &row.checks()[..] {
        [(check, _)] => vec![check.to_string()],
        checks => checks.iter().map(|(check, times)| format!("{check} ({times})")).collect(),
    };
    if found < all {
        parts.push(format!("**survives {} of {all}**", all - found));
    }
    parts.join(", ")
}
