//! Primary expressions: literals, names, calls, lists and parentheses.

use std::sync::Arc;

use crate::{
    model::{error::Error, value::Value},
    parser::{
        ast::{Expression, ExpressionKind, MapItem, Quantifier, SubqueryKind},
        cursor::Cursor,
        lexer::Token,
    },
};

/// Parses an expression whose first word is at an offset.
type Rule<C> = fn(&mut C, usize) -> Result<Expression, Error>;

impl Cursor<'_> {
    /// An atom, and what follows it directly: `.name`, `[1]`, `[1..2]`, `:Label`.
    pub(super) fn postfix(&mut self) -> Result<Expression, Error> {
        let at = self.offset();
        let inner = self.atom()?;
        self.parts(at, inner)
    }

    fn parts(&mut self, at: usize, mut inner: Expression) -> Result<Expression, Error> {
        loop {
            let kind = if self.eat(".") {
                ExpressionKind::Property(inner.into(), self.name("the name of a property")?.text)
            } else if self.eat("[") {
                self.unbarred(|cursor| cursor.index(inner))?
            } else if *self.peek_at(1) != Token::Symbol(":") && self.eat(":") {
                ExpressionKind::Labels(inner.into(), self.label_expression()?)
            } else {
                return Ok(inner);
            };
            inner = self.node(at, kind)?;
        }
    }

    fn index(&mut self, list: Expression) -> Result<ExpressionKind, Error> {
        let from = if self.is("..") { None } else { Some(Box::new(self.expression()?)) };
        if !self.eat("..") {
            self.expect("]")?;
            return from
                .map(|index| ExpressionKind::Index(list.into(), index))
                .ok_or_else(|| self.unexpected("an index"));
        }
        let to = if self.is("]") { None } else { Some(Box::new(self.expression()?)) };
        self.expect("]")?;
        Ok(ExpressionKind::Slice(list.into(), from, to))
    }

    fn atom(&mut self) -> Result<Expression, Error> {
        let at = self.offset();
        let literal = match self.peek() {
            Token::Integer(magnitude) => match i64::try_from(*magnitude) {
                Ok(number) => Value::Integer(number),
                Err(_) => {
                    let message = format!("{magnitude} is too large for an integer");
                    return Err(Error::syntax("IntegerOverflow", at, message));
                }
            },
            Token::Float(number) => Value::Float(*number),
            Token::Text(text) => Value::String(Arc::clone(text)),
            Token::BadNumber => {
                let message =
                    "This is no number: names cannot begin with a digit, unless they are between backticks";
                return Err(Error::syntax("InvalidNumberLiteral", at, message));
            }
            Token::Parameter(name) => {
                let kind = ExpressionKind::Parameter(Arc::clone(name));
                self.at += 1;
                return self.node(at, kind);
            }
            Token::Symbol("(") => return self.parentheses(),
            Token::Symbol("[") => return self.brackets(),
            Token::Symbol("{") => return self.map(),
            Token::Word(_) => return self.word(),
            Token::Quoted(name) => {
                let kind = ExpressionKind::Variable(Arc::clone(name));
                self.at += 1;
                return self.node(at, kind);
            }
            Token::Symbol(_) | Token::End => return Err(self.unexpected("an expression")),
        };
        self.at += 1;
        self.node(at, ExpressionKind::Literal(literal))
    }

    /// A keyword, a function, or a variable.
    fn word(&mut self) -> Result<Expression, Error> {
        let at = self.offset();
        if let Some(value) = self.keyword() {
            return self.node(at, ExpressionKind::Literal(value));
        }
        let next = self.peek_at(1);
        if self.is_word("CASE") && !matches!(next, Token::Symbol("." | "," | ")" | "]") | Token::End) {
            self.at += 1;
            return self.unbarred(|cursor| cursor.case(at));
        }
        if *next == Token::Symbol("{") {
            return self.braces(at);
        }
        if *next == Token::Symbol("(")
            && let Some(rule) = self.special_call()
        {
            return rule(self, at);
        }
        if self.is_call() {
            return self.function(at);
        }
        let name = self.name("a variable")?;
        self.node(at, ExpressionKind::Variable(name.text))
    }

    /// Takes a keyword that is a value.
    fn keyword(&mut self) -> Option<Value> {
        let values =
            [("TRUE", Value::Boolean(true)), ("FALSE", Value::Boolean(false)), ("NULL", Value::Null)];
        values.into_iter().find(|(word, _)| self.eat_word(word)).map(|(_, value)| value)
    }

    /// Whether a function is called. In `duration.between(` the dots are part of its name.
    fn is_call(&self) -> bool {
        let mut words = 1;
        while *self.peek_at(words) == Token::Symbol(".")
            && matches!(self.peek_at(words + 1), Token::Word(_) | Token::Quoted(_))
        {
            words += 2;
        }
        *self.peek_at(words) == Token::Symbol("(")
    }

    /// A word with braces: a subquery, or a map projection.
    fn braces(&mut self, at: usize) -> Result<Expression, Error> {
        for (word, kind) in [
            ("EXISTS", SubqueryKind::Exists),
            ("COUNT", SubqueryKind::Count),
            ("COLLECT", SubqueryKind::Collect),
        ] {
            if self.eat_word(word) {
                return self.subquery_expression(at, kind);
            }
        }
        self.map_projection()
    }

    fn function(&mut self, at: usize) -> Result<Expression, Error> {
        let mut name = self.name("a function")?.text.to_string();
        while self.eat(".") {
            name.push('.');
            name.push_str(&self.name("a function")?.text);
        }
        self.expect("(")?;
        if name.eq_ignore_ascii_case("count") && self.eat("*") {
            self.expect(")")?;
            return self.node(at, ExpressionKind::CountStar);
        }
        if let Some(call) = self.unbarred(|cursor| cursor.keyword_arguments(&name))? {
            self.expect(")")?;
            return self.node(at, call);
        }
        let is_distinct = self.eat_word("DISTINCT");
        // `all` may also be a variable, or begin a quantifier.
        let operators = ["AND", "OR", "XOR", "IN", "IS", "STARTS", "ENDS", "CONTAINS"];
        if !is_distinct && !matches!(self.peek_at(1), Token::Symbol(_)) && !self.is_any_at(1, &operators) {
            self.eat_word("ALL");
        }
        let arguments =
            if self.is(")") { Vec::new() } else { self.unbarred(|cursor| cursor.list(Self::expression))? };
        self.expect(")")?;
        self.node(at, ExpressionKind::Function { name: name.into(), is_distinct, arguments })
    }

    /// The rule for what looks like a function and has a grammar of its own.
    fn special_call(&self) -> Option<Rule<Self>> {
        let is_quantifier = self.is_word_at(3, "IN");
        Some(match () {
            () if is_quantifier && self.is_word("ALL") => |cursor, at| cursor.quantifier(at, Quantifier::All),
            () if is_quantifier && self.is_word("ANY") => |cursor, at| cursor.quantifier(at, Quantifier::Any),
            () if is_quantifier && self.is_word("NONE") => {
                |cursor, at| cursor.quantifier(at, Quantifier::None)
            }
            () if is_quantifier && self.is_word("SINGLE") => {
                |cursor, at| cursor.quantifier(at, Quantifier::Single)
            }
            () if self.is_word("REDUCE") => Self::reduce,
            () if self.is_word("allReduce") => Self::all_reduce,
            () if self.is_word("shortestPath") || self.is_word("allShortestPaths") => |cursor, at| {
                let (pattern, below) = cursor.measured(Self::pattern)?;
                cursor.node_above(below, at, ExpressionKind::Pattern(pattern.into()))
            },
            () => return None,
        })
    }

    fn quantifier(&mut self, at: usize, kind: Quantifier) -> Result<Expression, Error> {
        self.at += 2;
        let variable = self.name("a variable")?;
        self.expect_word("IN")?;
        let list = self.unbarred(Self::expression)?.into();
        self.expect_word("WHERE")?;
        let condition = self.unbarred(Self::expression)?.into();
        self.expect(")")?;
        self.node(at, ExpressionKind::Quantifier { kind, variable, list, condition })
    }

    /// `(1 + 2)`, or a pattern as a condition.
    fn parentheses(&mut self) -> Result<Expression, Error> {
        let at = self.offset();
        let pattern = self.attempt(|cursor| cursor.measured(Self::connected_pattern));
        let pattern_error = match pattern {
            Ok((pattern, below)) => {
                return self.node_above(below, at, ExpressionKind::Pattern(pattern.into()));
            }
            Err(pattern_error) => pattern_error,
        };
        self.expect("(")?;
        let inner = self.unbarred(Self::expression).and_then(|inner| self.expect(")").map(|()| inner));
        // Reports the error of the alternative that got further.
        inner.map_err(
            |other| if error_offset(&pattern_error) > error_offset(&other) { pattern_error } else { other },
        )
    }

    /// A list, or a comprehension.
    fn brackets(&mut self) -> Result<Expression, Error> {
        let at = self.offset();
        self.expect("[")?;
        if matches!(self.peek(), Token::Word(_) | Token::Quoted(_)) && self.is_word_at(1, "IN") {
            return self.list_comprehension(at);
        }
        let is_pattern = self.is("(") || *self.peek_at(1) == Token::Symbol("=");
        if is_pattern && let Ok(comprehension) = self.attempt(|cursor| cursor.pattern_comprehension(at)) {
            return Ok(comprehension);
        }
        let items =
            if self.is("]") { Vec::new() } else { self.unbarred(|cursor| cursor.list(Self::expression))? };
        self.expect("]")?;
        self.node(at, ExpressionKind::List(items))
    }

    fn list_comprehension(&mut self, at: usize) -> Result<Expression, Error> {
        let variable = self.name("a variable")?;
        self.expect_word("IN")?;
        let list = self.barred(Self::expression)?.into();
        let condition =
            if self.eat_word("WHERE") { Some(Box::new(self.barred(Self::expression)?)) } else { None };
        let map = if self.eat("|") { Some(Box::new(self.unbarred(Self::expression)?)) } else { None };
        self.expect("]")?;
        self.node(at, ExpressionKind::ListComprehension { variable, list, condition, map })
    }

    fn pattern_comprehension(&mut self, at: usize) -> Result<Expression, Error> {
        let (kind, below) = self.measured(|cursor| {
            let variable = match cursor.peek_at(1) {
                Token::Symbol("=") => Some(cursor.name("a variable")?),
                _ => None,
            };
            if variable.is_some() {
                cursor.expect("=")?;
            }
            let mut pattern = cursor.connected_pattern()?;
            pattern.variable = variable;
            let condition = if cursor.eat_word("WHERE") {
                Some(Box::new(cursor.barred(Self::expression)?))
            } else {
                None
            };
            cursor.expect("|")?;
            let map = cursor.unbarred(Self::expression)?.into();
            cursor.expect("]")?;
            Ok(ExpressionKind::PatternComprehension { pattern: pattern.into(), condition, map })
        })?;
        self.node_above(below, at, kind)
    }

    pub(super) fn map(&mut self) -> Result<Expression, Error> {
        let at = self.offset();
        self.expect("{")?;
        let entries =
            if self.is("}") { Vec::new() } else { self.unbarred(|cursor| cursor.list(Self::entry))? };
        self.expect("}")?;
        self.node(at, ExpressionKind::Map(entries))
    }

    fn entry(&mut self) -> Result<(Arc<str>, Expression), Error> {
        let name = self.name("a key")?;
        self.expect(":")?;
        Ok((name.text, self.expression()?))
    }

    fn map_projection(&mut self) -> Result<Expression, Error> {
        let at = self.offset();
        let variable = self.name("a variable")?;
        self.expect("{")?;
        let items =
            if self.is("}") { Vec::new() } else { self.unbarred(|cursor| cursor.list(Self::map_item))? };
        self.expect("}")?;
        self.node(at, ExpressionKind::MapProjection { variable, items })
    }

    fn map_item(&mut self) -> Result<MapItem, Error> {
        if self.eat(".") {
            return Ok(if self.eat("*") {
                MapItem::All
            } else {
                MapItem::Property(self.name("a property")?.text)
            });
        }
        let name = self.name("a key, .property or .*")?;
        Ok(if self.eat(":") {
            MapItem::Entry(name.text, self.expression()?)
        } else {
            MapItem::Variable(name)
        })
    }

    /// Reads an expression that a bar may follow.
    pub(super) fn barred<T>(&mut self, rule: impl FnOnce(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        self.with_bar(true, rule)
    }

    /// Parses something with a closing delimiter of its own.
    pub(super) fn unbarred<T>(
        &mut self,
        rule: impl FnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.with_bar(false, rule)
    }

    fn with_bar<T>(
        &mut self,
        ends: bool,
        rule: impl FnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let before = std::mem::replace(&mut self.bar_ends_labels, ends);
        let result = rule(self);
        self.bar_ends_labels = before;
        result
    }
}

fn error_offset(error: &Error) -> usize {
    error.position.map_or(0, |position| position.offset)
}
