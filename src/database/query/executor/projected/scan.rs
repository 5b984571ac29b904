//! Scans of labels and types, and counts of them.

use super::{
    super::{batch::Batch, inbox::Inbox},
    Step,
    sorted_scan::SortedNodes,
};
use crate::{
    model::{error::Error, meter::MemoryReservation, schema::EntityKind},
    plan::Scan,
    projection::{DenseId, Projection, Table, Tag},
};

/// The entities of a scan, page by page.
#[derive(Clone, Debug, Default)]
pub(super) struct Pages {
    /// The tags whose pages are read, one after the other. `None` stands for all entities.
    tags: Vec<Option<Tag>>,
    /// All labels that a node must have.
    labels: Vec<Tag>,
    /// The next tag, and the rank of its next page.
    next: (usize, usize),
}

impl Pages {
    pub(super) fn new(scan: &Scan, projection: &Projection) -> Self {
        match (scan.kind, projection.labels_named(&scan.tags)) {
            (EntityKind::Node, None) => Self::default(),
            (EntityKind::Node, Some(labels)) => {
                let rarest =
                    labels.iter().copied().min_by_key(|label| projection.nodes.members(Some(*label)).count);
                Self { tags: vec![rarest], labels, next: (0, 0) }
            }
            (EntityKind::Relationship, _) => Self {
                tags: projection.types_named(&scan.tags).into_iter().map(Some).collect(),
                ..Self::default()
            },
        }
    }

    /// Appends the entities of the next page. Returns false if there is none.
    pub(super) fn read(&mut self, table: &Table, ids: &mut Vec<DenseId>) -> bool {
        while let Some(tag) = self.tags.get(self.next.0) {
            if let Some(page) = table.members(*tag).pages.get(self.next.1) {
                self.next.1 += 1;
                table.scan_page(*page, &self.labels, ids);
                return true;
            }
            self.next = (self.next.0 + 1, 0);
        }
        false
    }

    pub(super) fn rewind(&mut self) {
        self.next = (0, 0);
    }

    /// The entities of the pages: exactly those of the scan, unless it has several labels.
    pub(super) fn members(&self, table: &Table) -> u64 {
        self.tags.iter().map(|tag| table.members(*tag).count).sum()
    }

    pub(super) fn has(&self, table: &Table, id: DenseId) -> bool {
        let own = table.tags_of(id);
        self.tags.iter().any(|tag| tag.is_none_or(|tag| own.contains(&tag)))
            && self.labels.iter().all(|label| own.contains(label))
    }
}

#[derive(Debug)]
pub(crate) struct Scanning {
    pages: Pages,
    sorted: SortedNodes,
    input: Batch,
    row: usize,
    count: Option<u64>,
}

impl Scanning {
    pub(super) fn new(scan: &Scan, projection: &Projection) -> Self {
        Self {
            pages: Pages::new(scan, projection),
            sorted: SortedNodes::default(),
            input: Batch::default(),
            row: 0,
            count: None,
        }
    }

    pub(super) fn advance(
        &mut self,
        inbox: &mut Inbox,
        scan: &Scan,
        memory: &mut MemoryReservation,
        step: Step<'_>,
    ) -> Result<Option<Batch>, Error> {
        let (run, table) = (step.run, step.run.projection().table(scan.kind));
        if self.row == self.input.len() {
            let Some(input) = inbox.batches.pop_front() else { return Ok(None) };
            run.reads.scan(scan, step);
            if scan.only_counts {
                let count = self.count(table, step)?;
                let counts =
                    Vec::from_iter((0..input.len() as u32).map(|row| (row, count)).filter(|_| count > 0));
                return Ok(Some(input.multiplied(&counts, step.live)));
            }
            (self.input, self.row) = (input, 0);
        }
        let (mut rows, mut ids, start) = (Vec::new(), Vec::new(), run.meter.work());
        let size = if scan.is_sorted { self.sorted.next_batch_size(run) } else { run.batch };
        while self.row < self.input.len() && ids.len() < size && !run.meter.is_slice_over(start) {
            let has_more = step.is_wanted(&self.input, self.row)
                && match scan.is_sorted {
                    true => self.sorted.read(&self.pages, &mut ids, memory, run)?,
                    false => self.pages.read(table, &mut ids),
                };
            if !has_more {
                self.pages.rewind();
                self.sorted.rewind();
                self.row += 1;
            }
            run.meter.tick(16 + ids.len() - rows.len())?;
            rows.resize(ids.len(), self.row as u32);
        }
        Ok(Some(step.joined(&self.input, &rows, [(scan.slot, scan.kind, ids)])))
    }

    fn count(&mut self, table: &Table, step: Step<'_>) -> Result<u64, Error> {
        if self.pages.labels.len() <= 1 {
            return Ok(self.pages.members(table));
        }
        let (mut ids, mut count) = (Vec::new(), self.count.unwrap_or(0));
        while self.pages.read(table, &mut ids) {
            count += ids.drain(..).len() as u64;
            step.run.meter.tick(64)?;
        }
        Ok(*self.count.insert(count))
    }
}
