//! Reads the syntax of Lucene's classic query parser, except regular expressions.

use std::{ops::Bound, sync::Arc};

use crate::{
    Error,
    model::{analyzer::Analyzer, excerpt::excerpt},
};

/// Leaves of one query, and groups inside one another.
const LEAVES_MAX: usize = 1024;
const DEPTH_MAX: usize = 32;
/// Edits of a fuzzy term, at most and by default.
const EDITS_MAX: u8 = 2;
const WHITESPACE: [char; 5] = [' ', '\t', '\n', '\r', '\u{3000}'];

/// A tree of boolean clauses, whose leaves lie apart: each has statistics of its own.
#[derive(Debug, Default)]
pub struct TextQuery {
    pub(crate) clauses: Vec<Clause>,
    /// The terms, phrases and patterns, each in one property.
    pub leaves: Vec<Leaf>,
}

#[derive(Debug)]
pub(crate) struct Clause {
    pub(crate) occur: Occur,
    pub(crate) boost: f64,
    pub(crate) operand: Operand,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Occur {
    Should,
    Must,
    MustNot,
}

#[derive(Debug)]
pub(crate) enum Operand {
    Leaf(usize),
    Group(Vec<Clause>),
}

/// A test of one property.
#[derive(Debug)]
pub struct Leaf {
    /// The place of a property in the index.
    pub field: usize,
    /// What it looks for.
    pub matcher: Matcher,
}

/// What a leaf looks for.
#[derive(Clone, Debug)]
pub enum Matcher {
    /// Terms at their positions, which may be off by so many moves. A single term is a phrase too.
    Phrase(Vec<(usize, String)>, usize),
    /// A term within so many edits.
    Fuzzy(String, usize),
    /// The terms that fit a pattern.
    Wildcard(Vec<Glob>),
    /// The terms between two others. Without bounds it is `*:*`: see [`Self::is_match_all`].
    Range(Bound<String>, Bound<String>),
}

/// A part of a wildcard pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Glob {
    /// This character.
    Char(char),
    /// `?`
    One,
    /// `*`
    Many,
}

pub(crate) fn parse(text: &str, fields: &[Arc<str>], analyzer: Analyzer) -> Result<TextQuery, Error> {
    let mut parser = Parser { text, rest: text, fields, analyzer, leaves: Vec::new() };
    let clauses = parser.clauses(None, 0)?;
    if parser.eat(Token::End) {
        Ok(TextQuery { clauses, leaves: parser.leaves })
    } else {
        Err(parser.expected("the end"))
    }
}

/// Its text still has its escapes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Token<'a> {
    And,
    Or,
    /// `NOT`, `!` or `-`.
    Not,
    Word(&'a str),
    /// A word with wildcards.
    Pattern(&'a str),
    /// An operator before whitespace, which stands for itself.
    Bare(&'a str),
    Symbol(char),
    End,
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
    fields: &'a [Arc<str>],
    analyzer: Analyzer,
    leaves: Vec<Leaf>,
}

impl<'a> Parser<'a> {
    /// `field` is the property that is named before the group.
    fn clauses(&mut self, field: Option<&str>, depth: usize) -> Result<Vec<Clause>, Error> {
        if depth > DEPTH_MAX {
            return Err(self.expected("fewer parentheses"));
        }
        let (mut clauses, mut is_empty) = (Vec::<Clause>::new(), true);
        while is_empty || !matches!(token(self.rest).0, Token::End | Token::Symbol(')')) {
            let is_first = std::mem::take(&mut is_empty);
            if let Some(text) = self.plain_words() {
                for matcher in self.terms(&text) {
                    clauses.extend(self.any_of(field, &[matcher])?.map(optional));
                }
                continue;
            }
            let is_and = !is_first && self.eat(Token::And);
            let _is_or = !is_first && !is_and && self.eat(Token::Or);
            let occur = match () {
                () if self.eat(Token::Not) => Occur::MustNot,
                () if self.eat(Token::Symbol('+')) || is_and => Occur::Must,
                () => Occur::Should,
            };
            if let Some(last) = clauses.last_mut().filter(|last| is_and && last.occur == Occur::Should) {
                last.occur = Occur::Must;
            }
            let named = self.field();
            let (operand, boost) = self.operand(named.as_deref().or(field), depth)?;
            clauses.extend(operand.map(|operand| Clause { occur, boost: boost.unwrap_or(1.0), operand }));
        }
        Ok(clauses)
    }

    /// Several words that no operator binds. They are analyzed as one text, so `keyword` makes one term of them.
    fn plain_words(&mut self) -> Option<String> {
        let binds = |next| {
            matches!(next, Token::And | Token::Or | Token::Pattern("*") | Token::Symbol(':' | '~' | '^'))
        };
        let (mut rest, mut words) = (self.rest, Vec::new());
        while let (Token::Word(word), after) = token(rest)
            && !binds(token(after).0)
        {
            words.push(word);
            rest = after;
        }
        (words.len() > 1).then(|| {
            self.rest = rest;
            unescape(&words.join(" "))
        })
    }

    /// `title:`
    fn field(&mut self) -> Option<String> {
        let (Token::Word(name) | Token::Pattern(name @ "*"), rest) = token(self.rest) else { return None };
        let (Token::Symbol(':'), rest) = token(rest) else { return None };
        self.rest = rest;
        Some(unescape(name))
    }

    /// An operand, unless the analyzer leaves no term of it, and its boost.
    fn operand(
        &mut self,
        field: Option<&str>,
        depth: usize,
    ) -> Result<(Option<Operand>, Option<f64>), Error> {
        let (first, rest) = token(self.rest);
        let text = match first {
            Token::Symbol('(') => {
                self.rest = rest;
                let clauses = self.clauses(field, depth + 1)?;
                if !self.eat(Token::Symbol(')')) {
                    return Err(self.expected(")"));
                }
                return Ok(((!clauses.is_empty()).then_some(Operand::Group(clauses)), self.boost()?));
            }
            Token::Symbol(opening @ ('[' | '{')) => {
                self.rest = rest;
                let range = self.range(opening)?;
                return Ok((self.any_of(field, &[range])?, self.boost()?));
            }
            Token::Symbol('"') => self.quoted()?,
            Token::Word(text) | Token::Pattern(text) | Token::Bare(text) => {
                self.rest = rest;
                text
            }
            Token::Symbol('\\') => return Err(self.expected("a character after the backslash")),
            _ => return Err(self.expected("a term")),
        };
        let (boost, distance) = (self.boost()?, self.distance());
        let boost = if boost.is_some() { boost } else { self.boost()? };
        let matchers = match (first, distance) {
            (Token::Pattern("*"), _) if field == Some("*") && !self.fields.is_empty() => {
                return Ok((Some(self.leaf(0, Matcher::Range(Bound::Unbounded, Bound::Unbounded))?), boost));
            }
            (Token::Pattern(_), _) => vec![self.wildcard(text)],
            (Token::Symbol(_), _) => Vec::from_iter(self.phrase(&unescape(text), distance.and_then(number))?),
            (_, Some(distance)) => vec![self.fuzzy(&unescape(text), number(distance))?],
            (_, None) => self.terms(&unescape(text)),
        };
        Ok((self.any_of(field, &matchers)?, boost))
    }

    /// A leaf for each matcher in the named property, or else in each.
    fn any_of(&mut self, field: Option<&str>, matchers: &[Matcher]) -> Result<Option<Operand>, Error> {
        let mut clauses = Vec::new();
        for (place, name) in self.fields.iter().enumerate() {
            if field.is_none_or(|field| field == "*" || *field == **name) {
                for matcher in matchers {
                    clauses.push(optional(self.leaf(place, matcher.clone())?));
                }
            }
        }
        Ok((!matchers.is_empty()).then_some(Operand::Group(clauses)))
    }

    fn leaf(&mut self, field: usize, matcher: Matcher) -> Result<Operand, Error> {
        if self.leaves.len() == LEAVES_MAX {
            return Err(self.expected(&format!("at most {LEAVES_MAX} terms")));
        }
        self.leaves.push(Leaf { field, matcher });
        Ok(Operand::Leaf(self.leaves.len() - 1))
    }

    fn terms(&self, text: &str) -> Vec<Matcher> {
        self.analyzer.terms(text).into_iter().map(|term| Matcher::Phrase(vec![term], 0)).collect()
    }

    fn phrase(&self, text: &str, slop: Option<f32>) -> Result<Option<Matcher>, Error> {
        let terms = self.analyzer.terms(text);
        let slop = slop.filter(|_| terms.len() > 1).map_or(0, |slop| slop as i32);
        let slop = usize::try_from(slop).map_err(|_| self.expected("a distance from 0"))?;
        Ok((!terms.is_empty()).then_some(Matcher::Phrase(terms, slop)))
    }

    /// A distance between 0 and 1 is a similarity: the share of the term's characters that need no edit.
    fn fuzzy(&self, word: &str, distance: Option<f32>) -> Result<Matcher, Error> {
        let term = self.analyzer.fold(word);
        let edits = match f64::from(distance.unwrap_or(EDITS_MAX.into())) {
            edits if edits >= 0.0 && edits.fract() == 0.0 => edits,
            similarity @ 0.0..1.0 => (1.0 - similarity) * f64::from(term.chars().count() as u32),
            _ => return Err(self.expected("a whole number of edits, or a similarity between 0 and 1,")),
        };
        Ok(Matcher::Fuzzy(term, (1..=EDITS_MAX).filter(|count| f64::from(*count) <= edits).count()))
    }

    fn wildcard(&self, mut text: &str) -> Matcher {
        let mut pattern = Vec::new();
        loop {
            let (literal, rest) = split_before(text, is_wildcard);
            pattern.extend(self.analyzer.fold(&unescape(literal)).chars().map(Glob::Char));
            let Some((wildcard, rest)) = rest.split_at_checked(1) else { return Matcher::Wildcard(pattern) };
            pattern.push(if wildcard == "?" { Glob::One } else { Glob::Many });
            text = rest;
        }
    }

    /// What follows `~`. Anything but a number stands for the default.
    fn distance(&mut self) -> Option<&'a str> {
        self.eat(Token::Symbol('~')).then(|| self.take_until(|c| ends_word(c) || is_wildcard(c)))
    }

    /// `^3`
    fn boost(&mut self) -> Result<Option<f64>, Error> {
        if !self.eat(Token::Symbol('^')) {
            return Ok(None);
        }
        let digits = |text: &'a str| text.trim_start_matches(|c: char| c.is_ascii_digit());
        let rest = digits(self.rest);
        let rest = rest.strip_prefix('.').map_or(rest, digits);
        let boost =
            self.rest[..self.rest.len() - rest.len()].parse().ok().filter(|boost: &f64| boost.is_finite());
        let boost = boost.ok_or_else(|| self.expected("a number"))?;
        self.rest = rest;
        Ok(Some(boost))
    }

    /// `[a TO b]` includes its ends, and `{a TO b}` does not.
    fn range(&mut self, opening: char) -> Result<Matcher, Error> {
        let first = self.range_end()?;
        if !self.eat(Token::Word("TO")) {
            return Err(self.expected("TO"));
        }
        let (last, includes_last) = (self.range_end()?, self.eat(Token::Symbol(']')));
        if !includes_last && !self.eat(Token::Symbol('}')) {
            return Err(self.expected("] or }"));
        }
        if first.is_none() && last.is_none() {
            return Ok(Matcher::Wildcard(vec![Glob::Many]));
        }
        let bound = |end: Option<String>, is_included: bool| {
            end.map_or(Bound::Unbounded, if is_included { Bound::Included } else { Bound::Excluded })
        };
        Ok(Matcher::Range(bound(first, opening == '['), bound(last, includes_last)))
    }

    /// Operators have no meaning in it.
    fn range_end(&mut self) -> Result<Option<String>, Error> {
        self.rest = self.rest.trim_start_matches(WHITESPACE);
        let end = if self.rest.starts_with('"') {
            self.quoted()?
        } else {
            match self.take_until(|c| WHITESPACE.contains(&c) || "]}".contains(c)) {
                "" => return Err(self.expected("a term")),
                "*" => return Ok(None),
                end => end,
            }
        };
        Ok(Some(self.analyzer.fold(&unescape(end))))
    }

    fn quoted(&mut self) -> Result<&'a str, Error> {
        self.eat(Token::Symbol('"'));
        let text = self.take_until(|c| c == '"');
        if self.eat(Token::Symbol('"')) { Ok(text) } else { Err(self.expected("a closing quote")) }
    }

    fn take_until(&mut self, is_end: fn(char) -> bool) -> &'a str {
        let (text, rest) = split_before(self.rest, is_end);
        self.rest = rest;
        text
    }

    fn eat(&mut self, wanted: Token<'_>) -> bool {
        let (next, rest) = token(self.rest);
        if next == wanted {
            self.rest = rest;
        }
        next == wanted
    }

    /// Libraries tell a malformed query by the name of Lucene's exception.
    fn expected(&self, wanted: &str) -> Error {
        let offset = self.text.len() - self.rest.trim_start_matches(WHITESPACE).len();
        let message = format!(
            "The full-text query {:?} needs {wanted} at character {}: put a backslash before any of + - ! ( ) [ ] {{ }} ^ \" ~ * ? : \\ / \
             that stands for itself (org.apache.lucene.queryparser.classic.ParseException)",
            excerpt(self.text),
            self.text[..offset].chars().count() + 1
        );
        Error::run(Error::PROCEDURE_FAILED, "", message)
    }
}

const fn optional(operand: Operand) -> Clause {
    Clause { occur: Occur::Should, boost: 1.0, operand }
}

/// The first token of a text, and what follows it.
fn token(text: &str) -> (Token<'_>, &str) {
    let text = text.trim_start_matches(WHITESPACE);
    let Some(first) = text.chars().next() else { return (Token::End, text) };
    let (symbol, rest) = text.split_at(first.len_utf8());
    match first {
        '+' | '-' | '!' if rest.starts_with(WHITESPACE) => (Token::Bare(symbol), rest),
        '-' | '!' => (Token::Not, rest),
        '+' => (Token::Symbol(first), rest),
        _ => match split_before(text, ends_word) {
            ("", _) => (Token::Symbol(first), rest),
            ("AND" | "&&", rest) => (Token::And, rest),
            ("OR" | "||", rest) => (Token::Or, rest),
            ("NOT", rest) => (Token::Not, rest),
            (word, rest) if split_before(word, is_wildcard).1.is_empty() => (Token::Word(word), rest),
            (pattern, rest) => (Token::Pattern(pattern), rest),
        },
    }
}

fn ends_word(c: char) -> bool {
    WHITESPACE.contains(&c)
        || matches!(c, '!' | '(' | ')' | ':' | '^' | '[' | ']' | '"' | '{' | '}' | '~' | '/')
}

const fn is_wildcard(c: char) -> bool {
    matches!(c, '*' | '?')
}

/// Splits before the first such character that is not escaped, or before a backslash that escapes nothing.
fn split_before(text: &str, is_end: fn(char) -> bool) -> (&str, &str) {
    let mut chars = text.char_indices();
    while let Some((offset, c)) = chars.next() {
        if is_end(c) || c == '\\' && chars.next().is_none() {
            return text.split_at(offset);
        }
    }
    (text, "")
}

/// `\u00e9` is a UTF-16 code unit. Any other character behind a backslash stands for itself.
fn unescape(text: &str) -> String {
    let (mut chars, mut units) = (text.chars(), Vec::new());
    while let Some(c) = chars.next() {
        if c == '\\'
            && let Some((digits, rest)) =
                chars.as_str().strip_prefix('u').and_then(|rest| rest.split_at_checked(4))
            && !digits.starts_with('+')
            && let Ok(unit) = u16::from_str_radix(digits, 16)
        {
            units.push(unit);
            chars = rest.chars();
        } else {
            let c = if c == '\\' { chars.next().unwrap_or(c) } else { c };
            units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
        }
    }
    String::from_utf16_lossy(&units)
}

/// Single precision decides how a similarity is rounded: at 0.8, five characters allow no edit.
fn number(text: &str) -> Option<f32> {
    text.parse().ok().filter(|number: &f32| number.is_finite())
}
