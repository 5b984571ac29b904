//! `query`: statements of Cypher, from an argument, a file, standard input or a prompt.

mod complete;
mod parameters;
mod prompt;
mod sheet;
pub(super) mod show;
mod snapshot;
mod split;

use std::{io::IsTerminal as _, process::ExitCode, time::Duration};

use tokio::time::{Instant, timeout_at};

use self::show::Printer;
pub(super) use self::snapshot::SnapshotArgs;
use super::{
    args::{QueryArgs, QueryOutput},
    connect::connect,
    output,
};
use crate::{
    client::{Client, Part, Statements},
    error::{ClusterError, ErrorCode},
    query::Map,
    runtime::tasks,
    types::{QueryOptions, ReadLevel},
};

/// A statement that takes longer says now and then how far it is.
const PROGRESS: Duration = Duration::from_secs(2);

/// How all statements of a command are run and printed.
#[derive(Clone, Copy)]
struct Settings {
    snapshot: QueryOptions,
    form: QueryOutput,
}

pub(super) async fn run(args: QueryArgs) -> Result<ExitCode, ClusterError> {
    let encoding = args.encoding.as_deref();
    let parameters = parameters::read(&args.parameters, encoding)?;
    let text = match (args.statement, args.file) {
        (Some(statement), _) => Some(statement),
        (None, None) if std::io::stdin().is_terminal() => None,
        (None, file) => Some(super::files::text::read(file.as_deref().unwrap_or("-".as_ref()), encoding)?),
    };
    let settings = Settings { snapshot: args.snapshot.options(), form: args.output };
    let client = connect(args.connect).await?;
    match text {
        Some(text) => all(&client, &text, &parameters, settings).await?,
        None => prompt::run(&client, &parameters, settings).await?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs the statements of a text as one transaction.
async fn all(client: &Client, text: &str, parameters: &Map, settings: Settings) -> Result<(), ClusterError> {
    let (mut statements, rest) = split::statements(text);
    statements.extend((!split::is_blank(rest)).then_some(rest));
    match statements[..] {
        [] => Err(ClusterError::new(ErrorCode::Usage, "there is no statement")),
        [statement] => one(client, statement, parameters, settings).await,
        _ => {
            let mut node = client.statements_with(settings.snapshot).await?;
            node.begin().await?;
            for (number, statement) in (1..).zip(&statements) {
                let running = async {
                    let mut progress = Progress::new();
                    let first = progress.during(node.start(statement, parameters)).await?;
                    print(&mut node, first, progress, settings).await
                };
                running.await.map_err(|error| {
                    let what = format!(
                        "{}, in statement {number}; the text has changed no node and no relationship",
                        error.what()
                    );
                    ClusterError::new(error.code(), what)
                })?;
            }
            Progress::new().during(node.commit()).await
        }
    }
}

/// Runs a statement as a transaction of its own.
async fn one(
    client: &Client,
    statement: &str,
    parameters: &Map,
    settings: Settings,
) -> Result<(), ClusterError> {
    let mut progress = Progress::new();
    let (mut node, first) = progress.during(client.start(statement, parameters, settings.snapshot)).await?;
    print(&mut node, first, progress, settings).await
}

/// Prints a result as it comes.
async fn print(
    node: &mut Statements,
    mut part: Part,
    mut progress: Progress,
    Settings { snapshot, form }: Settings,
) -> Result<(), ClusterError> {
    let mut printer = Printer::new(form);
    loop {
        printer.freshness = (snapshot.level != ReadLevel::Strong).then(|| node.freshness());
        let text = printer.print(&part);
        // A slow reader must not keep this side from answering the node's pings.
        let printed = tasks::blocking(move || output::write(text.as_bytes())).await;
        printed.map_err(|panicked| ClusterError::new(ErrorCode::Internal, panicked.to_string()))??;
        progress.rows = printer.rows;
        if let Part::Done(summary) = part {
            node.notifications().iter().for_each(|line| output::message(line));
            if form == QueryOutput::Table {
                output::message(&show::footer(printer.rows, &summary, progress.began.elapsed()));
            }
            if let Some(freshness) = printer.freshness.filter(|_| form != QueryOutput::Json) {
                output::message(&snapshot::describe(&freshness));
            }
            return Ok(());
        }
        part = progress.during(node.next()).await?;
    }
}

/// The result of a statement as a table.
pub(super) async fn table(client: &Client, statement: &str) -> Result<String, ClusterError> {
    let (mut node, mut printer, mut text) =
        (client.statements().await?, Printer::new(QueryOutput::Table), String::new());
    node.run(statement, &Map::new()).await?;
    loop {
        let part = node.next().await?;
        text.push_str(&printer.print(&part));
        if let Part::Done(_) = part {
            return Ok(text);
        }
    }
}

/// Says now and then how far a statement is.
struct Progress {
    began: Instant,
    told: Instant,
    rows: usize,
}

impl Progress {
    fn new() -> Self {
        Self { began: Instant::now(), told: Instant::now(), rows: 0 }
    }

    async fn during<T>(&mut self, work: impl Future<Output = T>) -> T {
        tokio::pin!(work);
        loop {
            if self.told.elapsed() >= PROGRESS {
                self.told = Instant::now();
                output::message(&format!(
                    "running for {} s, {} rows so far …",
                    self.began.elapsed().as_secs(),
                    self.rows
                ));
            }
            if let Ok(done) = timeout_at(self.told + PROGRESS, &mut work).await {
                return done;
            }
        }
    }
}
