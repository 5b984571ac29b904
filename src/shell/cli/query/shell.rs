//! Runs statements and commands as cypher-shell does: each statement is a transaction, unless `:begin` has opened one.

use std::{
    env,
    ops::ControlFlow,
    path::{Path, PathBuf},
};

use kotoba_client::{Client, Statements};
use kotoba_placement::database::{DEFAULT_NAME, SYSTEM_NAME};
use kotoba_query::{Identifier, Literal, Map, Statement};
use kotoba_rpc::error::{ClusterError, ErrorCode};

use super::{
    Progress, Settings, dialects, parameters, print,
    script::{Command, Item, Located, Script},
};
use crate::{
    files::{
        at,
        text::{Text, name_of},
    },
    output,
};

const HELP: &str = "\
A statement ends with a semicolon. Commands end with their line:
  :begin             opens a transaction; without one, each statement is its own
  :commit            commits it
  :rollback          rolls it back
  :param NAME => 1   sets $NAME to the value of an expression; so does :param {NAME: 1}
  :param             lists the parameters, and :param clear forgets them
  :source FILE       runs a file
  :use NAME          goes on in another database
  :history           lists earlier statements
  :help              shows this
  :exit              ends, as ctrl-d does
Tab completes, the arrow keys bring back earlier statements, and ctrl-c stops one.
To see what is there: CALL db.labels();  MATCH (n) RETURN n LIMIT 5;";
/// Files that `:source` may nest.
const SOURCES_MAX: usize = 16;

enum Transaction {
    None,
    Open(Box<Statements>),
    /// It has failed. Statements that were meant for it must not run by themselves.
    Aborted,
}

pub(super) struct Shell<'s> {
    client: Client,
    pub(super) parameters: Map,
    settings: Settings,
    encoding: Option<&'s str>,
    transaction: Transaction,
    /// The last `:use` has named `system`.
    is_in_system: bool,
    sources: usize,
}

fn usage(what: impl Into<String>) -> ClusterError {
    ClusterError::new(ErrorCode::Usage, what)
}

/// No shell expands the `~/` of a command's argument.
fn expand_home(path: &str) -> PathBuf {
    let within = path.strip_prefix("~/").zip(env::var_os("HOME"));
    within.map_or_else(|| path.into(), |(rest, home)| Path::new(&home).join(rest))
}

pub(super) fn no_transaction() -> ClusterError {
    usage("no transaction is open: :begin opens one")
}

/// The error for a command that does not exist.
pub(crate) fn unknown(command: &str) -> ClusterError {
    usage(format!(
        "{command:?} is unknown: the commands are :begin, :commit, :rollback, :param, :source, :use, :history, :help and :exit"
    ))
}

/// The client after `:use`, unless it stays in its database. The commands of `system` run in any.
pub(crate) async fn switched(
    client: &Client,
    name: &str,
    is_in_transaction: bool,
) -> Result<Option<Client>, ClusterError> {
    if name == SYSTEM_NAME {
        return Ok(None);
    }
    let other = client.database(if name.is_empty() { DEFAULT_NAME } else { name }).await?;
    let id_of = async |client: &Client| client.refresh().await.map(|config| config.cluster_id);
    match Some(id_of(&other).await?) == id_of(client).await.ok() {
        true => Ok(None),
        false if is_in_transaction => {
            Err(usage("a transaction uses one database: end it with :commit or :rollback"))
        }
        false => Ok(Some(other)),
    }
}

/// Refuses a write after `:use system`, which would go to the database that was used before.
pub(crate) fn check_in_system(text: &str) -> Result<(), ClusterError> {
    let writes_here = Statement::parse_for_any_database(text).is_ok_and(|statement| {
        !statement.is_read_only() && !statement.is_administration() && statement.chosen_database().is_none()
    });
    if writes_here {
        return Err(usage(
            "the statement writes, and the database system takes no data: choose another with :use",
        ));
    }
    Ok(())
}

impl<'s> Shell<'s> {
    pub(super) fn new(
        client: &'s Client,
        parameters: Map,
        settings: Settings,
        encoding: Option<&'s str>,
    ) -> Self {
        Self {
            client: client.clone(),
            parameters,
            settings,
            encoding,
            transaction: Transaction::None,
            is_in_system: false,
            sources: 0,
        }
    }

    pub(super) fn is_in_transaction(&self) -> bool {
        !matches!(self.transaction, Transaction::None)
    }

    /// Aborts an open transaction after an error or an interruption.
    pub(super) fn abort(&mut self) {
        self.sources = 0;
        if self.is_in_transaction() {
            self.transaction = Transaction::Aborted;
        }
    }

    /// Breaks at `:exit`.
    pub(super) async fn run(&mut self, item: Item) -> Result<ControlFlow<()>, ClusterError> {
        match item {
            Item::Statement(statement) => self.statement(&statement).await?,
            Item::Command(Command::Begin) => self.begin().await?,
            Item::Command(Command::Commit) => self.commit().await?,
            Item::Command(Command::Rollback) => {
                match std::mem::replace(&mut self.transaction, Transaction::None) {
                    Transaction::None => return Err(no_transaction()),
                    Transaction::Open(mut node) => node.roll_back().await?,
                    Transaction::Aborted => {}
                }
            }
            Item::Command(Command::Param(text)) if ["", "list"].contains(&text.as_str()) => {
                for (name, value) in &self.parameters {
                    output::line(&output::visible(&format!(
                        ":param {} => {}",
                        Identifier(name),
                        Literal(value)
                    )))?;
                }
            }
            Item::Command(Command::Param(text)) => {
                parameters::assign(&self.client, &text, &mut self.parameters).await?;
            }
            Item::Command(Command::Source(path)) => return Box::pin(self.source(&expand_home(&path))).await,
            Item::Command(Command::Use(name)) => self.use_database(&name).await?,
            Item::Command(Command::Help) => output::line(HELP)?,
            Item::Command(Command::Nothing | Command::History) => {}
            Item::Command(Command::Exit) => return Ok(ControlFlow::Break(())),
            Item::Command(Command::Unknown(command)) => return Err(unknown(&command)),
        }
        Ok(ControlFlow::Continue(()))
    }

    pub(super) async fn use_database(&mut self, name: &str) -> Result<(), ClusterError> {
        if let Some(other) = switched(&self.client, name, self.is_in_transaction()).await? {
            (self.client, self.settings.snapshot.after) = (other, Default::default());
        }
        self.is_in_system = name == SYSTEM_NAME;
        Ok(())
    }

    pub(super) async fn begin(&mut self) -> Result<(), ClusterError> {
        if self.is_in_transaction() {
            return Err(usage("a transaction is open already; next: end it with :commit or :rollback"));
        }
        let mut node = self.client.statements_with(self.settings.snapshot).await?;
        node.begin().await?;
        self.transaction = Transaction::Open(Box::new(node));
        Ok(())
    }

    pub(super) async fn commit(&mut self) -> Result<(), ClusterError> {
        match std::mem::replace(&mut self.transaction, Transaction::None) {
            Transaction::None => Err(no_transaction()),
            Transaction::Open(mut node) => Progress::new().during(node.commit()).await,
            Transaction::Aborted => {
                Err(usage("the transaction had failed, and has changed nothing: run it again from :begin"))
            }
        }
    }

    async fn statement(&mut self, statement: &str) -> Result<(), ClusterError> {
        if let Some(why) = dialects::needless(statement) {
            output::message(&output::visible(&format!("left out, since {why}: {statement}")));
            return Ok(());
        }
        if self.is_in_system {
            check_in_system(statement)?;
        }
        let mut progress = Progress::new();
        if !self.is_in_transaction() {
            let start = self.client.start(statement, &self.parameters, self.settings.snapshot);
            let (mut node, first) = progress.during(start).await?;
            return print(&mut node, first, progress, self.settings).await;
        }
        let Transaction::Open(mut node) = std::mem::replace(&mut self.transaction, Transaction::Aborted)
        else {
            return Err(usage(
                "the transaction has failed, so this statement was not run: end it with :rollback",
            ));
        };
        let first = progress.during(node.start(statement, &self.parameters)).await?;
        print(&mut node, first, progress, self.settings).await?;
        self.transaction = Transaction::Open(node);
        Ok(())
    }

    async fn source(&mut self, path: &Path) -> Result<ControlFlow<()>, ClusterError> {
        if self.sources == SOURCES_MAX {
            return Err(usage(format!(":source is nested {SOURCES_MAX} deep: does a file source itself?")));
        }
        let text = Text::open(path, self.encoding).map_err(at(name_of(path)))?;
        let depth = self.sources;
        self.sources += 1;
        let ran = self.run_all(Script::new(&text)?).await;
        self.sources = depth;
        ran.map_err(at(name_of(path)))
    }

    /// Stops at the first error, and names its line.
    pub(super) async fn run_all(
        &mut self,
        items: impl Iterator<Item = Result<Located, ClusterError>>,
    ) -> Result<ControlFlow<()>, ClusterError> {
        let mut statements = 0;
        for item in items {
            let (line, item) = item?;
            let is_statement = matches!(item, Item::Statement(_));
            statements += u64::from(is_statement);
            let place = |error: ClusterError| {
                let statement = if is_statement {
                    format!("statement {statements}, which begins in ")
                } else {
                    String::new()
                };
                ClusterError::new(error.code(), format!("{}, in {statement}line {line}", error.what()))
            };
            if self.run(item).await.map_err(place)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}
