//! The tree of a statement, as it was written.

use crate::query::EntityKind;
use std::{collections::BTreeSet, sync::Arc};

use super::super::{graph::Direction, value::Value};

/// A name, and where it stands.
#[derive(Clone, Debug)]
pub(crate) struct Name {
    pub(crate) text: Arc<str>,
    pub(crate) at: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct Statement {
    pub(crate) mode: Mode,
    pub(crate) body: Body,
    /// How deep a walk over the tree recurses.
    pub(crate) levels: usize,
    /// The names of all parameters in it.
    pub(crate) parameters: BTreeSet<Arc<str>>,
    /// The names of all properties and map keys in it.
    pub(crate) properties: Vec<Arc<str>>,
}

/// What is wanted of a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Run,
    Explain,
    Profile,
}

#[derive(Clone, Debug)]
pub(crate) enum Body {
    Query(Query),
    Schema(SchemaCommand),
}

#[derive(Clone, Debug)]
pub(crate) enum SchemaCommand {
    CreateIndex {
        name: Option<Arc<str>>,
        kind: EntityKind,
        label: Arc<str>,
        properties: Vec<Arc<str>>,
        if_missing: bool,
    },
    CreateConstraint {
        name: Option<Arc<str>>,
        kind: EntityKind,
        label: Arc<str>,
        properties: Vec<Arc<str>>,
        is_unique: bool,
        is_required: bool,
        if_missing: bool,
    },
    Drop {
        name: Arc<str>,
        is_constraint: bool,
        if_there: bool,
    },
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
    Match { is_optional: bool, patterns: Vec<Pattern>, condition: Option<Expression> },
    Unwind { list: Expression, variable: Name },
    With(Projection),
    Return(Projection),
    Create(Vec<Pattern>),
    Merge { pattern: Pattern, on_create: Vec<Vec<SetItem>>, on_match: Vec<Vec<SetItem>> },
    Set(Vec<SetItem>),
    Remove(Vec<RemoveItem>),
    Delete { detaches: bool, entities: Vec<Expression> },
    Foreach { variable: Name, list: Expression, body: Vec<Clause> },
    Call(ProcedureCall),
    Subquery { query: Query, imports: Option<Imports>, batches: Option<Batches> },
}

/// `IN TRANSACTIONS OF 100 ROWS`
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Batches {
    pub(crate) rows: Option<Box<Expression>>,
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
    Labels { entity: Name, labels: Vec<Arc<str>> },
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum RemoveItem {
    Property { entity: Expression, name: Arc<str> },
    Dynamic { entity: Expression, name: Expression },
    Labels { entity: Name, labels: Vec<Arc<str>> },
}

/// Nodes that relationships connect, one behind the other.
#[derive(Clone, Debug)]
pub(crate) struct Pattern {
    pub(crate) at: usize,
    pub(crate) variable: Option<Name>,
    pub(crate) start: NodePattern,
    pub(crate) steps: Vec<(RelationshipPattern, NodePattern)>,
    pub(crate) shortest: Option<Shortest>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shortest {
    One,
    All,
}

#[derive(Clone, Debug)]
pub(crate) struct NodePattern {
    pub(crate) at: usize,
    pub(crate) variable: Option<Name>,
    pub(crate) labels: Option<LabelExpression>,
    pub(crate) properties: Option<Expression>,
    pub(crate) condition: Option<Expression>,
}

#[derive(Clone, Debug)]
pub(crate) struct RelationshipPattern {
    pub(crate) at: usize,
    pub(crate) variable: Option<Name>,
    pub(crate) kinds: Vec<Arc<str>>,
    pub(crate) direction: Direction,
    pub(crate) length: Option<Length>,
    pub(crate) properties: Option<Expression>,
    pub(crate) condition: Option<Expression>,
}

/// How many relationships: `*2..5`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Length {
    pub(crate) min: u64,
    pub(crate) max: Option<u64>,
}

/// Which labels a node has.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum LabelExpression {
    Label(Arc<str>),
    /// `%`: any.
    Any,
    Not(Box<LabelExpression>),
    And(Vec<LabelExpression>),
    Or(Vec<LabelExpression>),
}

#[derive(Clone, Debug)]
pub(crate) struct Expression {
    pub(crate) at: usize,
    /// Expressions below one another, itself included.
    pub(crate) height: usize,
    pub(crate) kind: ExpressionKind,
}

/// Operators of one rank are one node, however many there are: a tree is only as deep as its parentheses.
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
    Labels(Box<Expression>, LabelExpression),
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
    /// `||`: joins two texts or two lists.
    Concatenate,
    Subtract,
    Multiply,
    Divide,
    Modulo,
    Power,
}

impl Arithmetic {
    pub(crate) const fn symbol(self) -> &'static str {
        match self {
            Self::Concatenate => "||",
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

/// Two parts of a statement are equal if they say the same, wherever they stand.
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
equal_by!(Pattern: variable, start, steps, shortest);
equal_by!(NodePattern: variable, labels, properties, condition);
equal_by!(RelationshipPattern: variable, kinds, direction, length, properties, condition);
equal_by!(Expression: kind);

impl LabelExpression {
    /// The number of its terms.
    pub(crate) fn size(&self) -> usize {
        match self {
            Self::Label(_) | Self::Any => 1,
            Self::Not(inner) => 1 + inner.size(),
            Self::And(items) | Self::Or(items) => items.iter().map(Self::size).sum(),
        }
    }
}

impl Expression {
    /// Whether it, or anything in it, is so. Subqueries and patterns are not looked into.
    pub(crate) fn any(&self, is_so: &dyn Fn(&Self) -> bool) -> bool {
        let mut found = is_so(self);
        self.kind.each_child(&mut |child| found = found || child.any(is_so));
        found
    }
}

impl ExpressionKind {
    /// Visits what it is made of. Subqueries and patterns are worlds of their own.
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
            Self::Property(inner, _)
            | Self::Labels(inner, _)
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
