//! Label expressions: `A&!(B|$(names))`.

use crate::{
    model::error::Error,
    parser::{
        ast::{DynamicLabels, Labels, Name},
        cursor::Cursor,
        lexer::Token,
    },
};

impl Cursor<'_> {
    /// What follows the colon: `A:B`, `A&B`, `A|B`, `!A`, `(A|B)&!C`, `%`.
    pub(super) fn label_expression(&mut self) -> Result<Labels, Error> {
        let mut options = vec![self.label_conjunction()?];
        while self.is("|") && (!self.bar_ends_labels || self.bar_joins_labels()) {
            self.at += 1;
            self.eat(":");
            options.push(self.label_conjunction()?);
        }
        Ok(if options.len() == 1 { options.remove(0) } else { Labels::Or(options) })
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

    fn label_conjunction(&mut self) -> Result<Labels, Error> {
        let mut terms = vec![self.label_term()?];
        while self.eat("&") || self.eat(":") {
            terms.push(self.label_term()?);
        }
        Ok(if terms.len() == 1 { terms.remove(0) } else { Labels::And(terms) })
    }

    fn label_term(&mut self) -> Result<Labels, Error> {
        if self.eat("!") {
            return Ok(Labels::Not(self.nested(Self::label_term)?.into()));
        }
        if self.eat("%") {
            return Ok(Labels::Any);
        }
        if self.eat("(") {
            let inner = self.nested(|cursor| cursor.unbarred(Self::label_expression))?;
            self.expect(")")?;
            return Ok(inner);
        }
        if self.is_dynamic_label_at(0) {
            let is_any = matches!(self.peek(), Token::Parameter(name) if name.eq_ignore_ascii_case("any"));
            self.at += 2;
            let names = self.unbarred(Self::expression)?;
            self.expect(")")?;
            return Ok(Labels::Dynamic(DynamicLabels { names, is_any }.into()));
        }
        Ok(Labels::Label(self.name("a label")?.text))
    }

    fn is_dynamic_label_at(&self, ahead: usize) -> bool {
        let is_prefix = match self.peek_at(ahead) {
            Token::Parameter(name) => name.eq_ignore_ascii_case("any") || name.eq_ignore_ascii_case("all"),
            token => *token == Token::Symbol("$"),
        };
        is_prefix && *self.peek_at(ahead + 1) == Token::Symbol("(")
    }

    /// Whether `IS` and a label expression come so far ahead.
    pub(super) fn is_label_test_at(&self, ahead: usize) -> bool {
        let is_term = matches!(
            self.peek_at(ahead + 1),
            Token::Word(_) | Token::Quoted(_) | Token::Symbol("!" | "%" | "(")
        );
        self.is_word_at(ahead, "IS")
            && (is_term || self.is_dynamic_label_at(ahead + 1))
            && !self.is_any_at(ahead + 1, &["WHERE", "IS", "NULL", "NOT", "TYPED"])
    }

    /// The variable and the labels that begin a node or a relationship of a pattern.
    pub(super) fn variable_and_labels(&mut self) -> Result<(Option<Name>, Option<Labels>), Error> {
        let variable = if self.is_label_test_at(0) { None } else { self.name_unless(&["WHERE"]) };
        let has_labels = self.eat(":") || self.eat_word("IS");
        Ok((variable, has_labels.then(|| self.unbarred(Self::label_expression)).transpose()?))
    }
}
