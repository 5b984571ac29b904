//! `LOAD CSV`: streams a file for each input row.

use std::{mem::take, sync::Arc};

use super::{DynContext, Output, ROW_WORK, Row, Stage, State, scan::with};
use crate::{
    CsvReader, Error, Failure, Value,
    eval::{evaluate, put},
    model::text::kind_name,
    plan::LoadCsv,
};

#[derive(Debug)]
pub(super) struct Loading {
    row: Row,
    url: Arc<str>,
    reader: Box<dyn CsvReader>,
}

impl Stage {
    pub(super) async fn load_csv(
        &mut self,
        load: &LoadCsv,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let mut loading = match take(&mut self.state) {
            State::LoadCsv(loading) => loading,
            _ => match self.inbox.rows.pop_front() {
                Some(row) => Box::new(Loading::open(load, row, session)?),
                None => return Ok(self.inbox.wait()),
            },
        };
        if self.satisfied.has(&loading.row) {
            return Ok(Output::NOTHING_YET);
        }
        let page = loading.reader.next_page(session.run.batch).await?;
        page.notifications.into_iter().for_each(|notification| session.run.notify(notification));
        session.run.meter.tick(page.rows.len() * ROW_WORK)?;
        let row = |(line, value): (u64, Value)| {
            let mut row = with(&loading.row, [(load.slot, value)]);
            if let Some(slot) = load.position {
                let position =
                    vec![Value::String(Arc::clone(&loading.url)), Value::Integer(line.cast_signed())];
                put(&mut row.values, slot, Value::List(Arc::new(position)));
            }
            row
        };
        let rows = Vec::from_iter(page.rows.into_iter().map(row));
        if !rows.is_empty() {
            self.state = State::LoadCsv(loading);
        }
        Ok(Output::Rows(rows))
    }
}

impl Loading {
    fn open(load: &LoadCsv, mut row: Row, session: &DynContext<'_>) -> Result<Self, Error> {
        let url = match evaluate(&load.url, &mut row.values, &session.run.env())? {
            Value::String(url) => url,
            other => {
                return Err(Error::type_mismatch(format!(
                    "LOAD CSV reads from a URL, not from {}",
                    kind_name(&other)
                )));
            }
        };
        let unsupported =
            || "This graph reads no files: send the rows as a parameter, and UNWIND it".to_owned();
        let files = session.graph.csv_files().ok_or_else(|| Failure::external_resource(unsupported()))?;
        Ok(Self { reader: files.open(&url, load.format)?, row, url })
    }
}
