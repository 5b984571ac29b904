//! Patterns: `p = (a:A {b: 1})-[:R*1..3]->(c)`.

use crate::{
    model::{error::Error, requests::Direction},
    parser::{
        ast::{
            Expression, ExpressionKind, Length, Name, NodePattern, Pattern, Quantifier, RelationshipPattern,
            Selector, Shortest,
        },
        cursor::Cursor,
        lexer::Token,
    },
};

impl Cursor<'_> {
    /// A pattern that may have a name.
    pub(super) fn named_pattern(&mut self) -> Result<Pattern, Error> {
        let is_named = matches!(self.peek(), Token::Word(_) | Token::Quoted(_))
            && *self.peek_at(1) == Token::Symbol("=");
        let variable = if is_named { Some(self.name("a variable")?) } else { None };
        if is_named {
            self.expect("=")?;
        }
        let (selector, pattern) = (self.selector()?, self.pattern()?);
        if let (Some(_), Some(inner)) = (&variable, &pattern.variable) {
            return Err(Error::syntax(
                "UnexpectedSyntax",
                inner.at,
                "This path has a name already: leave one out",
            ));
        }
        Ok(Pattern { variable: variable.or(pattern.variable), selector, ..pattern })
    }

    /// The patterns of a `MATCH`, with its mode.
    pub(super) fn graph_pattern(&mut self) -> Result<Vec<Pattern>, Error> {
        let is_mode = matches!(self.peek_at(1), Token::Word(_));
        let is_repeatable = is_mode && self.eat_word("REPEATABLE");
        if is_repeatable || is_mode && self.eat_word("DIFFERENT") {
            let nouns =
                if is_repeatable { ["ELEMENTS", "ELEMENT"] } else { ["RELATIONSHIPS", "RELATIONSHIP"] };
            if !self.eat_any(&nouns) {
                return Err(self.unexpected(nouns[0]));
            }
            self.eat_word("BINDINGS");
        }
        let mut patterns = self.list(Self::named_pattern)?;
        for pattern in patterns.iter_mut().filter(|pattern| is_repeatable && pattern.shortest.is_none()) {
            pattern.is_repeatable = true;
            pattern.steps.iter_mut().try_for_each(|(step, _)| allow_repeats(step))?;
        }
        Ok(patterns)
    }

    /// `SHORTEST 2`, `SHORTEST 2 GROUPS`, `ALL SHORTEST`, `ANY SHORTEST`, `ANY 2` or `ALL`.
    fn selector(&mut self) -> Result<Option<Selector>, Error> {
        let (at, is_all) = (self.offset(), self.eat_word("ALL"));
        let (is_any, is_shortest) = (!is_all && self.eat_word("ANY"), self.eat_word("SHORTEST"));
        if !(is_all || is_any || is_shortest) {
            return Ok(None);
        }
        let count = if is_all { None } else { self.bound() }
            .map_or(1, |count| i64::try_from(count).unwrap_or(i64::MAX));
        self.eat_any(&["PATHS", "PATH"]);
        let is_grouped = is_all || self.eat_any(&["GROUPS", "GROUP"]);
        if count == 0 {
            return Err(Error::syntax("NumberOutOfRange", at, "A selector keeps at least 1 path"));
        }
        Ok((is_any || is_shortest).then_some(Selector { count, is_grouped }))
    }

    pub(super) fn pattern(&mut self) -> Result<Pattern, Error> {
        let at = self.offset();
        let shortest = match () {
            () if self.eat_word("shortestPath") => Some(Shortest::One),
            () if self.eat_word("allShortestPaths") => Some(Shortest::All),
            () => None,
        };
        if shortest.is_none() {
            return self.path();
        }
        self.expect("(")?;
        let pattern = self.chain()?;
        self.expect(")")?;
        if pattern.steps.len() == 1 {
            return Ok(Pattern { shortest, ..pattern });
        }
        let message = "A shortest path is between two nodes: write shortestPath((a)-[*]-(b))";
        Err(Error::syntax("UnexpectedSyntax", at, message))
    }

    /// A pattern with at least one relationship, as a pattern predicate requires.
    pub(super) fn connected_pattern(&mut self) -> Result<Pattern, Error> {
        let pattern = self.chain()?;
        if pattern.steps.is_empty() { Err(self.unexpected("a relationship")) } else { Ok(pattern) }
    }

    /// A chain in which quantified path patterns may stand between, before and after the nodes.
    fn path(&mut self) -> Result<Pattern, Error> {
        let anonymous = |cursor: &Self| NodePattern { at: cursor.offset(), ..NodePattern::default() };
        let begins_with_group = self.is_group();
        let mut path =
            if begins_with_group { Pattern::new(anonymous(self), Vec::new()) } else { self.chain()? };
        while self.is_group() {
            let (at, body) = (self.offset(), self.nested(Self::group)?);
            let Some(length) = self.repetition()? else {
                if begins_with_group && path.steps.is_empty() {
                    return Ok(body);
                }
                return Err(self.unexpected("a quantifier, such as + or {1,3}"));
            };
            let step = quantified(at, body, length)?;
            let rest = if self.is("(") && !self.is_group() {
                self.chain()?
            } else {
                Pattern::new(anonymous(self), Vec::new())
            };
            path.steps.push((step, rest.start));
            path.steps.extend(rest.steps);
        }
        Ok(path)
    }

    fn is_group(&self) -> bool {
        self.is("(") && (*self.peek_at(1) == Token::Symbol("(") || *self.peek_at(2) == Token::Symbol("="))
    }

    /// `((a)-->(b) WHERE ..)`
    fn group(&mut self) -> Result<Pattern, Error> {
        self.expect("(")?;
        let (pattern, outer) = (self.named_pattern()?, self.unbarred(Self::condition)?.map(Box::new));
        if pattern.selector.is_some() || pattern.condition.is_some() && outer.is_some() {
            return Err(Error::syntax(
                "UnexpectedSyntax",
                pattern.at,
                "Leave out the parentheses around this pattern",
            ));
        }
        self.expect(")")?;
        Ok(Pattern { condition: outer.or(pattern.condition), ..pattern })
    }

    fn chain(&mut self) -> Result<Pattern, Error> {
        let start = self.node_pattern()?;
        let mut steps = Vec::new();
        while self.is("-") || self.is("<") {
            steps.push((self.relationship_pattern()?, self.node_pattern()?));
        }
        Ok(Pattern::new(start, steps))
    }

    fn node_pattern(&mut self) -> Result<NodePattern, Error> {
        let at = self.offset();
        self.expect("(")?;
        let (variable, labels) = self.variable_and_labels()?;
        let properties = self.properties()?;
        let condition = if self.eat_word("WHERE") { Some(self.unbarred(Self::expression)?) } else { None };
        self.expect(")")?;
        Ok(NodePattern { at, variable, labels, properties, condition })
    }

    fn properties(&mut self) -> Result<Option<Expression>, Error> {
        match self.peek() {
            Token::Symbol("{") => self.map().map(Some),
            Token::Parameter(_) => self.postfix().map(Some),
            _ => Ok(None),
        }
    }

    fn relationship_pattern(&mut self) -> Result<RelationshipPattern, Error> {
        let at = self.offset();
        let points_left = self.eat("<");
        self.expect("-")?;
        let mut pattern = RelationshipPattern::any(at);
        if self.eat("[") {
            (pattern.variable, pattern.kinds) = self.variable_and_labels()?;
            pattern.length = self.length()?;
            pattern.properties = self.properties()?;
            pattern.condition =
                if self.eat_word("WHERE") { Some(self.unbarred(Self::expression)?) } else { None };
            if !self.eat("]") {
                let Error { message, .. } = self.unexpected("]");
                return Err(Error::syntax("InvalidRelationshipPattern", self.offset(), message));
            }
        }
        self.expect("-")?;
        pattern.direction = match (points_left, self.eat(">")) {
            (true, false) => Direction::In,
            (false, true) => Direction::Out,
            _ => Direction::Both,
        };
        if pattern.length.is_none() {
            pattern.length = self.repetition()?;
        } else if let Some(condition) = &pattern.condition {
            let message = "WHERE looks at one relationship: write the quantifier behind the arrow, as in -[r WHERE ..]->+";
            return Err(Error::syntax("UnexpectedSyntax", condition.at, message));
        }
        if let Some(condition) = pattern.condition.take_if(|_| pattern.length.is_some()) {
            let variable = pattern.variable.get_or_insert_with(|| Name::generated("steps", at)).clone();
            let (list, condition) = (variable.variable().into(), condition.into());
            pattern.condition =
                Some(self.node(
                    at,
                    ExpressionKind::Quantifier { kind: Quantifier::All, variable, list, condition },
                )?);
        }
        Ok(pattern)
    }

    /// A quantifier after the arrow: `+`, `*`, `{2}`, `{2,}`, `{,3}` or `{2,3}`.
    fn repetition(&mut self) -> Result<Option<Length>, Error> {
        if self.eat("+") {
            return Ok(Some(Length { min: 1, max: None }));
        }
        if self.eat("*") {
            return Ok(Some(Length { min: 0, max: None }));
        }
        if !self.eat("{") {
            return Ok(None);
        }
        let min = self.bound();
        let max = if self.eat(",") { self.bound() } else { min };
        self.expect("}")?;
        Ok(Some(Length { min: min.unwrap_or(0), max }))
    }

    /// `*`, `*2`, `*2..`, `*..3` or `*2..3`.
    fn length(&mut self) -> Result<Option<Length>, Error> {
        if !self.eat("*") {
            return Ok(None);
        }
        if self.is("-") {
            let message = "A path cannot have fewer than no relationships";
            return Err(Error::syntax("InvalidRelationshipPattern", self.offset(), message));
        }
        let min = self.bound();
        if !self.eat("..") {
            return Ok(Some(Length { min: min.unwrap_or(1), max: min }));
        }
        Ok(Some(Length { min: min.unwrap_or(1), max: self.bound() }))
    }

    fn bound(&mut self) -> Option<u64> {
        let Token::Integer(bound) = *self.peek() else { return None };
        self.at += 1;
        Some(bound)
    }
}

/// The step that repeats a pattern.
fn quantified(at: usize, body: Pattern, length: Length) -> Result<RelationshipPattern, Error> {
    let is_nested = body.steps.iter().any(|(step, _)| step.length.is_some());
    if body.steps.is_empty() || is_nested || body.variable.is_some() || body.shortest.is_some() {
        let message = "A quantified path pattern has at least one relationship, and neither a name nor another quantifier in it";
        return Err(Error::syntax("UnexpectedSyntax", at, message));
    }
    Ok(RelationshipPattern {
        length: Some(length),
        repeated: Some(body.into()),
        ..RelationshipPattern::any(at)
    })
}

/// A variable-length hop takes no relationship twice. A quantified path pattern can.
fn allow_repeats(step: &mut RelationshipPattern) -> Result<(), Error> {
    let (at, Some(length)) = (step.at, step.length) else { return Ok(()) };
    if length.max.is_none() {
        return Err(Error::syntax(
            "UnexpectedSyntax",
            at,
            "With REPEATABLE ELEMENTS a quantifier needs an upper bound",
        ));
    }
    if step.repeated.is_none() {
        let condition = step.condition.take().and_then(|all| match all.kind {
            ExpressionKind::Quantifier { condition, .. } => Some(*condition),
            _ => None,
        });
        let single = RelationshipPattern { length: None, condition, ..step.clone() };
        let node = NodePattern { at, ..NodePattern::default() };
        *step = quantified(at, Pattern::new(node.clone(), vec![(single, node)]), length)?;
    }
    Ok(())
}
