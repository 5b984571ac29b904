//! Clauses.

use std::sync::Arc;

use crate::{
    model::error::Error,
    parser::{
        ast::{
            Batches, Clause, ClauseKind, Expression, ExpressionKind, Imports, Labels, Name, OnError, Pattern,
            ProcedureCall, Projection, ProjectionItem, Query, RemoveItem, SetItem, SortItem, SubqueryKind,
            Yields,
        },
        cursor::Cursor,
        lexer::Token,
    },
};

/// The keywords that can follow a variable in a projection.
const AFTER_AN_ITEM: [&str; 37] = [
    "AND", "AS", "CALL", "CONTAINS", "CREATE", "DELETE", "DETACH", "ELSE", "ENDS", "FILTER", "FINISH",
    "FOREACH", "IN", "INSERT", "IS", "LET", "LIMIT", "LOAD", "MATCH", "MERGE", "NEXT", "NODETACH", "OFFSET",
    "OPTIONAL", "OR", "ORDER", "REMOVE", "RETURN", "SET", "SKIP", "STARTS", "UNION", "UNWIND", "WHEN",
    "WHERE", "WITH", "XOR",
];

impl Cursor<'_> {
    pub(super) fn clauses(&mut self) -> Result<Vec<Clause>, Error> {
        let mut clauses = vec![self.clause()?];
        while !self.is_any_at(0, &["UNION", "NEXT", "WHEN", "ELSE"])
            && !matches!(self.peek(), Token::End | Token::Symbol("}" | ";" | ")"))
        {
            clauses.push(self.clause()?);
        }
        Ok(clauses)
    }

    pub(super) fn clause(&mut self) -> Result<Clause, Error> {
        let at = self.offset();
        let kind = match () {
            () if self.eat_words(&["OPTIONAL", "MATCH"]) => self.match_clause(true)?,
            () if self.eat_words(&["OPTIONAL", "CALL"]) => {
                ClauseKind::Optional(Clause { at, kind: self.call()? }.into())
            }
            () if self.eat_word("MATCH") => self.match_clause(false)?,
            () if self.eat_word("UNWIND") => {
                let list = self.expression()?;
                self.expect_word("AS")?;
                ClauseKind::Unwind { list, variable: self.name("a variable")? }
            }
            () if self.eat_word("WITH") => {
                let mut projection = self.projection()?;
                projection.condition = self.condition()?;
                ClauseKind::With(projection)
            }
            () if self.eat_word("RETURN") => ClauseKind::Return(self.projection()?),
            () if self.eat_any(&["CREATE", "INSERT"]) => ClauseKind::Create(self.list(Self::named_pattern)?),
            () if self.eat_word("MERGE") => self.merge()?,
            () if self.eat_word("SET") => ClauseKind::Set(self.list(Self::set_item)?),
            () if self.eat_word("REMOVE") => ClauseKind::Remove(self.list(Self::remove_item)?),
            () if self.eat_words(&["DETACH", "DELETE"]) => {
                ClauseKind::Delete { detaches: true, entities: self.list(Self::expression)? }
            }
            () if self.eat_words(&["NODETACH", "DELETE"]) || self.eat_word("DELETE") => {
                ClauseKind::Delete { detaches: false, entities: self.list(Self::expression)? }
            }
            () if self.eat_word("FOREACH") => self.foreach()?,
            () if self.eat_word("CALL") => self.call()?,
            () if self.eat_word("FINISH") => ClauseKind::Finish,
            () if self.eat_word("USE") => self.used_database().map(|()| ClauseKind::Use)?,
            () if self.eat_word("FILTER") => {
                self.eat_word("WHERE");
                ClauseKind::Filter(self.expression()?)
            }
            () if self.eat_word("LET") => ClauseKind::Let(self.list(|cursor| {
                let variable = cursor.name("a variable")?;
                cursor.expect("=")?;
                Ok((variable, cursor.expression()?))
            })?),
            () if self.is_any_at(0, &["SKIP", "OFFSET", "LIMIT"])
                || self.is_word("ORDER") && self.is_word_at(1, "BY") =>
            {
                ClauseKind::With(self.order_and_page(Projection { has_star: true, ..Projection::default() })?)
            }
            () if self.eat_word("LOAD") => self.load_csv()?,
            () => return Err(self.unexpected("a clause (MATCH, CREATE, RETURN, ..)")),
        };
        Ok(Clause { at, kind })
    }

    fn match_clause(&mut self, is_optional: bool) -> Result<ClauseKind, Error> {
        let patterns = self.graph_pattern()?;
        while self.eat_word("USING") {
            self.hint()?;
        }
        Ok(ClauseKind::Match { is_optional, patterns, condition: self.condition()? })
    }

    /// Skips a planner hint such as `USING INDEX n:Label(name)`. This planner needs none.
    fn hint(&mut self) -> Result<(), Error> {
        if self.eat_words(&["JOIN", "ON"]) {
            return self.list(|cursor| cursor.name("a variable")).map(|_| ());
        }
        let _ = self.eat_word("RANGE") || self.eat_word("TEXT") || self.eat_word("POINT");
        let is_scan = self.eat_word("SCAN");
        if !is_scan {
            self.expect_word("INDEX")?;
            self.eat_word("SEEK");
        }
        self.name("a variable")?;
        self.expect(":")?;
        self.name("a label")?;
        if !is_scan {
            self.expect("(")?;
            self.list(|cursor| cursor.name("a property"))?;
            self.expect(")")?;
        }
        Ok(())
    }

    pub(super) fn condition(&mut self) -> Result<Option<Expression>, Error> {
        if self.eat_word("WHERE") { self.expression().map(Some) } else { Ok(None) }
    }

    pub(super) fn projection(&mut self) -> Result<Projection, Error> {
        self.at += usize::from(self.is_keyword_all());
        let mut projection = Projection { is_distinct: self.eat_word("DISTINCT"), ..Projection::default() };
        projection.has_star = self.eat("*");
        if !projection.has_star || self.eat(",") {
            projection.items = self.list(Self::projection_item)?;
        }
        self.order_and_page(projection)
    }

    /// Whether `ALL` is the opposite of `DISTINCT` here. It can be a variable too.
    fn is_keyword_all(&self) -> bool {
        self.is_word("ALL")
            && match self.peek_at(1) {
                Token::Integer(_)
                | Token::Float(_)
                | Token::Text(_)
                | Token::Parameter(_)
                | Token::Quoted(_) => true,
                Token::Word(_) => !self.is_any_at(1, &AFTER_AN_ITEM),
                _ => false,
            }
    }

    fn order_and_page(&mut self, mut projection: Projection) -> Result<Projection, Error> {
        if self.eat_words(&["ORDER", "BY"]) {
            projection.order = self.list(Self::sort_item)?;
        }
        if self.eat_word("SKIP") || self.eat_word("OFFSET") {
            projection.skip = Some(self.expression()?);
        }
        if self.eat_word("LIMIT") {
            projection.limit = Some(self.expression()?);
        }
        Ok(projection)
    }

    fn projection_item(&mut self) -> Result<ProjectionItem, Error> {
        let start = self.offset();
        let expression = self.expression()?;
        let text = &self.text[start..self.end_of_last()];
        let has_alias = self.eat_word("AS");
        let name = match &expression.kind {
            _ if has_alias => self.name("a name for the column")?.text,
            ExpressionKind::Variable(name) => Arc::clone(name),
            _ => text.into(),
        };
        Ok(ProjectionItem { expression, name, has_alias })
    }

    fn sort_item(&mut self) -> Result<SortItem, Error> {
        let expression = self.expression()?;
        let is_descending = self.eat_word("DESC") || self.eat_word("DESCENDING");
        if !is_descending {
            let _ = self.eat_word("ASC") || self.eat_word("ASCENDING");
        }
        Ok(SortItem { expression, is_descending })
    }

    fn merge(&mut self) -> Result<ClauseKind, Error> {
        let pattern: Pattern = self.named_pattern()?;
        let (mut on_create, mut on_match) = (Vec::new(), Vec::new());
        while self.eat_word("ON") {
            let items = match () {
                () if self.eat_word("CREATE") => &mut on_create,
                () if self.eat_word("MATCH") => &mut on_match,
                () => return Err(self.unexpected("CREATE or MATCH")),
            };
            self.expect_word("SET")?;
            items.push(self.list(Self::set_item)?);
        }
        Ok(ClauseKind::Merge { pattern, on_create, on_match })
    }

    fn set_item(&mut self) -> Result<SetItem, Error> {
        if matches!(self.peek(), Token::Word(_) | Token::Quoted(_)) {
            match self.peek_at(1) {
                Token::Symbol("=") => {
                    let entity = self.name("a variable")?;
                    self.at += 1;
                    return Ok(SetItem::Replace { entity, value: self.expression()? });
                }
                Token::Symbol("+=") => {
                    let entity = self.name("a variable")?;
                    self.at += 1;
                    return Ok(SetItem::Merge { entity, value: self.expression()? });
                }
                _ => {}
            }
        }
        if let Some((entity, labels)) = self.labelled()? {
            return Ok(SetItem::Labels { entity, labels });
        }
        let target = self.postfix()?;
        match target.kind {
            ExpressionKind::Property(entity, name) => {
                self.expect("=")?;
                Ok(SetItem::Property { entity: *entity, name, value: self.expression()? })
            }
            ExpressionKind::Index(entity, name) => {
                self.expect("=")?;
                Ok(SetItem::Dynamic { entity: *entity, name: *name, value: self.expression()? })
            }
            _ => Err(self.unexpected("a property to set")),
        }
    }

    fn remove_item(&mut self) -> Result<RemoveItem, Error> {
        if let Some((entity, labels)) = self.labelled()? {
            return Ok(RemoveItem::Labels { entity, labels });
        }
        match self.postfix()?.kind {
            ExpressionKind::Property(entity, name) => Ok(RemoveItem::Property { entity: *entity, name }),
            ExpressionKind::Index(entity, name) => Ok(RemoveItem::Dynamic { entity: *entity, name: *name }),
            _ => Err(self.unexpected("a property or label to remove")),
        }
    }

    /// `n:A:B` or `n IS A`, if that comes next.
    fn labelled(&mut self) -> Result<Option<(Name, Labels)>, Error> {
        if *self.peek_at(1) != Token::Symbol(":") && !self.is_label_test_at(1) {
            return Ok(None);
        }
        let entity = self.name("a variable")?;
        self.at += 1;
        Ok(Some((entity, self.label_expression()?)))
    }

    fn foreach(&mut self) -> Result<ClauseKind, Error> {
        self.expect("(")?;
        let variable = self.name("a variable")?;
        self.expect_word("IN")?;
        let list = self.barred(Self::expression)?;
        self.expect("|")?;
        let body = self.inner_clauses(Self::clauses)?;
        self.expect(")")?;
        Ok(ClauseKind::Foreach { variable, list, body })
    }

    fn call(&mut self) -> Result<ClauseKind, Error> {
        if self.is("{") || self.is("(") {
            return self.subquery_clause();
        }
        let mut name = self.name("a procedure")?.text.to_string();
        while self.eat(".") {
            name.push('.');
            name.push_str(&self.name("a procedure")?.text);
        }
        let arguments = if !self.eat("(") {
            None
        } else if self.eat(")") {
            Some(Vec::new())
        } else {
            let arguments = self.list(Self::expression)?;
            self.expect(")")?;
            Some(arguments)
        };
        let yields = if self.eat_word("YIELD") { self.yields()? } else { Yields::Nothing };
        if matches!(yields, Yields::All) && !matches!(self.peek(), Token::End | Token::Symbol(";")) {
            let message = "YIELD * can only end a statement: name the columns";
            return Err(Error::syntax("UnexpectedSyntax", self.offset(), message));
        }
        let condition = if matches!(yields, Yields::Nothing) { None } else { self.condition()? };
        Ok(ClauseKind::Call(ProcedureCall { name: name.into(), arguments, yields, condition }))
    }

    fn yields(&mut self) -> Result<Yields, Error> {
        if self.eat("*") {
            return Ok(Yields::All);
        }
        if self.eat("-") {
            return Ok(Yields::Nothing);
        }
        let columns = self.list(|cursor| {
            let column = cursor.name("a column")?;
            let alias = if cursor.eat_word("AS") { cursor.name("a variable")? } else { column.clone() };
            Ok((column, alias))
        })?;
        Ok(Yields::These(columns))
    }

    fn subquery_clause(&mut self) -> Result<ClauseKind, Error> {
        let imports = if !self.eat("(") {
            None
        } else if self.eat("*") {
            Some(Imports::All)
        } else if self.is(")") {
            Some(Imports::These(Vec::new()))
        } else {
            Some(Imports::These(self.list(|cursor| cursor.name("a variable"))?))
        };
        if imports.is_some() {
            self.expect(")")?;
        }
        self.expect("{")?;
        let query = self.inner_clauses(Self::query)?;
        self.expect("}")?;
        let batches = self.eat_word("IN").then(|| self.batches()).transpose()?;
        Ok(ClauseKind::Subquery { query, imports, batches })
    }

    fn batches(&mut self) -> Result<Batches, Error> {
        // Concurrent batches have the results of some serial order, and here they run in one.
        if !self.is_any_at(0, &["TRANSACTIONS", "CONCURRENT"]) {
            self.expression()?;
            self.expect_word("CONCURRENT")?;
        }
        self.eat_word("CONCURRENT");
        self.expect_word("TRANSACTIONS")?;
        let rows = self.eat_word("OF").then(|| self.expression().map(Box::new)).transpose()?;
        if rows.is_some() && !self.eat_word("ROW") {
            self.expect_word("ROWS")?;
        }
        let (mut on_error, mut status) = (None, None);
        loop {
            if on_error.is_none() && self.eat_words(&["ON", "ERROR"]) {
                let choices =
                    [("CONTINUE", OnError::Continue), ("BREAK", OnError::Break), ("FAIL", OnError::Fail)];
                let choice = choices.into_iter().find(|(word, _)| self.eat_word(word));
                on_error = Some(choice.ok_or_else(|| self.unexpected("CONTINUE, BREAK or FAIL"))?.1);
            } else if status.is_none() && self.eat_words(&["REPORT", "STATUS", "AS"]) {
                status = Some(self.name("a variable")?);
            } else {
                break;
            }
        }
        match (on_error.unwrap_or(OnError::Fail), status) {
            (OnError::Fail, Some(status)) => Err(Error::syntax(
                "UnexpectedSyntax",
                status.at,
                "REPORT STATUS needs ON ERROR CONTINUE or ON ERROR BREAK",
            )),
            (on_error, status) => Ok(Batches { rows, on_error, status }),
        }
    }

    /// `EXISTS { .. }`, which may hold a query, or just patterns and a condition.
    pub(super) fn subquery_expression(&mut self, at: usize, kind: SubqueryKind) -> Result<Expression, Error> {
        let (query, below) = self.measured(|cursor| {
            cursor.expect("{")?;
            let query = cursor.inner_clauses(Self::patterns_or_query)?;
            cursor.expect("}")?;
            Ok(query)
        })?;
        self.node_above(below, at, ExpressionKind::Subquery(kind, query.into()))
    }

    fn patterns_or_query(&mut self) -> Result<Query, Error> {
        let at = self.offset();
        let is_pattern = self.is("(")
            || *self.peek_at(1) == Token::Symbol("=")
            || self.is_any_at(0, &["shortestPath", "SHORTEST", "ANY", "ALL"]);
        if !is_pattern {
            return self.query();
        }
        let kind = self.match_clause(false)?;
        Ok(Query::of(at, vec![Clause { at, kind }]))
    }
}
