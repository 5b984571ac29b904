//! What the leaders of partitions do by themselves.

use std::{cell::Cell, collections::BTreeSet, rc::Rc};

use kotoba_db_cluster::txn::Record;

use super::{model::Model, rows::Entry, tasks::step};

/// Draws a number where the leader needs one.
pub(super) async fn lead(model: Rc<Model>, place: usize) {
    loop {
        let (needs_number, term) =
            model.with(|world| (world.partitions[place].gate.needs_number(), world.partitions[place].term));
        if needs_number {
            let number = model.draw_as(true).await;
            model.with(|world| {
                let partition = &mut world.partitions[place];
                if partition.term == term {
                    partition.number(number);
                }
            });
        }
        step().await;
    }
}

/// Finishes what was decided, and removes locks that have been there for long.
pub(super) async fn tidy(model: Rc<Model>, place: usize) {
    let alive = Cell::new(true);
    loop {
        step().await;
        if !model.is_late(place as u32) {
            continue;
        }
        let (records, holders) = model.with(|world| {
            let rows = world.partitions[place].newest();
            let holders: Vec<_> = rows.locked.values().map(|(_, holder)| *holder).collect();
            (rows.records.clone(), holders)
        });
        for (attempt, record) in records {
            let Record::Committed { at, others } = record else { continue };
            for other in others {
                let finish = Entry::Finish { attempt, decision: Some(at) };
                model.send(other.0 as usize, None, finish, &alive).await;
            }
            model.send(place, None, Entry::Forget(attempt), &alive).await;
        }
        let mut removed = BTreeSet::new();
        for holder in holders {
            if removed.insert(holder.attempt) {
                model.remove(holder, place).await;
            }
        }
    }
}
