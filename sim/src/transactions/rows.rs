//! The list-append view of a graph.

/// An entity's number.
pub(crate) type Row = u32;
/// An operation's number.
pub(crate) type Name = u32;
/// The writers of an entity, in order.
pub(crate) type Value = Vec<Name>;
