//! The token cursor of the recursive-descent parser.

use std::{collections::BTreeSet, sync::Arc};

use kotoba_base::limits::EXPRESSION_NESTING_MAX;

use crate::{
    model::{error::Error, stack},
    parser::{
        ast::{Body, Expression, ExpressionKind, LoadCsv, Mode, Name, Statement},
        lexer::{Token, before_password, tokens},
    },
};

/// The nesting limit of grammar rules. An operand in parentheses takes two levels.
const DEPTH_MAX: usize = 2 * EXPRESSION_NESTING_MAX + 2;

/// Nested clauses count as this many expression levels, for the stack that parsing, planning and running them use.
const CLAUSES_HEIGHT: usize = 5;

/// Attempts to parse an expression beyond one for each token. With backtracking, each level of nesting could double the work.
const ATTEMPTS_SPARE: usize = 50_000;

/// Returns the result columns of a built-in procedure, which a `SHOW` command yields.
pub(crate) type Columns = fn(procedure: &str) -> Vec<Arc<str>>;

/// The tree of one statement.
pub(crate) fn parse(text: &str, columns: Columns) -> Result<Statement, Error> {
    let tokens = tokens(text).map_err(|error| match before_password(text) {
        // The lexer's message may quote the password.
        Some(_) => Error {
            message: "This cannot be read: put a password in quotes, or send it as a parameter".into(),
            ..error
        },
        None => error,
    })?;
    let attempts_left = 2 * tokens.len() + ATTEMPTS_SPARE;
    let mut cursor = Cursor {
        text,
        columns,
        tokens,
        at: 0,
        depth: 0,
        deepest: 0,
        is_too_deep: false,
        tallest: 0,
        attempts_left,
        bar_ends_labels: false,
        calls_csv_function: None,
        database: None,
        has_part_without_use: false,
    };
    cursor.statement()
}

pub(super) struct Cursor<'a> {
    pub(super) text: &'a str,
    pub(super) columns: Columns,
    tokens: Vec<(Token, usize, usize)>,
    pub(super) at: usize,
    depth: usize,
    deepest: usize,
    is_too_deep: bool,
    /// The greatest height of the expressions so far.
    pub(super) tallest: usize,
    attempts_left: usize,
    /// In `[n IN list WHERE n:A | n.name]` the bar is no part of the labels.
    pub(super) bar_ends_labels: bool,
    /// What `USE` has named.
    pub(super) database: Option<Name>,
    has_part_without_use: bool,
    calls_csv_function: Option<bool>,
}

impl Cursor<'_> {
    fn statement(&mut self) -> Result<Statement, Error> {
        if self.eat_word("CYPHER") {
            self.query_options()?;
        }
        let mode = match () {
            () if self.eat_word("EXPLAIN") => Mode::Explain,
            () if self.eat_word("PROFILE") => Mode::Profile,
            () => Mode::Run,
        };
        if mode != Mode::Run && self.eat_word("CYPHER") {
            self.query_options()?;
        }
        self.begin_part();
        self.eat_word("USE").then(|| self.used_database()).transpose()?;
        let mut as_of = self.eat_words(&["AS", "OF"]).then(|| self.expression()).transpose()?;
        let body = match self.schema_command()? {
            Some(command) => Body::Schema(command.into()),
            None if let Some(command) = self.database_command(&mut as_of)? => Body::Databases(command.into()),
            None if let Some(command) = self.user_command()? => Body::Users(command.into()),
            None if self.is_command() => Body::Query(self.commands()?),
            None => Body::Query(self.query()?),
        };
        let has_ended = self.is(";");
        while self.eat(";") {}
        if *self.peek() == Token::End {
            Ok(Statement {
                mode,
                as_of,
                database: self.database.take(),
                has_part_without_use: self.has_part_without_use,
                body,
                levels: self.deepest / 2 + self.tallest,
                parameters: self.parameters(),
                properties: self.property_names(),
            })
        } else if has_ended {
            Err(Error::syntax(
                "UnexpectedSyntax",
                self.offset(),
                "Expected exactly one statement per query: send each statement by itself",
            ))
        } else {
            Err(self.unexpected("a clause"))
        }
    }

    /// Notes whether the statement, or its part after a `UNION` or `NEXT`, names its database. Subqueries inherit theirs.
    pub(super) fn begin_part(&mut self) {
        self.has_part_without_use |= self.depth == 0 && !self.is_word("USE");
    }

    fn parameters(&self) -> BTreeSet<Arc<str>> {
        let names = self.tokens.windows(2).filter_map(|two| match (&two[0].0, &two[1].0) {
            // `$any(..)` is a dynamic label.
            (Token::Parameter(name), Token::Symbol("("))
                if ["any", "all"].iter().any(|word| name.eq_ignore_ascii_case(word)) =>
            {
                None
            }
            (Token::Parameter(name), _) => Some(Arc::clone(name)),
            _ => None,
        });
        names.collect()
    }

    /// Whether the statement may call `file()` or `linenumber()`.
    pub(super) fn calls_csv_function(&mut self) -> bool {
        let is_call = |two: &[(Token, usize, usize)]| match (&two[0].0, &two[1].0) {
            (Token::Word(name) | Token::Quoted(name), Token::Symbol("(")) => {
                LoadCsv::FUNCTIONS.iter().any(|own| own.eq_ignore_ascii_case(name))
            }
            _ => false,
        };
        *self.calls_csv_function.get_or_insert_with(|| self.tokens.windows(2).any(is_call))
    }

    /// Taken from the tokens, so that no kind of expression can be overlooked. A name too many is harmless.
    fn property_names(&self) -> Vec<Arc<str>> {
        let names =
            self.tokens.windows(3).filter_map(|three| match (&three[0].0, &three[1].0, &three[2].0) {
                (Token::Symbol("."), Token::Word(name) | Token::Quoted(name), _)
                | (Token::Symbol("{" | ","), Token::Word(name) | Token::Quoted(name), Token::Symbol(":")) => {
                    Some(name)
                }
                _ => None,
            });
        BTreeSet::from_iter(names).into_iter().cloned().collect()
    }

    pub(super) fn peek(&self) -> &Token {
        self.peek_at(0)
    }

    pub(super) fn peek_at(&self, ahead: usize) -> &Token {
        self.tokens.get(self.at + ahead).map_or(&Token::End, |(token, ..)| token)
    }

    /// Where the next token begins.
    pub(super) fn offset(&self) -> usize {
        self.tokens.get(self.at).map_or(self.text.len(), |(_, start, _)| *start)
    }

    /// Where the last token ended.
    pub(super) fn end_of_last(&self) -> usize {
        self.at.checked_sub(1).map_or(0, |last| self.tokens[last].2)
    }

    pub(super) fn is(&self, symbol: &str) -> bool {
        matches!(self.peek(), Token::Symbol(found) if *found == symbol)
    }

    pub(super) fn eat(&mut self, symbol: &str) -> bool {
        let is_there = self.is(symbol);
        self.at += usize::from(is_there);
        is_there
    }

    pub(super) fn expect(&mut self, symbol: &str) -> Result<(), Error> {
        if self.eat(symbol) { Ok(()) } else { Err(self.unexpected(symbol)) }
    }

    pub(super) fn is_word_at(&self, ahead: usize, keyword: &str) -> bool {
        matches!(self.peek_at(ahead), Token::Word(word) if word.eq_ignore_ascii_case(keyword))
    }

    pub(super) fn is_word(&self, keyword: &str) -> bool {
        self.is_word_at(0, keyword)
    }

    /// Takes all of these keywords, or none.
    pub(super) fn eat_words(&mut self, keywords: &[&str]) -> bool {
        let are_there = keywords.iter().enumerate().all(|(ahead, keyword)| self.is_word_at(ahead, keyword));
        self.at += if are_there { keywords.len() } else { 0 };
        are_there
    }

    pub(super) fn eat_word(&mut self, keyword: &str) -> bool {
        self.eat_words(&[keyword])
    }

    /// Takes any one of these keywords.
    pub(super) fn eat_any(&mut self, keywords: &[&str]) -> bool {
        keywords.iter().any(|keyword| self.eat_word(keyword))
    }

    pub(super) fn is_any_at(&self, ahead: usize, keywords: &[&str]) -> bool {
        keywords.iter().any(|keyword| self.is_word_at(ahead, keyword))
    }

    pub(super) fn expect_word(&mut self, keyword: &str) -> Result<(), Error> {
        if self.eat_word(keyword) { Ok(()) } else { Err(self.unexpected(keyword)) }
    }

    pub(super) fn name(&mut self, what: &str) -> Result<Name, Error> {
        let at = self.offset();
        let (Token::Word(text) | Token::Quoted(text)) = self.peek() else {
            return Err(self.unexpected(what));
        };
        let text = Arc::clone(text);
        self.at += 1;
        Ok(Name { text, at })
    }

    /// Takes the next token if it is a name and no keyword that may follow here.
    pub(super) fn name_unless(&mut self, keywords: &[&str]) -> Option<Name> {
        if keywords.iter().any(|keyword| self.is_word(keyword)) { None } else { self.name("").ok() }
    }

    /// Parses one or more items, separated by commas.
    pub(super) fn list<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T, Error>,
    ) -> Result<Vec<T>, Error> {
        let mut items = vec![item(self)?];
        while self.eat(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Reads clauses inside of clauses or expressions.
    pub(super) fn inner_clauses<T>(
        &mut self,
        rule: impl FnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.depth += CLAUSES_HEIGHT;
        let result = self.nested(|cursor| cursor.unbarred(rule));
        self.depth -= CLAUSES_HEIGHT;
        result
    }

    /// Parses a recursive rule, within the depth limit.
    pub(super) fn nested<T>(&mut self, rule: impl FnOnce(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        // Once one alternative is too deep, no other is tried.
        self.is_too_deep |= self.depth >= DEPTH_MAX;
        if self.is_too_deep {
            return Err(self.too_deep());
        }
        if self.attempts_left == 0 {
            let message = "This expression has too many readings: name its parts in a WITH";
            return Err(Error::syntax("UnexpectedSyntax", self.offset(), message));
        }
        self.attempts_left -= 1;
        self.depth += 1;
        self.deepest = self.deepest.max(self.depth);
        let result = stack::at_depth(self.depth, || rule(self));
        self.depth -= 1;
        result
    }

    /// Tries one alternative, and backtracks if it fails.
    pub(super) fn attempt<T>(
        &mut self,
        rule: impl FnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let before = (self.at, self.tallest, self.bar_ends_labels);
        let result = rule(self);
        if result.is_err() {
            (self.at, self.tallest, self.bar_ends_labels) = before;
        }
        result
    }

    pub(super) fn node(&mut self, at: usize, kind: ExpressionKind) -> Result<Expression, Error> {
        let mut below = 0;
        kind.each_child(&mut |child| below = below.max(child.height));
        self.node_above(below, at, kind)
    }

    /// An expression over others of a known height.
    pub(super) fn node_above(
        &mut self,
        below: usize,
        at: usize,
        kind: ExpressionKind,
    ) -> Result<Expression, Error> {
        if below >= EXPRESSION_NESTING_MAX {
            return Err(self.too_deep());
        }
        let height = below + 1;
        self.tallest = self.tallest.max(height);
        Ok(Expression { at, height, kind })
    }

    /// Parses something, and also returns the height of its expressions.
    pub(super) fn measured<T>(
        &mut self,
        rule: impl FnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<(T, usize), Error> {
        let before = std::mem::take(&mut self.tallest);
        let result = rule(self);
        let height = self.tallest;
        self.tallest = before.max(height);
        Ok((result?, height))
    }

    fn too_deep(&self) -> Error {
        let message = format!(
            "More than {EXPRESSION_NESTING_MAX} expressions are nested here: name some of them in a WITH"
        );
        Error::syntax("UnexpectedSyntax", self.offset(), message)
    }

    pub(super) fn unexpected(&self, wanted: &str) -> Error {
        let at = self.offset();
        let found = match self.peek() {
            Token::End => "the statement ends".to_owned(),
            Token::BadNumber => {
                return Error::syntax(
                    "UnexpectedSyntax",
                    at,
                    format!("Expected {wanted}, found a malformed number"),
                );
            }
            _ => {
                let end = self.tokens.get(self.at).map_or(at, |(.., end)| *end);
                format!("found {}", self.text[at..end].chars().take(40).collect::<String>())
            }
        };
        Error::syntax("UnexpectedSyntax", at, format!("Expected {wanted}, {found}"))
    }
}
