//! The lexer.

use std::sync::Arc;

use crate::model::{error::Error, notification::NameKind};

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Token {
    /// A name or a keyword. Only the parser can tell which.
    Word(Arc<str>),
    /// A name between backticks, which is no keyword.
    Quoted(Arc<str>),
    /// The magnitude. The largest is valid only after a minus.
    Integer(u64),
    Float(f64),
    /// A malformed number.
    BadNumber,
    Text(Arc<str>),
    Parameter(Arc<str>),
    Symbol(&'static str),
    End,
}

/// Longer ones first.
const SYMBOLS: [&str; 32] = [
    "<=", ">=", "<>", "=~", "+=", "..", "||", "!=", "(", ")", "[", "]", "{", "}", ",", ".", ":", ";", "|",
    "+", "-", "*", "/", "%", "^", "=", "<", ">", "&", "!", "$", "?",
];

/// Where a label, type or property is first named from an offset on. That offset, if it is not.
pub(crate) fn offset_of_name(text: &str, from: usize, name: &str, kind: NameKind) -> usize {
    let (mut lexer, mut previous) = (Lexer { text, at: from }, Token::End);
    while text.is_char_boundary(lexer.at) && lexer.skip_space().is_ok() {
        let start = lexer.at;
        let Some(token) = lexer.token().ok().filter(|token| *token != Token::End) else { break };
        // A variable may have the same name.
        let can_follow = match kind {
            NameKind::Label | NameKind::Type => !matches!(previous, Token::End | Token::Symbol("(" | "[")),
            NameKind::Property => matches!(previous, Token::Symbol("." | "{" | ",")),
        };
        if can_follow && matches!(&token, Token::Word(own) | Token::Quoted(own) if **own == *name) {
            return start;
        }
        previous = token;
    }
    from
}

/// The tokens, and where each begins and ends. The last one is `End`.
pub(crate) fn tokens(text: &str) -> Result<Vec<(Token, usize, usize)>, Error> {
    let mut lexer = Lexer { text, at: 0 };
    let mut found = Vec::new();
    loop {
        lexer.skip_space()?;
        let start = lexer.at;
        let token = lexer.token()?;
        let is_end = token == Token::End;
        found.push((token, start, lexer.at));
        if is_end {
            return Ok(found);
        }
    }
}

/// A statement in one line, without comments, and with `?` for every text and number. It ends before a password, and where it cannot be read.
pub fn outline(whole: &str) -> String {
    let text = before_password(whole).unwrap_or(whole);
    let (mut lexer, mut outline) = (Lexer { text, at: 0 }, String::new());
    loop {
        let before = lexer.at;
        let skipped = lexer.skip_space();
        let start = lexer.at;
        let shown = match skipped.and_then(|()| lexer.token()) {
            Ok(Token::Integer(_) | Token::Float(_) | Token::BadNumber | Token::Text(_)) => "?",
            Ok(Token::Word(_) | Token::Quoted(_) | Token::Parameter(_) | Token::Symbol(_)) => {
                &text[start..lexer.at]
            }
            Ok(Token::End) if text.len() == whole.len() => return outline,
            Ok(Token::End) | Err(_) => return outline + " …",
        };
        if start > before && !outline.is_empty() {
            outline.push(' ');
        }
        outline += shown;
    }
}

/// Whether a text has a comment, a number, or a string other than `harmless`. A text that cannot be read may have.
pub(crate) fn has_data(text: &str, harmless: &str) -> bool {
    let mut lexer = Lexer { text, at: 0 };
    loop {
        let before = lexer.at;
        if lexer.skip_space().is_err() || !text[before..lexer.at].trim().is_empty() {
            return true;
        }
        match lexer.token() {
            Ok(Token::Text(literal)) if *literal == *harmless => {}
            Ok(Token::Integer(_) | Token::Float(_) | Token::BadNumber | Token::Text(_)) | Err(_) => {
                return true;
            }
            Ok(Token::Word(_) | Token::Quoted(_) | Token::Parameter(_) | Token::Symbol(_)) => {}
            Ok(Token::End) => return false,
        }
    }
}

/// What may be shown of a command that sets a password: its text up to the keyword `PASSWORD`. `None`: it is no such command.
pub fn before_password(text: &str) -> Option<&str> {
    let (mut lexer, mut follows_verb, mut is_command) = (Lexer { text, at: 0 }, false, false);
    loop {
        let token =
            lexer.skip_space().and_then(|()| lexer.token()).ok().filter(|token| *token != Token::End)?;
        let is = |keyword: &str| matches!(&token, Token::Word(word) if word.eq_ignore_ascii_case(keyword));
        if is_command && is("PASSWORD") {
            return Some(&text[..lexer.at]);
        }
        is_command |= follows_verb && is("USER");
        follows_verb = ["CREATE", "REPLACE", "ALTER", "CURRENT"].into_iter().any(is);
    }
}

struct Lexer<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Lexer<'a> {
    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn peek(&self) -> Option<char> {
        self.rest().chars().next()
    }

    fn take_while(&mut self, is_wanted: impl Fn(char) -> bool) -> &'a str {
        let rest = self.rest();
        let length = rest.find(|c| !is_wanted(c)).unwrap_or(rest.len());
        self.at += length;
        &rest[..length]
    }

    fn skip_space(&mut self) -> Result<(), Error> {
        loop {
            self.take_while(|c| c.is_whitespace() || c == '\u{feff}');
            if self.rest().starts_with("//") {
                self.take_while(|c| c != '\n');
            } else if self.rest().starts_with("/*") {
                let Some(length) = self.rest()[2..].find("*/") else {
                    return Err(Error::syntax(
                        "UnexpectedSyntax",
                        self.at,
                        "This comment has no end: add */",
                    ));
                };
                self.at += length + 4;
            } else {
                return Ok(());
            }
        }
    }

    fn token(&mut self) -> Result<Token, Error> {
        let Some(first) = self.peek() else { return Ok(Token::End) };
        let second = self.rest().chars().nth(1);
        match first {
            '0'..='9' => self.number(),
            '.' if second.is_some_and(|c| c.is_ascii_digit()) => self.number(),
            '\'' | '"' => self.string(first),
            '`' => self.quoted().map(Token::Quoted),
            '$' if second == Some('`') => {
                self.at += 1;
                self.quoted().map(Token::Parameter)
            }
            '$' if second.is_some_and(is_word) => {
                self.at += 1;
                Ok(Token::Parameter(self.take_while(is_word).into()))
            }
            c if c.is_alphabetic() || c == '_' => Ok(Token::Word(self.take_while(is_word).into())),
            _ => self.symbol(first),
        }
    }

    fn symbol(&mut self, first: char) -> Result<Token, Error> {
        match SYMBOLS.iter().find(|symbol| self.rest().starts_with(**symbol)) {
            Some(&"!=") => Err(Error::syntax("UnexpectedSyntax", self.at, "Unknown operator != (write <>)")),
            Some(symbol) => {
                self.at += symbol.len();
                Ok(Token::Symbol(symbol))
            }
            // Word processors put other dashes into patterns.
            None if matches!(
                first,
                '\u{2010}'..='\u{2015}' | '\u{2212}' | '\u{fe58}' | '\u{fe63}' | '\u{ff0d}'
            ) && self.text[..self.at].trim_end().ends_with([')', ']', '<', '-', first])
                && self.rest()[first.len_utf8()..].trim_start().starts_with(['(', '[', '>', '-', first]) =>
            {
                self.at += first.len_utf8();
                Ok(Token::Symbol("-"))
            }
            None if first.is_ascii() => {
                Err(Error::syntax("UnexpectedSyntax", self.at, format!("Unexpected character {first:?}")))
            }
            None => Err(Error::syntax(
                "InvalidUnicodeCharacter",
                self.at,
                format!("Unexpected character {first:?}: outside of text, operators are ASCII"),
            )),
        }
    }

    fn number(&mut self) -> Result<Token, Error> {
        let start = self.at;
        for (prefixes, radix) in [(["0x", "0X"], 16), (["0o", "0O"], 8)] {
            if prefixes.iter().any(|prefix| self.rest().starts_with(prefix)) {
                self.at += 2;
                let written = self.take_while(is_word);
                let digits = &written.replace('_', "");
                if digits.is_empty()
                    || written.ends_with('_')
                    || written.contains("__")
                    || !digits.chars().all(|c| c.is_digit(radix))
                {
                    return Ok(Token::BadNumber);
                }
                return self.integer(u64::from_str_radix(digits, radix).ok(), start);
            }
        }
        self.skip_digits();
        let mut is_float = false;
        if self.rest().starts_with('.') && self.rest()[1..].starts_with(|c: char| c.is_ascii_digit()) {
            self.at += 1;
            self.skip_digits();
            is_float = true;
        }
        if self.rest().starts_with(['e', 'E']) {
            let exponent = self.rest()[1..].trim_start_matches(['+', '-']);
            let sign = self.rest().len() - 1 - exponent.len();
            if sign <= 1 && exponent.starts_with(|c: char| c.is_ascii_digit()) {
                self.at += 1 + sign;
                self.skip_digits();
                is_float = true;
            }
        }
        let digits = self.text[start..self.at].replace('_', "");
        if !self.take_while(is_word).is_empty() {
            return Ok(Token::BadNumber);
        }
        if !is_float {
            return self.integer(digits.parse().ok(), start);
        }
        match digits.parse::<f64>() {
            Ok(number) if number.is_finite() => Ok(Token::Float(number)),
            _ => Err(Error::syntax(
                "FloatingPointOverflow",
                start,
                format!("{digits} is too large for a float"),
            )),
        }
    }

    /// Single underscores may separate the digits.
    fn skip_digits(&mut self) {
        while !self.take_while(|c| c.is_ascii_digit()).is_empty()
            && self
                .rest()
                .strip_prefix('_')
                .is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
        {
            self.at += 1;
        }
    }

    fn integer(&self, magnitude: Option<u64>, start: usize) -> Result<Token, Error> {
        match magnitude {
            Some(magnitude) if magnitude <= i64::MIN.unsigned_abs() => Ok(Token::Integer(magnitude)),
            _ => {
                let digits = &self.text[start..self.at];
                Err(Error::syntax("IntegerOverflow", start, format!("{digits} is too large for an integer")))
            }
        }
    }

    fn quoted(&mut self) -> Result<Arc<str>, Error> {
        let start = self.at;
        let mut name = String::new();
        loop {
            self.at += 1;
            name.push_str(self.take_while(|c| c != '`'));
            if !self.rest().starts_with('`') {
                return Err(Error::syntax("UnexpectedSyntax", start, "This name has no end: add a backtick"));
            }
            self.at += 1;
            if !self.rest().starts_with('`') {
                return Ok(name.into());
            }
            name.push('`');
        }
    }

    fn string(&mut self, quote: char) -> Result<Token, Error> {
        let start = self.at;
        let mut text = String::new();
        self.at += 1;
        loop {
            text.push_str(self.take_while(|c| c != quote && c != '\\'));
            match self.peek() {
                None => {
                    return Err(Error::syntax(
                        "UnexpectedSyntax",
                        start,
                        format!("This text has no end: add {quote}"),
                    ));
                }
                Some('\\') => text.push(self.escape()?),
                Some(_) => {
                    self.at += 1;
                    return Ok(Token::Text(text.into()));
                }
            }
        }
    }

    fn escape(&mut self) -> Result<char, Error> {
        let start = self.at;
        let letter = self.rest().chars().nth(1);
        self.at += 1 + letter.map_or(0, char::len_utf8);
        let digits = match letter {
            Some('b') => return Ok('\u{8}'),
            Some('f') => return Ok('\u{c}'),
            Some('n') => return Ok('\n'),
            Some('r') => return Ok('\r'),
            Some('t') => return Ok('\t'),
            Some(c @ ('\\' | '\'' | '"' | '`' | '/')) => return Ok(c),
            Some('u') => 4,
            Some('U') => 8,
            // Any other backslash stands for itself, as in a regular expression.
            _ => {
                self.at = start + 1;
                return Ok('\\');
            }
        };
        let mut code = self.hexadecimal(digits);
        // JSON and Java write characters beyond the first 65,536 as surrogate pairs.
        if let Some(high @ 0xd800..0xdc00) = code
            && self.rest().starts_with("\\u")
        {
            self.at += 2;
            let low = self.hexadecimal(4).filter(|low| (0xdc00..0xe000).contains(low));
            code = low.map(|low| 0x1_0000 + ((high - 0xd800) << 10) + (low - 0xdc00));
        }
        code.and_then(char::from_u32).ok_or_else(|| {
            let message = format!("This escape needs {digits} hexadecimal digits that name a character");
            Error::syntax("InvalidUnicodeLiteral", start, message)
        })
    }

    fn hexadecimal(&mut self, digits: usize) -> Option<u32> {
        let code = self.rest().get(..digits).filter(|code| code.chars().all(|c| c.is_ascii_hexdigit()))?;
        self.at += digits;
        u32::from_str_radix(code, 16).ok()
    }
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lex(text: &str) -> Result<Vec<Token>, &'static str> {
        let tokens = tokens(text).map_err(|error| error.detail)?;
        Ok(tokens.into_iter().map(|(token, ..)| token).filter(|token| *token != Token::End).collect())
    }

    #[test]
    fn text_becomes_tokens() {
        let cases: [(&str, &[Token]); 12] = [
            ("a1 _b", &[Token::Word("a1".into()), Token::Word("_b".into())]),
            ("`a``b`", &[Token::Quoted("a`b".into())]),
            ("0x1F 0o17 017", &[Token::Integer(31), Token::Integer(15), Token::Integer(17)]),
            ("1..3", &[Token::Integer(1), Token::Symbol(".."), Token::Integer(3)]),
            (".5 1e3 1.5E-1", &[Token::Float(0.5), Token::Float(1000.0), Token::Float(0.15)]),
            ("9223372036854775808", &[Token::Integer(1 << 63)]),
            ("1a 0xg", &[Token::BadNumber, Token::BadNumber]),
            (r#"'a\'\n' "\u0041\ud83d\ude00""#, &[Token::Text("a'\n".into()), Token::Text("A😀".into())]),
            ("$a $1 $`b c`", &["a", "1", "b c"].map(|name| Token::Parameter(name.into()))),
            ("a//x\n/* * */b", &[Token::Word("a".into()), Token::Word("b".into())]),
            ("<=<->", &["<=", "<", "-", ">"].map(Token::Symbol)),
            ("", &[]),
        ];
        for (text, expected) in cases {
            assert_eq!(lex(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn errors_have_names() {
        for (text, detail) in [
            ("9223372036854775809", "IntegerOverflow"),
            ("1e999", "FloatingPointOverflow"),
            ("'\\u12'", "InvalidUnicodeLiteral"),
            ("'\\u12é'", "InvalidUnicodeLiteral"),
            ("'\\ud83d'", "InvalidUnicodeLiteral"),
            ("'\\ud83d\\u0041'", "InvalidUnicodeLiteral"),
            ("'a", "UnexpectedSyntax"),
            ("'a\\", "UnexpectedSyntax"),
            ("`a", "UnexpectedSyntax"),
            ("/*", "UnexpectedSyntax"),
            ("/*/", "UnexpectedSyntax"),
            ("#", "UnexpectedSyntax"),
            ("—", "InvalidUnicodeCharacter"),
        ] {
            assert_eq!(lex(text), Err(detail), "{text}");
        }
    }
}
