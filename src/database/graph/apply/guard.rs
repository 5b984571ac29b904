//! Defines a partition's constraints, and checks commits against their version.

use kotoba_placement::GroupIdExt as _;
use kotoba_store::graph_store::{KeyRange, StoreError};
use kotoba_txn::{self as txn, Outcome};

use crate::{
    Cid, Receipt,
    apply::Applying,
    state::{
        guard::{CommitHeader, ConstraintSet, Defined},
        rows::{self, GUARD, INTENT},
        session::{Admission, Sessions},
        single::Report,
        transaction::{Entry, HELD_AT_ONCE, Intent},
    },
};

impl Applying<'_> {
    pub(crate) fn define(&mut self, guard: ConstraintSet) -> Result<Outcome, StoreError> {
        if guard.version > self.defined.guard.version {
            *self.defined = Defined { guard, since: self.index.0 };
            let row = postcard::to_vec(self.defined).expect("plain data always encodes");
            if !mutant!(ConstraintsNotPersisted) {
                self.overlay.replace(&rows::key(self.group, GUARD, &[]), &row)?;
            }
        }
        // A transaction with an earlier intent was not checked, and may commit at a timestamp that is allocated much later.
        let mut range = KeyRange::prefix(&rows::key(self.group, INTENT, &[]));
        loop {
            let page = self.overlay.scan(&range, bound!(HELD_AT_ONCE))?;
            for (_, row) in &page {
                let intent = Intent::parse(row)?;
                if intent.since < self.defined.since {
                    return Ok(Outcome::Met(intent.holder));
                }
            }
            let Some((last, _)) = page.last() else { break };
            range = range.after(last);
        }
        Ok(Outcome::Done)
    }

    /// Applies a transaction's entry, if its header allows it.
    pub(crate) fn apply_with_header(
        &mut self,
        sessions: &mut Sessions,
        header: &CommitHeader,
        entry: Entry,
    ) -> Result<Outcome, StoreError> {
        let writes = matches!(entry, Entry::Write { .. } | Entry::Lock { .. } | Entry::Stage { .. })
            || entry.is_one_phase() && !mutant!(OnePhaseAcceptsOldCatalogue);
        if writes && header.version < self.defined.guard.version {
            return Ok(Outcome::Refused);
        }
        let index = self.index;
        for operation in &header.operations {
            // Exactly once: the client may have retried the operation through another node.
            if let Admission::Answer(_) =
                sessions.admit(&mut self.overlay, &operation.request(), index, self.level)?
            {
                let Entry::Commit { attempt, .. } = entry else { return Ok(Outcome::Refused) };
                return txn::apply(self, self.group.local(), Entry::Abort(attempt));
            }
        }
        self.preload(&entry)?;
        let outcome = txn::apply(self, self.group.local(), entry)?;
        let (Outcome::Committed(timestamp) | Outcome::Decided(Some(timestamp))) = outcome else {
            return Ok(outcome);
        };
        for operation in &header.operations {
            let request = operation.request();
            // The previous operation may have filled the session.
            if let Admission::New = sessions.admit(&mut self.overlay, &request, index, self.level)? {
                let [cid, version] = [operation.identity, operation.version].map(Cid::from_digest);
                let report =
                    Report { change: Some(operation.change), number: timestamp, ..Report::default() };
                let encode = |out: &mut Vec<u8>| report.encode(&Ok(Receipt { cid, version, index }), out);
                sessions.remember(&mut self.overlay, &request, index, encode);
            }
        }
        Ok(outcome)
    }
}
