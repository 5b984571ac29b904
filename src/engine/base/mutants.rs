//! Mutation testing: planted bugs that show that the tests and the simulator can fail.
//!
//! Each bug is placed where the mistake would be made, as in `mutant!(VoteNotPersisted)`. In a build with `--cfg kotoba_mutants`
//! one of them can be [activated](activate), and a run must then fail. In any other build the macro is the literal `false`, and
//! this module does not exist.
//!
//! A bug has a name for readers and a short id for command lines. Those with an id in B shipped in widely used systems.

use core::{
    fmt,
    sync::atomic::{AtomicU16, Ordering},
};

/// The active bug: its index in [`Mutant::ALL`] plus one, or zero for none.
static ACTIVE: AtomicU16 = AtomicU16::new(UNSET);
/// The value of [`ACTIVE`] until a bug is activated or `KOTOBA_MUTANT` is read.
const UNSET: u16 = u16::MAX;

#[inline]
fn active_code() -> u16 {
    match ACTIVE.load(Ordering::Relaxed) {
        UNSET => activate_from_environment(),
        code => code,
    }
}

/// Every program reads the variable here, so no test can run without the bug that it names.
#[cold]
fn activate_from_environment() -> u16 {
    let code = std::env::var("KOTOBA_MUTANT").map_or(0, |id| {
        Mutant::by_id(&id).unwrap_or_else(|| panic!("KOTOBA_MUTANT: there is no mutant {id}")) as u16 + 1
    });
    ACTIVE.compare_exchange(UNSET, code, Ordering::Relaxed, Ordering::Relaxed).err().unwrap_or(code)
}

/// Activates one bug for the whole process, replacing the previous one. `None` deactivates it.
pub fn activate(mutant: Option<Mutant>) {
    ACTIVE.store(mutant.map_or(0, |mutant| mutant as u16 + 1), Ordering::Relaxed);
}

/// Like [`activate`], for the id of a planted or a [mechanical](sites) mutant. Returns whether the id is known.
#[doc(hidden)]
pub fn activate_by_id(id: &str) -> bool {
    let planted = Mutant::by_id(id);
    activate(planted);
    sites::activate(id) || planted.is_some()
}

/// The bug that is active.
pub fn active() -> Option<Mutant> {
    let before = active_code().checked_sub(1)?;
    Mutant::ALL.get(usize::from(before)).copied()
}

/// Whether this bug is active.
#[doc(hidden)]
#[inline]
pub fn is_active(mutant: Mutant) -> bool {
    active_code() == mutant as u16 + 1
}

/// The property that a bug violates first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Breaks {
    /// Replicas diverge, or an operation takes effect twice or without a request.
    Safety,
    /// Acknowledged data is lost.
    Durability,
    /// A read misses a write that was acknowledged before the read began.
    Linearizability,
    /// Progress stops although a majority is healthy.
    Liveness,
}

/// The layer that contains a bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Layer {
    /// In `raft`: shows with any embedder.
    Raft,
    /// In `multiraft`: shows with several groups.
    MultiRaft,
    /// In `storage::wal`: shows where its writer and recovery are used.
    Log,
    /// In the graph's state machine, feature `graph`: shows only with that.
    Graph,
    /// In `placement`: shows in the meta group.
    Placement,
    /// In `txn`, or in the code that executes its decisions.
    Transactions,
    /// In `host`.
    Host,
    /// In a node's transactions, queries or shell: shows only where those run.
    Node,
    /// Creating and dropping databases.
    Databases,
}

impl fmt::Display for Mutant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.id())
    }
}

macro_rules! mutants {
    ($($id:ident $name:ident $layer:ident $breaks:ident $title:literal, $needs:literal;)*) => {
        /// A planted bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u16)]
        pub enum Mutant {
            $(#[doc = $title] $name,)*
        }

        impl Mutant {
            /// All planted bugs.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// Its short id, such as `B03`.
            #[must_use]
            pub const fn id(self) -> &'static str {
                match self { $(Self::$name => stringify!($id),)* }
            }

            /// Its name in the source.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }

            /// The bug with this id or name.
            #[must_use]
            pub fn by_id(id: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|mutant| mutant.id() == id || mutant.name() == id)
            }

            /// A one-line description of the mistake.
            #[must_use]
            pub const fn title(self) -> &'static str {
                match self { $(Self::$name => $title,)* }
            }

            /// The property that it violates first.
            #[must_use]
            pub const fn breaks(self) -> Breaks {
                match self { $(Self::$name => Breaks::$breaks,)* }
            }

            /// The conditions that expose it.
            #[must_use]
            pub const fn needs(self) -> &'static str {
                match self { $(Self::$name => $needs,)* }
            }

            /// The layer that contains it.
            #[must_use]
            pub const fn layer(self) -> Layer {
                match self { $(Self::$name => Layer::$layer,)* }
            }
        }
    };
}

#[doc(hidden)]
pub mod sites;
// After the macro, which it uses.
mod table;

pub use self::table::Mutant;

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, fs, path::Path, string::String};

    use super::*;

    fn read_sources(directory: &Path, into: &mut String) {
        for entry in fs::read_dir(directory).expect("a readable directory") {
            let path = entry.expect("a readable entry").path();
            if path.is_dir() {
                read_sources(&path, into);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                into.push_str(&fs::read_to_string(&path).expect("readable source"));
            }
        }
    }

    #[test]
    fn every_mutant_is_planted_and_has_a_unique_name() {
        let mut sources = String::new();
        for directory in ["src", "sim/src/transactions"] {
            read_sources(
                &Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").join(directory),
                &mut sources,
            );
        }
        let mut names = BTreeSet::new();
        for mutant in Mutant::ALL {
            assert!(names.insert(mutant.id()), "{mutant} is there twice");
            assert!(names.insert(mutant.title()), "{mutant} is like another");
            assert_eq!(Mutant::by_id(mutant.id()), Some(*mutant));
            assert_eq!(Mutant::by_id(mutant.name()), Some(*mutant));
            let site = std::format!("mutant!({})", mutant.name());
            assert!(sources.contains(&site), "{mutant} is nowhere");
        }
        assert!(Mutant::ALL.len() < usize::from(u16::MAX));
    }
}
