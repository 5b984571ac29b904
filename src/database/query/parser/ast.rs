//! The abstract syntax tree.

use std::{collections::BTreeSet, convert::Infallible, sync::Arc};

use crate::{
    CsvFormat, Direction, Value,
    model::{
        databases::DatabaseCommand,
        schema_command::SchemaCommand,
        users::{Operand, UserCommand},
        value_type::TypeUnion,
    },
};

/// A name and its offset in the text.
#[derive(Clone, Debug)]
pub(crate) struct Name {
    pub(crate) text: Arc<str>,
    pub(crate) at: usize,
}

impl Name {
    /// Begins the names that the parser and the binder generate. `*` leaves them out.
    pub(crate) const GENERATED: char = '\0';

    /// A name for something that has none. Its role and place make it unique.
    pub(crate) fn generated(role: &str, at: usize) -> Self {
        Self { text: format!("{}{role}{at}", Self::GENERATED).into(), at }
    }

    /// The variable of this name.
    pub(crate) fn variable(&self) -> Expression {
        Expression { at: self.at, height: 1, kind: ExpressionKind::Variable(Arc::clone(&self.text)) }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Statement {
    pub(crate) mode: Mode,
    /// The point in time whose graph it reads.
    pub(crate) as_of: Option<Expression>,
    /// What `USE` names, in lower case.
    pub(crate) database: Option<Name>,
    /// Some of it is outside the scope of any `USE`.
    pub(crate) has_part_without_use: bool,
    pub(crate) body: Body,
    /// How deep a walk over the tree recurses.
    pub(crate) levels: usize,
    /// The names of all parameters in it.
    pub(crate) parameters: BTreeSet<Arc<str>>,
    /// The names of all properties and map keys in it.
    pub(crate) properties: Vec<Arc<str>>,
}

/// Whether a statement is run, explained or profiled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Run,
    Explain,
    Profile,
}

#[derive(Clone, Debug)]
pub(crate) enum Body {
    Query(Query),
    Schema(Box<SchemaCommand<Expression>>),
    Users(Box<UserCommand<Operand>>),
    Databases(Box<DatabaseCommand<Operand>>),
}

/// Single queries that are joined by UNION.
#[derive(Clone, Debug)]
pub(crate) struct Query {
    pub(crate) parts: Vec<Vec<Clause>>,
    /// UNION ALL: equal rows stay.
    pub(crate) keeps_duplicates: bool,
    pub(crate) at: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct Clause {
    pub(crate) at: usize,
    pub(crate) kind: ClauseKind,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ClauseKind {
    Match {
        is_optional: bool,
        patterns: Vec<Pattern>,
        condition: Option<Expression>,
    },
    Unwind {
        list: Expression,
        variable: Name,
    },
    LoadCsv(Box<LoadCsv>),
    With(Projection),
    Return(Projection),
    Create(Vec<Pattern>),
    Merge {
        pattern: Pattern,
        on_create: Vec<Vec<SetItem>>,
        on_match: Vec<Vec<SetItem>>,
    },
    Set(Vec<SetItem>),
    Remove(Vec<RemoveItem>),
    Delete {
        detaches: bool,
        entities: Vec<Expression>,
    },
    Foreach {
        variable: Name,
        list: Expression,
        body: Vec<Clause>,
    },
    Call(ProcedureCall),
    Subquery {
        query: Query,
        imports: Option<Imports>,
        batches: Option<Batches>,
    },
    /// `OPTIONAL CALL`
    Optional(Box<Clause>),
    Let(Vec<(Name, Expression)>),
    Filter(Expression),
    Finish,
    /// `USE name`
    Use,
    /// A query in braces, or beside `NEXT`. It sees all variables, and only its columns remain.
    Nested {
        query: Query,
        follows_next: bool,
    },
}

/// `LOAD CSV FROM url AS variable`
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct LoadCsv {
    pub(crate) url: Expression,
    pub(crate) variable: Name,
    pub(crate) format: CsvFormat,
    /// The statement may call one of [`Self::FUNCTIONS`].
    pub(crate) needs_position: bool,
}

impl LoadCsv {
    /// The functions that tell where the current row is from.
    pub(crate) const FUNCTIONS: [&str; 2] = ["file", "linenumber"];
}

/// `IN TRANSACTIONS OF 100 ROWS`
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Batches {
    pub(crate) rows: Option<Box<Expression>>,
    pub(crate) on_error: OnError,
    /// `REPORT STATUS AS name`
    pub(crate) status: Option<Name>,
}

/// What follows a batch that has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnError {
    Fail,
    Continue,
    /// The remaining batches are skipped, and the statement goes on.
    Break,
}

/// `CALL (a, b) { .. }` or `CALL (*) { .. }`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Imports {
    All,
    These(Vec<Name>),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ProcedureCall {
    pub(crate) name: Arc<str>,
    /// `None`: without parentheses, so that parameters are the arguments.
    pub(crate) arguments: Option<Vec<Expression>>,
    pub(crate) yields: Yields,
    pub(crate) condition: Option<Expression>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Yields {
    Nothing,
    All,
    These(Vec<(Name, Name)>),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Projection {
    pub(crate) is_distinct: bool,
    /// `*`: all variables there are.
    pub(crate) has_star: bool,
    pub(crate) items: Vec<ProjectionItem>,
    pub(crate) order: Vec<SortItem>,
    pub(crate) skip: Option<Expression>,
    pub(crate) limit: Option<Expression>,
    /// Of a WITH.
    pub(crate) condition: Option<Expression>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ProjectionItem {
    pub(crate) expression: Expression,
    /// The alias, or what was written.
    pub(crate) name: Arc<str>,
    pub(crate) has_alias: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SortItem {
    pub(crate) expression: Expression,
    pub(crate) is_descending: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum SetItem {
    /// `a.b = 1`
    Property { entity: Expression, name: Arc<str>, value: Expression },
    /// `a[b] = 1`
    Dynamic { entity: Expression, name: Expression, value: Expression },
    /// `a = {..}`
    Replace { entity: Name, value: Expression },
    /// `a += {..}`
    Merge { entity: Name, value: Expression },
    /// `a:B:C`
    Labels { entity: Name, labels: Labels },
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum RemoveItem {
    Property { entity: Expression, name: Arc<str> },
    Dynamic { entity: Expression, name: Expression },
    Labels { entity: Name, labels: Labels },
}

/// A path pattern: a chain of nodes and relationships.
#[derive(Clone, Debug)]
pub(crate) struct Pattern {
    pub(crate) at: usize,
    pub(crate) variable: Option<Name>,
    pub(crate) start: NodePattern,
    pub(crate) steps: Vec<(RelationshipPattern, NodePattern)>,
    pub(crate) shortest: Option<Shortest>,
    pub(crate) selector: Option<Selector>,
    /// The `WHERE` within its parentheses.
    pub(crate) condition: Option<Box<Expression>>,
    /// `REPEATABLE ELEMENTS`: a relationship may be matched more than once.
    pub(crate) is_repeatable: bool,
}

impl Pattern {
    pub(crate) fn new(start: NodePattern, steps: Vec<(RelationshipPattern, NodePattern)>) -> Self {
        Self {
            at: start.at,
            variable: None,
            start,
            steps,
            shortest: None,
            selector: None,
            condition: None,
            is_repeatable: false,
        }
    }

    pub(crate) fn end(&self) -> &NodePattern {
        self.steps.last().map_or(&self.start, |(_, node)| node)
    }

    /// Whether a step is a quantified path pattern.
    pub(crate) fn is_quantified(&self) -> bool {
        self.steps.iter().any(|(step, _)| step.repeated.is_some())
    }
}

/// `SHORTEST 2` or `SHORTEST 2 GROUPS`: the paths to keep between each two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Selector {
    pub(crate) count: i64,
    /// Paths of the same length count as one.
    pub(crate) is_grouped: bool,
}

impl Selector {
    pub(crate) const ALL: Self = Self { count: i64::MAX, is_grouped: false };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shortest {
    One,
    All,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct NodePattern {
    pub(crate) at: usize,
    pub(crate) variable: Option<Name>,
    pub(crate) labels: Option<Labels>,
    pub(crate) properties: Option<Expression>,
    pub(crate) condition: Option<Expression>,
}

#[derive(Clone, Debug)]
pub(crate) struct RelationshipPattern {
    pub(crate) at: usize,
    pub(crate) variable: Option<Name>,
    pub(crate) kinds: Option<Labels>,
    pub(crate) direction: Direction,
    pub(crate) length: Option<Length>,
    pub(crate) properties: Option<Expression>,
    pub(crate) condition: Option<Expression>,
    /// The step is a quantified path pattern: this one, `length` times.
    pub(crate) repeated: Option<Box<Pattern>>,
}

impl RelationshipPattern {
    /// `--`
    pub(crate) const fn any(at: usize) -> Self {
        Self {
            at,
            variable: None,
            kinds: None,
            direction: Direction::Both,
            length: None,
            properties: None,
            condition: None,
            repeated: None,
        }
    }
}

/// How many relationships: `*2..5`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Length {
    pub(crate) min: u64,
    pub(crate) max: Option<u64>,
}

/// Which labels a node has, or which type a relationship has. In a plan it has no dynamic terms.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum LabelExpression<D = Infallible> {
    Label(Arc<str>),
    /// `%`: any.
    Any,
    Not(Box<Self>),
    And(Vec<Self>),
    Or(Vec<Self>),
    Dynamic(D),
}

/// A label expression as it was written.
pub(crate) type Labels = LabelExpression<Box<DynamicLabels>>;

/// `$(names)`, `$all(names)` or `$any(names)`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct DynamicLabels {
    pub(crate) names: Expression,
    pub(crate) is_any: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Expression {
    pub(crate) at: usize,
    /// Expressions below one another, itself included.
    pub(crate) height: usize,
    pub(crate) kind: ExpressionKind,
}

/// A chain of operators of equal precedence is one node, so a tree is only as deep as its parentheses.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ExpressionKind {
    Literal(Value),
    Variable(Arc<str>),
    Parameter(Arc<str>),
    List(Vec<Expression>),
    Map(Vec<(Arc<str>, Expression)>),
    MapProjection {
        variable: Name,
        items: Vec<MapItem>,
    },
    Property(Box<Expression>, Arc<str>),
    Index(Box<Expression>, Box<Expression>),
    Slice(Box<Expression>, Option<Box<Expression>>, Option<Box<Expression>>),
    Labels(Box<Expression>, Labels),
    /// `IS :: INTEGER`
    IsType(Box<Expression>, TypeUnion),
    Or(Vec<Expression>),
    Xor(Vec<Expression>),
    And(Vec<Expression>),
    Not(Box<Expression>),
    /// `a < b <= c`: each neighbours' comparison must hold.
    Comparison(Box<Expression>, Vec<(Comparison, Expression)>),
    /// `a + b - c`, from left to right.
    Arithmetic(Box<Expression>, Vec<(Arithmetic, Expression)>),
    Negate(Box<Expression>),
    Plus(Box<Expression>),
    IsNull(Box<Expression>),
    IsNotNull(Box<Expression>),
    Text(TextTest, Box<Expression>, Box<Expression>),
    In(Box<Expression>, Box<Expression>),
    Case {
        subject: Option<Box<Expression>>,
        branches: Vec<(Expression, Expression)>,
        other: Option<Box<Expression>>,
    },
    Function {
        name: Arc<str>,
        is_distinct: bool,
        arguments: Vec<Expression>,
    },
    CountStar,
    ListComprehension {
        variable: Name,
        list: Box<Expression>,
        condition: Option<Box<Expression>>,
        map: Option<Box<Expression>>,
    },
    Quantifier {
        kind: Quantifier,
        variable: Name,
        list: Box<Expression>,
        condition: Box<Expression>,
    },
    Reduce {
        accumulator: Name,
        start: Box<Expression>,
        variable: Name,
        list: Box<Expression>,
        step: Box<Expression>,
    },
    PatternComprehension {
        pattern: Box<Pattern>,
        condition: Option<Box<Expression>>,
        map: Box<Expression>,
    },
    /// A pattern as a condition.
    Pattern(Box<Pattern>),
    Subquery(SubqueryKind, Box<Query>),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum MapItem {
    /// `.name`
    Property(Arc<str>),
    /// `.*`
    All,
    /// `name: value`
    Entry(Arc<str>, Expression),
    /// `variable`
    Variable(Name),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SubqueryKind {
    Exists,
    Count,
    Collect,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Quantifier {
    All,
    Any,
    None,
    Single,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
    Power,
}

impl Arithmetic {
    pub(crate) const fn symbol(self) -> &'static str {
        match self {
            Self::Add => "+",
            Self::Subtract => "-",
            Self::Multiply => "*",
            Self::Divide => "/",
            Self::Modulo => "%",
            Self::Power => "^",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TextTest {
    StartsWith,
    EndsWith,
    Contains,
    Matches,
}

/// Implements an equality that ignores positions in the text.
macro_rules! equal_by {
    ($type:ty: $($field:ident),+) => {
        impl PartialEq for $type {
            fn eq(&self, other: &Self) -> bool {
                ($(&self.$field,)+) == ($(&other.$field,)+)
            }
        }
    };
}

equal_by!(Name: text);
equal_by!(Query: parts, keeps_duplicates);
equal_by!(Clause: kind);
equal_by!(Pattern: variable, start, steps, shortest, selector, condition, is_repeatable);
equal_by!(NodePattern: variable, labels, properties, condition);
equal_by!(RelationshipPattern: variable, kinds, direction, length, properties, condition, repeated);
equal_by!(Expression: kind);

impl<D> LabelExpression<D> {
    /// The number of its terms.
    pub(crate) fn size(&self) -> usize {
        match self {
            Self::Label(_) | Self::Any | Self::Dynamic(_) => 1,
            Self::Not(inner) => 1 + inner.size(),
            Self::And(items) | Self::Or(items) => items.iter().map(Self::size).sum(),
        }
    }
}

impl Labels {
    /// The same expression, unless it has a dynamic term.
    pub(crate) fn to_static(&self) -> Option<LabelExpression> {
        let all = |items: &[Self]| items.iter().map(Self::to_static).collect::<Option<_>>();
        Some(match self {
            Self::Label(label) => LabelExpression::Label(Arc::clone(label)),
            Self::Any => LabelExpression::Any,
            Self::Not(inner) => LabelExpression::Not(inner.to_static()?.into()),
            Self::And(items) => LabelExpression::And(all(items)?),
            Self::Or(items) => LabelExpression::Or(all(items)?),
            Self::Dynamic(_) => return None,
        })
    }

    /// The terms that must all hold.
    pub(crate) fn conjuncts(&self) -> Vec<&Self> {
        match self {
            Self::And(items) => items.iter().flat_map(Self::conjuncts).collect(),
            term => vec![term],
        }
    }

    /// The names, if any one of them will do.
    pub(crate) fn alternatives(&self) -> Option<Vec<Arc<str>>> {
        match self {
            Self::Label(label) => Some(vec![Arc::clone(label)]),
            Self::Or(items) => {
                Some(items.iter().map(Self::alternatives).collect::<Option<Vec<_>>>()?.concat())
            }
            _ => None,
        }
    }

    fn each_dynamic(&self, visit: &mut dyn FnMut(&Expression)) {
        match self {
            Self::Label(_) | Self::Any => {}
            Self::Not(inner) => inner.each_dynamic(visit),
            Self::And(items) | Self::Or(items) => items.iter().for_each(|item| item.each_dynamic(visit)),
            Self::Dynamic(dynamic) => visit(&dynamic.names),
        }
    }
}

impl Query {
    /// A query without `UNION`.
    pub(crate) fn of(at: usize, clauses: Vec<Clause>) -> Self {
        Self { parts: vec![clauses], keeps_duplicates: false, at }
    }

    /// Whether it ends with `RETURN`.
    pub(crate) fn returns(&self) -> bool {
        self.parts.iter().all(|part| match part.last().map(|clause| &clause.kind) {
            Some(ClauseKind::Nested { query, .. }) => query.returns(),
            last => matches!(last, Some(ClauseKind::Return(_))),
        })
    }
}

impl Expression {
    /// Whether it or any subexpression passes a test. Subqueries and patterns are not searched.
    pub(crate) fn any(&self, is_so: &dyn Fn(&Self) -> bool) -> bool {
        let mut found = is_so(self);
        self.kind.each_child(&mut |child| found = found || child.any(is_so));
        found
    }
}

impl ExpressionKind {
    /// Visits its operands, but not those inside subqueries and patterns.
    pub(crate) fn each_child(&self, visit: &mut dyn FnMut(&Expression)) {
        match self {
            Self::Literal(_) | Self::Variable(_) | Self::Parameter(_) | Self::CountStar => {}
            Self::Pattern(_) | Self::Subquery(..) | Self::PatternComprehension { .. } => {}
            Self::List(items) | Self::Or(items) | Self::Xor(items) | Self::And(items) => {
                items.iter().for_each(visit);
            }
            Self::Map(entries) => entries.iter().for_each(|(_, value)| visit(value)),
            Self::MapProjection { items, .. } => {
                for item in items {
                    if let MapItem::Entry(_, value) = item {
                        visit(value);
                    }
                }
            }
            Self::Labels(inner, labels) => {
                visit(inner);
                labels.each_dynamic(visit);
            }
            Self::Property(inner, _)
            | Self::IsType(inner, _)
            | Self::Not(inner)
            | Self::Negate(inner)
            | Self::Plus(inner)
            | Self::IsNull(inner)
            | Self::IsNotNull(inner) => visit(inner),
            Self::Index(left, right) | Self::Text(_, left, right) | Self::In(left, right) => {
                visit(left);
                visit(right);
            }
            Self::Slice(list, from, to) => {
                visit(list);
                from.iter().chain(to).for_each(|bound| visit(bound));
            }
            Self::Comparison(first, rest) => {
                visit(first);
                rest.iter().for_each(|(_, operand)| visit(operand));
            }
            Self::Arithmetic(first, rest) => {
                visit(first);
                rest.iter().for_each(|(_, operand)| visit(operand));
            }
            Self::Case { subject, branches, other } => {
                subject.iter().chain(other).for_each(|part| visit(part));
                for (condition, value) in branches {
                    visit(condition);
                    visit(value);
                }
            }
            Self::Function { arguments, .. } => arguments.iter().for_each(visit),
            Self::ListComprehension { list, condition, map, .. } => {
                visit(list);
                condition.iter().chain(map).for_each(|part| visit(part));
            }
            Self::Quantifier { list, condition, .. } => {
                visit(list);
                visit(condition);
            }
            Self::Reduce { start, list, step, .. } => {
                [start, list, step].into_iter().for_each(|part| visit(part));
            }
        }
    }
}
