//! Guards CSV cells against formula injection in spreadsheets.
//!
//! A spreadsheet that splits cells at semicolons or tabs ignores the quotes of a comma-separated file. So a formula can also begin after
//! those separators, and after a line end.

const DIVIDERS: [char; 4] = [';', '\t', '\r', '\n'];

fn is_formula(text: &str) -> bool {
    text.trim_start().starts_with(['=', '+', '-', '@'])
}

/// The same with any number of guards before it: so a text that looks guarded gets one more.
fn needs_guard(part: &str) -> bool {
    is_formula(part.trim_start_matches(['\'', '"']))
}

/// Puts `'` before whatever could be a formula.
pub(crate) fn guard(text: &str) -> String {
    let mut guarded = String::with_capacity(text.len() + 1);
    if is_formula(text) || text.starts_with(['\t', '\r', '\'']) {
        guarded.push('\'');
    }
    for (nth, part) in text.split_inclusive(DIVIDERS).enumerate() {
        if nth > 0 && needs_guard(part) {
            guarded.push('\'');
        }
        guarded.push_str(part);
    }
    guarded
}

/// Removes the guards.
pub(crate) fn unguard(text: &str) -> String {
    let parts = text.split_inclusive(DIVIDERS).enumerate();
    parts
        .map(|(nth, part)| part.strip_prefix('\'').filter(|_| nth == 0 || needs_guard(part)).unwrap_or(part))
        .collect()
}

/// Like [`guard`], but a text that looks like no formula, guarded or not, stays as it is.
pub(crate) fn guard_formulas(text: &str) -> String {
    text.split_inclusive(DIVIDERS).flat_map(|part| [if needs_guard(part) { "'" } else { "" }, part]).collect()
}

pub(crate) fn unguard_formulas(text: &str) -> String {
    let parts = text.split_inclusive(DIVIDERS);
    parts.map(|part| part.strip_prefix('\'').filter(|_| needs_guard(part)).unwrap_or(part)).collect()
}

/// For each part that looks like a formula, whether it has a guard.
pub(crate) fn guards(text: &str) -> impl Iterator<Item = bool> {
    text.split_inclusive(DIVIDERS).filter(|part| needs_guard(part)).map(|part| part.starts_with('\''))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn no_part_is_a_formula_and_the_text_comes_back(text in "[a=+@;' \t\n\"-]{0,8}") {
            let guarded = guard(&text);
            prop_assert!(!guarded.split(DIVIDERS).any(is_formula), "{guarded:?}");
            prop_assert_eq!(&unguard(&guarded), &text);
            let guarded = guard_formulas(&text);
            prop_assert!(!guarded.split(DIVIDERS).any(is_formula) && guards(&guarded).all(|it| it), "{guarded:?}");
            prop_assert_eq!(unguard_formulas(&guarded), text);
        }
    }
}
