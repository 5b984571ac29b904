//! Loads a Cypher script or dump: first it is parsed, then run as a stream.
//!
//! Transactions are those of `:begin` and `:commit`. Other statements are committed in batches, since dumps have one for each node.

use std::{collections::BTreeMap, process::ExitCode, sync::Arc};

use kotoba_client::{Client, Part, Statements};
use kotoba_placement::database::SYSTEM_NAME;
use kotoba_query::{Map, Privilege, Statement};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode, of_statement},
    types::QueryOptions,
};
use serde_json::json;
use tokio::time::Instant;

use super::args::Options;
use crate::{
    args::{ConnectArgs, Output},
    connect::connect,
    files::{at, text::Text, wrong},
    output,
    progress::{Count, Progress},
    query::{
        dialects, parameters,
        script::{Command, Item, Script},
        shell,
    },
    stopped,
};

/// A batch ends with so many statements or bytes.
const BATCH_STATEMENTS: usize = 500;
const BATCH_BYTES: usize = 256 << 10;
const STOPPED: &str = "what is committed stays, and running the script again would repeat it";

type Counters = BTreeMap<String, i64>;

struct Pending {
    line: u64,
    text: String,
    parameters: Arc<Map>,
}

struct Runner {
    client: Client,
    /// What the pending statements name in `USE`.
    used: Option<String>,
    parameters: Arc<Map>,
    pending: Vec<Pending>,
    is_explicit: bool,
    changes: Counters,
    progress: Progress,
}

pub(super) async fn run(
    args: ConnectArgs,
    scripts: &[(String, Text)],
    options: &Options,
    form: Output,
) -> Result<ExitCode, ClusterError> {
    if let Some(flag) = options.flag_for_data() {
        return Err(ClusterError::new(
            ErrorCode::Usage,
            format!("{flag} does not apply to Cypher: leave it out"),
        ));
    }
    let (began, mut statements, mut leftover) = (Instant::now(), 0, None);
    for (name, text) in scripts {
        statements += check(name, text, &mut leftover).map_err(at(name))?;
    }
    if let Some(label) = leftover {
        let next = "name all its parts in one command; `query --autocommit --file` runs one as it is";
        let name = scripts.last().map_or("", |(name, _)| name);
        return Err(wrong(format!(
            "{name}: the dump is cut off, since it never removes its temporary label {label}: copy it again, or {next}"
        )));
    }
    let mut changes = Counters::new();
    if !options.dry_run {
        // A connection would not outlast the parsing, which does not answer its pings.
        let client = &connect(args).await?;
        stopped::advise(STOPPED);
        let progress = Progress::new("statements", statements);
        let mut runner = Runner {
            client: client.clone(),
            used: None,
            parameters: Arc::default(),
            pending: Vec::new(),
            is_explicit: false,
            changes,
            progress,
        };
        for (name, text) in scripts {
            runner.script(text).await.map_err(at(name))?;
        }
        changes = runner.changes;
    }
    let seconds = began.elapsed().as_secs_f64();
    let counters = BTreeMap::from_iter(changes.iter().map(|(name, count)| (name.replace('-', "_"), count)));
    let json = json!({ "statements": statements, "seconds": seconds, "changes": counters, "dry_run": options.dry_run });
    output::print(form, &json, || {
        let changes = String::from_iter(
            changes.iter().map(|(name, count)| format!(", {}: {count}", name.replace('-', " "))),
        );
        format!("{statements} statements in {seconds:.2} s{changes}")
    })?;
    if options.dry_run {
        output::message("a dry run: the statements were parsed, and nothing was written");
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns how many statements there are to run. `leftover` is a dump's temporary label, until a statement removes it.
fn check(name: &str, text: &Text, leftover: &mut Option<&str>) -> Result<u64, ClusterError> {
    let (mut statements, mut begun, mut progress) = (0, None, Count::new("statements parsed"));
    let (mut needless, mut is_in_system) = (BTreeMap::new(), false);
    for item in Script::new(text)? {
        let (line, item) = item?;
        let checked = match item {
            Item::Statement(text) if let Some(why) = dialects::needless(&text) => {
                needless.entry(why).or_insert((0, line)).0 += 1;
                Ok(())
            }
            Item::Statement(text) => {
                statements += 1;
                progress.increment();
                dialects::track_temporary_label(&text, leftover);
                Statement::parse_for_any_database(&text)
                    .map_err(|error| of_statement(error.code, &error.message))
                    .and_then(|_| if is_in_system { shell::check_in_system(&text) } else { Ok(()) })
            }
            Item::Command(Command::Use(name)) => {
                is_in_system = name == SYSTEM_NAME;
                Ok(())
            }
            Item::Command(Command::Begin) => {
                begun.replace(line).map_or(Ok(()), |_| Err(wrong("a transaction is open already")))
            }
            Item::Command(Command::Commit | Command::Rollback) => {
                begun.take().map(drop).ok_or_else(|| wrong("no transaction is open"))
            }
            Item::Command(Command::Source(_)) => {
                Err(wrong(":source is not followed here: name the files, or run it with `query --file`"))
            }
            Item::Command(Command::Unknown(command)) => Err(shell::unknown(&command)),
            Item::Command(Command::Exit) => break,
            Item::Command(Command::Param(_) | Command::Help | Command::History | Command::Nothing) => Ok(()),
        };
        checked.map_err(at(format_args!("line {line}")))?;
    }
    if let Some(line) = begun {
        return Err(wrong(format!("line {line}: this transaction is never committed: is the file cut off?")));
    }
    for (why, (count, line)) in needless {
        output::message(&output::visible(&format!(
            "{name}: {count} left out, since {why} (first at line {line})"
        )));
    }
    Ok(statements)
}

impl Runner {
    async fn script(&mut self, text: &Text) -> Result<(), ClusterError> {
        for item in Script::new(text)? {
            match item? {
                (_, Item::Statement(text)) if dialects::needless(&text).is_some() => {}
                (line, Item::Statement(text)) => {
                    self.statement(Pending { line, text, parameters: Arc::clone(&self.parameters) }).await?;
                }
                (_, Item::Command(command @ (Command::Begin | Command::Commit))) => {
                    self.commit().await?;
                    self.is_explicit = command == Command::Begin;
                }
                (_, Item::Command(Command::Rollback)) => {
                    (self.pending, self.is_explicit) = (Vec::new(), false);
                }
                (line, Item::Command(Command::Param(text))) => {
                    // The expression may read what the statements before it write.
                    if !self.is_explicit {
                        self.commit().await?;
                    }
                    let assigned =
                        parameters::assign(&self.client, &text, Arc::make_mut(&mut self.parameters)).await;
                    assigned.map_err(|error| self.failure(line, &error))?;
                }
                (line, Item::Command(Command::Use(name))) => {
                    let switched = shell::switched(&self.client, &name, self.is_explicit).await;
                    if let Some(other) = switched.map_err(|error| self.failure(line, &error))? {
                        self.commit().await?;
                        self.client = other;
                    }
                }
                (_, Item::Command(Command::Exit)) => break,
                (_, Item::Command(_)) => {}
            }
        }
        self.commit().await
    }

    async fn statement(&mut self, statement: Pending) -> Result<(), ClusterError> {
        let parsed = Statement::parse_for_any_database(&statement.text).ok();
        let used = parsed.as_ref().and_then(Statement::database).map(str::to_owned);
        if std::mem::replace(&mut self.used, used) != self.used && !self.is_explicit {
            self.commit().await?;
        }
        // These cannot share a transaction with the writes around them.
        let is_alone = !self.is_explicit
            && parsed.is_some_and(|parsed| {
                parsed.is_administration()
                    || parsed.privilege() == Privilege::Schema
                    || parsed.needs_autocommit()
            });
        if !is_alone {
            self.pending.push(statement);
            let bytes = || self.pending.iter().map(|statement| statement.text.len()).sum::<usize>();
            let is_full =
                !self.is_explicit && (self.pending.len() == BATCH_STATEMENTS || bytes() >= BATCH_BYTES);
            return if is_full { self.commit().await } else { Ok(()) };
        }
        self.commit().await?;
        let running = async {
            let (mut node, _) =
                self.client.start(&statement.text, &statement.parameters, QueryOptions::default()).await?;
            counters(&mut node).await
        };
        let changes = running.await.map_err(|error| self.failure(statement.line, &error))?;
        self.count(changes, 1);
        Ok(())
    }

    /// Runs the pending statements as one transaction, which is retried on a conflict or a lost node.
    async fn commit(&mut self) -> Result<(), ClusterError> {
        let Some(first) = self.pending.first().map(|statement| statement.line) else { return Ok(()) };
        let pending = Arc::new(std::mem::take(&mut self.pending));
        let committed = self.client.transaction(|node| {
            let pending = Arc::clone(&pending);
            Box::pin(async move {
                let mut changes = Vec::new();
                for Pending { line, text, parameters } in pending.iter() {
                    let running = async {
                        node.run(text, parameters).await?;
                        counters(node).await
                    };
                    changes.extend(running.await.map_err(|error| match error {
                        ClusterError::NoLeader => error,
                        error => at(format_args!("line {line}"))(error),
                    })?);
                }
                Ok(changes)
            })
        });
        let changes = committed.await.map_err(|error| {
            let own =
                if error.code() == ErrorCode::UnknownOutcome { ", and its transaction may be" } else { "" };
            ClusterError::new(
                error.code(),
                format!("{}; what precedes line {first} is committed{own}", error.what()),
            )
        })?;
        self.count(changes, pending.len());
        Ok(())
    }

    fn failure(&self, line: u64, error: &ClusterError) -> ClusterError {
        let first = self.pending.first().map_or(line, |statement| statement.line);
        ClusterError::new(
            error.code(),
            format!("line {line}: {}; what precedes line {first} is committed", error.what()),
        )
    }

    fn count(&mut self, changes: Vec<(String, i64)>, statements: usize) {
        changes.into_iter().for_each(|(name, count)| *self.changes.entry(name).or_default() += count);
        (0..statements).for_each(|_| self.progress.increment());
    }
}

/// Skips a statement's rows.
async fn counters(node: &mut Statements) -> Result<Vec<(String, i64)>, ClusterError> {
    loop {
        if let Part::Done(summary) = node.next().await? {
            return Ok(summary.counters.into_iter().collect());
        }
    }
}
