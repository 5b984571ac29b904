//! Parses operators by precedence climbing.

use crate::{
    model::{error::Error, value::Value},
    parser::{
        ast::{Arithmetic, Comparison, Expression, ExpressionKind, TextTest},
        cursor::Cursor,
        lexer::Token,
    },
};

/// An operator's precedence.
type Rank = u8;

const OR: Rank = 1;
const XOR: Rank = 2;
const AND: Rank = 3;
const NOT: Rank = 4;
const COMPARISON: Rank = 5;
const TEST: Rank = 6;
const SUM: Rank = 7;
const PRODUCT: Rank = 8;
const POWER: Rank = 9;

#[derive(Clone, Copy)]
enum Operator {
    Or,
    Xor,
    And,
    Comparison(Comparison),
    Text(TextTest),
    In,
    IsNull,
    IsNotNull,
    /// What `Cursor::test` reads.
    Is,
    Arithmetic(Arithmetic),
}

impl Cursor<'_> {
    pub(super) fn expression(&mut self) -> Result<Expression, Error> {
        self.nested(|cursor| cursor.operators(OR))
    }

    /// Parses operands that are joined by operators of at least this precedence.
    ///
    /// The recursive functions are kept small, since a deep statement has all their frames on the stack at once.
    fn operators(&mut self, lowest: Rank) -> Result<Expression, Error> {
        let at = self.offset();
        let left = self.operand(lowest)?;
        self.joined(at, left, lowest)
    }

    fn joined(&mut self, at: usize, mut left: Expression, lowest: Rank) -> Result<Expression, Error> {
        // The rank of the operators that made `left` here: another one of the same rank joins them.
        let mut joined = None;
        while let Some((operator, rank, tokens)) = self.operator().filter(|(_, rank, _)| *rank >= lowest) {
            self.at += tokens;
            // Looking at all operands again for each new one would take long.
            let joins = joined == Some(rank) && rank != TEST;
            let mut below = left.height - usize::from(joins);
            let kind = match operator {
                Operator::IsNull => ExpressionKind::IsNull(left.into()),
                Operator::IsNotNull => ExpressionKind::IsNotNull(left.into()),
                Operator::Is => {
                    left = self.test(left)?;
                    joined = Some(rank);
                    continue;
                }
                _ => {
                    let right = self.nested(|cursor| cursor.operators(rank + 1))?;
                    below = below.max(right.height);
                    join(operator, left, right, joins)
                }
            };
            left = self.node_above(below, at, kind)?;
            joined = Some(rank);
        }
        Ok(left)
    }

    /// One alternative after the `WHEN` of a `CASE` with a subject: a value, or the rest of a comparison such as `> 3`.
    pub(super) fn case_operand(&mut self, subject: &Expression) -> Result<(Expression, bool), Error> {
        // A variable can be named like an operator.
        let is_variable = matches!(self.peek(), Token::Word(_))
            && (self.is_word_at(1, "THEN") || matches!(self.peek_at(1), Token::Symbol("." | ",")));
        match self.operator().filter(|(_, rank, _)| matches!(*rank, COMPARISON | TEST) && !is_variable) {
            Some(_) => Ok((self.joined(self.offset(), subject.clone(), COMPARISON)?, true)),
            None => Ok((self.expression()?, false)),
        }
    }

    fn operand(&mut self, lowest: Rank) -> Result<Expression, Error> {
        match self.peek() {
            Token::Symbol("+" | "-") => self.sign(),
            Token::Word(_) if lowest <= NOT && self.is_word("NOT") => self.not(),
            _ => self.postfix(),
        }
    }

    fn not(&mut self) -> Result<Expression, Error> {
        let at = self.offset();
        self.at += 1;
        let inner = self.nested(|cursor| cursor.operators(NOT))?;
        self.node(at, ExpressionKind::Not(inner.into()))
    }

    fn sign(&mut self) -> Result<Expression, Error> {
        let at = self.offset();
        let negates = self.eat("-");
        if !negates {
            self.expect("+")?;
        }
        // The smallest integer has no positive counterpart.
        if let Token::Integer(magnitude) = *self.peek()
            && negates
            && !matches!(self.peek_at(1), Token::Symbol("." | "[" | ":"))
        {
            self.at += 1;
            let number = Value::Integer(0i64.wrapping_sub_unsigned(magnitude));
            return self.node(at, ExpressionKind::Literal(number));
        }
        let inner = self.nested(|cursor| cursor.operand(POWER))?.into();
        self.node(at, if negates { ExpressionKind::Negate(inner) } else { ExpressionKind::Plus(inner) })
    }

    /// The operator that comes next, its rank, and its tokens.
    fn operator(&self) -> Option<(Operator, Rank, usize)> {
        let symbol = |operator, rank| Some((operator, rank, 1));
        match self.peek() {
            Token::Symbol(found) => match *found {
                "=" => symbol(Operator::Comparison(Comparison::Equal), COMPARISON),
                "<>" => symbol(Operator::Comparison(Comparison::NotEqual), COMPARISON),
                "<" => symbol(Operator::Comparison(Comparison::Less), COMPARISON),
                "<=" => symbol(Operator::Comparison(Comparison::LessOrEqual), COMPARISON),
                ">" => symbol(Operator::Comparison(Comparison::Greater), COMPARISON),
                ">=" => symbol(Operator::Comparison(Comparison::GreaterOrEqual), COMPARISON),
                ":" if *self.peek_at(1) == Token::Symbol(":") => Some((Operator::Is, TEST, 0)),
                "=~" => symbol(Operator::Text(TextTest::Matches), TEST),
                "||" => symbol(Operator::Arithmetic(Arithmetic::Add), SUM),
                "+" => symbol(Operator::Arithmetic(Arithmetic::Add), SUM),
                "-" => symbol(Operator::Arithmetic(Arithmetic::Subtract), SUM),
                "*" => symbol(Operator::Arithmetic(Arithmetic::Multiply), PRODUCT),
                "/" => symbol(Operator::Arithmetic(Arithmetic::Divide), PRODUCT),
                "%" => symbol(Operator::Arithmetic(Arithmetic::Modulo), PRODUCT),
                "^" => symbol(Operator::Arithmetic(Arithmetic::Power), POWER),
                _ => None,
            },
            Token::Word(_) => {
                let words: [(&[&str], Operator, Rank); 10] = [
                    (&["OR"], Operator::Or, OR),
                    (&["XOR"], Operator::Xor, XOR),
                    (&["AND"], Operator::And, AND),
                    (&["STARTS", "WITH"], Operator::Text(TextTest::StartsWith), TEST),
                    (&["ENDS", "WITH"], Operator::Text(TextTest::EndsWith), TEST),
                    (&["CONTAINS"], Operator::Text(TextTest::Contains), TEST),
                    (&["IN"], Operator::In, TEST),
                    (&["IS", "NULL"], Operator::IsNull, TEST),
                    (&["IS", "NOT", "NULL"], Operator::IsNotNull, TEST),
                    (&["IS"], Operator::Is, TEST),
                ];
                let is_next = |words: &[&str]| {
                    words.iter().enumerate().all(|(ahead, word)| self.is_word_at(ahead, word))
                };
                let (words, operator, rank) = words.into_iter().find(|(words, ..)| is_next(words))?;
                Some((operator, rank, if matches!(operator, Operator::Is) { 0 } else { words.len() }))
            }
            _ => None,
        }
    }
}

/// One node for operators of one rank, so that long chains are no deep trees.
fn join(operator: Operator, left: Expression, right: Expression, joins: bool) -> ExpressionKind {
    let Expression { at, height, kind } = left;
    match (operator, kind) {
        (Operator::Or, ExpressionKind::Or(mut items)) if joins => {
            items.push(right);
            ExpressionKind::Or(items)
        }
        (Operator::Xor, ExpressionKind::Xor(mut items)) if joins => {
            items.push(right);
            ExpressionKind::Xor(items)
        }
        (Operator::And, ExpressionKind::And(mut items)) if joins => {
            items.push(right);
            ExpressionKind::And(items)
        }
        (Operator::Comparison(operator), ExpressionKind::Comparison(first, mut rest)) if joins => {
            rest.push((operator, right));
            ExpressionKind::Comparison(first, rest)
        }
        (Operator::Arithmetic(operator), ExpressionKind::Arithmetic(first, mut rest)) if joins => {
            rest.push((operator, right));
            ExpressionKind::Arithmetic(first, rest)
        }
        (operator, kind) => {
            let left = Expression { at, height, kind };
            match operator {
                Operator::Or => ExpressionKind::Or(vec![left, right]),
                Operator::Xor => ExpressionKind::Xor(vec![left, right]),
                Operator::And => ExpressionKind::And(vec![left, right]),
                Operator::Comparison(operator) => {
                    ExpressionKind::Comparison(left.into(), vec![(operator, right)])
                }
                Operator::Arithmetic(operator) => {
                    ExpressionKind::Arithmetic(left.into(), vec![(operator, right)])
                }
                Operator::Text(test) => ExpressionKind::Text(test, left.into(), right.into()),
                Operator::In => ExpressionKind::In(left.into(), right.into()),
                Operator::IsNull => ExpressionKind::IsNull(left.into()),
                Operator::IsNotNull => ExpressionKind::IsNotNull(left.into()),
                Operator::Is => unreachable!("a test has no right operand"),
            }
        }
    }
}
