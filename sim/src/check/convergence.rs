//! Checks that all members of a group converge once all faults are healed.

use std::fmt;

use super::{Check, Verdict, Violation};

/// Compares a value across a group's named members: their applied index, or their state's digest at one index.
///
/// # Errors
/// The first member that differs from the one before it.
pub fn check<S: PartialEq + fmt::Display>(
    group: impl fmt::Display,
    members: impl IntoIterator<Item = (impl fmt::Display, S)>,
) -> Verdict {
    let mut members = members.into_iter();
    let Some((mut name, mut state)) = members.next() else { return Ok(()) };
    for (other, theirs) in members {
        if theirs != state {
            let what = format!("{group}: {name} holds {state}, {other} holds {theirs}");
            return Err(Violation::new(Check::Convergence, what));
        }
        (name, state) = (other, theirs);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_one_that_differs_is_named() {
        assert_eq!(check("g1", [("a", 7), ("b", 7)]), Ok(()));
        assert_eq!(check::<u8>("g1", [("a", 7); 0]), Ok(()));
        let violation = check("g1", [("a", 7), ("b", 7), ("c", 6)]).expect_err("c is behind");
        assert_eq!(violation.to_string(), "convergence: g1: b holds 7, c holds 6");
    }
}
