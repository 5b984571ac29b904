//! Queries of other queries: `UNION`, `NEXT`, `WHEN` and braces.

use crate::{
    model::{error::Error, value::Value},
    parser::{
        ast::{Clause, ClauseKind, Comparison, Expression, ExpressionKind, Name, Query},
        cursor::Cursor,
    },
};

impl Cursor<'_> {
    pub(super) fn query(&mut self) -> Result<Query, Error> {
        let (at, mut query) = (self.offset(), self.alternatives()?);
        if !self.is_word("NEXT") {
            return Ok(query);
        }
        let mut clauses = Vec::new();
        loop {
            let (is_last, follows_next) = (!self.eat_word("NEXT"), !clauses.is_empty());
            let is_linear = query.parts.len() == 1 && (is_last || query.returns());
            let mut part = if is_linear { query.parts.remove(0) } else { vec![nested(query)] };
            if follows_next {
                mark_after_next(&mut part);
            }
            clauses.extend(part);
            if is_last {
                return Ok(Query::of(at, clauses));
            }
            if let Some(last) = clauses.last_mut()
                && let ClauseKind::Return(projection) = &mut last.kind
            {
                last.kind = ClauseKind::With(std::mem::take(projection));
            }
            self.begin_part();
            query = self.alternatives()?;
        }
    }

    fn alternatives(&mut self) -> Result<Query, Error> {
        if self.is_word("WHEN") { self.conditional() } else { self.union() }
    }

    fn union(&mut self) -> Result<Query, Error> {
        let at = self.offset();
        let mut parts = vec![self.part()?];
        let mut keeps_duplicates = None;
        while self.is_word("UNION") {
            let at = self.offset();
            self.at += 1;
            let keeps = self.eat_word("ALL");
            if !keeps {
                self.eat_word("DISTINCT");
            }
            if keeps_duplicates.is_some_and(|before| before != keeps) {
                let message = "UNION and UNION ALL cannot be mixed: put one of them into braces";
                return Err(Error::syntax("InvalidClauseComposition", at, message));
            }
            keeps_duplicates = Some(keeps);
            self.begin_part();
            parts.push(self.part()?);
        }
        Ok(Query { parts, keeps_duplicates: keeps_duplicates.unwrap_or_default(), at })
    }

    fn part(&mut self) -> Result<Vec<Clause>, Error> {
        if !self.eat("{") {
            return self.clauses();
        }
        let query = self.inner_clauses(Self::query)?;
        self.expect("}")?;
        Ok(vec![nested(query)])
    }

    /// `WHEN .. THEN .. ELSE ..` chooses a branch first. Then it is a union whose other parts get no row.
    fn conditional(&mut self) -> Result<Query, Error> {
        let (at, mut branches, mut parts) = (self.offset(), Vec::new(), Vec::new());
        let literal = |value| Expression { at, height: 1, kind: ExpressionKind::Literal(value) };
        let chosen = Name::generated("branch", at);
        for number in (0..).map(|number| literal(Value::Integer(number))) {
            let is_last = !self.eat_word("WHEN");
            if is_last && !self.eat_word("ELSE") {
                break;
            }
            branches.push((
                if is_last { literal(Value::Boolean(true)) } else { self.expression()? },
                number.clone(),
            ));
            if !is_last {
                self.expect_word("THEN")?;
            }
            let is_chosen =
                ExpressionKind::Comparison(chosen.variable().into(), vec![(Comparison::Equal, number)]);
            let filter = Clause { at, kind: ClauseKind::Filter(self.node(at, is_chosen)?) };
            parts.push(vec![filter, nested(Query::of(self.offset(), self.inner_clauses(Self::part)?))]);
            if is_last {
                break;
            }
        }
        let choice = self.node(at, ExpressionKind::Case { subject: None, branches, other: None })?;
        let choice = Clause { at, kind: ClauseKind::Let(vec![(chosen, choice)]) };
        Ok(Query::of(at, vec![choice, nested(Query { parts, keeps_duplicates: true, at })]))
    }
}

fn nested(query: Query) -> Clause {
    Clause { at: query.at, kind: ClauseKind::Nested { query, follows_next: false } }
}

fn mark_after_next(part: &mut [Clause]) {
    if let [Clause { kind: ClauseKind::Nested { query, follows_next }, .. }] = part {
        *follows_next = true;
        query.parts.iter_mut().for_each(|part| mark_after_next(part));
    }
}
