//! Patterns: `p = (a:A {b: 1})-[:R*1..3]->(c)`.

use super::{
    super::{error::Error, graph::Direction},
    ast::{LabelExpression, Length, NodePattern, Pattern, RelationshipPattern, Shortest},
    cursor::Cursor,
    lexer::Token,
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
        Ok(Pattern { variable, ..self.pattern()? })
    }

    pub(super) fn pattern(&mut self) -> Result<Pattern, Error> {
        let at = self.offset();
        let shortest = match () {
            () if self.eat_word("shortestPath") => Some(Shortest::One),
            () if self.eat_word("allShortestPaths") => Some(Shortest::All),
            () => None,
        };
        if shortest.is_none() {
            return self.chain();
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

    /// A pattern with at least one relationship: what it takes to be a condition.
    pub(super) fn connected_pattern(&mut self) -> Result<Pattern, Error> {
        let pattern = self.chain()?;
        if pattern.steps.is_empty() { Err(self.unexpected("a relationship")) } else { Ok(pattern) }
    }

    fn chain(&mut self) -> Result<Pattern, Error> {
        let at = self.offset();
        let start = self.node_pattern()?;
        let mut steps = Vec::new();
        while self.is("-") || self.is("<") {
            steps.push((self.relationship_pattern()?, self.node_pattern()?));
        }
        Ok(Pattern { at, variable: None, start, steps, shortest: None })
    }

    fn node_pattern(&mut self) -> Result<NodePattern, Error> {
        let at = self.offset();
        self.expect("(")?;
        let variable = self.name_unless(&["WHERE"]);
        let labels = if self.eat(":") { Some(self.unbarred(Self::label_expression)?) } else { None };
        let properties = self.properties()?;
        let condition = if self.eat_word("WHERE") { Some(self.unbarred(Self::expression)?) } else { None };
        self.expect(")")?;
        Ok(NodePattern { at, variable, labels, properties, condition })
    }

    fn properties(&mut self) -> Result<Option<super::ast::Expression>, Error> {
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
        let mut pattern = RelationshipPattern {
            at,
            variable: None,
            kinds: Vec::new(),
            direction: Direction::Both,
            length: None,
            properties: None,
            condition: None,
        };
        if self.eat("[") {
            pattern.variable = self.name_unless(&["WHERE"]);
            if self.eat(":") {
                pattern.kinds.push(self.name("a type")?.text);
                while self.eat("|") {
                    self.eat(":");
                    pattern.kinds.push(self.name("a type")?.text);
                }
            }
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
        }
        Ok(pattern)
    }

    /// The newer way to say how many, behind the arrow: `+`, `*`, `{2}`, `{2,}`, `{,3}` or `{2,3}`.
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

    /// What follows the colon: `A:B`, `A&B`, `A|B`, `!A`, `(A|B)&!C`, `%`.
    pub(super) fn label_expression(&mut self) -> Result<LabelExpression, Error> {
        let mut options = vec![self.label_conjunction()?];
        while self.is("|") && (!self.bar_ends_labels || self.bar_joins_labels()) {
            self.at += 1;
            self.eat(":");
            options.push(self.label_conjunction()?);
        }
        Ok(if options.len() == 1 { options.remove(0) } else { LabelExpression::Or(options) })
    }

    /// Whether the next bar belongs to the labels, as the first in `[n IN list WHERE n:A|B | n.name]`: labels follow it, and the
    /// comprehension's own bar comes later.
    fn bar_joins_labels(&self) -> bool {
        let (mut depth, mut is_in_labels) = (0_usize, true);
        for ahead in 1.. {
            match self.peek_at(ahead) {
                Token::Symbol("|") if depth == 0 => return true,
                Token::End => break,
                Token::Symbol(")" | "]" | "}") if depth == 0 => break,
                Token::Symbol(")" | "]" | "}") => depth -= 1,
                Token::Symbol("(" | "[" | "{") => depth += 1,
                Token::Word(_) if ["AND", "OR", "XOR"].iter().any(|word| self.is_word_at(ahead, word)) => {
                    is_in_labels = false;
                }
                Token::Word(_) | Token::Quoted(_) | Token::Symbol("&" | "!" | "%" | "|") => {}
                Token::Symbol(":") if ahead == 1 => {}
                _ if is_in_labels => break,
                _ => {}
            }
        }
        false
    }

    fn label_conjunction(&mut self) -> Result<LabelExpression, Error> {
        let mut terms = vec![self.label_term()?];
        while self.eat("&") || self.eat(":") {
            terms.push(self.label_term()?);
        }
        Ok(if terms.len() == 1 { terms.remove(0) } else { LabelExpression::And(terms) })
    }

    fn label_term(&mut self) -> Result<LabelExpression, Error> {
        if self.eat("!") {
            return Ok(LabelExpression::Not(self.nested(Self::label_term)?.into()));
        }
        if self.eat("%") {
            return Ok(LabelExpression::Any);
        }
        if self.eat("(") {
            let inner = self.nested(|cursor| cursor.unbarred(Self::label_expression))?;
            self.expect(")")?;
            return Ok(inner);
        }
        Ok(LabelExpression::Label(self.name("a label")?.text))
    }
}
