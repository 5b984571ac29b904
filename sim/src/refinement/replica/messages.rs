//! The evidence that a replica gives by sending a message, and the reads that it serves.

use kotoba_db_cluster::raft::{
    AppendOutcome, Body, Index, Message, ReadId, ReadIndexId, ReadMode, ReplicaId, RoleKind, Round, Term,
    VoteKind,
};
use kotoba_spec::{
    Breach,
    raft::{self as spec, Proof, Read, Role},
};

use super::{Checked, Mapping, allowed};

impl Mapping<'_> {
    pub(super) fn send(&mut self, Message { to, term, body, .. }: &Message) -> Checked {
        let (id, own) = (self.id(), self.server().memory);
        ensure!(term.0 == own.term, "it sends a message of {term} while it stores term {}", own.term);
        match *body {
            Body::RequestVote(request) if request.ballot == VoteKind::Vote => {
                ensure!(
                    self.position(request.last) == own.log,
                    "it requests votes for {}, which is not its log",
                    request.last
                );
                act!(self.raft.request_votes(id), "requests votes")
            }
            Body::RequestVoteReply(reply) if reply.ballot == VoteKind::Vote && reply.granted => {
                ensure!(own.vote == Some(to.0), "it grants {to} a vote, and has stored {:?}", own.vote);
                act!(self.raft.grant(id), "grants {to} its vote")
            }
            Body::Append(ref append) => {
                let is_own = self.holds(own.log, append.prev) && self.holds_range(own.log, &append.entries);
                ensure!(is_own, "it sends {:?} after {}, which its log lacks", append.entries, append.prev);
                if append.is_repair_response() {
                    Ok(())
                } else {
                    self.send_as_leader(append.round, append.commit)
                }
            }
            Body::Heartbeat(heartbeat) => self.send_as_leader(heartbeat.round, heartbeat.commit),
            Body::AppendReply(reply) => {
                if let AppendOutcome::Accepted(index) = reply.outcome
                    && index > Index::ZERO
                {
                    act!(self.raft.acknowledge(id, index.0), "acknowledges {index}")?;
                }
                self.confirm(*term, reply.round, false)
            }
            Body::HeartbeatReply(reply) => self.confirm(*term, reply.round, reply.promised),
            Body::SnapshotChunk(ref chunk) => self.check_snapshot(&chunk.snapshot.meta),
            Body::LogStart(ref meta) => self.check_snapshot(meta),
            Body::TimeoutNow(_) => act!(self.raft.hand_over(id), "hands over to {to}"),
            Body::ReadIndex(request) => {
                if !self.process.requests.contains_key(&request.id.number) {
                    self.process
                        .requests
                        .insert(request.id.number, (self.raft.begin_read(), request.mode, None));
                }
                Ok(())
            }
            Body::ReadIndexReply(reply) => {
                reply.index.map_or(Ok(()), |index| self.serve_follower(*to, reply.id, index))
            }
            _ => Ok(()),
        }
    }

    fn send_as_leader(&mut self, round: Round, commit: Index) -> Checked {
        let server = self.server();
        ensure!(server.role == Role::Leader, "it sends a leader's message");
        ensure!(self.is_committed(commit), "it announces that {commit} is committed");
        let (key, began) = ((Term(server.memory.term), round), (self.raft.reads, server.clock.monotonic));
        self.rounds.entry(key).or_insert(began);
        Ok(())
    }

    fn confirm(&mut self, term: Term, round: Round, is_promised: bool) -> Checked {
        if round == Round(0) && !is_promised {
            return Ok(());
        }
        let &(reads, began) =
            self.rounds.get(&(term, round)).ok_or_else(|| format!("it confirms the unknown {round}"))?;
        act!(self.raft.confirm(self.id(), term.0, reads), "confirms {round}")?;
        if is_promised {
            let &(arrived, duration) =
                self.process.asked.get(&(term, round)).ok_or("it gives a promise unasked")?;
            act!(self.raft.promise(self.id(), (began, arrived), duration), "promises not to vote")?;
        }
        Ok(())
    }

    fn serve(&self, (read, mode): (Read, ReadMode), index: Index) -> Checked {
        let serve = |proof| self.raft.serve(self.id(), read, index.0, proof);
        let outcome = match serve(Proof::Quorum) {
            Err(Breach::Rule(spec::Rule::ReadQuorum))
                if mode == ReadMode::Lease && self.server().lease.is_some() =>
            {
                serve(Proof::Lease)
            }
            outcome => outcome,
        };
        act!(outcome, "serves a read at {index}")
    }

    fn serve_follower(&mut self, to: ReplicaId, id: ReadIndexId, index: Index) -> Checked {
        let request =
            self.others.get(&to).filter(|it| it.boot == id.boot).and_then(|it| it.requests.get(&id.number));
        // The follower has restarted, or has no read that is old enough for it.
        let Some(&(read, mode, earlier)) = request else { return Ok(()) };
        self.serve((read, mode), index)?;
        let served = earlier.map_or(index, |earlier| earlier.min(index));
        self.others.entry(to).or_default().requests.insert(id.number, (read, mode, Some(served)));
        Ok(())
    }

    /// A follower may serve a read like any request that it has made later.
    pub(super) fn read(&mut self, id: ReadId, index: Index) -> Checked {
        let (read, mode) = self.process.reads.remove(&id).ok_or("it serves a read that nobody waits for")?;
        if self.process.leads || self.step.role.role == RoleKind::Leader {
            return self.serve((read, mode), index);
        }
        let covers = |(request, by, served): &(Read, ReadMode, Option<Index>)| {
            request.serial > read.serial
                && served.is_some_and(|served| served <= index)
                && (*by == mode || *by == ReadMode::Index)
        };
        let is_covered =
            self.process.requests.values().rev().take_while(|(it, ..)| it.serial > read.serial).any(covers);
        ensure!(is_covered, "it serves a read at {index}, for which no leader has answered a later request");
        Ok(())
    }
}
