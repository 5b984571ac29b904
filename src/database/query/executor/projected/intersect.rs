//! The intersection of two adjacency lists.

use crate::projection::{Link, Links};

/// The ratio of lengths from which searching the longer list beats merging with it.
const SEARCH_RATIO: usize = 8;

/// Shows each pair of links to the same node, for some links of the shorter list from a rank on. Once `show` has returned false,
/// it stops after the current link of the shorter list. Returns the rank to resume at, if any, and the links examined.
#[inline]
pub(super) fn intersect(
    shorter: Links<'_>,
    rank: usize,
    longer: Links<'_>,
    mut show: impl FnMut(Link, Link) -> bool,
) -> (Option<usize>, usize) {
    let (own, searches) = (shorter.chunk(rank), longer.len() > SEARCH_RATIO * shorter.len());
    // The part of the longer list that is at hand, and its rank.
    let (mut window, mut start): (&[Link], usize) = (&[], 0);
    let (mut done, mut examined, mut goes_on) = (0, 0, true);
    while let Some(link) = own.get(done).filter(|_| goes_on) {
        done += 1;
        if window.last().is_none_or(|last| last.node < link.node) {
            start = longer.partition_point(|other| other.node < link.node);
            window = longer.chunk(start);
            if window.is_empty() {
                return (None, examined + done);
            }
        }
        let skipped = match searches {
            true => window.partition_point(|other| other.node < link.node),
            false => window.iter().take_while(|other| other.node < link.node).count(),
        };
        (window, start, examined) =
            (&window[skipped..], start + skipped, examined + skipped.min(SEARCH_RATIO));
        if window[0].node == link.node {
            for other in longer.iter_from(start).take_while(|other| other.node == link.node) {
                goes_on &= show(*link, other);
                examined += 1;
            }
        }
    }
    (Some(rank + done).filter(|end| *end < shorter.len()), examined + done)
}
