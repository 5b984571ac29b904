//! Procedures: what `CALL` finds by name.
//!
//! | module | is for |
//! |---|---|
//! | `registry` | the built-in procedures; `docs/reference/procedures.md` is generated from it |
//! | `cypher/` | the bodies that are written in Cypher, and run as subqueries |
//! | `graph` | the procedures that the graph runs itself |
//! | `handler` | the bodies whose rows are made as they are taken |
//! | `options`, `values`, `entities` | their arguments |
//! | `dynamic`, `periodic` | statements from texts |
//! | `json`, `meta`, `refactor` | parts of `apoc.load`, `apoc.meta` and `apoc.refactor` |
//! | `native` | the other bodies, which only read |
//! | `rules` | the rows of `SHOW INDEXES` and `SHOW CONSTRAINTS` |
//! | `subgraph` | the search of `apoc.path` |
//! | `users` | the rows of `SHOW USERS` and `SHOW ROLES` |

mod databases;
mod dynamic;
mod entities;
mod graph;
pub(crate) mod handler;
mod json;
mod meta;
mod native;
pub(crate) mod options;
mod periodic;
pub(crate) mod refactor;
mod registry;
mod rules;
mod subgraph;
mod users;
pub(crate) mod values;

use std::sync::{Arc, LazyLock};

pub use self::graph::GraphProcedure;
pub(super) use self::native::KERNEL_VERSION;
use self::{
    handler::Handler,
    native::Native,
    values::{text, texts},
};
use crate::{
    effect::Effect,
    eval::Kind,
    executor::DynContext,
    model::{
        compare::equal, error::Error, schema::EntityKind, text::kind_name, users::Privilege, value::Value,
    },
    parser::{
        self,
        ast::{self, Query},
    },
    plan::{Benefit, Expr},
};

/// Seeks nodes by labels that are computed.
pub(super) const FIND_NODES: &str = "db.findNodes";

/// Whether only the bodies of built-in procedures and functions can call one with this name.
pub(crate) fn is_internal(name: &str) -> bool {
    name.starts_with("internal.")
}

/// A procedure, with the names and types of what it takes and gives.
#[derive(Clone, Debug)]
pub struct Procedure {
    pub(crate) name: Arc<str>,
    pub(crate) arguments: Vec<(Arc<str>, Kind)>,
    /// The values of the last arguments, where a call leaves them out.
    defaults: Vec<Value>,
    pub(crate) columns: Vec<(Arc<str>, Kind)>,
    pub(crate) signature: Arc<str>,
    description: &'static str,
    pub(crate) effect: Effect,
    pub(crate) benefit: Benefit,
    body: Body,
}

#[derive(Clone, Debug)]
enum Body {
    /// A fixed table of arguments and results.
    Table(Vec<Vec<Value>>),
    Native(Native),
    /// With the privilege that it needs. Above reading, it needs a transaction for writing.
    Handler(Handler, Privilege),
    /// A full-text search, whose rows come a page at a time.
    TextSearch(EntityKind),
    /// The graph runs it, a page of rows at a time.
    Graph(GraphProcedure),
    /// A query that sees the arguments as variables. A column that it does not return is null.
    Cypher(Arc<Query>),
}

/// The procedures that a statement can call.
#[derive(Clone, Debug)]
pub struct Procedures(Vec<Arc<Procedure>>);

static BUILT_IN: LazyLock<Procedures> =
    LazyLock::new(|| Procedures(registry::built_in().map(Arc::new).collect()));

impl Default for Procedures {
    /// The built-in ones.
    fn default() -> Self {
        BUILT_IN.clone()
    }
}

impl Procedures {
    /// The built-in ones, without a copy.
    #[doc(hidden)]
    pub fn built_in() -> &'static Self {
        &BUILT_IN
    }

    /// Adds one. Of two with the same name, the later one is called.
    pub fn add(&mut self, procedure: Procedure) {
        self.0.insert(0, Arc::new(procedure));
    }

    #[doc(hidden)]
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.listed().map(|procedure| &*procedure.name)
    }

    fn listed(&self) -> impl Iterator<Item = &Arc<Procedure>> {
        self.0.iter().filter(|procedure| !procedure.is_internal())
    }

    pub(crate) fn built_in_columns(name: &str) -> Vec<Arc<str>> {
        let procedures = Self::built_in();
        procedures
            .named(name)
            .into_iter()
            .flat_map(|it| &it.columns)
            .map(|(name, _)| Arc::clone(name))
            .collect()
    }

    pub(crate) fn named(&self, name: &str) -> Option<&Arc<Procedure>> {
        self.0.iter().find(|procedure| procedure.name.eq_ignore_ascii_case(name))
    }
}

impl Procedure {
    /// A procedure that answers from a table. Its signature is written like
    /// `people.find(name :: STRING?) :: (city :: STRING?, age :: INTEGER?)`; a row holds arguments, then columns.
    ///
    /// # Errors
    ///
    /// Where the signature is not like that, or a row has another length.
    pub fn table(signature: &str, rows: Vec<Vec<Value>>) -> Result<Self, Error> {
        let is_whole = |procedure: &Self| matches!(&procedure.body, Body::Table(rows) if rows.iter().all(|row| row.len() == procedure.arguments.len() + procedure.columns.len()));
        Self::new(signature, "", Body::Table(rows)).filter(is_whole).ok_or_else(|| {
            Error::argument("A signature is like name(argument :: TYPE) :: (column :: TYPE), and a row has a value for each")
        })
    }

    fn new(signature: &str, description: &'static str, body: Body) -> Option<Self> {
        let (name, rest) = signature.split_once('(')?;
        let (arguments, rest) = rest.split_once(')')?;
        let columns = rest.trim().strip_prefix("::")?.trim().trim_start_matches('(').split(')').next()?;
        let mut defaults = Vec::new();
        let (arguments, columns) = (fields(arguments, &mut defaults)?, fields(columns, &mut Vec::new())?);
        Some(Self {
            name: name.trim().into(),
            arguments,
            defaults,
            columns,
            signature: signature.into(),
            description,
            effect: Effect::Read,
            benefit: Benefit::None,
            body,
        })
    }

    pub(crate) fn with_handler(
        signature: &str,
        description: &'static str,
        effect: Effect,
        handler: Handler,
    ) -> Self {
        let body =
            Body::Handler(handler, if effect == Effect::Write { Privilege::Write } else { Privilege::Read });
        Self { effect, ..Self::new(signature, description, body).expect("a valid signature") }
    }

    pub(crate) fn with_benefit(self, benefit: Benefit) -> Self {
        Self { benefit, ..self }
    }

    pub(crate) fn handler(&self) -> Option<Handler> {
        if let Body::Handler(handler, _) = self.body { Some(handler) } else { None }
    }

    /// Whether it takes all its input first, and runs for all of it whether or not its rows are wanted.
    pub(crate) fn is_eager(&self) -> bool {
        self.handler().is_some() && self.effect > Effect::Read
    }

    /// Whether its statement goes on at a later snapshot.
    pub(crate) fn commits_batches(&self) -> bool {
        self.effect == Effect::Irreversible && matches!(self.body, Body::Handler(_, Privilege::Write))
    }

    pub(crate) fn is_internal(&self) -> bool {
        self.handler().is_some() && is_internal(&self.name)
    }

    /// Whether its rows follow from its arguments and the entities of the snapshot, at any later time.
    pub(crate) fn is_repeatable(&self) -> bool {
        match self.body {
            Body::Native(native) => {
                matches!(native, Native::FindNodes | Native::Subgraph | Native::Validate)
                    || self.lists_names()
            }
            Body::Handler(..) => {
                registry::INTERNAL.iter().any(|(signature, _)| **signature == *self.signature)
            }
            Body::TextSearch(_) | Body::Graph(_) => false,
            Body::Table(_) | Body::Cypher(_) => true,
        }
    }

    /// Whether it needs a transaction for writing. `TERMINATE TRANSACTIONS` and changes of named graphs do not.
    pub(crate) fn writes(&self) -> bool {
        self.effect > Effect::Read
            && !matches!(self.body, Body::Native(_) | Body::Handler(_, Privilege::Read))
    }

    /// The number of arguments without a default.
    pub(crate) fn required(&self) -> usize {
        self.arguments.len() - self.defaults.len()
    }

    /// Adds the arguments that a call has left out.
    pub(crate) fn with_defaults(&self, mut given: Vec<Expr>) -> Vec<Expr> {
        given.extend(self.defaults[given.len() - self.required()..].iter().cloned().map(Expr::Constant));
        given
    }

    /// Its body, if that is written in Cypher.
    pub(crate) fn query(&self) -> Option<&Query> {
        if let Body::Cypher(query) = &self.body { Some(query) } else { None }
    }

    /// What a call needs. A body in Cypher becomes a part of the plan, and counts there.
    pub(crate) fn privilege(&self) -> Privilege {
        match self.body {
            Body::Native(native) => native.privilege(),
            Body::Handler(_, privilege) => privilege,
            Body::Table(_) | Body::TextSearch(_) => Privilege::Read,
            Body::Graph(procedure) => procedure.privilege(),
            Body::Cypher(_) => Privilege::default(),
        }
    }

    /// Whether it lists labels, types or property names.
    pub(crate) fn lists_names(&self) -> bool {
        matches!(&*self.name, "db.labels" | "db.relationshipTypes" | "db.propertyKeys")
    }

    /// What it finds, if it is a full-text search.
    pub(crate) fn text_search(&self) -> Option<EntityKind> {
        if let Body::TextSearch(entity) = self.body { Some(entity) } else { None }
    }

    pub(crate) fn of_graph(&self) -> Option<GraphProcedure> {
        if let Body::Graph(procedure) = self.body { Some(procedure) } else { None }
    }

    pub(crate) fn check_types(&self, arguments: &[Value]) -> Result<(), Error> {
        let mut typed = arguments.iter().zip(&self.arguments);
        typed.find(|(value, (_, kind))| !Kind::of_value(value).meets(*kind)).map_or(
            Ok(()),
            |(value, (name, _))| {
                Err(Error::type_mismatch(format!(
                    "{} does not take {} for {name}",
                    self.name,
                    kind_name(value)
                )))
            },
        )
    }

    /// Its rows for these arguments.
    pub(crate) async fn call(
        &self,
        arguments: &[Value],
        session: &mut DynContext<'_>,
    ) -> Result<Vec<Vec<Value>>, Error> {
        let is_same = |(asked, given): (&Value, &Value)| {
            equal(asked, given) == Some(true) || (*asked == Value::Null && *given == Value::Null)
        };
        match &self.body {
            Body::Native(native) => {
                self.check_types(arguments)?;
                native.call(arguments, session).await
            }
            Body::Table(rows) => {
                let hits = rows.iter().filter(|row| row.iter().zip(arguments).all(is_same));
                Ok(hits.map(|row| row[self.arguments.len()..].to_vec()).collect())
            }
            Body::TextSearch(_) | Body::Graph(_) | Body::Handler(..) => {
                unreachable!("the executor opens a cursor")
            }
            Body::Cypher(_) => unreachable!("the binder makes it a subquery"),
        }
    }
}

impl Body {
    fn cypher(text: &str) -> Self {
        match parser::parse(text, |_| Vec::new()).map(|statement| statement.body) {
            Ok(ast::Body::Query(query)) => Self::Cypher(query.into()),
            other => panic!("a built-in procedure is no query: {other:?}"),
        }
    }
}

/// `name :: TYPE?, name = default :: TYPE, ..`
fn fields(text: &str, defaults: &mut Vec<Value>) -> Option<Vec<(Arc<str>, Kind)>> {
    let fields = text.split(',').map(str::trim).filter(|field| !field.is_empty());
    fields
        .map(|field| {
            let (name, kind) = field.split_once("::")?;
            let (name, default) = name.split_once('=').unwrap_or((name, ""));
            match default.trim() {
                "" if defaults.is_empty() => {}
                "null" => defaults.push(Value::Null),
                "{}" => defaults.push(Value::Map(Arc::default())),
                truth @ ("true" | "false") => defaults.push(Value::Boolean(truth == "true")),
                quoted if quoted.starts_with('\'') => defaults.push(values::text(quoted.trim_matches('\''))),
                number => defaults.push(Value::Integer(number.parse().ok()?)),
            }
            let kind = match kind.trim().trim_end_matches('?') {
                "BOOLEAN" => Kind::BOOLEAN,
                "INTEGER" => Kind::INTEGER,
                // An integer is a float, too, if need be.
                "FLOAT" | "NUMBER" => Kind::NUMBER,
                "STRING" => Kind::STRING,
                "MAP" => Kind::MAP,
                "NODE" => Kind::NODE,
                "RELATIONSHIP" => Kind::RELATIONSHIP,
                "PATH" => Kind::PATH,
                "DURATION" => Kind::OTHER,
                kind if kind.starts_with("LIST") => Kind::LIST,
                "ANY" => Kind::ANY,
                _ => return None,
            };
            Some((name.trim().into(), kind))
        })
        .collect()
}
