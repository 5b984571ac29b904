//! The coordinator of a branch or a repartitioning, without I/O.
//!
//! Its owner completes each step before it asks for the next, and may repeat one. Several copiers may work on one copy, and a new one
//! begins at any checkpoint of another.

use std::collections::VecDeque;

use bytes::Bytes;
use kotoba_placement::{
    PartitionId,
    database::{Checkpoint, CopyJob, CopySource, LayoutId, SealEpoch},
};
use kotoba_txn::{Holder, Timestamp};

use super::{
    Entries, Page, PageReply, PageRequest, Pass, Record, convergence::Convergence, sessions::CopiedSessions,
};
use crate::state::rows::RECORD;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Have all sources commit [`CopyEntry::Pin`](super::CopyEntry::Pin) with a fresh timestamp, and call [`Copier::on_pinned`].
    Pin,
    /// Read pages, and call [`Copier::on_pages`]. Those of [`Pass::Loaded`] are the targets'.
    Read(Vec<(PartitionId, PageRequest)>),
    /// Wait until the targets of a clone are founded. If they are not, restart the copy as an ordinary branch.
    AwaitFounders,
    /// Have the targets commit these entries.
    Write(Vec<(PartitionId, Vec<Bytes>)>),
    /// Let the clients of each source propose about so many bytes until the next such step.
    Throttle(u64),
    /// The directory may record this progress.
    Checkpoint(Checkpoint),
    /// Give the source's transactions time to end.
    Wait,
    /// Abort these transactions unless they have committed, and resolve their intents.
    Resolve(Vec<(PartitionId, Holder)>),
    /// Pause the database in the directory, seal all sources, and call [`Copier::on_sealed`].
    Seal,
    /// The copy is complete, if the database still has this epoch. Like the following steps it is the last one.
    Switch(SealEpoch),
    Restart,
    Cancel(&'static str),
    /// Another coordinator has overtaken this one.
    Yield,
}

#[derive(Debug)]
pub struct Copier {
    source: CopySource,
    target: LayoutId,
    sources: u32,
    targets: u32,
    checkpoint: Checkpoint,
    /// The next request of each partition that is being read.
    requests: Vec<(PartitionId, PageRequest)>,
    /// The digests of the sources, less those of the targets.
    balance: u128,
    /// The timestamp of the last pin.
    pinned: Timestamp,
    /// The targets may not exist yet.
    awaits_founders: bool,
    convergence: Convergence,
    /// Where the pass of the changes stood when the sessions were first copied. That happens once, shortly before the seal.
    interrupted: Option<Vec<(PartitionId, PageRequest)>>,
    sessions: CopiedSessions,
    steps: VecDeque<Step>,
}

impl Copier {
    /// For a copy between so many partitions.
    pub fn new(CopyJob { source, target, checkpoint }: CopyJob, sources: u32, targets: u32) -> Self {
        let mut copier = Self {
            source,
            target,
            sources,
            targets,
            checkpoint,
            requests: Vec::new(),
            balance: 0,
            pinned: Timestamp::ZERO,
            awaits_founders: matches!(source, CopySource::Clone { .. }),
            convergence: Convergence::default(),
            interrupted: None,
            sessions: CopiedSessions::default(),
            steps: [Step::Pin].into(),
        };
        copier.continue_bulk();
        copier
    }

    pub fn next_step(&mut self) -> Step {
        self.steps.pop_front().unwrap_or_else(|| Step::Read(self.requests.clone()))
    }

    pub const fn on_pinned(&mut self, timestamp: Timestamp) {
        self.pinned = timestamp;
    }

    pub fn on_sealed(&mut self, epoch: SealEpoch) {
        self.requests.iter_mut().for_each(|(_, request)| request.sealed = Some(epoch));
    }

    /// Takes the replies in the order of their requests.
    pub fn on_pages(&mut self, replies: Vec<PageReply>) {
        let (mut pages, mut locks) = (Vec::new(), Vec::new());
        for ((partition, request), reply) in self.requests.iter().zip(replies) {
            match reply {
                PageReply::Page(page) => pages.push(page),
                PageReply::Locked(holders) if request.sealed.is_some() => {
                    locks.extend(holders.into_iter().map(|holder| (*partition, holder)));
                }
                PageReply::Locked(_) => return self.steps.extend([Step::Wait, Step::Pin]),
                PageReply::Expired if matches!(self.source, CopySource::Branch { is_past: true, .. }) => {
                    return self.steps.push_back(Step::Cancel("its source no longer retains that time"));
                }
                PageReply::Unpinned | PageReply::Expired => return self.steps.push_back(Step::Restart),
                PageReply::Outdated => return self.steps.push_back(Step::Yield),
            }
        }
        if pages.len() == self.requests.len() {
            self.take(pages);
        } else {
            self.steps.push_back(Step::Resolve(locks));
        }
    }

    fn take(&mut self, pages: Vec<Page>) {
        let (mut entries, mut has_more) = (Entries::new(self.sources, self.targets), false);
        // The timestamps that the copy has reached in the sources that have further versions.
        let mut reached = Vec::new();
        for ((partition, request), mut page) in self.requests.iter_mut().zip(pages) {
            if let Some(Record::Version { timestamp, .. }) = page.records.last().filter(|_| page.has_more) {
                reached.push(*timestamp);
            }
            self.checkpoint.versions +=
                page.records.iter().filter(|record| matches!(record, Record::Version { .. })).count() as u64;
            if request.pass == Pass::Sessions {
                page.records.retain_mut(|record| match record {
                    Record::Session(session) => self.sessions.keep_new(*partition, session),
                    _ => true,
                });
            }
            page.records.into_iter().for_each(|record| entries.add(*partition, record));
            self.balance = self.balance.wrapping_add(if request.pass == Pass::Loaded {
                page.sum.wrapping_neg()
            } else {
                page.sum
            });
            request.after = page.after;
            has_more |= page.has_more;
        }
        self.steps.extend(std::mem::take(&mut self.awaits_founders).then_some(Step::AwaitFounders));
        self.steps.push_back(Step::Write(entries.encode()));
        let PageRequest { pass, sealed, after, .. } = self.requests[0].1.clone();
        match (pass, sealed) {
            (Pass::Snapshot(_) | Pass::Pinned, _) => {
                self.checkpoint.after = if has_more { after } else { Vec::new() };
                self.checkpoint.partition += u32::from(!has_more);
                self.steps.push_back(Step::Checkpoint(self.checkpoint.clone()));
                self.continue_bulk();
            }
            (Pass::Probe, None) => self.steps.push_back(Step::Switch(SealEpoch::LOADING)),
            (Pass::Sessions, None) if has_more => {
                self.steps.push_back(Step::Throttle(self.convergence.budget()));
            }
            (Pass::Sessions, None) => {
                self.requests = self.interrupted.clone().expect("the sessions have interrupted the changes");
                self.steps.push_back(Step::Pin);
            }
            (_, None) if has_more => {
                if let Some(position) = reached.into_iter().min() {
                    self.convergence.on_round(position, self.pinned);
                }
                // Single writes do not close a partition, so each round raises the clocks.
                self.steps.extend([Step::Throttle(self.convergence.budget()), Step::Pin]);
            }
            (_, None) if self.interrupted.is_none() => {
                self.interrupted = Some(std::mem::take(&mut self.requests));
                self.begin_pass(Pass::Sessions, self.sources, None);
            }
            (_, None) => self.steps.push_back(Step::Seal),
            _ if has_more => {}
            (Pass::Changes, _) => self.begin_pass(Pass::Sessions, self.sources, sealed),
            (Pass::Sessions, _) => self.begin_pass(Pass::Digest, self.sources, sealed),
            (Pass::Digest, _) => self.begin_pass(Pass::Loaded, self.targets, sealed),
            (_, Some(epoch)) if self.balance == 0 => self.steps.push_back(Step::Switch(epoch)),
            // If the seal was lifted meanwhile, another coordinator may have loaded later versions.
            (Pass::Loaded, _) if !mutant!(OvertakenCopierCancels) => {
                self.begin_pass(Pass::Probe, self.sources, sealed);
            }
            _ => self.steps.push_back(Step::Cancel("the digest of the copy differs from that of its source")),
        }
    }

    fn continue_bulk(&mut self) {
        let pass = self.source.branch_point().map_or(Pass::Pinned, |below| Pass::Snapshot(Timestamp(below)));
        if self.checkpoint.partition < self.sources {
            // A clone has the versions. The constraints, the users and the next id can change under a pin, so they come through the log.
            let first =
                if matches!(self.source, CopySource::Clone { .. }) { vec![RECORD] } else { Vec::new() };
            let request = PageRequest {
                copy: self.target,
                pass,
                after: first.max(self.checkpoint.after.clone()),
                sealed: None,
            };
            self.requests = vec![(PartitionId(self.checkpoint.partition), request)];
        } else if pass == Pass::Pinned {
            self.steps.push_back(Step::Pin);
            self.begin_pass(Pass::Changes, self.sources, None);
        } else {
            self.begin_pass(Pass::Probe, self.sources, None);
        }
    }

    fn begin_pass(&mut self, pass: Pass, partitions: u32, sealed: Option<SealEpoch>) {
        let request = PageRequest { copy: self.target, pass, after: Vec::new(), sealed };
        self.requests = (0..partitions).map(|partition| (PartitionId(partition), request.clone())).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The last step of a copy from two partitions into three.
    fn last_step(source: CopySource, mut read: impl FnMut(u32, Pass) -> PageReply) -> Step {
        let mut copier =
            Copier::new(CopyJob { source, target: LayoutId(1), checkpoint: Checkpoint::default() }, 2, 3);
        loop {
            match copier.next_step() {
                Step::Read(requests) => copier.on_pages(
                    requests.iter().map(|(partition, request)| read(partition.0, request.pass)).collect(),
                ),
                Step::Seal => copier.on_sealed(SealEpoch(7)),
                last @ (Step::Switch(_) | Step::Restart | Step::Cancel(_) | Step::Yield) => return last,
                _ => {}
            }
        }
    }

    #[test]
    fn an_erasure_in_a_partition_that_is_done_restarts_the_copy() {
        for source in [
            CopySource::Own(LayoutId(0)),
            CopySource::Branch { layout: LayoutId(0), below: 5, is_past: false },
            CopySource::Clone { layout: LayoutId(0), below: 5 },
        ] {
            let mut is_erased = false;
            let read = |partition, _| {
                is_erased |= partition == 1;
                if is_erased && partition == 0 {
                    PageReply::Unpinned
                } else {
                    PageReply::Page(Page::default())
                }
            };
            assert_eq!(last_step(source, read), Step::Restart);
        }
    }

    #[test]
    fn only_equal_digests_allow_the_switch() {
        for loaded in [2, 3] {
            let sum = |pass| match pass {
                Pass::Digest => 3,
                Pass::Loaded => loaded,
                _ => 0,
            };
            let last = last_step(CopySource::Own(LayoutId(0)), |_, pass| {
                PageReply::Page(Page { sum: sum(pass), ..Page::default() })
            });
            assert_eq!(last == Step::Switch(SealEpoch(7)), loaded == 2, "{last:?}");
        }
    }
}
