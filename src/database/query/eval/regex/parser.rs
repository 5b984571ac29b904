//! Parses the syntax of `java.util.regex.Pattern`.

use std::collections::BTreeMap;

use regex_syntax::hir::{ClassUnicode, ClassUnicodeRange};

use super::{
    ast::{Assertion, Atomic, Case, Node, Quantifier, Terminators, Tree},
    classes::{self, Repertoire},
};
use crate::model::excerpt::excerpt;

const PATTERN_BYTES_MAX: usize = 64 << 10;

/// Nested groups and classes. Bounds the recursion of the parser, the compilers and the interpreter.
const DEPTH_MAX: usize = 64;

/// Character ranges that parsing may produce, intermediate ones included. Bounds its time and the size of the tree.
const RANGES_MAX: usize = 200_000;

/// Looking up a named class takes about as long as producing this many ranges.
const LOOKUP_RANGES: usize = 40;

const IGNORE_CASE: u8 = 1;
const UNIX_LINES: u8 = 1 << 1;
const MULTILINE: u8 = 1 << 2;
const DOT_ALL: u8 = 1 << 3;
const UNICODE_CASE: u8 = 1 << 4;
const COMMENTS: u8 = 1 << 5;
const UNICODE_CLASSES: u8 = 1 << 6;

/// The error says what is wrong, and where.
pub(super) fn parse(pattern: &str) -> Result<Tree, String> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(format!("it is longer than {PATTERN_BYTES_MAX} bytes; split it, or use IN"));
    }
    let mut parser = Parser { tokens: tokenize(pattern), ..Parser::default() };
    let reason = match parser.alternation() {
        Ok(root) if parser.next().is_none() => return Ok(Tree { root, groups: parser.groups }),
        Ok(_) => "unmatched )".into(),
        Err(reason) => reason,
    };
    let column = parser.tokens[..parser.position].last().map_or(1, |(index, _)| index + 1);
    Err(format!("{reason} (at character {column})"))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Token {
    Plain(char),
    /// After a backslash.
    Escaped(char),
    /// Between `\Q` and `\E`.
    Quoted(char),
}

use Token::{Escaped, Plain, Quoted};

/// The tokens, each after the index of its first character.
fn tokenize(pattern: &str) -> Vec<(usize, Token)> {
    let (mut tokens, mut is_quoted) = (Vec::new(), false);
    let mut rest = pattern.chars().enumerate().peekable();
    while let Some((index, character)) = rest.next() {
        match rest.next_if(|(_, next)| character == '\\' && (!is_quoted || *next == 'E')) {
            Some(_) if is_quoted => is_quoted = false,
            Some((_, 'Q')) => is_quoted = true,
            Some((_, escaped)) => tokens.push((index, Escaped(escaped))),
            None => tokens.push((index, if is_quoted { Quoted(character) } else { Plain(character) })),
        }
    }
    tokens
}

#[derive(Default)]
struct Parser {
    tokens: Vec<(usize, Token)>,
    position: usize,
    flags: u8,
    groups: usize,
    names: BTreeMap<String, usize>,
    depth: usize,
    ranges: usize,
}

/// Structure.
impl Parser {
    fn alternation(&mut self) -> Result<Node, String> {
        let mut branches = vec![self.sequence()?];
        while self.eat('|') {
            branches.push(self.sequence()?);
        }
        Ok(if branches.len() == 1 { branches.remove(0) } else { Node::Alternation(branches) })
    }

    fn sequence(&mut self) -> Result<Node, String> {
        let mut nodes = Vec::new();
        while let Some(token) = self.peek().filter(|token| !matches!(token, Plain('|' | ')'))) {
            let atom = if token == Plain('{') {
                // Java lets a count without an operand repeat the empty string.
                Node::Sequence(Vec::new())
            } else if self.eat('(') {
                let Some(group) = self.nested(Self::group)? else { continue };
                group
            } else {
                self.position += 1;
                self.atom(token)?
            };
            nodes.push(self.quantified(atom)?);
        }
        Ok(if nodes.len() == 1 { nodes.remove(0) } else { Node::Sequence(nodes) })
    }

    fn atom(&mut self, token: Token) -> Result<Node, String> {
        let ends = self.terminators();
        Ok(match token {
            Plain(sign @ ('*' | '+' | '?')) => {
                return Err(format!("{sign} has nothing to repeat; write .{sign} or \\{sign}"));
            }
            Plain('[') => Node::Class(self.nested(Self::bracketed)?),
            Plain('.') => {
                let mut class = classes::of(if self.has(DOT_ALL) { &[] } else { ends.characters() });
                class.negate();
                Node::Class(class)
            }
            Plain('^') if self.has(MULTILINE) => Node::Assertion(Assertion::LineStart(ends)),
            Plain('$') if self.has(MULTILINE) => Node::Assertion(Assertion::LineEnd(ends)),
            Plain('^') | Escaped('A' | 'G') => Node::Assertion(Assertion::Start),
            Plain('$') | Escaped('Z') => Node::Assertion(Assertion::LastLineEnd(ends)),
            Escaped('z') => Node::Assertion(Assertion::End),
            Escaped(letter @ ('b' | 'B')) => Node::Assertion(Assertion::WordBoundary {
                is_negated: letter == 'B',
                is_unicode: self.has(UNICODE_CLASSES),
            }),
            Escaped('R') => {
                let crlf = ['\r', '\n'].map(|character| Node::Class(classes::of(&[character])));
                Node::Alternation(vec![Node::Sequence(crlf.into()), self.atom(Escaped('v'))?])
            }
            Escaped('k') => {
                self.expect('<')?;
                let name = self.group_name()?;
                Node::Backreference(
                    *self.names.get(&name).ok_or("no earlier group has this name")?,
                    self.case(),
                )
            }
            Escaped(digit @ '1'..='9') => {
                // Further digits belong to the number as long as such a group has begun.
                let mut number = u32::from(digit) - u32::from('0');
                while let Some(longer) = self.append_digit(number, 10, self.groups as u32) {
                    number = longer;
                }
                Node::Backreference(number as usize - 1, self.case())
            }
            _ => Node::Class(match self.named_class(token)? {
                Some(class) => class,
                None => {
                    let point = self.code_point(token)?;
                    ClassUnicode::new(self.range(point, point)?)
                }
            }),
        })
    }

    fn quantified(&mut self, atom: Node) -> Result<Node, String> {
        let Some(Plain(sign @ ('?' | '*' | '+' | '{'))) = self.peek() else { return Ok(atom) };
        self.position += 1;
        let (min, max) = match sign {
            '?' => (0, Some(1)),
            '*' => (0, None),
            '+' => (1, None),
            _ => self.counts().ok_or("invalid repetition; write {2}, {2,} or {2,5}, or \\{ for a brace")?,
        };
        let is_greedy = !self.eat('?');
        let repeat = |node| Node::Repeat(Quantifier { min, max, is_greedy }, Box::new(node));
        let atomic = |node| Node::Atomic(Atomic::Group, Box::new(node));
        if !is_greedy || !self.eat('+') {
            return Ok(repeat(atom));
        }
        // In Java each iteration of a possessive quantifier is atomic, too.
        Ok(atomic(repeat(if matches!(atom, Node::Class(_)) { atom } else { atomic(atom) })))
    }

    fn counts(&mut self) -> Option<(u32, Option<u32>)> {
        const COUNT_MAX: u32 = i32::MAX.unsigned_abs();
        let min = self.number(10, usize::MAX, COUNT_MAX)?;
        let max = if self.eat(',') { self.number(10, usize::MAX, COUNT_MAX) } else { Some(min) };
        (self.eat('}') && max.is_none_or(|max| min <= max)).then_some((min, max))
    }

    fn named_capture(&mut self) -> Result<Node, String> {
        let name = self.group_name()?;
        if self.names.insert(name, self.groups).is_some() {
            return Err("two groups have this name".into());
        }
        self.capture()
    }

    /// What follows `(`. None if it only sets flags, which then hold to the end of the enclosing group.
    fn group(&mut self) -> Result<Option<Node>, String> {
        let outer_flags = self.flags;
        let node = if !self.eat('?') {
            self.capture()?
        } else if self.eat('>') {
            Node::Atomic(Atomic::Group, Box::new(self.alternation()?))
        } else if let Some(kind) = self.lookaround() {
            Node::Atomic(kind, Box::new(self.alternation()?))
        } else if self.eat('P') {
            // Java refuses this spelling, but release 0.2 took it.
            self.expect('<')?;
            self.named_capture()?
        } else if !self.eat('<') {
            self.set_flags();
            match self.next() {
                Some(Plain(')')) => return Ok(None),
                Some(Plain(':')) => self.alternation()?,
                _ => return Err("unknown flag or group; the flags are i, d, m, s, u, x and U".into()),
            }
        } else if let Some(kind) = self.lookaround() {
            Node::Atomic(kind, Box::new(Node::Behind(Box::new(self.alternation()?))))
        } else {
            self.named_capture()?
        };
        self.expect(')')?;
        self.flags = outer_flags;
        Ok(Some(node))
    }

    fn lookaround(&mut self) -> Option<Atomic> {
        if self.eat('=') {
            Some(Atomic::Lookaround)
        } else {
            self.eat('!').then_some(Atomic::NegativeLookaround)
        }
    }

    fn capture(&mut self) -> Result<Node, String> {
        self.groups += 1;
        Ok(Node::Capture(self.groups - 1, Box::new(self.alternation()?)))
    }

    fn group_name(&mut self) -> Result<String, String> {
        let name = self.text_until('>')?;
        let is_valid = name.starts_with(|first: char| first.is_ascii_alphabetic())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric());
        if is_valid { Ok(name) } else { Err("a group name is a letter, then letters and digits".into()) }
    }

    fn set_flags(&mut self) {
        let mut is_on = true;
        loop {
            is_on = is_on && !self.eat('-');
            let flag = match self.peek() {
                Some(Plain('i')) => IGNORE_CASE,
                Some(Plain('d')) => UNIX_LINES,
                Some(Plain('m')) => MULTILINE,
                Some(Plain('s')) => DOT_ALL,
                Some(Plain('u')) => UNICODE_CASE,
                Some(Plain('x')) => COMMENTS,
                Some(Plain('U')) => UNICODE_CLASSES | UNICODE_CASE,
                _ => return,
            };
            self.position += 1;
            self.flags = if is_on { self.flags | flag } else { self.flags & !flag };
        }
    }

    fn nested<T>(&mut self, parse: fn(&mut Self) -> Result<T, String>) -> Result<T, String> {
        if self.depth == DEPTH_MAX {
            return Err(format!("groups and classes nest more than {DEPTH_MAX} deep"));
        }
        self.depth += 1;
        let result = parse(self);
        self.depth -= 1;
        result
    }
}

/// Characters and classes.
impl Parser {
    /// What follows `[`: unions joined by `&&`. A leading `^` negates the whole.
    fn bracketed(&mut self) -> Result<ClassUnicode, String> {
        let is_negated = self.lookahead(0) == Some(Plain('^')) && self.eat('^');
        let mut operands = Vec::new();
        let mut union: Option<Vec<ClassUnicodeRange>> = None;
        loop {
            match self.next().ok_or("missing ]")? {
                Plain(']') if union.is_some() || !operands.is_empty() => break,
                Plain('&') if self.eat('&') => operands.push(union.take()),
                token => union.get_or_insert_default().extend(self.class_item(token)?),
            }
        }
        let mut operands = operands.into_iter().chain([union]).flatten().map(ClassUnicode::new);
        let mut class = operands.next().ok_or("&& has no operand")?;
        self.charge(class.ranges().len())?;
        for operand in operands {
            class.intersect(&operand);
            self.charge(class.ranges().len())?;
        }
        if is_negated {
            class.negate();
        }
        Ok(class)
    }

    fn class_item(&mut self, token: Token) -> Result<Vec<ClassUnicodeRange>, String> {
        let class =
            if token == Plain('[') { Some(self.nested(Self::bracketed)?) } else { self.named_class(token)? };
        if let Some(class) = class {
            return Ok(class.ranges().to_vec());
        }
        let first = self.code_point(token)?;
        if self.peek() != Some(Plain('-')) || matches!(self.lookahead(1), Some(Plain('[' | ']'))) {
            return self.range(first, first);
        }
        self.position += 1;
        let token = self.next().ok_or("missing ]")?;
        let last = self.code_point(token)?;
        if last < first {
            return Err("a character range ends before it begins".into());
        }
        self.range(first, last)
    }

    fn range(&mut self, first: u32, last: u32) -> Result<Vec<ClassUnicodeRange>, String> {
        let ranges = classes::range(first, last, self.case());
        self.charge(ranges.len())?;
        Ok(ranges)
    }

    /// `\d`, `\P{Lu}` and the like. None if the token begins something else.
    fn named_class(&mut self, token: Token) -> Result<Option<ClassUnicode>, String> {
        let Escaped(letter) = token else { return Ok(None) };
        let repertoire = if self.has(UNICODE_CLASSES) { Repertoire::Unicode } else { Repertoire::Ascii };
        let mut class = if matches!(letter, 'p' | 'P') {
            let name = match self.next() {
                Some(Plain('{')) => self.text_until('}')?,
                Some(Plain(category)) => category.into(),
                _ => String::new(),
            };
            classes::property(&name, repertoire, self.case()).ok_or_else(|| {
                format!(
                    "unsupported property {:?}; use a category (Lu), a script (IsGreek) or a range",
                    excerpt(&name)
                )
            })?
        } else {
            let Some(class) = classes::predefined(letter.to_ascii_lowercase(), repertoire) else {
                return Ok(None);
            };
            class
        };
        self.charge(LOOKUP_RANGES + class.ranges().len())?;
        if letter.is_ascii_uppercase() {
            class.negate();
        }
        Ok(Some(class))
    }

    fn code_point(&mut self, token: Token) -> Result<u32, String> {
        let letter = match token {
            Plain('\\') => return Err("nothing follows the backslash".into()),
            Escaped(letter) if letter.is_ascii_alphanumeric() => letter,
            Plain(literal) | Escaped(literal) | Quoted(literal) => return Ok(literal.into()),
        };
        let point = match letter {
            'a' => Some(0x07),
            't' => Some(0x09),
            'n' => Some(0x0a),
            'f' => Some(0x0c),
            'r' => Some(0x0d),
            'e' => Some(0x1b),
            'c' if let Some(Plain(control)) = self.next() => Some(u32::from(control) ^ 0x40),
            '0' => self.number(8, 3, 0xff),
            'x' if self.eat('{') => self.number(16, usize::MAX, char::MAX.into()).filter(|_| self.eat('}')),
            'x' => self.hexadecimal(2),
            'u' => self.utf16(),
            _ => None,
        };
        point.ok_or_else(|| format!("invalid or unsupported escape \\{letter}"))
    }

    /// What follows `\u`. Two such escapes can be a surrogate pair.
    fn utf16(&mut self) -> Option<u32> {
        let unit = self.hexadecimal(4)?;
        let position = self.position;
        if (0xd800..0xdc00).contains(&unit)
            && self.next() == Some(Escaped('u'))
            && let Some(low @ 0xdc00..0xe000) = self.hexadecimal(4)
        {
            return Some(0x1_0000 + ((unit - 0xd800) << 10) + (low - 0xdc00));
        }
        self.position = position;
        Some(unit)
    }

    fn charge(&mut self, ranges: usize) -> Result<(), String> {
        self.ranges += ranges;
        if self.ranges > RANGES_MAX {
            return Err(
                "its character classes are too large; repeat a class with {n}, or split the pattern".into()
            );
        }
        Ok(())
    }
}

/// Tokens and flags.
impl Parser {
    fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    fn case(&self) -> Case {
        match (self.has(IGNORE_CASE), self.has(UNICODE_CASE)) {
            (false, _) => Case::Sensitive,
            (true, false) => Case::FoldAscii,
            (true, true) => Case::FoldUnicode,
        }
    }

    fn terminators(&self) -> Terminators {
        if self.has(UNIX_LINES) { Terminators::Unix } else { Terminators::All }
    }

    fn lookahead(&self, distance: usize) -> Option<Token> {
        self.tokens.get(self.position + distance).map(|(_, token)| *token)
    }

    /// The next token. Skips whitespace and comments under `(?x)`.
    fn peek(&mut self) -> Option<Token> {
        let mut is_comment = false;
        while self.has(COMMENTS) {
            let token = self.lookahead(0)?;
            let ends_line = matches!(token, Plain(end) if self.terminators().characters().contains(&end));
            is_comment = token == Plain('#') || (is_comment && !ends_line);
            if !is_comment && !matches!(token, Plain(' ' | '\t'..='\r')) {
                break;
            }
            self.position += 1;
        }
        self.lookahead(0)
    }

    fn next(&mut self) -> Option<Token> {
        self.peek().inspect(|_| self.position += 1)
    }

    fn eat(&mut self, wanted: char) -> bool {
        self.peek() == Some(Plain(wanted)) && self.next().is_some()
    }

    fn expect(&mut self, wanted: char) -> Result<(), String> {
        if self.eat(wanted) { Ok(()) } else { Err(format!("missing {wanted}")) }
    }

    fn text_until(&mut self, end: char) -> Result<String, String> {
        let mut text = String::new();
        while !self.eat(end) {
            let Some(Plain(character)) = self.next() else { return Err(format!("missing {end}")) };
            text.push(character);
        }
        Ok(text)
    }

    fn hexadecimal(&mut self, digits: usize) -> Option<u32> {
        (0..digits).try_fold(0, |number, _| self.append_digit(number, 16, u32::MAX))
    }

    /// One digit or more, as long as both limits hold.
    fn number(&mut self, radix: u32, digits_max: usize, max: u32) -> Option<u32> {
        let mut number = self.append_digit(0, radix, max)?;
        for _ in 1..digits_max {
            let Some(longer) = self.append_digit(number, radix, max) else { break };
            number = longer;
        }
        Some(number)
    }

    /// Consumes a digit, unless the number would exceed `max` with it.
    fn append_digit(&mut self, number: u32, radix: u32, max: u32) -> Option<u32> {
        let Plain(digit) = self.peek()? else { return None };
        let longer = number.checked_mul(radix)?.checked_add(digit.to_digit(radix)?)?;
        (longer <= max).then_some(longer).inspect(|_| self.position += 1)
    }
}
