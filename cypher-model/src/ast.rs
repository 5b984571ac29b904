//! The statements that the generator makes, and their text.

use std::fmt::{self, Display, Formatter};

use super::model::Value;

/// A label, type, property key, operator or function.
pub(crate) type Name = &'static str;
pub(crate) type Properties = Vec<(Name, Expr)>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Var(pub(crate) usize);

#[derive(Clone)]
pub(crate) enum Expr {
    /// Any text whose value is fixed.
    Constant(String, Value),
    Var(Var),
    Property(Box<Expr>, Name),
    HasLabel(Box<Expr>, Name),
    IsNull(Box<Expr>),
    Not(Box<Expr>),
    Binary(Name, Box<[Expr; 2]>),
    Function(Name, Vec<Expr>),
    List(Vec<Expr>),
    /// Condition, then, else.
    Case(Box<[Expr; 3]>),
    /// List, predicate, projection.
    Comprehension(Var, Box<[Expr; 3]>),
    /// List, predicate.
    Quantifier(Name, Var, Box<[Expr; 2]>),
    /// Accumulator and item; initial value, list, step.
    Reduce(Var, Var, Box<[Expr; 3]>),
    /// `EXISTS`, `COUNT` or `COLLECT`.
    Subquery(Name, Query),
    Pattern(Box<Pattern>),
    /// The order of this list is unspecified, so the generator uses it only where order cannot matter.
    PatternComprehension(Box<(Pattern, Expr)>),
    /// Always a whole item of a projection. Without an argument it is `count(*)`.
    Aggregate {
        function: Name,
        is_distinct: bool,
        argument: Option<Box<Expr>>,
    },
}

/// A node or a relationship of a pattern.
#[derive(Clone)]
pub(crate) struct Element {
    pub(crate) var: Var,
    pub(crate) is_named: bool,
    /// Alternative labels or types.
    pub(crate) labels: Vec<Name>,
    pub(crate) properties: Properties,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Direction {
    Out,
    In,
    Both,
}

#[derive(Clone)]
pub(crate) struct Hop {
    pub(crate) relationship: Element,
    pub(crate) direction: Direction,
    /// The bounds of a variable length.
    pub(crate) length: Option<(usize, Option<usize>)>,
    pub(crate) node: Element,
}

#[derive(Clone)]
pub(crate) struct Part {
    pub(crate) path: Option<Var>,
    /// `shortestPath` or `allShortestPaths`.
    pub(crate) selector: Option<Name>,
    pub(crate) start: Element,
    pub(crate) hops: Vec<Hop>,
}

impl Part {
    pub(crate) fn new(start: Element, hops: Vec<Hop>) -> Self {
        Self { path: None, selector: None, start, hops }
    }

    pub(crate) fn elements(&self) -> impl Iterator<Item = &Element> {
        [&self.start].into_iter().chain(self.hops.iter().flat_map(|hop| [&hop.relationship, &hop.node]))
    }
}

#[derive(Clone)]
pub(crate) struct Pattern {
    pub(crate) parts: Vec<Part>,
    pub(crate) predicate: Option<Expr>,
}

#[derive(Clone, Default)]
pub(crate) struct Projection {
    pub(crate) is_distinct: bool,
    pub(crate) items: Vec<(Var, Expr)>,
    /// Sort keys; `true` is descending.
    pub(crate) order: Vec<(Expr, bool)>,
    pub(crate) skip: Option<usize>,
    pub(crate) limit: Option<usize>,
    pub(crate) predicate: Option<Expr>,
}

impl Projection {
    pub(crate) fn is_grouping(&self) -> bool {
        self.is_distinct || self.items.iter().any(|(_, item)| matches!(item, Expr::Aggregate { .. }))
    }
}

#[derive(Clone)]
pub(crate) enum Assignment {
    Property(Name, Expr),
    Label(Name),
    Update(Properties),
    Replace(Properties),
}

pub(crate) type Assignments = Vec<(Var, Assignment)>;

#[derive(Clone)]
pub(crate) enum Clause {
    Match(Pattern),
    OptionalMatch(Pattern),
    Unwind(Expr, Var),
    With(Projection),
    Return(Projection),
    Call(Vec<Var>, Query),
    Create(Vec<Part>),
    Merge { part: Part, on_create: Assignments, on_match: Assignments },
    Set(Assignments),
    RemoveProperty(Var, Name),
    RemoveLabel(Var, Name),
    Delete { detaches: bool, targets: Vec<Var> },
    Foreach(Var, Expr, Vec<Clause>),
}

#[derive(Clone)]
pub struct Query {
    /// The branches of a `UNION`, or just one.
    pub(crate) branches: Vec<Vec<Clause>>,
    pub(crate) is_distinct: bool,
}

impl Query {
    pub(crate) fn single(clauses: Vec<Clause>) -> Self {
        Self { branches: vec![clauses], is_distinct: false }
    }

    pub(crate) fn columns(&self) -> Vec<Var> {
        match self.branches[0].last() {
            Some(Clause::Return(projection)) => projection.items.iter().map(|(var, _)| *var).collect(),
            _ => Vec::new(),
        }
    }
}

pub(crate) fn join(items: impl IntoIterator<Item = impl Display>, separator: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(separator)
}

/// A comma-separated list behind a keyword, or nothing if it is empty.
fn prefixed(keyword: &str, items: impl IntoIterator<Item = impl Display>) -> String {
    let text = join(items, ", ");
    if text.is_empty() { text } else { format!("{keyword}{text}") }
}

fn map(properties: &Properties) -> String {
    format!("{{{}}}", join(properties.iter().map(|(key, value)| format!("{key}: {value}")), ", "))
}

fn set(keyword: &str, assignments: &Assignments) -> String {
    let items = assignments.iter().map(|(var, assignment)| match assignment {
        Assignment::Property(key, value) => format!("{var}.{key} = {value}"),
        Assignment::Label(label) => format!("{var}:{label}"),
        Assignment::Update(properties) => format!("{var} += {}", map(properties)),
        Assignment::Replace(properties) => format!("{var} = {}", map(properties)),
    });
    prefixed(keyword, items)
}

fn word_if(condition: bool, word: Name) -> Name {
    if condition { word } else { "" }
}

impl Element {
    fn text(&self, length: &str) -> String {
        let name = join(self.is_named.then_some(self.var), "");
        let properties = prefixed(" ", (!self.properties.is_empty()).then(|| map(&self.properties)));
        format!("{name}{}{length}{properties}", prefixed(":", [self.labels.join("|")])).trim().to_owned()
    }
}

impl Display for Var {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "v{}", self.0)
    }
}

impl Display for Expr {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Constant(text, _) => f.write_str(text),
            Self::Var(var) => var.fmt(f),
            Self::Property(entity, key) => write!(f, "{entity}.{key}"),
            Self::HasLabel(node, label) => write!(f, "({node}:{label})"),
            Self::IsNull(value) => write!(f, "({value} IS NULL)"),
            Self::Not(value) => write!(f, "(NOT {value})"),
            Self::Binary(operator, e) => write!(f, "({} {operator} {})", e[0], e[1]),
            Self::Function(name, arguments) => write!(f, "{name}({})", join(arguments, ", ")),
            Self::List(items) => write!(f, "[{}]", join(items, ", ")),
            Self::Case(e) => write!(f, "(CASE WHEN {} THEN {} ELSE {} END)", e[0], e[1], e[2]),
            Self::Comprehension(var, e) => write!(f, "[{var} IN {} WHERE {} | {}]", e[0], e[1], e[2]),
            Self::Quantifier(name, var, e) => write!(f, "{name}({var} IN {} WHERE {})", e[0], e[1]),
            Self::Reduce(total, var, e) => {
                write!(f, "reduce({total} = {}, {var} IN {} | {})", e[0], e[1], e[2])
            }
            Self::Subquery(name, query) => write!(f, "{name} {{ {query} }}"),
            Self::Pattern(pattern) => pattern.fmt(f),
            Self::PatternComprehension(e) => write!(f, "[{} | {}]", e.0, e.1),
            Self::Aggregate { function, argument: None, .. } => write!(f, "{function}(*)"),
            Self::Aggregate { function, is_distinct, argument: Some(argument) } => {
                write!(f, "{function}({}{argument})", word_if(*is_distinct, "DISTINCT "))
            }
        }
    }
}

impl Display for Hop {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let length = self.length.map(|(min, max)| format!("*{min}..{}", join(max, ""))).unwrap_or_default();
        let left = word_if(self.direction == Direction::In, "<");
        let right = word_if(self.direction == Direction::Out, ">");
        write!(f, "{left}-[{}]-{right}({})", self.relationship.text(&length), self.node.text(""))
    }
}

impl Display for Part {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if let Some(path) = self.path {
            write!(f, "{path} = ")?;
        }
        let chain = format!("({}){}", self.start.text(""), join(&self.hops, ""));
        match self.selector {
            Some(selector) => write!(f, "{selector}({chain})"),
            None => f.write_str(&chain),
        }
    }
}

impl Display for Pattern {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", join(&self.parts, ", "), prefixed(" WHERE ", &self.predicate))
    }
}

impl Display for Projection {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let items = self.items.iter().map(|(alias, item)| match item {
            Expr::Var(var) if var == alias => var.to_string(),
            _ => format!("{item} AS {alias}"),
        });
        let order = self.order.iter().map(|(key, descends)| format!("{key}{}", word_if(*descends, " DESC")));
        let pieces = [
            prefixed(word_if(self.is_distinct, "DISTINCT "), items),
            prefixed(" ORDER BY ", order),
            prefixed(" SKIP ", self.skip),
            prefixed(" LIMIT ", self.limit),
            prefixed(" WHERE ", &self.predicate),
        ];
        f.write_str(&pieces.concat())
    }
}

impl Display for Clause {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Match(pattern) => write!(f, "MATCH {pattern}"),
            Self::OptionalMatch(pattern) => write!(f, "OPTIONAL MATCH {pattern}"),
            Self::Unwind(list, var) => write!(f, "UNWIND {list} AS {var}"),
            Self::With(projection) => write!(f, "WITH {projection}"),
            Self::Return(projection) => write!(f, "RETURN {projection}"),
            Self::Call(imports, query) => write!(f, "CALL ({}) {{ {query} }}", join(imports, ", ")),
            Self::Create(parts) => write!(f, "CREATE {}", join(parts, ", ")),
            Self::Merge { part, on_create, on_match } => {
                write!(
                    f,
                    "MERGE {part}{}{}",
                    set(" ON CREATE SET ", on_create),
                    set(" ON MATCH SET ", on_match)
                )
            }
            Self::Set(assignments) => f.write_str(&set("SET ", assignments)),
            Self::RemoveProperty(var, key) => write!(f, "REMOVE {var}.{key}"),
            Self::RemoveLabel(var, label) => write!(f, "REMOVE {var}:{label}"),
            Self::Delete { detaches, targets } => {
                write!(f, "{}DELETE {}", word_if(*detaches, "DETACH "), join(targets, ", "))
            }
            Self::Foreach(var, list, body) => write!(f, "FOREACH ({var} IN {list} | {})", join(body, " ")),
        }
    }
}

impl Display for Query {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let union = if self.is_distinct { " UNION " } else { " UNION ALL " };
        f.write_str(&join(self.branches.iter().map(|clauses| join(clauses, " ")), union))
    }
}
