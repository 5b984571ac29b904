//! Predicates that begin with `IS`: of types, labels and Unicode normal forms.

use crate::{
    model::{
        error::Error,
        value::Value,
        value_type::{TypeUnion, ValueType},
    },
    parser::{
        ast::{Expression, ExpressionKind},
        cursor::Cursor,
        lexer::Token,
    },
};

const NORMAL_FORMS: [&str; 4] = ["NFC", "NFD", "NFKC", "NFKD"];

/// Other names of types. A longer one comes before its beginning.
const SYNONYMS: [(&str, &str); 19] = [
    ("BOOL", "BOOLEAN"),
    ("VARCHAR", "STRING"),
    ("INT", "INTEGER"),
    ("SIGNED INTEGER", "INTEGER"),
    ("TIME WITHOUT TIME ZONE", "LOCAL TIME"),
    ("TIME WITHOUT TIMEZONE", "LOCAL TIME"),
    ("TIME WITH TIME ZONE", "ZONED TIME"),
    ("TIME WITH TIMEZONE", "ZONED TIME"),
    ("TIMESTAMP WITHOUT TIME ZONE", "LOCAL DATETIME"),
    ("TIMESTAMP WITHOUT TIMEZONE", "LOCAL DATETIME"),
    ("TIMESTAMP WITH TIME ZONE", "ZONED DATETIME"),
    ("TIMESTAMP WITH TIMEZONE", "ZONED DATETIME"),
    ("ANY NODE", "NODE"),
    ("ANY VERTEX", "NODE"),
    ("VERTEX", "NODE"),
    ("ANY RELATIONSHIP", "RELATIONSHIP"),
    ("ANY EDGE", "RELATIONSHIP"),
    ("EDGE", "RELATIONSHIP"),
    ("ANY MAP", "MAP"),
];

impl Cursor<'_> {
    /// `IS [NOT] :: type`, `IS [NOT] TYPED type`, `:: type`, `IS [NOT] [NFC] NORMALIZED` or `IS Label`.
    pub(super) fn test(&mut self, subject: Expression) -> Result<Expression, Error> {
        let (at, is_label_test) = (subject.at, self.is_label_test_at(0));
        let is_negated = self.eat_word("IS") && self.eat_word("NOT");
        let kind = if self.eat_word("TYPED") || self.eat(":") && self.expect(":").map(|()| true)? {
            ExpressionKind::IsType(subject.into(), self.type_set()?)
        } else if self.is_word("NORMALIZED") || self.is_word_at(1, "NORMALIZED") {
            let arguments = [subject].into_iter().chain(self.normal_form()).collect();
            self.expect_word("NORMALIZED")?;
            ExpressionKind::Function { name: "isNormalized".into(), is_distinct: false, arguments }
        } else if is_label_test {
            ExpressionKind::Labels(subject.into(), self.label_expression()?)
        } else {
            return Err(self.unexpected("NULL, :: and a type, NORMALIZED or a label"));
        };
        let test = self.node(at, kind)?;
        if is_negated { self.node(at, ExpressionKind::Not(test.into())) } else { Ok(test) }
    }

    /// Takes a keyword such as `NFC`, as a string.
    pub(super) fn normal_form(&mut self) -> Option<Expression> {
        let (at, form) = (self.offset(), NORMAL_FORMS.into_iter().find(|form| self.eat_word(form))?);
        Some(Expression { at, height: 1, kind: ExpressionKind::Literal(Value::String(form.into())) })
    }

    fn type_set(&mut self) -> Result<TypeUnion, Error> {
        let mut union = self.type_term()?;
        // In `[x IN list WHERE x IS :: INTEGER | x]` no type follows the bar.
        while self.is("|") {
            let member = self.attempt(|cursor| {
                cursor.at += 1;
                let member = cursor.type_term()?;
                let is_expression =
                    cursor.is("(") || cursor.is(".") || cursor.bar_ends_labels && cursor.is("]");
                if is_expression { Err(cursor.unexpected("a type")) } else { Ok(member) }
            });
            match member {
                Ok(member) => union.add(member),
                Err(_) if self.bar_ends_labels => break,
                Err(error) => return Err(error),
            }
        }
        Ok(union)
    }

    fn type_term(&mut self) -> Result<TypeUnion, Error> {
        let mut term = self.nested(Self::type_name)?;
        // A suffix nests without recursion.
        for _ in 0..8 {
            term.is_nullable &= !(self.eat_words(&["NOT", "NULL"]) || self.eat("!"));
            if !self.eat_any(&["LIST", "ARRAY"]) {
                break;
            }
            term = ValueType::list(term).into();
        }
        Ok(term)
    }

    fn type_name(&mut self) -> Result<TypeUnion, Error> {
        let mut names = SYNONYMS.into_iter().chain(ValueType::NAMES.map(|name| (name, name)));
        if let Some((_, name)) = names.find(|(words, _)| self.eat_words(&Vec::from_iter(words.split(' ')))) {
            return Ok(ValueType::named(name).into());
        }
        let is_list = self.eat_any(&["LIST", "ARRAY"]);
        Ok(match () {
            () if is_list => ValueType::list(self.type_argument()?).into(),
            () if self.eat_words(&["ANY", "PROPERTY", "VALUE"]) || self.eat_words(&["PROPERTY", "VALUE"]) => {
                ValueType::Property.into()
            }
            () if self.eat_word("NULL") => TypeUnion::NULL,
            () if self.eat_word("NOTHING") => TypeUnion::NOTHING,
            () if self.eat_word("ANY") => {
                self.eat_word("VALUE");
                let has_members = self.is("<") && matches!(self.peek_at(1), Token::Word(_));
                if has_members { self.type_argument()? } else { ValueType::Any.into() }
            }
            () => return Err(self.unexpected("a type, such as INTEGER or LIST<STRING>")),
        })
    }

    fn type_argument(&mut self) -> Result<TypeUnion, Error> {
        self.expect("<")?;
        let argument = self.unbarred(Self::type_set)?;
        self.expect(">").map(|()| argument)
    }
}
