//! Procedures whose rows are made as they are taken.

use std::fmt;

use super::Procedure;
use crate::{BoxFuture, Error, Value, executor::DynContext, model::meter::value_bytes, plan::Slot};

/// Bytes of rows after which a page ends.
const PAGE_BYTES: usize = 1 << 20;
const PAGE_ROWS: usize = 1024;

pub(crate) type Rows = Vec<Vec<Value>>;

/// Values by the names of their columns.
pub(crate) type Fields = Vec<(&'static str, Value)>;

pub(crate) type CallResult = Result<Box<dyn RowSource>, Error>;

pub(crate) type Handler = for<'a> fn(Call<'a>, &'a mut DynContext<'_>) -> BoxFuture<'a, CallResult>;

/// Makes a [`Handler`] of an asynchronous function.
macro_rules! handler {
    ($function:path) => {
        |call, session| Box::pin($function(call, session))
    };
}
pub(crate) use handler;

/// A call for one input row.
#[derive(Clone, Copy)]
pub(crate) struct Call<'a> {
    pub(crate) procedure: &'a Procedure,
    pub(crate) arguments: &'a [Value],
    pub(crate) yielded: &'a [(usize, Slot)],
}

impl<'a> Call<'a> {
    pub(crate) fn name(&self) -> &'a str {
        &self.procedure.name
    }

    pub(crate) fn yields(&self, column: &str) -> bool {
        self.yielded.iter().any(|(index, _)| *self.procedure.columns[*index].0 == *column)
    }

    /// An argument that must be a string.
    pub(crate) fn text(&self, index: usize) -> Result<&'a str, Error> {
        let Value::String(text) = &self.arguments[index] else {
            return Err(super::values::failed(format!(
                "{} needs a string for {}",
                self.name(),
                self.procedure.arguments[index].0
            )));
        };
        Ok(text)
    }

    /// The fields that the procedure has columns for, in their order.
    pub(crate) fn row(&self, fields: &[(impl AsRef<str>, Value)]) -> Vec<Value> {
        let field = |column: &str| {
            fields.iter().find(|field| field.0.as_ref() == column).map(|field| field.1.clone())
        };
        self.procedure.columns.iter().map(|(column, _)| field(column).unwrap_or(Value::Null)).collect()
    }

    pub(crate) fn one_row(&self, fields: &[(&str, Value)]) -> CallResult {
        rows([self.row(fields)])
    }
}

pub(crate) trait RowSource: Send {
    /// The next rows, which may be none. `None`: the end.
    fn next<'a>(&'a mut self, session: &'a mut DynContext<'_>) -> BoxFuture<'a, Result<Option<Rows>, Error>>;
}

impl fmt::Debug for dyn RowSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RowSource")
    }
}

pub(crate) fn rows(rows: impl IntoIterator<Item = Vec<Value>, IntoIter: Send + 'static>) -> CallResult {
    Ok(Box::new(Pages(Box::new(rows.into_iter()))))
}

/// The next rows of an iterator, within bounds. `None`: the end.
pub(crate) fn next_page(rows: &mut dyn Iterator<Item = Vec<Value>>) -> Option<Rows> {
    let (mut page, mut bytes) = (Rows::new(), 0);
    while page.len() < PAGE_ROWS
        && bytes < PAGE_BYTES
        && let Some(row) = rows.next()
    {
        bytes += row.iter().map(value_bytes).sum::<usize>();
        page.push(row);
    }
    Some(page).filter(|page| !page.is_empty())
}

struct Pages(Box<dyn Iterator<Item = Vec<Value>> + Send>);

impl RowSource for Pages {
    fn next<'a>(&'a mut self, _: &'a mut DynContext<'_>) -> BoxFuture<'a, Result<Option<Rows>, Error>> {
        Box::pin(std::future::ready(Ok(next_page(&mut self.0))))
    }
}

/// Keeps something, such as a reservation of memory, as long as the rows.
pub(crate) fn with_guard(source: Box<dyn RowSource>, guard: impl Send + 'static) -> Box<dyn RowSource> {
    Box::new((source, guard))
}

impl<T: Send> RowSource for (Box<dyn RowSource>, T) {
    fn next<'a>(&'a mut self, session: &'a mut DynContext<'_>) -> BoxFuture<'a, Result<Option<Rows>, Error>> {
        self.0.next(session)
    }
}
