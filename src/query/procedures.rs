//! Procedures: what CALL finds by name.

use std::sync::{Arc, LazyLock};

use super::{
    EntityKind,
    context::Context,
    error::Error,
    eval::{Kind, equal},
    graph::{Graph, Index, Schema},
    transactions,
    value::Value,
};

/// A procedure, with the names and types of what it takes and gives.
#[derive(Clone, Debug)]
pub struct Procedure {
    pub(crate) name: Arc<str>,
    pub(crate) arguments: Vec<(Arc<str>, Kind)>,
    pub(crate) columns: Vec<(Arc<str>, Kind)>,
    body: Body,
}

#[derive(Clone, Debug)]
enum Body {
    /// Rows with what was asked and what is answered.
    Table(Vec<Vec<Value>>),
    /// Tells something about the graph or the program.
    Report(fn(&Schema, &Context) -> Vec<Vec<Value>>),
    /// A row for some of the indexes and constraints, which get their numbers from 0.
    Rules(fn(usize, EntityKind, &Index) -> Option<Vec<Value>>),
    ShowTransactions,
    TerminateTransactions,
}

/// The procedures that a statement can call.
#[derive(Clone, Debug)]
pub struct Procedures(Vec<Arc<Procedure>>);

impl Default for Procedures {
    /// Those that tools ask first.
    fn default() -> Self {
        static BUILT_IN: LazyLock<Procedures> = LazyLock::new(Procedures::built_in);
        BUILT_IN.clone()
    }
}

impl Procedures {
    fn built_in() -> Self {
        let without_arguments = |name: &str, columns: &[(&str, Kind)], body| {
            let columns = columns.iter().map(|(name, kind)| (Arc::from(*name), *kind)).collect();
            Arc::new(Procedure { name: name.into(), arguments: Vec::new(), columns, body })
        };
        let report =
            |name, columns: &[(&str, Kind)], body| without_arguments(name, columns, Body::Report(body));
        let rules = |name, columns: &[(&str, Kind)], row| without_arguments(name, columns, Body::Rules(row));
        const INDEX: [(&str, Kind); 10] = [
            ("id", Kind::INTEGER),
            ("name", Kind::STRING),
            ("state", Kind::STRING),
            ("populationPercent", Kind::FLOAT),
            ("type", Kind::STRING),
            ("entityType", Kind::STRING),
            ("labelsOrTypes", Kind::LIST),
            ("properties", Kind::LIST),
            ("indexProvider", Kind::STRING),
            ("owningConstraint", Kind::STRING),
        ];
        const CONSTRAINT: [(&str, Kind); 8] = [
            ("id", Kind::INTEGER),
            ("name", Kind::STRING),
            ("type", Kind::STRING),
            ("entityType", Kind::STRING),
            ("labelsOrTypes", Kind::LIST),
            ("properties", Kind::LIST),
            ("ownedIndex", Kind::STRING),
            ("propertyType", Kind::STRING),
        ];
        const COMPONENT: [(&str, Kind); 3] =
            [("name", Kind::STRING), ("versions", Kind::LIST), ("edition", Kind::STRING)];
        const DATABASE: [(&str, Kind); 8] = [
            ("name", Kind::STRING),
            ("type", Kind::STRING),
            ("access", Kind::STRING),
            ("writer", Kind::BOOLEAN),
            ("requestedStatus", Kind::STRING),
            ("currentStatus", Kind::STRING),
            ("default", Kind::BOOLEAN),
            ("home", Kind::BOOLEAN),
        ];
        let command = |name: &str, columns: &[(&str, Kind)], body| {
            let columns = columns.iter().map(|(name, kind)| (Arc::from(*name), *kind)).collect();
            Arc::new(Procedure {
                name: name.into(),
                arguments: vec![("ids".into(), Kind::LIST)],
                columns,
                body,
            })
        };
        Self(vec![
            command(transactions::SHOW, &transactions::SHOW_COLUMNS, Body::ShowTransactions),
            command(transactions::TERMINATE, &transactions::TERMINATE_COLUMNS, Body::TerminateTransactions),
            report("db.labels", &[("label", Kind::STRING)], |schema, _| column(&schema.labels)),
            report("db.relationshipTypes", &[("relationshipType", Kind::STRING)], |schema, _| {
                column(&schema.kinds)
            }),
            report("db.propertyKeys", &[("propertyKey", Kind::STRING)], |schema, _| {
                column(&schema.property_names)
            }),
            report("dbms.components", &COMPONENT, |_, context| {
                let (name, version) = &context.product;
                vec![vec![text(name), Value::List(Arc::new(vec![text(version)])), text("community")]]
            }),
            report("dbms.databases", &DATABASE, |_, context| {
                let name = text(&context.database);
                let online = || text("online");
                let yes = || Value::Boolean(true);
                vec![vec![
                    name,
                    text("standard"),
                    text("read-write"),
                    yes(),
                    online(),
                    online(),
                    yes(),
                    yes(),
                ]]
            }),
            rules("db.indexes", &INDEX, |id, kind, index| {
                (index.is_unique || !index.is_required).then(|| index_row(id, kind, index))
            }),
            rules("db.constraints", &CONSTRAINT, |id, kind, index| {
                index.is_constraint().then(|| constraint_row(id, kind, index))
            }),
        ])
    }
}

fn text(text: &str) -> Value {
    Value::String(text.into())
}

fn texts<'a>(items: impl IntoIterator<Item = &'a Arc<str>>) -> Value {
    Value::List(Arc::new(items.into_iter().map(|item| Value::String(Arc::clone(item))).collect()))
}

fn column<'a>(items: impl IntoIterator<Item = &'a Arc<str>>) -> Vec<Vec<Value>> {
    items.into_iter().map(|item| vec![Value::String(Arc::clone(item))]).collect()
}

fn number(id: usize) -> Value {
    Value::Integer(i64::try_from(id).unwrap_or(i64::MAX))
}

fn entity_type(kind: EntityKind) -> Value {
    text(if kind == EntityKind::Node { "NODE" } else { "RELATIONSHIP" })
}

fn index_row(id: usize, kind: EntityKind, index: &Index) -> Vec<Value> {
    vec![
        number(id + 1),
        Value::String(Arc::clone(&index.name)),
        text(if index.progress >= 1.0 { "ONLINE" } else { "POPULATING" }),
        Value::Float(index.progress * 100.0),
        text("RANGE"),
        entity_type(kind),
        texts([&index.label]),
        texts(&index.properties),
        text("range-1.0"),
        if index.is_unique { Value::String(Arc::clone(&index.name)) } else { Value::Null },
    ]
}

fn constraint_row(id: usize, kind: EntityKind, index: &Index) -> Vec<Value> {
    vec![
        number(id + 1),
        Value::String(Arc::clone(&index.name)),
        text(match (kind, index.is_unique, index.is_required) {
            (EntityKind::Node, true, true) => "NODE_KEY",
            (EntityKind::Node, true, false) => "UNIQUENESS",
            (EntityKind::Node, false, _) => "NODE_PROPERTY_EXISTENCE",
            (EntityKind::Relationship, true, true) => "RELATIONSHIP_KEY",
            (EntityKind::Relationship, true, false) => "RELATIONSHIP_UNIQUENESS",
            (EntityKind::Relationship, false, _) => "RELATIONSHIP_PROPERTY_EXISTENCE",
        }),
        entity_type(kind),
        texts([&index.label]),
        texts(&index.properties),
        if index.is_unique { Value::String(Arc::clone(&index.name)) } else { Value::Null },
        Value::Null,
    ]
}

impl Procedures {
    /// Adds one. Of two with the same name, the later one is called.
    pub fn add(&mut self, procedure: Procedure) {
        self.0.insert(0, Arc::new(procedure));
    }

    pub(crate) fn named(&self, name: &str) -> Option<&Arc<Procedure>> {
        self.0.iter().find(|procedure| procedure.name.eq_ignore_ascii_case(name))
    }
}

impl Procedure {
    /// A procedure that answers from a table. Its signature is written like
    /// `people.find(name :: STRING?) :: (city :: STRING?, age :: INTEGER?)`; a row holds arguments, then columns.
    ///
    /// # Errors
    ///
    /// Where the signature is not like that, or a row has another length.
    pub fn table(signature: &str, rows: Vec<Vec<Value>>) -> Result<Self, Error> {
        let wrong = || {
            let message = "A signature is like name(argument :: TYPE) :: (column :: TYPE), and a row has a value for each";
            Error::run(Error::ARGUMENT, "InvalidArgumentValue", message)
        };
        let (name, rest) = signature.split_once('(').ok_or_else(wrong)?;
        let (arguments, rest) = rest.split_once(')').ok_or_else(wrong)?;
        let columns = rest.trim().strip_prefix("::").map(str::trim).ok_or_else(wrong)?;
        let columns = columns.trim_start_matches('(').split(')').next().unwrap_or_default();
        let arguments = fields(arguments).ok_or_else(wrong)?;
        let columns = fields(columns).ok_or_else(wrong)?;
        if rows.iter().any(|row| row.len() != arguments.len() + columns.len()) {
            return Err(wrong());
        }
        Ok(Self { name: name.trim().into(), arguments, columns, body: Body::Table(rows) })
    }

    /// Whether it tells what things in the graph are called.
    pub(crate) fn lists_names(&self) -> bool {
        matches!(&*self.name, "db.labels" | "db.relationshipTypes" | "db.propertyKeys")
    }

    /// Its rows for these arguments.
    pub(crate) async fn call(
        &self,
        arguments: &[Value],
        schema: &Schema,
        context: &Context,
        graph: &mut impl Graph,
    ) -> Result<Vec<Vec<Value>>, Error> {
        let is_same = |(asked, given): (&Value, &Value)| {
            equal(asked, given) == Some(true) || (*asked == Value::Null && *given == Value::Null)
        };
        match &self.body {
            Body::Report(report) => Ok(report(schema, context)),
            Body::Rules(row) => {
                let of_relationships = graph.relationship_indexes()?;
                let all = (schema.indexes.iter().map(|index| (EntityKind::Node, index)))
                    .chain(of_relationships.iter().map(|index| (EntityKind::Relationship, index)));
                Ok(all.enumerate().filter_map(|(id, (kind, index))| row(id, kind, index)).collect())
            }
            Body::ShowTransactions => transactions::show(graph, &arguments[0], &context.database).await,
            Body::TerminateTransactions => transactions::terminate(graph, &arguments[0]).await,
            Body::Table(rows) => {
                let hits = rows.iter().filter(|row| row.iter().zip(arguments).all(is_same));
                Ok(hits.map(|row| row[self.arguments.len()..].to_vec()).collect())
            }
        }
    }
}

/// `name :: TYPE?, ..`
fn fields(text: &str) -> Option<Vec<(Arc<str>, Kind)>> {
    let fields = text.split(',').map(str::trim).filter(|field| !field.is_empty());
    fields
        .map(|field| {
            let (name, kind) = field.split_once("::")?;
            let kind = match kind.trim().trim_end_matches('?') {
                "BOOLEAN" => Kind::BOOLEAN,
                "INTEGER" => Kind::INTEGER,
                // An integer is a float, too, if need be.
                "FLOAT" | "NUMBER" => Kind::NUMBER,
                "STRING" => Kind::STRING,
                "MAP" => Kind::MAP,
                "NODE" => Kind::NODE,
                "RELATIONSHIP" => Kind::RELATIONSHIP,
                "PATH" => Kind::PATH,
                kind if kind.starts_with("LIST") => Kind::LIST,
                "ANY" => Kind::ANY,
                _ => return None,
            };
            Some((name.trim().into(), kind))
        })
        .collect()
}
