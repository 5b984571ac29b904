//! Rate-limits the log lines about refused nodes.
//!
//! A refused node redials every second, and anyone can dial under any name. So each refusal is logged once per interval, and the number of
//! distinct ones is limited.

use std::{collections::BTreeMap, time::Duration};

use kotoba_rpc::error::ErrorCode;
use tokio::time::Instant;

use super::{GoneReason, HelloRefusal};

/// The same refusal is logged again after this time.
const LOG_INTERVAL: Duration = Duration::from_secs(600);
/// The maximum number of distinct refusals logged in that time.
const REMEMBERED_MAX: usize = 64;

/// The recently seen refusals.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    seen: BTreeMap<String, Seen>,
}

#[derive(Debug)]
struct Seen {
    first: Instant,
    logged: bool,
}

impl Refusals {
    pub(super) fn should_log(&mut self, refusal: &HelloRefusal, now: Instant) -> bool {
        if refusal.code == ErrorCode::Unavailable {
            // It is about to join.
            return false;
        }
        self.seen.retain(|_, seen| now.duration_since(seen.first) < LOG_INTERVAL);
        // A node that was just removed or replaced exits when it learns that, so only a repeat is logged.
        let is_transient = GoneReason::of_code(refusal.code).is_some();
        if let Some(seen) = self.seen.get_mut(&refusal.what) {
            return !std::mem::replace(&mut seen.logged, true);
        }
        if self.seen.len() >= REMEMBERED_MAX {
            return false;
        }
        self.seen.insert(refusal.what.clone(), Seen { first: now, logged: !is_transient });
        !is_transient
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(code: ErrorCode, what: &str) -> HelloRefusal {
        HelloRefusal::new(code, what)
    }

    #[tokio::test]
    async fn each_refusal_is_logged_once_per_interval() {
        let (mut refusals, now) = (Refusals::default(), Instant::now());
        let other = refusal(ErrorCode::PeerOfOtherCluster, "n9 is in another cluster");
        let version = refusal(ErrorCode::ProtocolVersion, "n9 speaks version 2");
        assert!(refusals.should_log(&other, now));
        assert!(!refusals.should_log(&other, now + LOG_INTERVAL / 2));
        assert!(refusals.should_log(&version, now), "another reason is news");
        assert!(refusals.should_log(&other, now + LOG_INTERVAL), "it lasts");
    }

    #[tokio::test]
    async fn a_transient_refusal_is_logged_when_it_repeats() {
        let (mut refusals, now) = (Refusals::default(), Instant::now());
        assert!(!refusals.should_log(&refusal(ErrorCode::Unavailable, "n9 is in no cluster yet"), now));
        let unknown = refusal(ErrorCode::Superseded, "n9 claims to be peer 9");
        assert!(!refusals.should_log(&unknown, now));
        assert!(refusals.should_log(&unknown, now));
        assert!(!refusals.should_log(&unknown, now));
    }

    #[tokio::test]
    async fn a_flood_of_names_is_not_logged() {
        let (mut refusals, now) = (Refusals::default(), Instant::now());
        let flood = |number| refusal(ErrorCode::PeerOfOtherCluster, &format!("n{number} is a stranger"));
        let logged = (0..10_000).filter(|&number| refusals.should_log(&flood(number), now)).count();
        assert_eq!(logged, REMEMBERED_MAX);
        assert_eq!(refusals.seen.len(), REMEMBERED_MAX);
    }
}
