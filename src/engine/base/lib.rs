//! Shared by every crate: limits, feature levels, deterministic hash tables, and the hooks through which a simulation plants bugs
//! and shrinks bounds. It must depend on no other crate of the workspace, and do no I/O in a production build.
#![cfg_attr(not(feature = "std"), no_std)]
#![forbid(unsafe_code)]

#[cfg(all(any(test, kotoba_mutants), not(feature = "std")))]
extern crate std;

#[cfg(all(feature = "model", feature = "std"))]
#[doc(hidden)]
pub mod bounds;
#[cfg(feature = "std")]
pub mod hashed;
mod insert_all;
#[cfg(feature = "journal")]
pub mod journal;
pub mod level;
pub mod limits;
#[cfg(kotoba_mutants)]
pub mod mutants;

pub use self::insert_all::InsertAll;

/// Whether a planted bug is active, for mutation testing (see `docs/internals/testing.md`). In this build it is always `false`.
#[cfg(not(kotoba_mutants))]
#[macro_export]
macro_rules! mutant {
    ($id:ident) => {
        false
    };
}
/// Whether this planted bug is active.
#[cfg(kotoba_mutants)]
#[macro_export]
macro_rules! mutant {
    ($id:ident) => {
        $crate::mutants::is_active($crate::mutants::Mutant::$id)
    };
}

/// Whether a simulation refuses the next memory reservation (see `bounds.rs`).
#[inline]
#[must_use]
pub fn is_reservation_refused() -> bool {
    cfg_select! {
        all(feature = "model", feature = "std") => bounds::is_refused(),
        _ => false,
    }
}

/// An internal bound that a simulation may shrink (see `bounds.rs`).
#[cfg(not(all(feature = "model", feature = "std")))]
#[macro_export]
macro_rules! bound {
    ($name:expr $(, $least:expr)?) => {
        $name
    };
}
/// The value of an internal bound in this simulation.
#[cfg(all(feature = "model", feature = "std"))]
#[macro_export]
macro_rules! bound {
    ($name:expr) => {
        $crate::bound!($name, 1)
    };
    ($name:expr, $least:expr) => {
        $crate::bounds::value(const { $crate::bounds::hash(stringify!($name)) }, $name, $least)
    };
}
