//! Timestamp strides, which keep commits distinct without a request to the oracle for each. From feature level 10.
//!
//! The oracle issues only the first timestamp of each *stride*, and a partition may use the others.
//!
//! | offset | is for |
//! |--:|---|
//! | 0 | readers, and at most one commit that has requested it |
//! | 1 | one-phase commits and single writes |
//! | 2 | single writes from the first one on that could hide a version of offset 1 |
//!
//! So the snapshot just above a transaction's commit timestamp has its versions, and none of their successors.

use super::Timestamp;

impl Timestamp {
    /// The distance between two timestamps that the oracle issues. Part of the log format.
    pub const STRIDE: u64 = 4;

    /// The first timestamp of this one's stride.
    #[must_use]
    pub const fn stride_start(self) -> Self {
        Self(self.0 - self.0 % Self::STRIDE)
    }

    /// The highest timestamp that a clock can reach before the oracle issues one above this.
    #[must_use]
    pub const fn stride_end(self) -> Self {
        if self.0 == 0 { self } else { Self(self.stride_start().0 + (Self::STRIDE - 1)) }
    }

    /// The timestamp of a one-phase commit at this clock. `None`: a single write could not be kept above it.
    #[must_use]
    pub fn for_one_phase(self) -> Option<Self> {
        let timestamp = self.for_single_write(false);
        (timestamp.0 % Self::STRIDE <= 1).then_some(timestamp)
    }

    /// The timestamp of a single write at this clock. A clock at zero stays there: the oracle has issued nothing.
    #[must_use]
    pub fn for_single_write(self, hides_version: bool) -> Self {
        if self.0 == 0 { self } else { self.max(Self(self.stride_start().0 + 1 + u64::from(hides_version))) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_at_a_clock_stay_within_its_stride_and_leave_its_start_to_a_two_phase_commit() {
        for clock in (1..4 * Timestamp::STRIDE).map(Timestamp) {
            let [plain, hiding] = [false, true].map(|hides| clock.for_single_write(hides));
            for timestamp in clock.for_one_phase().into_iter().chain([plain, hiding]) {
                assert!(
                    timestamp >= clock && timestamp > clock.stride_start() && timestamp <= clock.stride_end()
                );
            }
            if let Some(commit) = clock.for_one_phase() {
                assert!(commit.for_single_write(true) > commit);
            }
            assert_eq!(hiding.for_one_phase(), None);
        }
        assert_eq!(Timestamp::ZERO.for_single_write(true), Timestamp::ZERO);
    }
}
