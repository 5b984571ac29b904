//! The group that gives out numbers: a log of reservations, its leader, and the one before, who does not know it yet.

use std::{cell::Cell, collections::BTreeMap, rc::Rc};

use kotoba_db_cluster::{
    raft::Index,
    txn::{Calm, Oracle, Timestamp},
};

/// Somebody who waits for a number.
#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) answer: Rc<Cell<Option<Timestamp>>>,
    pub(super) is_leader: bool,
}

/// Few, so that they are used up.
const SHARE: u64 = 8;
/// So long a leader does not notice that it was deposed.
const MISTAKEN_TURNS: u32 = 12;

#[derive(Debug)]
pub(super) struct Numbers {
    log: Vec<Timestamp>,
    applied: usize,
    leader: Oracle<Waiting>,
    /// With the turns until it notices.
    deposed: Option<(Oracle<Waiting>, u32)>,
    is_in_round: bool,
    /// The largest that was given out.
    pub(super) last: Timestamp,
    /// What was told with each.
    pub(super) calms: BTreeMap<Timestamp, Calm>,
}

impl Numbers {
    pub(super) fn new() -> Self {
        let mut leader = Oracle::new(Index::ZERO, SHARE);
        leader.on_applied(Index::ZERO, Timestamp::ZERO);
        Self {
            log: Vec::new(),
            applied: 0,
            leader,
            deposed: None,
            is_in_round: false,
            last: Timestamp::ZERO,
            calms: BTreeMap::new(),
        }
    }

    /// Asks the leader, or the one before.
    pub(super) fn ask(&mut self, answer: Waiting, is_mistaken: bool) {
        match self.deposed.as_mut().filter(|_| is_mistaken) {
            Some((deposed, _)) => deposed.ask(answer),
            None => self.leader.ask(answer),
        }
    }

    /// Lets the group do something: apply an entry, or end a round of heartbeats.
    pub(super) fn go_on(&mut self) {
        if self.applied < self.log.len() {
            self.applied += 1;
            self.tell_leader();
        }
        if let Some(reserved) = self.leader.reservation() {
            self.log.push(reserved);
        }
        if std::mem::take(&mut self.is_in_round) {
            self.leader.on_confirmed();
        } else {
            self.is_in_round = self.leader.begin_round();
        }
        let is_leader = |waiting: &Waiting| waiting.is_leader;
        let mistaken = self.deposed.as_mut().and_then(|(deposed, _)| deposed.answer_telling(is_leader));
        let answers = [mistaken, self.leader.answer_telling(is_leader)];
        for (calm, waiting) in answers.into_iter().flatten() {
            let number = calm.through;
            self.calms.insert(number, calm);
            self.last = self.last.max(number);
            waiting.iter().for_each(|waiting| waiting.answer.set(Some(number)));
        }
        if let Some((mut deposed, left)) = self.deposed.take() {
            // Nobody answers in its round.
            _ = deposed.begin_round();
            match left {
                0 => self.send_away(deposed),
                left => self.deposed = Some((deposed, left - 1)),
            }
        }
    }

    fn tell_leader(&mut self) {
        let reserved = self.applied.checked_sub(1).map_or(Timestamp::ZERO, |last| self.log[last]);
        self.leader.on_applied(Index(self.applied as u64), reserved);
    }

    /// The leader is cut off. Its successor has so many of the entries that were not applied.
    pub(super) fn elect(&mut self, kept: usize) {
        self.log.truncate(self.applied + kept);
        let successor = Oracle::new(Index(self.log.len() as u64), SHARE);
        let before = std::mem::replace(&mut self.leader, successor);
        if let Some((older, _)) = self.deposed.replace((before, MISTAKEN_TURNS)) {
            self.send_away(older);
        }
        self.is_in_round = false;
        self.tell_leader();
    }

    /// Whoever waits for a leader that has stepped down asks its successor.
    fn send_away(&mut self, deposed: Oracle<Waiting>) {
        deposed.into_waiting().for_each(|answer| self.leader.ask(answer));
    }

    /// Entries that are not applied.
    pub(super) fn waiting(&self) -> usize {
        self.log.len() - self.applied
    }
}
