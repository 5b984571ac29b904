//! Expressions back in Cypher, as functions of one node `n`.

use std::collections::BTreeMap;

use crate::{
    parser::ast::{Comparison, LabelExpression, TextTest},
    plan::{Expr, Properties, Slot},
};

/// Bytes of one expression. Slots are written out wherever they are read, which can double it with each clause.
const TEXT_BYTES_MAX: usize = 2048;
/// Operands of one expression, parameters, and slots. A larger fragment would take long to plan.
pub(super) const PARTS_MAX: usize = 256;

#[derive(Clone, Debug)]
pub(super) struct Writer {
    /// What each slot holds.
    pub(super) slots: BTreeMap<Slot, String>,
    /// What the texts leave to parameters: values, and whatever depends on the statement's time.
    pub(super) parameters: Properties,
}

impl Writer {
    /// For rows that have a node in this slot.
    pub(super) fn new(node: Slot) -> Self {
        Self { slots: [(node, "n".to_owned())].into(), parameters: Vec::new() }
    }

    /// `None`: it has to be evaluated where the statement runs.
    pub(super) fn write(&mut self, expr: &Expr) -> Option<String> {
        let text = match expr {
            _ if expr.size() > PARTS_MAX
                || self.parameters.len().max(self.slots.len()) > PARTS_MAX
                || expr.is_volatile() =>
            {
                return None;
            }
            Expr::Slot(slot) => self.slots.get(slot)?.clone(),
            Expr::Constant(_) | Expr::Parameter(_) => self.parameter(expr),
            Expr::Temporal(..) | Expr::Case { .. } if expr.slots().is_empty() => self.parameter(expr),
            // The statement's context decides the format, and other nodes do not have it.
            Expr::Call(function, _) if function.name == "elementId" => return None,
            Expr::Call(_, arguments) if arguments.is_empty() => self.parameter(expr),
            Expr::Call(function, arguments) => {
                format!("{}({})", function.name, self.all(arguments)?.join(", "))
            }
            Expr::Property(owner, name) => format!("{}.{}", self.write(owner)?, quoted(name)),
            Expr::Labels(node, LabelExpression::Label(label)) => {
                format!("({}:{})", self.write(node)?, quoted(label))
            }
            Expr::List(items) => format!("[{}]", self.all(items)?.join(", ")),
            Expr::Index(list, index) => format!("{}[{}]", self.write(list)?, self.write(index)?),
            Expr::And(items) => format!("({})", self.all(items)?.join(" AND ")),
            Expr::Or(items) => format!("({})", self.all(items)?.join(" OR ")),
            Expr::Xor(items) => format!("({})", self.all(items)?.join(" XOR ")),
            Expr::Not(inner) => format!("(NOT {})", self.write(inner)?),
            Expr::Negate(inner) => format!("(-{})", self.write(inner)?),
            Expr::IsNull(inner) => format!("({} IS NULL)", self.write(inner)?),
            Expr::In(item, list) => format!("({} IN {})", self.write(item)?, self.write(list)?),
            Expr::Text(test, left, right) => {
                format!("({} {} {})", self.write(left)?, text_test(*test), self.write(right)?)
            }
            Expr::Comparison(first, rest) => {
                let chain = rest.iter().try_fold(self.write(first)?, |left, (operator, right)| {
                    Some(format!("{left} {} {}", comparison(*operator), self.write(right)?))
                })?;
                format!("({chain})")
            }
            Expr::Arithmetic(first, rest) => {
                rest.iter().try_fold(self.write(first)?, |left, (operator, right)| {
                    Some(format!("({left} {} {})", operator.symbol(), self.write(right)?))
                })?
            }
            _ => return None,
        };
        (text.len() <= TEXT_BYTES_MAX).then_some(text)
    }

    pub(super) fn all<'e>(&mut self, items: impl IntoIterator<Item = &'e Expr>) -> Option<Vec<String>> {
        items
            .into_iter()
            .enumerate()
            .map(|(place, item)| self.write(item).filter(|_| place < PARTS_MAX))
            .collect()
    }

    fn parameter(&mut self, value: &Expr) -> String {
        let name = format!("p{}", self.parameters.len());
        self.parameters.push((name.as_str().into(), value.clone()));
        format!("${name}")
    }
}

fn quoted(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

pub(crate) fn comparison(operator: Comparison) -> &'static str {
    match operator {
        Comparison::Equal => "=",
        Comparison::NotEqual => "<>",
        Comparison::Less => "<",
        Comparison::LessOrEqual => "<=",
        Comparison::Greater => ">",
        Comparison::GreaterOrEqual => ">=",
    }
}

pub(crate) fn text_test(test: TextTest) -> &'static str {
    match test {
        TextTest::StartsWith => "STARTS WITH",
        TextTest::EndsWith => "ENDS WITH",
        TextTest::Contains => "CONTAINS",
        TextTest::Matches => "=~",
    }
}
