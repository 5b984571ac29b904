//! Expressions with a grammar of their own: `CASE`, `reduce()`, `allReduce()`, `trim(.. FROM ..)` and `normalize()`.

use crate::{
    model::{error::Error, value::Value},
    parser::{
        ast::{Comparison, Expression, ExpressionKind, Name},
        cursor::Cursor,
        lexer::Token,
    },
};

impl Cursor<'_> {
    /// The arguments of a function that takes keywords among them. `None`: they are a plain list.
    pub(super) fn keyword_arguments(&mut self, function: &str) -> Result<Option<ExpressionKind>, Error> {
        let (name, arguments) = if function.eq_ignore_ascii_case("normalize") && !self.is(")") {
            let mut arguments = vec![self.expression()?];
            if self.eat(",") {
                arguments.push(self.normal_form().ok_or_else(|| self.unexpected("NFC, NFD, NFKC or NFKD"))?);
            }
            ("normalize", arguments)
        } else if function.eq_ignore_ascii_case("trim") && self.has_from() {
            let sides = [("LEADING", "ltrim"), ("TRAILING", "rtrim"), ("BOTH", "btrim")];
            let name =
                sides.into_iter().find(|(word, _)| self.eat_word(word)).map_or("btrim", |(_, name)| name);
            let characters = (!self.is_word("FROM")).then(|| self.expression()).transpose()?;
            self.expect_word("FROM")?;
            (name, [self.expression()?].into_iter().chain(characters).collect())
        } else {
            return Ok(None);
        };
        Ok(Some(ExpressionKind::Function { name: name.into(), is_distinct: false, arguments }))
    }

    /// Whether the keyword `FROM` is among the arguments that begin here. A variable or property of that name has no operand next.
    fn has_from(&self) -> bool {
        let begins_operand = |token: &Token| !matches!(token, Token::Symbol(symbol) if *symbol != "(");
        let mut depth = 0_usize;
        for ahead in 0..256 {
            match self.peek_at(ahead) {
                Token::End => break,
                Token::Symbol(")" | "]" | "}") if depth == 0 => break,
                Token::Symbol(")" | "]" | "}") => depth -= 1,
                Token::Symbol("(" | "[" | "{") => depth += 1,
                Token::Word(_) if depth == 0 && self.is_word_at(ahead, "CASE") => break,
                Token::Word(_)
                    if depth == 0
                        && self.is_word_at(ahead, "FROM")
                        && begins_operand(self.peek_at(ahead + 1)) =>
                {
                    return true;
                }
                _ => {}
            }
        }
        false
    }

    pub(super) fn reduce(&mut self, at: usize) -> Result<Expression, Error> {
        let reduction = self.reduction()?;
        self.expect(")")?;
        self.node(at, reduction)
    }

    fn reduction(&mut self) -> Result<ExpressionKind, Error> {
        self.at += 2;
        let accumulator = self.name("a variable")?;
        self.expect("=")?;
        let start = self.unbarred(Self::expression)?.into();
        self.expect(",")?;
        let variable = self.name("a variable")?;
        self.expect_word("IN")?;
        let list = self.barred(Self::expression)?.into();
        self.expect("|")?;
        let step = self.unbarred(Self::expression)?.into();
        Ok(ExpressionKind::Reduce { accumulator, start, variable, list, step })
    }

    /// `allReduce(a = start, x IN list | step, condition)` reduces a pair of the accumulator and the truth so far.
    pub(super) fn all_reduce(&mut self, at: usize) -> Result<Expression, Error> {
        let ExpressionKind::Reduce { accumulator, start, variable, list, step } = self.reduction()? else {
            unreachable!("a reduction is read");
        };
        self.expect(",")?;
        let (condition, pair) = (self.unbarred(Self::expression)?, Name::generated("pair", at));
        self.expect(")")?;
        let (before, so_far) = (self.item(pair.variable(), 0)?, self.item(pair.variable(), 1)?);
        let next = self.with_value(accumulator.clone(), before, *step)?;
        let holds = self.node(at, ExpressionKind::And(vec![so_far, condition]))?;
        let result = self.node(at, ExpressionKind::List(vec![accumulator.variable(), holds]))?;
        let step = self.with_value(accumulator, next, result)?.into();
        let first = vec![*start, self.node(at, ExpressionKind::Literal(Value::Boolean(true)))?];
        let start = self.node(at, ExpressionKind::List(first))?.into();
        let last =
            self.node(at, ExpressionKind::Reduce { accumulator: pair, start, variable, list, step })?;
        self.item(last, 1)
    }

    pub(super) fn case(&mut self, at: usize) -> Result<Expression, Error> {
        let subject = if self.is_word("WHEN") { None } else { Some(self.expression()?) };
        let (local, mut branches) = (Name::generated("subject", at), Vec::new());
        let name = subject
            .as_ref()
            .filter(|subject| is_plain(subject))
            .map_or_else(|| local.variable(), Clone::clone);
        while self.eat_word("WHEN") {
            let operands = match subject {
                Some(_) => self.list(|cursor| cursor.case_operand(&name))?,
                None => vec![(self.expression()?, false)],
            };
            self.expect_word("THEN")?;
            branches.push((operands, self.expression()?));
        }
        if branches.is_empty() {
            return Err(self.unexpected("WHEN"));
        }
        let other = if self.eat_word("ELSE") { Some(Box::new(self.expression()?)) } else { None };
        self.expect_word("END")?;
        let is_extended = |operands: &[(Expression, bool)]| !matches!(operands, [(_, false)]);
        match subject {
            Some(subject) if branches.iter().any(|(operands, _)| is_extended(operands)) => {
                let branches =
                    branches.into_iter().map(|(operands, value)| Ok((self.any_of(&name, operands)?, value)));
                let branches = branches.collect::<Result<_, Error>>()?;
                let case = self.node(at, ExpressionKind::Case { subject: None, branches, other })?;
                if is_plain(&subject) { Ok(case) } else { self.with_value(local, subject, case) }
            }
            subject => {
                let branches =
                    branches.into_iter().map(|(mut operands, value)| (operands.remove(0).0, value)).collect();
                self.node(at, ExpressionKind::Case { subject: subject.map(Box::new), branches, other })
            }
        }
    }

    /// The condition of a branch. An operand is a test of the subject, or else a value for it.
    fn any_of(
        &mut self,
        subject: &Expression,
        operands: Vec<(Expression, bool)>,
    ) -> Result<Expression, Error> {
        let test = |(operand, is_test): (Expression, bool)| match is_test {
            true => Ok(operand),
            false => self.node(
                operand.at,
                ExpressionKind::Comparison(subject.clone().into(), vec![(Comparison::Equal, operand)]),
            ),
        };
        let tests = operands.into_iter().map(test).collect::<Result<_, _>>()?;
        self.node(subject.at, ExpressionKind::Or(tests))
    }

    /// `[variable IN [value] | body][0]`
    fn with_value(
        &mut self,
        variable: Name,
        value: Expression,
        body: Expression,
    ) -> Result<Expression, Error> {
        let list = self.node(value.at, ExpressionKind::List(vec![value]))?.into();
        let (at, map) = (body.at, Some(body.into()));
        let results =
            self.node(at, ExpressionKind::ListComprehension { variable, list, condition: None, map })?;
        self.item(results, 0)
    }

    fn item(&mut self, list: Expression, index: i64) -> Result<Expression, Error> {
        let index = self.node(list.at, ExpressionKind::Literal(Value::Integer(index)))?;
        self.node(list.at, ExpressionKind::Index(list.into(), index.into()))
    }
}

/// Whether it costs nothing to evaluate it again.
fn is_plain(expression: &Expression) -> bool {
    match &expression.kind {
        ExpressionKind::Property(owner, _) => matches!(owner.kind, ExpressionKind::Variable(_)),
        kind => matches!(
            kind,
            ExpressionKind::Variable(_) | ExpressionKind::Parameter(_) | ExpressionKind::CountStar
        ),
    }
}
