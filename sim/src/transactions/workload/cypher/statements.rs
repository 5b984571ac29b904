//! Draws the transactions of a run with [the generator](crate::serial::generator) that the whole program uses too.

use std::rc::Rc;

use kotoba_db_cluster::graph::{
    self,
    read::{self, Detail, Page},
};
use kotoba_query::Map;

use super::{Client, Run, conflicts};
use crate::{
    serial::{
        generator::{Generator, Known},
        graph::{ID, Id, join},
        statement::{Statement, Write},
    },
    transactions::{cluster::intact, world::World},
};

/// The nodes of single writes, which have the lowest ids.
pub(super) const KEYED_NODES: u8 = 3;

#[derive(Clone, Debug)]
pub(super) struct Query {
    pub(super) text: Rc<str>,
    pub(super) parameters: Map,
    /// Its operation, and its meaning for the serial replay.
    pub(super) meaning: Option<(Id, Statement)>,
}

pub(super) type Draw<'c> = Generator<Box<dyn FnMut(u64) -> u64 + 'c>>;

impl Run {
    /// The queries of one transaction.
    pub(super) fn draw(
        &self,
        client: &Client,
        draw: impl FnOnce(&mut Draw<'_>) -> Vec<Statement>,
    ) -> Vec<Query> {
        let operation = self.operations.replace(self.operations.get() + 1) + 1;
        let (random, known) =
            (Box::new(|bound| client.below(bound as usize) as u64), client.sim.with(|world| known(world)));
        let mut statements = draw(&mut Generator::new(random, self.repertoire, self.focus, operation, known));
        statements
            .truncate(statements.iter().position(Statement::is_last).map_or(usize::MAX, |last| last + 1));
        let query = |statement: Statement| Query {
            text: statement.cypher().into(),
            parameters: statement.parameters(operation),
            meaning: Some((operation, statement)),
        };
        statements.into_iter().map(query).collect()
    }

    /// Some statements write against what an open transaction has just done.
    pub(super) fn transaction(&self, generator: &mut Draw<'_>) -> Vec<Statement> {
        // Reads, writes, writes that change nothing, and unrelated writes, with which only validation protects the reads.
        const SHAPES: [&str; 10] = ["w", "ww", "ru", "rw", "rr", "wu", "wr", "wrwr", "rwr", "nu"];
        if self.repertoire.has_constraints && generator.one_in(2) {
            let [takes, gives, read] = generator.handover();
            return if generator.one_in(2) {
                vec![takes, gives]
            } else {
                vec![read, Statement::Write(generator.blind_write(1), false)]
            };
        }
        let (shape, mut last_write) =
            (SHAPES[generator.alternative("shape", &[2, 2, 7, 1, 1, 2, 1, 1, 1, 1])], None::<Write>);
        let concurrent = self.contended.borrow().last().cloned().filter(|_| generator.one_in(2));
        let statement = |kind| {
            let searches = self.has_searches && !generator.one_in(4);
            let statement = match (kind, &concurrent) {
                ('r', _)
                    if generator.one_in(5)
                        && let Some(read) = self.earlier_read(generator) =>
                {
                    read
                }
                ('r', _) if searches => self.with_rows(|| generator.search()),
                ('r', _) if last_write.is_some() || generator.one_in(4) => {
                    generator.read_after(last_write.as_ref())
                }
                ('r', _) => self.with_rows(|| generator.read()),
                ('n', _) => self.without_effect(|| Statement::Write(generator.assignment(), false)),
                ('w', Some(concurrent)) if last_write.is_none() => {
                    conflicts::write_against(self, generator, concurrent)
                }
                ('w', _) if searches => {
                    let index = generator.search_index();
                    generator.indexed_write(index)
                }
                ('w', _) if generator.one_in(2) => {
                    Statement::Write(generator.point_write(), generator.one_in(6))
                }
                ('w', _) => Statement::Write(generator.write_after(last_write.as_ref()), generator.one_in(3)),
                _ => return Statement::Write(generator.blind_write(1), false),
            };
            if let Statement::Write(write, _) = &statement {
                last_write = Some(write.clone());
            }
            statement
        };
        shape.chars().map(statement).collect()
    }

    /// A read that has run before, and so has a plan already.
    pub(super) fn earlier_read(&self, generator: &mut Draw<'_>) -> Option<Statement> {
        let earlier = self.contended.borrow();
        let read = earlier.get(generator.below(earlier.len().max(1) as u64) as usize);
        read.filter(|read| matches!(read, Statement::Read(..))).cloned()
    }

    /// Draws a write again if it would change the graph.
    fn without_effect(&self, mut draw: impl FnMut() -> Statement) -> Statement {
        let is_idle = |write: &Statement| {
            let mut after = self.graph.borrow().clone();
            write.run(&mut after, 0).is_ok() && after == *self.graph.borrow()
        };
        std::iter::repeat_with(&mut draw).take(8).find(is_idle).unwrap_or_else(draw)
    }

    /// Draws a read again if it would find nothing, because no write could change what it has found.
    fn with_rows(&self, mut draw: impl FnMut() -> Statement) -> Statement {
        let finds = |read: &Statement| {
            read.run(&mut self.graph.borrow_mut(), 0)
                .is_ok_and(|output| output.rows.iter().any(|row| row != "0"))
        };
        std::iter::repeat_with(&mut draw).take(4).find(finds).unwrap_or_else(draw)
    }
}

/// The entities that the leaders have, without the nodes of unrelated writes.
fn known(world: &World) -> Known {
    let mut known = Known::default();
    for partition in &world.partitions {
        let replica = &partition.replicas[partition.leader.replica];
        for entity in
            intact(read::live_of_kind(&replica.store, replica.group, None, &Page::first(1_000))).items
        {
            let Some(&graph::Value::Int(id)) = entity.properties.get(ID) else { continue };
            // Statements run with the default context, whose element ids are hexadecimal and not CIDs.
            let element_id = join(entity.cid.digest().map(|byte| format!("{byte:02x}")), "");
            match entity.detail {
                Detail::Edge(_) => known.relationships.insert(id, element_id),
                Detail::Node { .. } if entity.properties.len() == 1 && id >= KEYED_NODES.into() => None,
                Detail::Node { .. } => known.nodes.insert(id, element_id),
            };
        }
    }
    known
}
