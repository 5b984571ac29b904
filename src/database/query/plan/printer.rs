//! Expressions as text for EXPLAIN, with the statement's variable names. Long ones are cut short.

use std::sync::Arc;

use crate::{
    model::text::show,
    parser::ast::{LabelExpression, Quantifier},
    plan::{
        Expr, Names, ProjectedEntry, Slot,
        optimizer::fragment_text::{comparison, text_test},
    },
};

/// Bytes after which a list or an expression ends in an ellipsis.
const TEXT_BYTES_MAX: usize = 400;

#[derive(Clone, Debug, Default)]
pub(super) struct Printer {
    /// The innermost table is the last.
    pub(super) names: Vec<Names>,
}

impl Printer {
    pub(super) fn slot(&self, slot: Slot) -> String {
        Names::find(&self.names, slot).map_or_else(|| format!("anon_{slot}"), |found| name(&found))
    }

    pub(super) fn list<'e>(&self, items: impl IntoIterator<Item = &'e Expr>) -> String {
        join(items.into_iter().map(|item| self.expr(item)), ", ")
    }

    pub(super) fn map(&self, entries: &[(Arc<str>, Expr)]) -> String {
        format!(
            "{{{}}}",
            join(entries.iter().map(|(key, value)| format!("{}: {}", name(key), self.expr(value))), ", ")
        )
    }

    pub(super) fn connective(&self, items: &[Expr], word: &str) -> String {
        let item = |item: &Expr| match item {
            Expr::Or(_) | Expr::Xor(_) | Expr::And(_) if items.len() > 1 => self.operand(item),
            _ => self.expr(item),
        };
        join(items.iter().map(item), word)
    }

    pub(super) fn expr(&self, expr: &Expr) -> String {
        let optional = |word: &str, part: &Option<Box<Expr>>| {
            part.as_ref().map_or_else(String::new, |part| format!("{word}{}", self.expr(part)))
        };
        shorten(match expr {
            Expr::Constant(value) => show(value),
            Expr::Slot(slot) => self.slot(*slot),
            Expr::IsNode(slot) => format!("{} IS NOT NULL", self.slot(*slot)),
            Expr::Parameter(parameter) => format!("${}", name(parameter)),
            Expr::List(items) => format!("[{}]", self.list(items)),
            Expr::Map(entries) => self.map(entries),
            Expr::MapProjection(base, entries) => {
                let entries = entries.iter().map(|entry| match entry {
                    ProjectedEntry::All => ".*".to_owned(),
                    ProjectedEntry::Entry(key, value) => format!("{}: {}", name(key), self.expr(value)),
                });
                format!("{} {{{}}}", self.operand(base), join(entries, ", "))
            }
            Expr::Property(owner, key) => format!("{}.{}", self.operand(owner), name(key)),
            Expr::Index(list, index) => format!("{}[{}]", self.operand(list), self.expr(index)),
            Expr::Slice(list, from, to) => {
                format!("{}[{}..{}]", self.operand(list), optional("", from), optional("", to))
            }
            Expr::Labels(owner, wanted) => format!("{}:{}", self.operand(owner), labels(wanted)),
            Expr::DynamicLabels { entity, names, is_any } => {
                format!(
                    "{}:${}({})",
                    self.operand(entity),
                    if *is_any { "any" } else { "" },
                    self.expr(names)
                )
            }
            Expr::IsType(value, types) => format!("{} IS :: {types}", self.operand(value)),
            Expr::Or(items) => self.connective(items, " OR "),
            Expr::Xor(items) => self.connective(items, " XOR "),
            Expr::And(items) => self.connective(items, " AND "),
            Expr::Not(inner) => format!("NOT {}", self.operand(inner)),
            Expr::Comparison(first, rest) => {
                self.chain(first, rest.iter().map(|(operator, right)| (comparison(*operator), right)))
            }
            Expr::Arithmetic(first, rest) => {
                self.chain(first, rest.iter().map(|(operator, right)| (operator.symbol(), right)))
            }
            Expr::Negate(inner) => format!("-{}", self.operand(inner)),
            Expr::Speculative(inner, _) => self.expr(inner),
            Expr::Recheck(inner) => format!("recheck({})", self.expr(inner)),
            Expr::Plus(inner) => format!("+{}", self.operand(inner)),
            Expr::IsNull(inner) => format!("{} IS NULL", self.operand(inner)),
            Expr::Text(test, left, right) => self.chain(left, [(text_test(*test), &**right)]),
            Expr::In(item, list) => self.chain(item, [("IN", &**list)]),
            Expr::Case { subject, branches, other } => {
                let branches = branches
                    .iter()
                    .map(|(when, then)| format!(" WHEN {} THEN {}", self.expr(when), self.expr(then)));
                format!(
                    "CASE{}{}{} END",
                    optional(" ", subject),
                    join(branches, ""),
                    optional(" ELSE ", other)
                )
            }
            Expr::Call(function, arguments) => format!("{}({})", function.name, self.list(arguments)),
            Expr::Temporal(function, arguments) => format!("{function}({})", self.list(arguments)),
            Expr::Comprehension { slot, list, condition, map } => {
                format!(
                    "[{}{}{}]",
                    self.iteration(*slot, list),
                    optional(" WHERE ", condition),
                    optional(" | ", map)
                )
            }
            Expr::Quantifier { kind, slot, list, condition } => {
                format!(
                    "{}({} WHERE {})",
                    quantifier(*kind),
                    self.iteration(*slot, list),
                    self.expr(condition)
                )
            }
            Expr::Reduce { accumulator, start, slot, list, step } => {
                let (accumulator, start) = (self.slot(*accumulator), self.expr(start));
                format!(
                    "reduce({accumulator} = {start}, {} | {})",
                    self.iteration(*slot, list),
                    self.expr(step)
                )
            }
        })
    }

    pub(super) fn iteration(&self, slot: Slot, list: &Expr) -> String {
        format!("{} IN {}", self.slot(slot), self.expr(list))
    }

    fn chain<'e>(&self, first: &Expr, rest: impl IntoIterator<Item = (&'static str, &'e Expr)>) -> String {
        self.operand(first)
            + &join(
                rest.into_iter().map(|(operator, right)| format!(" {operator} {}", self.operand(right))),
                "",
            )
    }

    fn operand(&self, expr: &Expr) -> String {
        match expr {
            Expr::Or(_)
            | Expr::Xor(_)
            | Expr::And(_)
            | Expr::Not(_)
            | Expr::Comparison(..)
            | Expr::Arithmetic(..)
            | Expr::IsNull(_)
            | Expr::IsType(..)
            | Expr::Text(..)
            | Expr::In(..) => format!("({})", self.expr(expr)),
            _ => self.expr(expr),
        }
    }
}

pub(super) fn join(items: impl Iterator<Item = String>, separator: &str) -> String {
    let mut text = String::new();
    for (place, item) in items.enumerate() {
        text.extend([if place > 0 { separator } else { "" }, &item]);
        if text.len() > TEXT_BYTES_MAX {
            break;
        }
    }
    shorten(text)
}

/// A name, in backticks where Cypher needs them.
pub(super) fn name(name: &str) -> String {
    let name = &name[..name.floor_char_boundary(TEXT_BYTES_MAX / 4)];
    let is_plain = !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || c == '_');
    if is_plain { name.to_owned() } else { format!("`{}`", name.replace('`', "``")) }
}

fn shorten(mut text: String) -> String {
    if text.len() > TEXT_BYTES_MAX {
        text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        text.push('…');
    }
    text
}

fn labels(expression: &LabelExpression) -> String {
    let term = |term: &LabelExpression| match term {
        LabelExpression::And(_) | LabelExpression::Or(_) => format!("({})", labels(term)),
        _ => labels(term),
    };
    match expression {
        LabelExpression::Label(label) => name(label),
        LabelExpression::Dynamic(never) => match *never {},
        LabelExpression::Any => "%".to_owned(),
        LabelExpression::Not(inner) => format!("!{}", term(inner)),
        LabelExpression::And(items) => join(items.iter().map(term), "&"),
        LabelExpression::Or(items) => join(items.iter().map(term), "|"),
    }
}

fn quantifier(kind: Quantifier) -> &'static str {
    match kind {
        Quantifier::All => "all",
        Quantifier::Any => "any",
        Quantifier::None => "none",
        Quantifier::Single => "single",
    }
}
