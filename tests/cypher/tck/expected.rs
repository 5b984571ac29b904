//! Values as the suite writes them: `(:A {a: 1})`, `[:T]`, `<(:A)-[:T]->(:B)>`, `[1, 'a', null]`.

use std::{collections::BTreeMap, sync::Arc};

use kotoba_db_cluster::query::{Map, Node, Path, Relationship, Value, temporal};

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Expected {
    /// A value that is written in one way only.
    Simple(Value),
    List(Vec<Expected>),
    Map(BTreeMap<String, Expected>),
    Node {
        labels: Vec<String>,
        properties: BTreeMap<String, Expected>,
    },
    Relationship {
        kind: String,
        properties: BTreeMap<String, Expected>,
    },
    /// Nodes, and relationships with the way that they point.
    Path {
        nodes: Vec<Expected>,
        relationships: Vec<(Expected, bool)>,
    },
}

impl Expected {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut reader = Reader { text, at: 0 };
        let value = reader.value()?;
        reader.skip_space();
        if reader.rest().is_empty() { Ok(value) } else { Err(reader.unexpected()) }
    }

    /// The same as a value. None of a graph can be.
    pub(super) fn to_value(&self) -> Option<Value> {
        Some(match self {
            Self::Simple(value) => value.clone(),
            Self::List(items) => {
                Value::List(Arc::new(items.iter().map(Self::to_value).collect::<Option<_>>()?))
            }
            Self::Map(entries) => {
                let entries =
                    entries.iter().map(|(name, value)| Some((name.as_str().into(), value.to_value()?)));
                Value::Map(Arc::new(entries.collect::<Option<_>>()?))
            }
            _ => return None,
        })
    }

    /// Whether a value is this one. `in_order`: lists must have the same order.
    pub(super) fn matches(&self, value: &Value, in_order: bool) -> bool {
        match (self, value) {
            (Self::Simple(Value::Float(a)), Value::Float(b)) => a == b || (a.is_nan() && b.is_nan()),
            (Self::Simple(Value::String(a)), Value::String(b)) => a == b,
            // Times are written like texts.
            (Self::Simple(Value::String(a)), other) => temporal::to_text(other).as_deref() == Some(a),
            (Self::Simple(a), b) => a == b,
            (Self::List(a), Value::List(b)) if in_order => {
                a.len() == b.len() && a.iter().zip(b.iter()).all(|(a, b)| a.matches(b, in_order))
            }
            (Self::List(a), Value::List(b)) => pairs_up(a, b, |a, b| a.matches(b, in_order)),
            (Self::Map(a), Value::Map(b)) => map_matches(a, b, in_order),
            (Self::Node { .. }, Value::Node(node)) => self.matches_node(node, in_order),
            (Self::Relationship { .. }, Value::Relationship(found)) => {
                self.matches_relationship(found, in_order)
            }
            (Self::Path { nodes, relationships }, Value::Path(path)) => {
                path_matches(nodes, relationships, path, in_order)
            }
            _ => false,
        }
    }

    fn matches_node(&self, node: &Node, in_order: bool) -> bool {
        let Self::Node { labels, properties } = self else { return false };
        pairs_up(labels, &node.labels.iter().collect::<Vec<_>>(), |a, b| **a == ***b)
            && map_matches(properties, &node.properties, in_order)
    }

    fn matches_relationship(&self, found: &Relationship, in_order: bool) -> bool {
        let Self::Relationship { kind, properties } = self else { return false };
        **kind == *found.kind && map_matches(properties, &found.properties, in_order)
    }
}

fn map_matches(expected: &BTreeMap<String, Expected>, found: &Map, in_order: bool) -> bool {
    expected.len() == found.len()
        && expected.iter().all(|(name, a)| found.get(name.as_str()).is_some_and(|b| a.matches(b, in_order)))
}

fn path_matches(nodes: &[Expected], relationships: &[(Expected, bool)], path: &Path, in_order: bool) -> bool {
    nodes.len() == path.nodes.len()
        && relationships.len() == path.relationships.len()
        && nodes.iter().zip(&path.nodes).all(|(a, b)| a.matches_node(b, in_order))
        && relationships.iter().zip(&path.relationships).enumerate().all(|(place, ((a, points_right), b))| {
            let (from, to) = (path.nodes[place].id, path.nodes[place + 1].id);
            let ends = if *points_right { (from, to) } else { (to, from) };
            ends == (b.start, b.end) && a.matches_relationship(b, in_order)
        })
}

/// Whether each item of one list has a partner of its own in the other.
pub(super) fn pairs_up<A, B>(a: &[A], b: &[B], matches: impl Fn(&A, &B) -> bool) -> bool {
    let mut left: Vec<&B> = b.iter().collect();
    a.len() == b.len()
        && a.iter()
            .all(|a| left.iter().position(|b| matches(a, b)).map(|place| left.swap_remove(place)).is_some())
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Reader<'a> {
    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn skip_space(&mut self) {
        self.at = self.text.len() - self.rest().trim_start().len();
    }

    fn eat(&mut self, wanted: &str) -> bool {
        self.skip_space();
        let is_there = self.rest().starts_with(wanted);
        self.at += if is_there { wanted.len() } else { 0 };
        is_there
    }

    fn expect(&mut self, wanted: &str) -> Result<(), String> {
        if self.eat(wanted) { Ok(()) } else { Err(self.unexpected()) }
    }

    fn unexpected(&self) -> String {
        format!("cannot read {} at {:?}", self.text, self.rest())
    }

    fn word(&mut self) -> Result<String, String> {
        self.skip_space();
        if let Some(rest) = self.rest().strip_prefix('`') {
            let end = rest.find('`').ok_or_else(|| self.unexpected())?;
            self.at += end + 2;
            return Ok(rest[..end].to_owned());
        }
        let is_word = |c: char| c.is_alphanumeric() || matches!(c, '_' | '+' | '-' | '.');
        let end = self.rest().find(|c| !is_word(c)).unwrap_or(self.rest().len());
        let word = &self.rest()[..end];
        self.at += end;
        if word.is_empty() { Err(self.unexpected()) } else { Ok(word.to_owned()) }
    }

    fn value(&mut self) -> Result<Expected, String> {
        if self.eat("<") {
            return self.path();
        }
        if self.eat("(") {
            return self.node();
        }
        if self.eat("[") {
            return if self.eat(":") { self.relationship() } else { self.list() };
        }
        if self.eat("'") {
            return self.string();
        }
        if self.rest().starts_with('{') {
            return self.map().map(Expected::Map);
        }
        let word = self.word()?;
        Ok(Expected::Simple(match word.as_str() {
            "null" => Value::Null,
            "true" => Value::Boolean(true),
            "false" => Value::Boolean(false),
            "NaN" => Value::Float(f64::NAN),
            "Inf" => Value::Float(f64::INFINITY),
            "-Inf" => Value::Float(f64::NEG_INFINITY),
            word => match word.parse() {
                Ok(number) => Value::Integer(number),
                Err(_) => Value::Float(word.parse().map_err(|_| self.unexpected())?),
            },
        }))
    }

    fn list(&mut self) -> Result<Expected, String> {
        let mut items = Vec::new();
        while !self.eat("]") {
            items.push(self.value()?);
            if !self.eat(",") {
                self.expect("]")?;
                break;
            }
        }
        Ok(Expected::List(items))
    }

    fn map(&mut self) -> Result<BTreeMap<String, Expected>, String> {
        self.expect("{")?;
        let mut entries = BTreeMap::new();
        while !self.eat("}") {
            let name = self.word()?;
            self.expect(":")?;
            entries.insert(name, self.value()?);
            if !self.eat(",") {
                self.expect("}")?;
                break;
            }
        }
        Ok(entries)
    }

    fn properties(&mut self) -> Result<BTreeMap<String, Expected>, String> {
        self.skip_space();
        if self.rest().starts_with('{') { self.map() } else { Ok(BTreeMap::new()) }
    }

    fn node(&mut self) -> Result<Expected, String> {
        let mut labels = Vec::new();
        while self.eat(":") {
            labels.push(self.word()?);
        }
        let properties = self.properties()?;
        self.expect(")")?;
        Ok(Expected::Node { labels, properties })
    }

    fn relationship(&mut self) -> Result<Expected, String> {
        let kind = self.word()?;
        let properties = self.properties()?;
        self.expect("]")?;
        Ok(Expected::Relationship { kind, properties })
    }

    fn path(&mut self) -> Result<Expected, String> {
        self.expect("(")?;
        let (mut nodes, mut relationships) = (vec![self.node()?], Vec::new());
        while !self.eat(">") {
            let points_left = self.eat("<-");
            if !points_left {
                self.expect("-")?;
            }
            self.expect("[")?;
            self.expect(":")?;
            relationships.push((self.relationship()?, !points_left));
            self.expect(if points_left { "-" } else { "->" })?;
            self.expect("(")?;
            nodes.push(self.node()?);
        }
        Ok(Expected::Path { nodes, relationships })
    }

    fn string(&mut self) -> Result<Expected, String> {
        let mut text = String::new();
        let mut characters = self.rest().char_indices();
        while let Some((at, character)) = characters.next() {
            match character {
                '\'' => {
                    self.at += at + 1;
                    return Ok(Expected::Simple(Value::String(text.into())));
                }
                '\\' => match characters.next() {
                    Some((_, 'n')) => text.push('\n'),
                    Some((_, 't')) => text.push('\t'),
                    other => text.extend(other.map(|(_, escaped)| escaped)),
                },
                _ => text.push(character),
            }
        }
        Err(self.unexpected())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_match_themselves_and_no_others() {
        let texts =
            ["1", "1.0", "-0.5", "NaN", "null", "true", "'a'", "[1, 'b']", "{a: 1, b: [null]}", "[]", "{}"];
        for a in texts {
            for b in texts {
                let value = Expected::parse(b).unwrap().to_value().unwrap();
                assert_eq!(Expected::parse(a).unwrap().matches(&value, true), a == b, "{a} {b}");
            }
        }
    }

    #[test]
    fn the_order_of_a_list_matters_if_it_should() {
        let value = Expected::parse("[1, 2]").unwrap().to_value().unwrap();
        let turned = Expected::parse("[2, 1]").unwrap();
        assert!(!turned.matches(&value, true));
        assert!(turned.matches(&value, false));
    }

    #[test]
    fn what_cannot_be_read_is_refused() {
        for text in ["", "(", "[1", "{a 1}", "'a", "1 2", "<(:A)->"] {
            assert!(Expected::parse(text).is_err(), "{text}");
        }
    }
}
