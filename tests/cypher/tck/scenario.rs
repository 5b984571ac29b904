//! One scenario, step by step.

use std::{collections::BTreeSet, io};

use kotoba_db_cluster::query::{
    Context, Error, GraphReads as _, GraphWrites as _, Key, Map, NodeFilter, Phase, Procedure, Procedures,
    Statement, Summary, Value, show,
};

use super::{
    Scene,
    expected::{Expected, pairs_up},
    gherkin::{Scenario, Step},
};

/// The result of a query.
struct Table {
    columns: Vec<String>,
    rows: Vec<Vec<Value>>,
    summary: Summary,
}

struct World<S: Scene> {
    scene: S,
    /// The explicit transaction, if one is open.
    transaction: Option<S::Graph>,
    /// The last error that a step expected.
    raised: Option<Error>,
    parameters: Map,
    procedures: Procedures,
    before: State,
    result: Option<Result<Table, Error>>,
}

/// What side effects are counted by.
#[derive(Default)]
struct State {
    nodes: BTreeSet<[u8; 32]>,
    relationships: BTreeSet<[u8; 32]>,
    labels: BTreeSet<String>,
    properties: BTreeSet<([u8; 32], String, Key)>,
}

/// Runs a scenario. The error describes the mismatch.
pub(super) async fn run<S: Scene>(
    scenario: &Scenario,
    scene: S,
    named_graph: &dyn Fn(&str) -> io::Result<String>,
) -> Result<(), String> {
    let procedures = Procedures::default();
    let mut world = World {
        scene,
        transaction: None,
        raised: None,
        parameters: Map::new(),
        procedures,
        before: State::default(),
        result: None,
    };
    for step in &scenario.steps {
        world.step(step, named_graph).await.map_err(|problem| format!("line {}: {problem}", step.line))?;
    }
    world.check_no_error()
}

impl<S: Scene> World<S> {
    async fn step(
        &mut self,
        step: &Step,
        named_graph: &dyn Fn(&str) -> io::Result<String>,
    ) -> Result<(), String> {
        let document = step.document.as_deref().unwrap_or_default();
        match step.text.trim_end_matches(':') {
            "any graph" | "an empty graph" => Ok(()),
            "having executed" => self.prepare(document).await,
            "parameters are" => {
                for row in &step.table {
                    let [name, value] = &row[..] else {
                        return Err("a parameter has a name and a value".into());
                    };
                    let value = Expected::parse(value)?.to_value().ok_or("a parameter is a plain value")?;
                    self.parameters.insert(name.as_str().into(), value);
                }
                Ok(())
            }
            "executing query" | "executing control query" => {
                self.check_no_error()?;
                self.before = self.state().await.map_err(|error| error.to_string())?;
                self.result = Some(self.query(document).await);
                Ok(())
            }
            "the result should be, in any order" => self.compare(&step.table, false, true),
            "the result should be, in order" => self.compare(&step.table, true, true),
            "the result should be (ignoring element order for lists)" => {
                self.compare(&step.table, false, false)
            }
            "the result should be, in order (ignoring element order for lists)" => {
                self.compare(&step.table, true, false)
            }
            "the result should be empty" => match self.table()? {
                table if table.rows.is_empty() => Ok(()),
                table => Err(format!("expected no rows, got {}", table.show())),
            },
            "beginning a transaction" => {
                self.transaction = Some(self.scene.begin().await.map_err(|failure| failure.message)?);
                Ok(())
            }
            "committing the transaction" => {
                self.check_no_error()?;
                let graph = self.transaction.take().ok_or("no transaction is open")?;
                self.result = self.commit(graph).await.err().map(Err);
                Ok(())
            }
            "rolling back the transaction" => {
                self.transaction.take().map(drop).ok_or_else(|| "no transaction is open".into())
            }
            "the plan should be" => self.compare_plan(document),
            "the counters should be" | "the counters should be zero" => self.compare_counters(&step.table),
            "no side effects" => self.side_effects(&[]).await,
            "the side effects should be" => self.side_effects(&step.table).await,
            text => {
                for (prefix, in_order) in
                    [("the rows should be, in order:", true), ("the rows should be, in any order:", false)]
                {
                    if let Some(rows) = step.text.strip_prefix(prefix) {
                        return self.compare_inline(rows, in_order);
                    }
                }
                if let Some(expected) = text.strip_prefix("the statement type should be ") {
                    let found = self.table()?.summary.kind.code();
                    return ensure(found == expected, || format!("expected type {expected}, got {found}"));
                }
                if let Some(part) = step.text.strip_prefix("the error message should contain: ") {
                    let message = self.raised.as_ref().ok_or("no error was raised")?.to_string();
                    return ensure(message.contains(part), || format!("expected {part:?} in {message:?}"));
                }
                if let Some(signature) = text.strip_prefix("there exists a procedure ") {
                    return self.add_procedure(signature, &step.table);
                }
                if let Some(name) = text.strip_prefix("the ").and_then(|text| text.strip_suffix(" graph")) {
                    let statements = named_graph(name).map_err(|error| error.to_string())?;
                    return self.prepare(&statements).await;
                }
                self.error(text).ok_or_else(|| format!("unknown step: {text}"))?
            }
        }
    }

    async fn prepare(&mut self, statement: &str) -> Result<(), String> {
        self.query(statement).await.map(|_| ()).map_err(|error| format!("cannot prepare the graph: {error}"))
    }

    async fn query(&mut self, text: &str) -> Result<Table, Error> {
        // An error rolls the explicit transaction back.
        let transaction = self.transaction.take();
        let is_explicit = transaction.is_some();
        let statement = Statement::parse_with(text, &self.procedures)?;
        let graph = match transaction {
            Some(graph) => graph,
            None => self.scene.begin().await?,
        };
        let mut cursor = statement.run(graph, self.parameters.clone(), Context::default()).await?;
        let columns = cursor.fields().iter().map(ToString::to_string).collect();
        let mut rows = Vec::new();
        while !cursor.is_complete() {
            rows.extend(cursor.next(1000).await?);
        }
        let (summary, graph) = cursor.finish().await?;
        if is_explicit {
            self.transaction = Some(graph);
        } else {
            self.commit(graph).await?;
        }
        Ok(Table { columns, rows, summary })
    }

    async fn commit(&mut self, mut graph: S::Graph) -> Result<(), Error> {
        let has_connected_nodes = graph.pending_deletes().is_some_and(|nodes| !nodes.is_empty());
        self.scene.commit(graph).await.map_err(|failure| {
            let mut error = Error::from(failure);
            // A `Failure` has a status code, but no field for the TCK's name of the cause.
            if has_connected_nodes {
                error.detail = "DeleteConnectedNode";
            }
            error
        })
    }

    fn check_no_error(&self) -> Result<(), String> {
        if self.result.is_some() { self.table().map(drop) } else { Ok(()) }
    }

    fn table(&self) -> Result<&Table, String> {
        let result = self.result.as_ref().ok_or("there was no query")?;
        result.as_ref().map_err(|error| format!("unexpected error: {error}"))
    }

    /// Compares with rows that are written as lists: `[1, 'a'], [2, 'b']`.
    fn compare_inline(&self, rows: &str, in_order: bool) -> Result<(), String> {
        let table = self.table()?;
        let found: Vec<_> = table.rows.iter().map(|row| Value::List(row.clone().into())).collect();
        let is_right = match Expected::parse(&format!("[{rows}]"))? {
            Expected::List(expected) if !in_order => pairs_up(&expected, &found, |a, b| a.matches(b, true)),
            expected => expected.matches(&Value::List(found.into()), true),
        };
        ensure(is_right, || format!("expected{rows}, got {}", table.show()))
    }

    fn compare_plan(&self, expected: &str) -> Result<(), String> {
        let plan = self.table()?.summary.plan.as_ref().ok_or("the query needs EXPLAIN or PROFILE")?;
        let lines = plan.iter().map(|step| {
            format!("{}{} {}", "  ".repeat(step.depth), step.operator, step.details).trim_end().to_owned()
        });
        let found = lines.collect::<Vec<_>>().join("\n");
        ensure(found == expected, || format!("the plan has changed to:\n{found}"))
    }

    fn compare_counters(&self, expected: &[Vec<String>]) -> Result<(), String> {
        let counters = self.table()?.summary.counters.named().into_iter().filter(|(_, count)| *count > 0);
        let found: Vec<_> = counters.map(|(name, count)| vec![name.to_owned(), count.to_string()]).collect();
        ensure(pairs_up(expected, &found, PartialEq::eq), || format!("expected {expected:?}, got {found:?}"))
    }

    fn add_procedure(&mut self, signature: &str, table: &[Vec<String>]) -> Result<(), String> {
        let rows = table.iter().skip(1).map(|row| {
            let values = row.iter().filter(|cell| !cell.is_empty());
            values
                .map(|cell| Expected::parse(cell)?.to_value().ok_or_else(|| "not a plain value".to_owned()))
                .collect()
        });
        let rows = rows.collect::<Result<Vec<_>, String>>()?;
        self.procedures.add(Procedure::table(signature, rows).map_err(|error| error.to_string())?);
        Ok(())
    }

    fn compare(&self, expected: &[Vec<String>], in_order: bool, lists_in_order: bool) -> Result<(), String> {
        let table = self.table()?;
        let Some((columns, rows)) = expected.split_first() else {
            return Err("there is no expected result".into());
        };
        if *columns != table.columns {
            return Err(format!("expected columns {columns:?}, got {:?}", table.columns));
        }
        let rows = rows.iter().map(|row| row.iter().map(|cell| Expected::parse(cell)).collect());
        let rows: Vec<Vec<Expected>> = rows.collect::<Result<_, String>>()?;
        let is_same = |a: &Vec<Expected>, b: &Vec<Value>| {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.matches(b, lists_in_order))
        };
        let is_right = if in_order {
            rows.len() == table.rows.len() && rows.iter().zip(&table.rows).all(|(a, b)| is_same(a, b))
        } else {
            pairs_up(&rows, &table.rows, is_same)
        };
        if is_right { Ok(()) } else { Err(format!("expected {:?}, got {}", &expected[1..], table.show())) }
    }

    /// `a SyntaxError should be raised at compile time: UndefinedVariable`. `None`: it is no such step.
    fn error(&mut self, text: &str) -> Option<Result<(), String>> {
        let (kind, rest) = text.split_once(" should be raised at ")?;
        let kind = kind.trim_start_matches("an ").trim_start_matches("a ");
        let (phase, detail) = rest.split_once(": ")?;
        let error = match self.result.take() {
            Some(Err(error)) => error,
            Some(Ok(table)) => return Some(Err(format!("expected {kind}: {detail}, got {}", table.show()))),
            None => return Some(Err("there was no query".into())),
        };
        let found_phase = if error.phase == Phase::Compile { "compile time" } else { "runtime" };
        let is_right = kind == kind_of(&error)
            && (phase == found_phase || phase == "any time")
            && (detail == error.detail || detail == "*");
        Some(if is_right {
            self.raised = Some(error);
            Ok(())
        } else {
            let found = kind_of(&error);
            Err(format!(
                "expected {kind} at {phase}: {detail}, got {found} at {found_phase}: {} ({error})",
                error.detail
            ))
        })
    }

    async fn side_effects(&mut self, table: &[Vec<String>]) -> Result<(), String> {
        self.check_no_error()?;
        let after = self.state().await.map_err(|error| error.to_string())?;
        let before = &self.before;
        let counts = [
            ("+nodes", (&after.nodes - &before.nodes).len()),
            ("-nodes", (&before.nodes - &after.nodes).len()),
            ("+relationships", (&after.relationships - &before.relationships).len()),
            ("-relationships", (&before.relationships - &after.relationships).len()),
            ("+labels", (&after.labels - &before.labels).len()),
            ("-labels", (&before.labels - &after.labels).len()),
            ("+properties", (&after.properties - &before.properties).len()),
            ("-properties", (&before.properties - &after.properties).len()),
        ];
        if let Some(row) =
            table.iter().find(|row| row.len() != 2 || counts.iter().all(|(name, _)| row[0] != *name))
        {
            return Err(format!("unknown side effect: {row:?}"));
        }
        for (name, count) in counts {
            let wanted = table.iter().find(|row| row[0] == name).and_then(|row| row.get(1));
            if wanted.map_or("0", String::as_str) != count.to_string() {
                return Err(format!("expected {name} {}, got {count}", wanted.map_or("0", String::as_str)));
            }
        }
        Ok(())
    }

    async fn state(&mut self) -> Result<State, Error> {
        let mut state = State::default();
        let mut add = |id: [u8; 32], properties: &Map| {
            state.properties.extend(
                properties.iter().map(|(name, value)| (id, name.to_string(), Key([value.clone()].into()))),
            );
        };
        let (mut graph, mut resume) = (self.scene.begin().await?, None);
        loop {
            let page = graph.scan_nodes(&NodeFilter::default(), resume.as_deref()).await?;
            for node in page.items {
                add(node.id.0, &node.properties);
                state.nodes.insert(node.id.0);
                state.labels.extend(node.labels.iter().map(ToString::to_string));
            }
            resume = page.resume;
            if resume.is_none() {
                break;
            }
        }
        loop {
            let page = graph.scan_relationships(&[], resume.as_deref()).await?;
            for relationship in page.items {
                add(relationship.id.0, &relationship.properties);
                state.relationships.insert(relationship.id.0);
            }
            resume = page.resume;
            if resume.is_none() {
                return Ok(state);
            }
        }
    }
}

fn ensure(holds: bool, problem: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(problem()) }
}

/// What the suite calls an error, by Neo4j's status code.
fn kind_of(error: &Error) -> &str {
    match error.code.rsplit('.').next().unwrap_or_default() {
        "ConstraintValidationFailed" => "ConstraintVerificationFailed",
        "ProcedureNotFound" => "ProcedureError",
        name => name,
    }
}

impl Table {
    fn show(&self) -> String {
        let rows = self.rows.iter().map(|row| row.iter().map(show).collect::<Vec<_>>().join(", "));
        let rows: Vec<String> = rows.take(20).collect();
        format!("{} rows: {}", self.rows.len(), rows.join(" | "))
    }
}
