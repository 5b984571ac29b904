//! Validates the read set of a one-phase commit.

use kotoba_store::graph_store::{KeyRange, StoreError};
use kotoba_txn::{ReadKeys, Timestamp, Validity};

use crate::{
    apply::Applying,
    read::validation::{counted, intent_versions},
    state::{
        changes::{self, ChangeRow},
        rows::{self, HELD},
        transaction::{Intent, split_held_key},
    },
};

/// Change rows and intents that a one-phase commit examines while it is applied. Part of the log format.
const ONE_PHASE_ROWS_MAX: usize = 1024;

impl Applying<'_> {
    /// Validates a one-phase commit against the state before its entry, in bounded work.
    pub(crate) fn validate_one_phase(
        &mut self,
        since: Timestamp,
        reads: &ReadKeys,
    ) -> Result<Validity, StoreError> {
        let group = self.group;
        if reads.predicates.is_empty() {
            return Ok(Validity::Valid);
        }
        if self
            .activation
            .is_none_or(|activation| since <= activation.floor && !mutant!(ValidationIgnoresActivation))
            || !self.horizon.keeps_changes_since(since)
        {
            return Ok(Validity::Conflict);
        }
        let (rows_max, mut examined) = (bound!(ONE_PHASE_ROWS_MAX), 0);
        if self.clock >= since {
            let changes =
                self.overlay.scan(&changes::range(group, since, Timestamp(u64::MAX)), rows_max + 1)?;
            examined += changes.len();
            for (key, row) in changes {
                if examined > rows_max {
                    return Ok(Validity::Unknown);
                }
                let get = &mut |key: &[u8]| counted(self.overlay.peek(key), &mut examined);
                if reads.conflicts(&ChangeRow::parse(&key, &row)?.versions(group, get)?.keys()?) {
                    return Ok(Validity::Conflict);
                }
            }
        }
        if *self.locked == 0 || mutant!(KeyValidationIgnoresIntents) {
            return Ok(Validity::Valid);
        }
        examined = examined.saturating_add(usize::try_from(*self.locked).unwrap_or(usize::MAX));
        if examined > rows_max {
            return Ok(Validity::Unknown);
        }
        for (held, _) in self.held(&KeyRange::prefix(&rows::key(group, HELD, &[])), rows_max)? {
            let damaged = || StoreError::Damaged("a lock");
            let (.., key) = split_held_key(group, &held).ok_or_else(damaged)?;
            let get = &mut |key: &[u8]| counted(self.overlay.peek(key), &mut examined);
            let intent = Intent::parse(&get(&key)?.ok_or_else(damaged)?)?;
            // Only a reader can ask the primary whether that transaction commits.
            if reads.conflicts(&intent_versions(group, &key, &intent, get)?.keys()?) || examined > rows_max {
                return Ok(Validity::Unknown);
            }
        }
        Ok(Validity::Valid)
    }
}
