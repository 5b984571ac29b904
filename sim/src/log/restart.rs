//! Ends the log's process, opens the log again, and compares all that the recovery has found with the model.

use std::collections::BTreeSet;

use kotoba_db_cluster::{
    raft::{Configuration, ConfigurationEntry, GroupId, Index},
    storage::wal::{
        EntryKind, GroupWrite, LogIndex, LogReader, PlannedRead, ReadPlan, RecoveredGroup, Recovery,
        WalWriter,
    },
};

use super::{
    borrowed::Borrowed,
    damage::Exposure,
    model::{Group, Model},
    world::{World, violation},
};
use crate::{
    check::{Check, Verdict, recovery},
    choice::Topic,
    situations::Situation,
    trace::Kind,
};

/// About the number of file operations that open a log.
const OPENING_OPERATIONS: u64 = 16;

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exit {
    /// It closes the log, and then the power fails.
    Closed,
    Killed,
    /// Killed after a failed flush.
    Failed,
    PowerLost,
}

impl World<'_> {
    /// `in_doubt` is the batch that was not acknowledged.
    pub(super) fn restart(&mut self, exit: Exit, in_doubt: &[GroupWrite]) -> Verdict {
        self.note(Kind::Process, format_args!("restarts: {exit:?}"));
        let writer = self.writer.clone();
        let mut disk = match exit {
            Exit::Closed => writer.clone().close().map_err(|error| violation(Check::Recovery, error))?,
            _ => writer.disk().clone(),
        };
        disk = if matches!(exit, Exit::Closed | Exit::PowerLost) {
            self.situations.count(Situation::Crashed);
            disk.crash(|fates| self.below(Topic::Crash, fates as u64) as usize)
        } else {
            self.situations.count(Situation::DiedAlone);
            disk.process_died()
        };
        let is_proven = matches!(exit, Exit::Closed | Exit::Killed);
        let exposure = if is_proven { self.damage(&writer, &mut disk) } else { Exposure::default() };
        if !is_proven && self.below(Topic::Down, 3) == 1 {
            self.note(Kind::Process, format_args!("the recovery is interrupted"));
            disk.cut_power_at(self.below(Topic::Down, OPENING_OPERATIONS));
            drop(WalWriter::open(Borrowed(&mut disk), self.profile.options));
            disk = disk.crash(|fates| self.below(Topic::Crash, fates as u64) as usize);
        }
        let after = self.durable.clone().with(in_doubt);
        let expected = self.durable.0.keys().copied().filter(|group| after.0.contains_key(group)).collect();
        let (writer, found) = WalWriter::open_with(disk, self.profile.options, &expected)
            .map_err(|error| violation(Check::Recovery, error))?;
        self.writer = writer;
        recovery::opened(0, std::mem::replace(&mut self.boot, found.boot), found.boot)?;
        if found.torn.is_some() {
            self.situations.count(Situation::TornTail);
        }
        let lacking =
            found.groups.keys().filter_map(|group| Some((*group, self.writer.begin_repair(*group)?)));
        let lacking: Vec<_> = lacking.collect();
        let explain = |model: &Model| self.explain(model, &found, &lacking, &exposure, in_doubt);
        let model = explain(&self.durable).or_else(|what| explain(&after).map_err(|_| what));
        self.durable = model.map_err(|what| violation(Check::Recovery, what))?;
        if self.durable.0.values().any(|log| log.is_damaged) {
            self.situations.count(Situation::DamageFound);
        }
        self.index = LogIndex::of_recovery(&found, self.profile.cache_bytes);
        (self.submitted, self.serial_at_start) = (self.durable.clone(), self.serial);
        (self.pending, self.applied, self.written_after) = Default::default();
        // What a recovery has found must be durable.
        if exit != Exit::PowerLost && self.below(Topic::Down, 4) == 1 {
            self.restart(Exit::PowerLost, &[])
        } else {
            Ok(())
        }
    }

    /// The model with the reported losses, or else how the recovery differs from it.
    fn explain(
        &self,
        model: &Model,
        recovery: &Recovery,
        lacking: &[(GroupId, BTreeSet<Index>)],
        exposure: &Exposure,
        in_doubt: &[GroupWrite],
    ) -> Result<Model, String> {
        if let Some(group) = model.0.keys().find(|group| !recovery.groups.contains_key(group)) {
            return Err(format!("{group} is forgotten"));
        }
        let mut explained = Model::default();
        for (&group, found) in &recovery.groups {
            let known = model.0.get(&group);
            let was_damaged = known.is_some_and(|log| log.is_damaged);
            let log = match (known, lacking.iter().find(|(of, _)| *of == group)) {
                (_, None) if found.damage.is_some() && (was_damaged || exposure.records.contains(&group)) => {
                    Group { is_damaged: true, ..Group::default() }
                }
                (_, None) => return Err(format!("{group} is damaged without a cause: {:?}", found.damage)),
                (None, _) => return Err(format!("{group} is back from its removal")),
                _ if was_damaged => return Err(format!("the damage of {group} is forgotten")),
                (Some(log), Some((_, lost))) => {
                    if !exposure.payloads.contains(&group) && *lost != log.lost || *lost != found.unreadable {
                        return Err(format!("{group} lacks {lost:?}, not {:?}", log.lost));
                    }
                    // A vote may survive its batch.
                    let promises = in_doubt.iter().filter(|write| write.group == group);
                    let mut promises = promises.filter_map(|write| write.hard_state);
                    let hard_state = promises.find(|it| *it == found.hard_state).unwrap_or(log.hard_state);
                    let log = Group { hard_state, lost: lost.clone(), ..log.clone() };
                    self.compare(group, &log, found).map_err(|what| format!("{group}: {what}"))?;
                    log
                }
            };
            explained.0.insert(group, log);
        }
        Ok(explained)
    }

    fn compare(&self, group: GroupId, log: &Group, found: &RecoveredGroup) -> Result<(), String> {
        let configuration = |entry: &&_| Configuration::decode(entry).expect("it was encoded");
        let entries = log.entries.iter().filter(|entry| entry.kind == EntryKind::Configuration);
        let configurations = entries.map(|entry| ConfigurationEntry {
            index: entry.index,
            configuration: configuration(&&entry.payload[..]),
        });
        let expected = (log.hard_state, &log.start, log.last(), &Vec::from_iter(configurations));
        let recovered = (found.hard_state, &found.start, found.last(), &found.configurations);
        if recovered != expected {
            return Err(format!("the recovery finds {recovered:?}, not {expected:?}"));
        }
        let mut rest = &log.entries[..];
        for run in &found.runs {
            let entries;
            (entries, rest) = rest.split_at(rest.partition_point(|entry| entry.index <= run.last.index));
            let bytes: u64 = entries.iter().map(|entry| entry.payload.len() as u64).sum();
            if entries.is_empty() || bytes != run.bytes || entries.iter().any(|it| it.term != run.last.term) {
                return Err(format!("{run:?} is no run of its entries"));
            }
        }
        let readable = Vec::from_iter(log.entries.iter().filter(|entry| !log.lost.contains(&entry.index)));
        let reads = readable.iter().filter_map(|entry| {
            let place = found.index.place(entry.index)?;
            let (position, segment) = (entry.position(), place.segment?);
            Some(PlannedRead { position, segment, offset: place.offset, length: place.length })
        });
        let plan = ReadPlan { group, reads: reads.collect(), tail: Vec::new() };
        match LogReader::new(self.writer.disk(), self.writer.log_id()).read(&plan) {
            Ok(entries) if entries.iter().eq(readable) && rest.is_empty() => Ok(()),
            Ok(_) => Err("the recovery finds other entries".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }
}
