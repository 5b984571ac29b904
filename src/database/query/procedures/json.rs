//! `apoc.load.json`, which reads the files and URLs that `LOAD CSV` may. The text is in memory, and is parsed a row at a time.

use std::ops::Range;

use serde_json::value::RawValue;

use super::{
    handler::{Call, CallResult, RowSource, Rows, rows},
    options::Options,
    values::{failed, map, text},
};
use crate::{
    BoxFuture, Error, Failure, Value,
    eval::functions::apoc::json::{from_json, parsed_bytes},
    executor::DynContext,
    model::meter::MemoryReservation,
};

const NAME: &str = "apoc.load.json";
/// Of the text for one page of rows.
const PAGE_BYTES: usize = 16 << 10;

struct Documents {
    text: String,
    rows: std::vec::IntoIter<Range<usize>>,
    _memory: MemoryReservation,
}

pub(super) async fn load(call: Call<'_>, session: &mut DynContext<'_>) -> CallResult {
    let mut options = Options::of_apoc(NAME, &call.arguments[2])?;
    let (fails, _) = (options.boolean("failOnError", true)?, options.finish()?);
    if call.text(1).is_ok_and(|path| !matches!(path, "" | "$")) {
        return Err(failed(
            "apoc.load.json takes no JSON path: select from its value, with UNWIND value.items for example",
        ));
    }
    match read(call.text(0)?, session).await {
        Ok(documents) => Ok(Box::new(documents)),
        Err(error) if !fails && error.code == invalid(&"").code => rows([]),
        Err(error) => Err(error),
    }
}

/// The options of `apoc.import.json`.
pub(super) async fn import_options(call: Call<'_>, _: &mut DynContext<'_>) -> CallResult {
    let mut options = Options::of_apoc("apoc.import.json", &call.arguments[0])?;
    let (key, _) = (options.text("importIdName")?, options.boolean("cleanup", false)?);
    options.set("importIdName", text(key.as_deref().unwrap_or("neo4jImportId")));
    rows([vec![options.finish()?]])
}

fn invalid(why: &dyn std::fmt::Display) -> Error {
    Failure::external_resource(format!("{NAME} cannot read the file: {why}")).into()
}

async fn read(url: &str, session: &mut DynContext<'_>) -> Result<Documents, Error> {
    let files = session.graph.csv_files().ok_or_else(|| invalid(&"this graph reads no files"))?;
    let mut reader =
        files.open_text(&if url.contains(':') { url.to_owned() } else { format!("file:///{url}") })?;
    let (mut text, mut memory, mut rows) = (String::new(), MemoryReservation::default(), Vec::new());
    loop {
        let page = reader.next_page(1).await?;
        page.notifications.into_iter().for_each(|notification| session.run.notify(notification));
        let Some((_, Value::String(part))) = page.rows.first() else { break };
        memory.add(2 * part.len() + 32 * part.matches(['{', ',', '\n']).count(), NAME, &session.run.meter)?;
        text.push_str(part);
    }
    session.run.meter.tick(text.len() / 4)?;
    let range = |part: &RawValue| {
        let start = part.get().as_ptr().addr() - text.as_ptr().addr();
        start..start + part.get().len()
    };
    for document in serde_json::Deserializer::from_str(&text).into_iter::<&RawValue>() {
        let document = document.map_err(|error| invalid(&error))?;
        // An array of objects is a row for each.
        match serde_json::from_str::<Vec<&RawValue>>(document.get()) {
            Ok(items) if items.iter().all(|item| item.get().starts_with('{')) => {
                rows.extend(items.into_iter().map(range));
            }
            Err(_) if !document.get().starts_with('{') => {
                return Err(invalid(&"a document is no object or array"));
            }
            _ => rows.push(range(document)),
        }
    }
    Ok(Documents { text, rows: rows.into_iter(), _memory: memory })
}

impl RowSource for Documents {
    fn next<'a>(&'a mut self, session: &'a mut DynContext<'_>) -> BoxFuture<'a, Result<Option<Rows>, Error>> {
        Box::pin(async move {
            let (meter, mut page, mut bytes) = (&session.run.meter, Rows::new(), 0);
            while bytes < PAGE_BYTES
                && let Some(source) = self.rows.next().map(|range| &self.text[range])
            {
                let _memory = meter.reserve(parsed_bytes(source), NAME)?;
                let value = from_json(serde_json::from_str(source).map_err(|error| invalid(&error))?);
                page.push(vec![meter.adopt(
                    if let Value::Map(_) = value { value } else { map([("result", value)]) },
                    NAME,
                )?]);
                bytes += source.len();
            }
            Ok(Some(page).filter(|page| !page.is_empty()))
        })
    }
}
