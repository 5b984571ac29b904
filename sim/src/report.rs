//! The HTML report of a run: a timeline with a lane for each host, the client operations below it, and the last events as text.
//!
//! The page is one self-contained file. Its size is bounded (`report/collect.rs`), and its end lists what was omitted. The same run gives
//! the same bytes.

mod collect;
mod html;

pub use html::page;
#[cfg(not(madsim))]
pub(crate) use html::page_of_lines;

/// The header of a report.
#[derive(Clone, Debug)]
pub struct Heading {
    /// What was run: `seed 17`.
    pub title: String,
    /// The state machine's name.
    pub machine: String,
    /// Commands that repeat the run.
    pub commands: Vec<String>,
    /// A description of the run's choices, if there are few.
    pub schedule: Vec<String>,
}

#[cfg(test)]
mod tests;
