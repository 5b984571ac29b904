//! What a transaction reads: asked of the nodes that lead the partitions, again and again until nobody stands in the way.

use std::{collections::BTreeMap, sync::Arc};

use tokio::time::{Instant, sleep};

use super::{
    Transaction, Transactions,
    activity::Activity,
    backoff,
    contention::read_keys,
    encounters::Encounters,
    looks::{AnswerMemory, Reading, Visit},
};
use crate::{
    error::{ClusterError, ErrorCode},
    graph::{
        Cid,
        look::{Ends, Filter, Identity, Looked, Question, Until},
        transaction::{Place, Seen},
    },
    placement::PartitionId,
    query::{Direction, Expansion, Pool, Share},
    raft::{GroupMap, Index},
    txn::{Attempt, Predicate, Reach, Timestamp},
    wire::errors,
};

/// Rows that a transaction within one partition may have read, to be committed by one entry.
const SEEN_MAX: usize = 1000;
/// Entities that are asked for by name in one question.
pub(super) const NAMED_MAX: usize = 512;
/// Questions that are repeated at a time.
const REPEATED_MAX: usize = 256;
/// Entities that the questions of one round of validation have returned, about. The round has one deadline.
const REPEATED_ENTITIES_MAX: usize = 32_768;
/// Nodes of a read set that a savepoint copies.
const SAVED_NODES_MAX: usize = 4096;
/// What it takes to remember that a node or a value was asked for.
const NOTE_BYTES: usize = 112;

/// A question, and where in the partition it begins.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Ask {
    pub(super) partition: PartitionId,
    pub(super) question: Arc<Question>,
    pub(super) after: Option<Vec<u8>>,
    /// Where an earlier answer to it ended.
    pub(super) until: Option<Until>,
    pub(super) limit: u32,
}

impl Ask {
    /// From the beginning, as much as one answer holds.
    pub(super) fn new(partition: PartitionId, question: impl Into<Arc<Question>>) -> Self {
        Self { partition, question: question.into(), after: None, until: None, limit: u32::MAX }
    }
}

/// What a transaction has learnt without the partitions' answers: from memory, or through a fragment. Most such transactions
/// never write. One that does asks for it after all, at its own number, and then has answers to compare.
#[derive(Clone, Debug)]
pub(super) enum Owed {
    Nodes(Vec<Identity>),
    Hops(Expansion),
    Pages(Vec<Ask>),
}

/// A read that validation repeats.
#[derive(Clone, Debug)]
struct Repeat {
    ask: Ask,
    /// The digest of its result. Nodes that were read by identity have their versions instead.
    digest: Option<[u8; 16]>,
    entities: usize,
}

/// What a transaction has read, to see before the commit whether it would still be answered the same.
#[derive(Debug)]
pub(super) struct Asked {
    /// The versions of nodes that were asked for by name. `None`: there was none.
    nodes: BTreeMap<PartitionId, BTreeMap<Identity, Option<Identity>>>,
    /// Other questions, with what their answers add up to.
    others: Vec<Repeat>,
    owed: Vec<Owed>,
    /// Owed as well, unless it commits at once.
    sought: Vec<Filter>,
    memory: Share,
    /// Why all of it was forgotten. The transaction can read on, and not write.
    lost: Option<String>,
}

/// The read set before a statement. A statement only appends to the lists.
#[derive(Debug)]
pub(super) struct ReadSavepoint {
    nodes: BTreeMap<PartitionId, BTreeMap<Identity, Option<Identity>>>,
    lengths: [usize; 3],
}

impl Asked {
    pub(super) fn new(pool: Pool, bytes_max: usize) -> Self {
        let memory = Share::new(pool, "a transaction", bytes_max);
        Self {
            nodes: BTreeMap::new(),
            others: Vec::new(),
            owed: Vec::new(),
            sought: Vec::new(),
            memory,
            lost: None,
        }
    }

    fn note(&mut self, mut ask: Ask, answer: &Looked) {
        if let Question::Nodes(named) = &*ask.question {
            let nodes = self.nodes.entry(ask.partition).or_default();
            let before = nodes.len();
            nodes.extend(named.iter().map(|node| (*node, None)));
            nodes.extend(answer.found.iter().map(|found| (found.identity, Some(found.version))));
            let added = nodes.len() - before;
            return self.hold(added * NOTE_BYTES);
        }
        ask.until.get_or_insert_with(|| answer.resume.clone().map_or(Until::End, Until::Place));
        let last = self.others.last().map(|last| &last.ask);
        if last == Some(&ask) || mutant!(M245) && answer.found.is_empty() {
            return;
        }
        let question_bytes = match &*ask.question {
            _ if last.is_some_and(|last| Arc::ptr_eq(&last.question, &ask.question)) => 0,
            Question::NodesLike(filters) => filters.len() * (size_of::<Filter>() + NOTE_BYTES),
            Question::Out(ends) | Question::In(ends) => size_of_val(&ends.nodes[..]),
            Question::Edges(named) => size_of_val(&named[..]),
            _ => 0,
        };
        self.others.push(Repeat { ask, digest: Some(answer.digest()), entities: answer.found.len() });
        self.hold(NOTE_BYTES + question_bytes);
    }

    /// Whether a node was asked for by name.
    pub(super) fn has_node(&self, home: PartitionId, node: &Identity) -> bool {
        self.nodes.get(&home).is_some_and(|nodes| nodes.contains_key(node))
    }

    /// Returns whether it was.
    pub(super) fn forget_node(&mut self, home: PartitionId, node: &Identity) -> bool {
        self.nodes.get_mut(&home).is_some_and(|nodes| nodes.remove(node).is_some())
    }

    pub(super) fn note_sought(&mut self, filter: Filter) {
        if self.lost.is_none() {
            let names = filter.labels.iter().chain(filter.equal.iter().map(|(name, _)| name));
            let bytes = size_of::<Filter>() + names.map(|name| NOTE_BYTES + name.len()).sum::<usize>();
            self.sought.push(filter);
            self.hold(bytes);
        }
    }

    /// As many of them as make one question. They stay until [`Asked::drop_sought`].
    pub(super) fn next_sought(&self) -> Option<Vec<Filter>> {
        let rest = self.sought.len().saturating_sub(bound!(NAMED_MAX));
        (!self.sought.is_empty()).then(|| self.sought[rest..].to_vec())
    }

    pub(super) fn drop_sought(&mut self, count: usize) {
        self.sought.truncate(self.sought.len().saturating_sub(count));
    }

    fn hold(&mut self, bytes: usize) {
        if let Err(more) = self.memory.hold(bytes) {
            (self.nodes, self.others, self.owed, self.sought) = Default::default();
            self.memory.release(usize::MAX);
            self.lost = Some(more);
        }
    }

    fn check(&self) -> Result<(), ClusterError> {
        let Some(more) = &self.lost else { return Ok(()) };
        let what =
            format!("a commit repeats what the transaction has read, and to remember that needs {more}");
        Err(ClusterError::new(ErrorCode::TooLarge, what))
    }

    /// The rows that were read, where all of them lie in one partition and are few: then one entry is enough.
    pub(super) fn seen_within(&self, home: PartitionId) -> Option<Vec<Seen>> {
        if self.lost.is_some()
            || !self.others.is_empty()
            || !self.sought.is_empty()
            || self.nodes.keys().any(|partition| *partition != home && !mutant!(M246))
        {
            return None;
        }
        let nodes = self.nodes.get(&home).into_iter().flatten();
        let seen = |(node, version): (&Identity, &Option<Identity>)| Seen {
            place: Place::node(Cid::from_digest(*node)),
            version: *version,
        };
        let seen: Vec<Seen> = nodes.map(seen).collect();
        (seen.len() <= bound!(SEEN_MAX)).then_some(seen)
    }

    /// What the answers depend on.
    pub(super) fn reach(&self) -> Reach {
        let is_of_nodes = self.others.iter().all(|read| matches!(*read.ask.question, Question::NodesLike(_)));
        if is_of_nodes && self.lost.is_none() && self.owed.is_empty() { Reach::Nodes } else { Reach::All }
    }

    /// `None` if the read set is too large to copy.
    pub(super) fn savepoint(&self) -> Option<ReadSavepoint> {
        let lengths = [self.others.len(), self.owed.len(), self.sought.len()];
        let is_small = self.nodes.values().map(BTreeMap::len).sum::<usize>() <= SAVED_NODES_MAX;
        (is_small && self.lost.is_none()).then(|| ReadSavepoint { nodes: self.nodes.clone(), lengths })
    }

    pub(super) fn roll_back_to(
        &mut self,
        ReadSavepoint { nodes, lengths: [others, owed, sought] }: ReadSavepoint,
    ) {
        self.nodes = nodes;
        self.others.truncate(others);
        self.owed.truncate(owed);
        self.sought.truncate(sought);
    }

    /// Reports the conflict keys of all reads.
    pub(super) fn predicates(&self, add: &mut dyn FnMut(Predicate)) {
        // All partitions get the same question.
        let mut last: Option<&Arc<Question>> = None;
        let pages =
            self.owed.iter().flat_map(|owed| if let Owed::Pages(asks) = owed { &asks[..] } else { &[] });
        for Ask { question, .. } in self.others.iter().map(|read| &read.ask).chain(pages) {
            if !last.replace(question).is_some_and(|last| Arc::ptr_eq(last, question)) {
                read_keys(question, add);
            }
        }
        read_keys(&Question::NodesLike(self.sought.clone()), add);
        read_keys(&Question::Nodes(self.nodes.values().flat_map(BTreeMap::keys).copied().collect()), add);
        for owed in &self.owed {
            match owed {
                Owed::Nodes(nodes) => read_keys(&Question::Nodes(nodes.clone()), add),
                Owed::Hops(Expansion { from, direction, kinds, .. }) => {
                    let nodes = from.iter().map(|node| node.0).collect();
                    let ends = Ends { nodes, labels: kinds.iter().map(ToString::to_string).collect() };
                    if *direction != Direction::In {
                        read_keys(&Question::Out(ends.clone()), add);
                    }
                    if *direction != Direction::Out {
                        read_keys(&Question::In(ends), add);
                    }
                }
                Owed::Pages(_) => {}
            }
        }
    }

    /// How many entities were read.
    pub(super) fn entities(&self) -> usize {
        self.others.iter().map(|read| read.entities).chain(self.nodes.values().map(BTreeMap::len)).sum()
    }

    /// The same questions again, as few as they can be.
    fn again(&self) -> Vec<Repeat> {
        let mut reads = self.others.clone();
        for (&partition, nodes) in &self.nodes {
            let nodes: Vec<Identity> = nodes.keys().copied().collect();
            reads.extend(nodes.chunks(bound!(NAMED_MAX)).map(|named| Repeat {
                ask: Ask::new(partition, Question::Nodes(named.to_vec())),
                digest: None,
                entities: named.len(),
            }));
        }
        reads
    }

    /// Whether the answer to one of them is that of before.
    fn is_same(&self, Repeat { ask, digest, .. }: &Repeat, answer: &Looked) -> bool {
        let Question::Nodes(named) = &*ask.question else { return *digest == Some(answer.digest()) };
        let now: BTreeMap<Identity, Identity> =
            answer.found.iter().map(|found| (found.identity, found.version)).collect();
        let before = self.nodes.get(&ask.partition);
        named.iter().all(|node| before.and_then(|before| before.get(node)) == Some(&now.get(node).copied()))
    }
}

/// How a partition is read.
#[derive(Debug)]
pub(super) struct View<'a> {
    /// Whom the answers are charged to.
    pub(super) activity: &'a Arc<Activity>,
    pub(super) number: Timestamp,
    /// Who looks whether its reads still hold.
    pub(super) committing: Option<Attempt>,
    /// From which index on the partitions' states answer.
    pub(super) admitted: &'a mut GroupMap<Index>,
}

impl Transaction {
    /// Asks partitions, all at once, and remembers what they answered.
    pub(super) async fn ask(&mut self, asks: Vec<Ask>) -> Result<Vec<Looked>, ClusterError> {
        let view = View {
            activity: &self.activity,
            number: self.number,
            committing: None,
            admitted: &mut self.admitted,
        };
        let answers = self.shell.ask(&asks, view).await?;
        if self.is_read_only || self.asked.lost.is_some() {
            return Ok(answers);
        }
        for (ask, answer) in asks.into_iter().zip(&answers) {
            self.asked.note(ask, answer);
            answer.found.iter().for_each(|found| self.changes.read(found));
        }
        Ok(answers)
    }

    /// Notes something that was read without asking.
    pub(super) fn owe(&mut self, owed: impl FnOnce() -> Owed) {
        if self.is_read_only || self.asked.lost.is_some() {
            return;
        }
        let owed = owed();
        let bytes = match &owed {
            Owed::Nodes(nodes) => size_of_val(&nodes[..]),
            Owed::Hops(expansion) => size_of_val(&expansion.from[..]),
            Owed::Pages(asks) => size_of_val(&asks[..]),
        };
        self.asked.owed.push(owed);
        self.asked.hold(size_of::<Owed>() + bytes);
    }

    /// Asks for all of that, before a commit.
    pub(super) async fn settle(&mut self) -> Result<(), ClusterError> {
        self.expects_changes = true;
        // A read leaves the list only when it is answered: this future may be dropped while the transaction lives on.
        while let Some(owed) = self.asked.owed.last().cloned() {
            match owed {
                Owed::Nodes(nodes) => drop(self.living(nodes.into_iter().collect()).await?),
                Owed::Pages(asks) => drop(self.ask(asks).await?),
                Owed::Hops(expansion) => {
                    let mut resume = self.hops(&expansion, None).await?.resume;
                    while let Some(after) = resume {
                        resume = self.hops(&expansion, Some(&after)).await?.resume;
                    }
                }
            }
            self.asked.owed.pop();
        }
        self.asked.check()
    }

    /// Whether everything that was read would be answered the same at this number, and, if it is `committing`, nobody older is
    /// about to change it.
    pub(super) async fn is_unchanged(
        shell: &Arc<Transactions>,
        asked: &Asked,
        committing: Option<Attempt>,
        number: Timestamp,
    ) -> Result<bool, ClusterError> {
        asked.check()?;
        assert!(
            asked.owed.is_empty() && asked.sought.is_empty(),
            "a transaction that writes has asked for all that it has read"
        );
        let (reads, mut admitted) = (asked.again(), GroupMap::default());
        let activity = shell.internal_activity();
        let (mut rest, mut count) = (&reads[..], bound!(REPEATED_MAX));
        while !rest.is_empty() {
            let mut entities = 0;
            let fits = |read: &&Repeat| {
                entities += read.entities;
                entities - read.entities < REPEATED_ENTITIES_MAX
            };
            let asks: Vec<Ask> =
                rest.iter().take(count).take_while(fits).map(|read| read.ask.clone()).collect();
            let view = View { activity: &activity, number, committing, admitted: &mut admitted };
            let answers = match shell.ask(&asks, view).await {
                Err(error) if error.code() == ErrorCode::Conflict => return Ok(false),
                Err(error) if error.code() == ErrorCode::TooLarge && asks.len() > 1 => {
                    count = asks.len().div_ceil(4);
                    continue;
                }
                answers => answers?,
            };
            if !rest.iter().zip(&answers).all(|(read, answer)| asked.is_same(read, answer)) {
                return Ok(false);
            }
            rest = &rest[asks.len()..];
        }
        Ok(true)
    }
}

/// A question on its way to an answer.
struct Pending {
    place: usize,
    encounters: Encounters,
}

impl Transactions {
    /// Asks partitions, all at once, until each has answered.
    pub(super) async fn ask(&self, asks: &[Ask], view: View<'_>) -> Result<Vec<Looked>, ClusterError> {
        let began = Instant::now();
        let mut until = began + self.coordinator.deadline;
        let mut answers: Vec<Option<Looked>> = asks.iter().map(|_| None).collect();
        let (encounters, mut reading) = (
            Encounters::new(view.committing),
            Reading { number: view.number, wants_blocks: view.committing.is_none(), calm: self.calm.get() },
        );
        let mut pending: Vec<_> =
            (0..asks.len()).map(|place| Pending { place, encounters: encounters.clone() }).collect();
        let (mut attempt, memory) = (0, AnswerMemory::new(view.activity));
        while !pending.is_empty() {
            let visits = pending.iter().map(|Pending { place, encounters }| {
                let ask = asks[*place].clone();
                let admitted = view.admitted.get(&ask.partition.group()).filter(|_| !encounters.looks_again);
                Visit {
                    ask,
                    admitted: admitted.copied().unwrap_or(Index::ZERO),
                    ignored: encounters.ignored.clone(),
                }
            });
            let looked = self.look_all(visits.collect(), reading, &memory, attempt).await;
            // A second look at a locked row must not be at a deposed leader.
            if !mutant!(M248) {
                reading.calm = None;
            }
            let mut failure = None;
            for (mut one, looked) in std::mem::take(&mut pending).into_iter().zip(looked) {
                let partition = asks[one.place].partition;
                if let Ok((index, _)) = looked {
                    // Another question to the partition must not undo a second look.
                    let admitted = view.admitted.get_or_insert_with(partition.group(), || index);
                    *admitted = index.max(*admitted);
                }
                match looked {
                    Ok((_, looked)) if looked.met.is_empty() => {
                        answers[one.place] = Some(looked);
                    }
                    Ok((_, looked)) => {
                        one.encounters.looks_again = false;
                        for holder in looked.met {
                            let (committing, number) = (view.committing, view.number);
                            let encounters = &mut one.encounters;
                            Box::pin(self.encounter(partition, holder, committing, number, encounters))
                                .await?;
                        }
                        // Waiting for a long commit is no failure.
                        until = self.deadline();
                        pending.push(one);
                    }
                    Err(error) if errors::is_passing(&error) && Instant::now() < until => {
                        failure = Some(error);
                        pending.push(one);
                    }
                    Err(error) => return Err(error),
                }
            }
            if failure.is_some() {
                attempt += 1;
                sleep(backoff::polling(began.elapsed())).await;
            }
        }
        Ok(answers.into_iter().flatten().collect())
    }

    /// Asks one partition for what nothing hides.
    pub(super) async fn look_now(
        &self,
        partition: PartitionId,
        question: Question,
        until: Instant,
    ) -> Result<Looked, ClusterError> {
        let visit = Visit { ask: Ask::new(partition, question), admitted: Index::ZERO, ignored: Vec::new() };
        let reading = Reading { number: Timestamp::ZERO, wants_blocks: true, calm: None };
        let memory = AnswerMemory::new(&self.internal_activity());
        let began = Instant::now();
        for attempt in 0.. {
            match self.look_all(vec![visit.clone()], reading, &memory, attempt).await.pop() {
                Some(Ok((_, looked))) => return Ok(looked),
                Some(Err(error)) if !errors::is_passing(&error) || Instant::now() >= until => {
                    return Err(error);
                }
                Some(Err(_)) | None => sleep(backoff::polling(began.elapsed())).await,
            }
        }
        unreachable!("the attempts do not end")
    }
}
