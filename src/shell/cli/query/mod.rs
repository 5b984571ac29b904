//! `query`: statements of Cypher, from an argument, a file, standard input or a prompt.

mod complete;
pub(super) mod dialects;
mod history;
pub(super) mod parameters;
mod prompt;
pub(super) mod script;
mod sheet;
pub(super) mod shell;
mod show;
mod snapshot;

use std::{collections::BTreeSet, io::IsTerminal as _, process::ExitCode, time::Duration};

use kotoba_client::{Client, Part, Statements};
use kotoba_placement::database::{DEFAULT_NAME, SYSTEM_NAME};
use kotoba_query::{Map, Statement};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::{QueryOptions, ReadLevel},
};
use kotoba_runtime::tasks;
use tokio::time::{Instant, timeout_at};

pub(super) use self::snapshot::SnapshotArgs;
use self::{
    script::{Command, Item, Located, Script},
    shell::Shell,
    show::Printer,
};
use super::{
    args::{QueryArgs, QueryOutput},
    connect::connect,
    files::{
        at,
        text::{Text, name_of},
    },
    output,
};

/// The interval of a long statement's progress messages.
const PROGRESS: Duration = Duration::from_secs(2);

/// How all statements of a command are run and printed.
#[derive(Clone, Copy)]
struct Settings {
    snapshot: QueryOptions,
    form: QueryOutput,
}

pub(super) async fn run(args: QueryArgs) -> Result<ExitCode, ClusterError> {
    let encoding = args.encoding.as_deref();
    let (assignments, values): (Vec<_>, Vec<_>) =
        args.parameters.into_iter().partition(|it| parameters::is_assignment(it));
    let mut parameters = parameters::read(&values, encoding)?;
    let file = match (&args.statement, &args.file) {
        (Some(_), _) => None,
        (None, None) if std::io::stdin().is_terminal() => None,
        (None, file) => {
            let path = file.as_deref().unwrap_or("-".as_ref());
            Some(Text::open(path, encoding).map_err(at(name_of(path)))?)
        }
    };
    let items = || -> Result<Box<dyn Iterator<Item = Result<Located, ClusterError>>>, ClusterError> {
        Ok(match &file {
            Some(text) => Box::new(Script::new(text)?),
            None => {
                Box::new(script::items(args.statement.as_deref().unwrap_or_default()).into_iter().map(Ok))
            }
        })
    };
    let scope = (args.statement.is_some() || file.is_some()).then(|| Scope::of(items()?)).transpose()?;
    let settings = Settings { snapshot: args.snapshot.options(), form: args.output };
    let client = connect(args.connect).await?;
    for assignment in assignments {
        parameters::assign(&client, &assignment, &mut parameters).await?;
    }
    let mut shell = Shell::new(&client, parameters, settings, encoding);
    let failed = |state: &'static str| {
        move |error: ClusterError| ClusterError::new(error.code(), format!("{}; {state}", error.what()))
    };
    match scope {
        None => prompt::run(&client, shell).await?,
        Some(Scope::Single(item)) => _ = shell.run(item).await?,
        Some(Scope::Whole(database)) if !args.autocommit => {
            if let Some(name) = database {
                shell.use_database(&name).await?;
            }
            shell.begin().await?;
            _ = shell.run_all(items()?).await.map_err(failed(
                "the script is one transaction, and is rolled back (with --autocommit each statement is one)",
            ))?;
            shell.commit().await?;
        }
        Some(Scope::Whole(_) | Scope::Each) => {
            _ = shell.run_all(items()?).await.map_err(failed("earlier transactions are committed"))?;
            if shell.is_in_transaction() {
                return Err(ClusterError::new(
                    ErrorCode::Usage,
                    "the last transaction has no :commit, and is rolled back",
                ));
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// The transaction boundaries of a script.
enum Scope {
    /// The script has a single item.
    Single(Item),
    /// All of it, in the database of the `:use` that it begins with.
    Whole(Option<String>),
    /// Each statement, or what `:begin` opens.
    Each,
}

impl Scope {
    fn of(items: impl Iterator<Item = Result<Located, ClusterError>>) -> Result<Self, ClusterError> {
        let (mut first, mut count, mut statements, mut has_own) = (None, 0, 0, false);
        // What `:use` has chosen, and the databases of the statements. `None` is the one that the script begins in.
        let (mut used, mut databases) = (None, BTreeSet::new());
        for item in items {
            let (line, item) = item?;
            let place = at(format!("line {line}"));
            match &item {
                Item::Statement(text) => {
                    statements += 1;
                    databases.insert(further_database(text).or_else(|| used.clone()));
                }
                Item::Command(Command::Use(name)) if used.is_some() || is_further(name) => {
                    has_own |= used.replace(name.clone()).is_some() || statements > 0;
                }
                Item::Command(Command::Begin | Command::Source(_)) => has_own = true,
                Item::Command(Command::Commit | Command::Rollback) if !has_own => {
                    return Err(place(shell::no_transaction()));
                }
                Item::Command(Command::Unknown(command)) => return Err(place(shell::unknown(command))),
                Item::Command(_) => {}
            }
            count += 1;
            first.get_or_insert(item);
        }
        match first {
            None => Err(ClusterError::new(ErrorCode::Usage, "there is no statement")),
            Some(item) if count == 1 && !has_own => Ok(Self::Single(item)),
            // No transaction spans two databases.
            Some(_) if statements > 1 && !has_own && databases.len() == 1 => Ok(Self::Whole(used)),
            Some(_) => Ok(Self::Each),
        }
    }
}

fn is_further(database: &str) -> bool {
    !["", DEFAULT_NAME, SYSTEM_NAME].contains(&database)
}

/// What a statement's `USE` names, unless every cluster has that database.
fn further_database(text: &str) -> Option<String> {
    text.split_whitespace().find(|word| word.eq_ignore_ascii_case("USE"))?;
    let statement = Statement::parse_for_any_database(text).ok()?;
    statement.chosen_database().filter(|name| is_further(name)).map(str::to_owned)
}

/// Streams a result to standard output.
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

/// Reports a statement's progress periodically.
struct Progress {
    began: Instant,
    reported_at: Instant,
    rows: usize,
}

impl Progress {
    fn new() -> Self {
        Self { began: Instant::now(), reported_at: Instant::now(), rows: 0 }
    }

    async fn during<T>(&mut self, work: impl Future<Output = T>) -> T {
        tokio::pin!(work);
        loop {
            if self.reported_at.elapsed() >= PROGRESS {
                self.reported_at = Instant::now();
                output::message(&format!(
                    "running for {} s, {} rows so far …",
                    self.began.elapsed().as_secs(),
                    self.rows
                ));
            }
            if let Ok(done) = timeout_at(self.reported_at + PROGRESS, &mut work).await {
                return done;
            }
        }
    }
}
