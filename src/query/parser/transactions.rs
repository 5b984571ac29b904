//! `SHOW TRANSACTIONS` and `TERMINATE TRANSACTIONS`, read as calls of procedures.

use super::{
    super::{
        error::Error,
        transactions::{DEFAULT_COLUMNS, SHOW, SHOW_COLUMNS, TERMINATE, TERMINATE_COLUMNS},
    },
    ast::{
        Clause, ClauseKind, ExpressionKind, Name, ProcedureCall, Projection, ProjectionItem, Query, Yields,
    },
    cursor::Cursor,
    lexer::Token,
};

impl Cursor<'_> {
    pub(super) fn is_transaction_command(&self) -> bool {
        (self.is_word("SHOW") || self.is_word("TERMINATE"))
            && (self.is_word_at(1, "TRANSACTIONS") || self.is_word_at(1, "TRANSACTION"))
    }

    /// One or more commands, each of which sees what those before it yield, and an optional `RETURN`.
    pub(super) fn transaction_commands(&mut self) -> Result<Query, Error> {
        let (at, mut clauses, mut columns) = (self.offset(), Vec::new(), Vec::new());
        while self.is_transaction_command() {
            columns = self.transaction_command(&mut clauses)?;
        }
        if self.is_word("RETURN") {
            clauses.push(self.clause()?);
        } else {
            let mut items = Vec::new();
            for Name { text: name, at } in columns {
                let expression = self.node(at, ExpressionKind::Variable(name.clone()))?;
                items.push(ProjectionItem { expression, name, has_alias: false });
            }
            clauses
                .push(Clause { at, kind: ClauseKind::Return(Projection { items, ..Projection::default() }) });
        }
        Ok(Query { parts: vec![clauses], keeps_duplicates: false, at })
    }

    /// Appends `CALL .. YIELD .. WITH * ORDER BY .. WHERE ..`, and returns the names it yields.
    fn transaction_command(&mut self, clauses: &mut Vec<Clause>) -> Result<Vec<Name>, Error> {
        let (at, is_show) = (self.offset(), self.is_word("SHOW"));
        self.at += 2;
        let lacks_ids = matches!(self.peek(), Token::End | Token::Symbol(";"))
            || ["YIELD", "WHERE", "RETURN"].iter().any(|word| self.is_word(word));
        let ids = match (lacks_ids, is_show) {
            (true, true) => Vec::new(),
            (true, false) => return Err(self.unexpected("a transaction id")),
            (false, _) => self.list(Self::expression)?,
        };
        let arguments = Some(vec![self.node(at, ExpressionKind::List(ids))?]);
        let (procedure, known) =
            if is_show { (SHOW, &SHOW_COLUMNS[..]) } else { (TERMINATE, &TERMINATE_COLUMNS[..]) };
        let known =
            known.iter().map(|(name, _)| Name { text: (*name).into(), at }).map(|name| (name.clone(), name));
        let (mut columns, mut tail) = (Vec::new(), Projection::default());
        if self.eat_word("YIELD") {
            tail = self.projection()?;
            columns.extend(known.filter(|_| tail.has_star));
            for ProjectionItem { expression, name, .. } in std::mem::take(&mut tail.items) {
                let at = expression.at;
                let ExpressionKind::Variable(column) = &expression.kind else {
                    let message = "YIELD takes the names of columns: compute other values in RETURN";
                    return Err(Error::syntax("UnexpectedSyntax", at, message));
                };
                columns.push((Name { text: column.clone(), at }, Name { text: name, at }));
            }
        } else if is_show || !self.is_word("WHERE") {
            columns.extend(known.take(DEFAULT_COLUMNS));
        } else {
            // It would look like a choice of what to terminate, and only filter the report.
            return Err(self.unexpected("YIELD"));
        }
        let names = columns.iter().map(|(_, alias)| alias.clone()).collect();
        let call = ProcedureCall {
            name: procedure.into(),
            arguments,
            yields: Yields::These(columns),
            condition: None,
        };
        let tail = Projection { has_star: true, condition: self.condition()?, ..tail };
        clauses.extend([ClauseKind::Call(call), ClauseKind::With(tail)].map(|kind| Clause { at, kind }));
        Ok(names)
    }
}
