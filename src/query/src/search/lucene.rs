//! Reads the syntax of Lucene's classic query parser, except regular expressions.

use std::{iter::Peekable, ops::Bound, str::CharIndices, sync::Arc};

use super::Analyzer;
use crate::{Error, excerpt::excerpt};

/// Leaves of one query, and groups inside one another.
const LEAVES_MAX: usize = 1024;
const DEPTH_MAX: usize = 32;

/// A tree of boolean clauses, whose leaves lie apart: each has statistics of its own.
#[derive(Debug, Default)]
pub struct TextQuery {
    pub(super) clauses: Vec<Clause>,
    /// The terms, phrases and patterns, each in one property.
    pub leaves: Vec<Leaf>,
}

#[derive(Debug)]
pub(super) struct Clause {
    pub(super) occur: Occur,
    pub(super) boost: f64,
    pub(super) operand: Operand,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Occur {
    Should,
    Must,
    MustNot,
}

#[derive(Debug)]
pub(super) enum Operand {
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
    /// The terms between two others.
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

pub(super) fn parse(text: &str, fields: &[Arc<str>], analyzer: Analyzer) -> Result<TextQuery, Error> {
    let mut parser =
        Parser { text, rest: text.char_indices().peekable(), fields, analyzer, leaves: Vec::new() };
    let clauses = parser.clauses(&Vec::from_iter(0..fields.len()), 0)?;
    match parser.peek() {
        None => Ok(TextQuery { clauses, leaves: parser.leaves }),
        Some(_) => Err(parser.expected("the end")),
    }
}

struct Parser<'a> {
    text: &'a str,
    rest: Peekable<CharIndices<'a>>,
    fields: &'a [Arc<str>],
    analyzer: Analyzer,
    leaves: Vec<Leaf>,
}

impl Parser<'_> {
    fn clauses(&mut self, fields: &[usize], depth: usize) -> Result<Vec<Clause>, Error> {
        if depth > DEPTH_MAX {
            return Err(self.expected("fewer parentheses"));
        }
        let (mut clauses, mut is_first) = (Vec::<Clause>::new(), true);
        while is_first || !matches!(self.peek(), None | Some(')')) {
            let is_and = !is_first && (self.eat_keyword("AND") || self.eat_keyword("&&"));
            let _is_or = !is_first && !is_and && (self.eat_keyword("OR") || self.eat_keyword("||"));
            let occur = match () {
                () if self.eat_keyword("NOT") || self.eat_prefix('-') || self.eat_prefix('!') => {
                    Occur::MustNot
                }
                () if self.eat_prefix('+') || is_and => Occur::Must,
                () => Occur::Should,
            };
            if let Some(last) = clauses.last_mut().filter(|last| is_and && last.occur == Occur::Should) {
                last.occur = Occur::Must;
            }
            let operand = self.operand(fields, depth)?;
            let boost =
                if self.eat('^') { self.number().ok_or_else(|| self.expected("a number"))? } else { 1.0 };
            clauses.extend(operand.map(|operand| Clause { occur, boost, operand }));
            is_first = false;
        }
        Ok(clauses)
    }

    /// `None`: the analyzer leaves no term of it.
    fn operand(&mut self, fields: &[usize], depth: usize) -> Result<Option<Operand>, Error> {
        let matchers = match self.peek() {
            Some('(') => {
                self.rest.next();
                let clauses = self.clauses(fields, depth + 1)?;
                return if self.eat(')') {
                    Ok((!clauses.is_empty()).then_some(Operand::Group(clauses)))
                } else {
                    Err(self.expected(")"))
                };
            }
            Some('"') => {
                let (text, slop) = (self.quoted()?, self.distance(0));
                Vec::from_iter(
                    Some(self.analyzer.terms(&text))
                        .filter(|terms| !terms.is_empty())
                        .map(|terms| Matcher::Phrase(terms, slop.unwrap_or(0))),
                )
            }
            Some('[' | '{') => vec![self.range()?],
            // An operator before a blank is a word.
            Some('+' | '-' | '!') if self.is_bare_operator() => return Ok(self.rest.next().and(None)),
            _ => {
                let word = self.word()?;
                if self.eat(':') {
                    let is_named =
                        |field: &usize| word == [Glob::Many] || *self.fields[*field] == literal(&word);
                    let named = Vec::from_iter((0..self.fields.len()).filter(is_named));
                    return if depth < DEPTH_MAX {
                        self.operand(&named, depth + 1)
                    } else {
                        Err(self.expected("a term"))
                    };
                }
                self.term(&word)
            }
        };
        let mut clauses = Vec::new();
        for (field, matcher) in
            fields.iter().flat_map(|field| matchers.iter().map(move |matcher| (*field, matcher.clone())))
        {
            if self.leaves.len() == LEAVES_MAX {
                return Err(self.expected(&format!("at most {LEAVES_MAX} terms")));
            }
            clauses.push(Clause {
                occur: Occur::Should,
                boost: 1.0,
                operand: Operand::Leaf(self.leaves.len()),
            });
            self.leaves.push(Leaf { field, matcher });
        }
        Ok((!matchers.is_empty()).then_some(Operand::Group(clauses)))
    }

    fn term(&mut self, word: &[Glob]) -> Vec<Matcher> {
        let (analyzer, edits) = (self.analyzer, self.distance(2));
        if word.iter().any(|part| !matches!(part, Glob::Char(_))) {
            let folded = word.iter().flat_map(|part| match part {
                Glob::Char(c) => analyzer.fold(&c.to_string()).chars().map(Glob::Char).collect(),
                wildcard => vec![*wildcard],
            });
            return vec![Matcher::Wildcard(folded.collect())];
        }
        match edits {
            Some(edits) => vec![Matcher::Fuzzy(analyzer.fold(&literal(word)), edits.min(2))],
            None => analyzer
                .terms(&literal(word))
                .into_iter()
                .map(|term| Matcher::Phrase(vec![term], 0))
                .collect(),
        }
    }

    /// `~2`. A fraction stands for the default, as does no number.
    fn distance(&mut self, default: usize) -> Option<usize> {
        self.rest.next_if(|(_, c)| *c == '~').map(|_| self.digits().parse().unwrap_or(default))
    }

    fn number(&mut self) -> Option<f64> {
        self.digits().parse().ok().filter(|number: &f64| number.is_finite())
    }

    fn digits(&mut self) -> String {
        std::iter::from_fn(|| self.rest.next_if(|(_, c)| c.is_ascii_digit() || *c == '.').map(|(_, c)| c))
            .collect()
    }

    /// `[a TO b]` includes its ends, and `{a TO b}` does not.
    fn range(&mut self) -> Result<Matcher, Error> {
        let (includes_first, first) = (self.eat('[') || !self.eat('{'), self.range_end()?);
        if !self.eat_keyword("TO") {
            return Err(self.expected("TO"));
        }
        let (last, includes_last) = (self.range_end()?, self.eat(']'));
        if !includes_last && !self.eat('}') {
            return Err(self.expected("] or }"));
        }
        let bound = |end: Option<String>, is_included: bool| {
            end.map_or(Bound::Unbounded, if is_included { Bound::Included } else { Bound::Excluded })
        };
        Ok(Matcher::Range(bound(first, includes_first), bound(last, includes_last)))
    }

    fn range_end(&mut self) -> Result<Option<String>, Error> {
        let end = if self.peek() == Some('"') {
            Some(self.quoted()?)
        } else {
            Some(self.word()?).filter(|word| *word != [Glob::Many]).map(|word| literal(&word))
        };
        Ok(end.map(|end| self.analyzer.fold(&end)))
    }

    fn quoted(&mut self) -> Result<String, Error> {
        self.rest.next();
        let mut text = String::new();
        loop {
            match self.rest.next().map(|(_, c)| c) {
                Some('"') => return Ok(text),
                Some('\\') => text.push(self.escaped()?),
                Some(c) => text.push(c),
                None => return Err(self.expected("a closing quote")),
            }
        }
    }

    fn word(&mut self) -> Result<Vec<Glob>, Error> {
        if ["AND", "OR", "NOT", "&&", "||"].iter().any(|keyword| self.is_keyword(keyword)) {
            return Err(self.expected("a term"));
        }
        let mut word = Vec::new();
        let is_part = |c: char, is_first: bool| {
            !(c.is_whitespace() || "!():^[]\"{}~/".contains(c) || is_first && "+-".contains(c))
        };
        while let Some((_, c)) = self.rest.next_if(|(_, c)| is_part(*c, word.is_empty())) {
            word.push(match c {
                '\\' => Glob::Char(self.escaped()?),
                '?' => Glob::One,
                '*' => Glob::Many,
                c => Glob::Char(c),
            });
        }
        if word.is_empty() { Err(self.expected("a term")) } else { Ok(word) }
    }

    fn escaped(&mut self) -> Result<char, Error> {
        self.rest.next().map(|(_, c)| c).ok_or_else(|| self.expected("a character after the backslash"))
    }

    /// The next character that is no whitespace.
    fn peek(&mut self) -> Option<char> {
        while self.rest.next_if(|(_, c)| c.is_whitespace()).is_some() {}
        self.rest.peek().map(|(_, c)| *c)
    }

    fn offset(&mut self) -> usize {
        self.peek();
        self.rest.peek().map_or(self.text.len(), |(offset, _)| *offset)
    }

    fn eat(&mut self, wanted: char) -> bool {
        self.peek() == Some(wanted) && self.rest.next().is_some()
    }

    fn is_bare_operator(&mut self) -> bool {
        let offset = self.offset();
        self.text[offset..].chars().nth(1).is_some_and(char::is_whitespace)
    }

    fn eat_prefix(&mut self, wanted: char) -> bool {
        !self.is_bare_operator() && self.eat(wanted)
    }

    fn is_keyword(&mut self, keyword: &str) -> bool {
        let offset = self.offset();
        let next = self.text[offset..].strip_prefix(keyword).map(|rest| rest.chars().next());
        next.is_some_and(|next| next.is_none_or(|c| c.is_whitespace() || "()\"".contains(c)))
    }

    fn eat_keyword(&mut self, keyword: &str) -> bool {
        self.is_keyword(keyword) && self.rest.nth(keyword.len() - 1).is_some()
    }

    /// Libraries tell a malformed query by the name of Lucene's exception.
    fn expected(&mut self, wanted: &str) -> Error {
        let offset = self.offset();
        let message = format!(
            "The full-text query {:?} needs {wanted} at character {}: put a backslash before any of + - ! ( ) [ ] {{ }} ^ \" ~ * ? : \\ / \
             that stands for itself (org.apache.lucene.queryparser.classic.ParseException)",
            excerpt(self.text),
            self.text[..offset].chars().count() + 1
        );
        Error::run(Error::PROCEDURE_FAILED, "", message)
    }
}

fn literal(word: &[Glob]) -> String {
    let character = |part: &Glob| match part {
        Glob::Char(c) => *c,
        Glob::One => '?',
        Glob::Many => '*',
    };
    word.iter().map(character).collect()
}
