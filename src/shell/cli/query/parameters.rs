//! Statement parameters: strings, JSON, and the rows of CSV files.

use std::{path::Path, sync::Arc};

use kotoba_client::Client;
use kotoba_query::{Map, Value};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    wire::json::from_json,
};

use super::{
    super::{
        files::{input, text},
        output,
    },
    sheet,
};

/// Reads `NAME=TEXT`, `NAME:=JSON` and `NAME=@FILE.csv`.
pub(super) fn read(arguments: &[String], encoding: Option<&str>) -> Result<Map, ClusterError> {
    let mut parameters = Map::new();
    for argument in arguments {
        let Some((name, text)) = argument.split_once('=') else {
            return Err(usage(format!("{argument:?} is neither NAME=TEXT, NAME:=JSON nor NAME=@FILE.csv")));
        };
        let (name, value) = match (name.strip_suffix(':'), text.strip_prefix('@')) {
            (Some(name), _) => {
                (name, json(text).map_err(|why| usage(format!("{argument:?} is no JSON: {why}")))?)
            }
            (None, Some(file)) => (name, rows(Path::new(file), encoding)?),
            (None, None) => (name, Value::String(text.into())),
        };
        let name = name.trim_start_matches('$');
        if name.is_empty() {
            return Err(usage(format!("{argument:?} has no name before the =")));
        }
        if parameters.insert(name.into(), value).is_some() {
            return Err(usage(format!("the parameter {name:?} is given twice")));
        }
    }
    Ok(parameters)
}

/// Whether an argument is cypher-shell's `NAME => EXPRESSION`, which [`assign`] reads. Without the blank, `a=>1` is a text.
pub(super) fn is_assignment(argument: &str) -> bool {
    argument.split_once('=').is_some_and(|(name, text)| name.ends_with(' ') && text.starts_with('>'))
}

fn usage(what: String) -> ClusterError {
    ClusterError::new(ErrorCode::Usage, what)
}

fn json(text: &str) -> Result<Value, serde_json::Error> {
    serde_json::from_str(text).map(from_json)
}

/// A JSON file's value or lines, or the rows of a CSV file with a header.
fn rows(path: &Path, encoding: Option<&str>) -> Result<Value, ClusterError> {
    let text = text::read(path, encoding)?;
    let (name, is_bracketed) = (text::name_of(path), text.trim_start().starts_with(['[', '{']));
    let has_lines = ["jsonl", "ndjson"].contains(&input::extension(path).as_str());
    let values = serde_json::Deserializer::from_str(&text).into_iter().map(|json| json.map(from_json));
    match (is_bracketed || has_lines).then(|| values.collect::<Result<Vec<_>, _>>()) {
        Some(Ok(mut values)) if values.len() == 1 && !has_lines => return Ok(values.remove(0)),
        Some(Ok(values)) => return Ok(Value::List(Arc::new(values))),
        // The header of a CSV file may begin with a bracket.
        Some(Err(why)) if !["csv", "tsv"].contains(&input::extension(path).as_str()) => {
            return Err(usage(format!("{name} looks like JSON, and cannot be read: {why}")));
        }
        Some(Err(_)) | None => {}
    }
    let sheet = sheet::read(&text).map_err(|why| usage(format!("cannot read {name} as CSV: {why}")))?;
    sheet.notices.iter().for_each(|notice| output::message(&output::visible(&format!("{name}: {notice}"))));
    Ok(Value::List(Arc::new(sheet.rows)))
}

/// Carries out `:param NAME => EXPRESSION`, `:param {NAME: EXPRESSION}` or `:param clear`. A node evaluates the expression.
pub(crate) async fn assign(client: &Client, text: &str, parameters: &mut Map) -> Result<(), ClusterError> {
    let name_end = match text.strip_prefix('`') {
        Some(quoted) => quoted.find('`').map_or(0, |end| end + 2),
        None => text.find(|it: char| !it.is_alphanumeric() && it != '_').unwrap_or(text.len()),
    };
    let (name, rest) = (&text[..name_end], text[name_end..].trim_start());
    let map = match rest.strip_prefix("=>").or_else(|| rest.strip_prefix(':')) {
        Some(expression) if name.starts_with(|first: char| first.is_ascii_digit()) => {
            format!("{{`{name}`: {expression}\n}}")
        }
        Some(expression) if !name.is_empty() => format!("{{{name}: {expression}\n}}"),
        None if text == "clear" => {
            parameters.clear();
            return Ok(());
        }
        None if text.is_empty() || text == "list" => return Ok(()),
        None if text.starts_with('{') => text.to_owned(),
        _ => return Err(usage("write :param NAME => EXPRESSION, or :param {NAME: EXPRESSION}".to_owned())),
    };
    // Large parameters that the expression cannot use are not sent.
    let known = if map.contains('$') { &*parameters } else { &Map::new() };
    let value = match json(&map) {
        Ok(value) => Some(value),
        Err(_) => client
            .cypher(&format!("RETURN {map}\nAS value"), known)
            .await?
            .rows
            .pop()
            .and_then(|mut row| row.pop()),
    };
    let Some(Value::Map(values)) = value else { return Err(usage(":param needs a map".to_owned())) };
    parameters.extend(Arc::unwrap_or_clone(values));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_texts_json_or_rows() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = directory.path().join("rows.csv");
        std::fs::write(&file, "\u{feff}id;name\r\n1;\"a;b\"\r\n2;\r\n").expect("it can be written");
        let arguments =
            ["a=x=y".to_owned(), "$b:=[1, 2.5, null]".to_owned(), format!("rows=@{}", file.display())];
        let parameters = read(&arguments, None).expect("they can be read");
        assert_eq!(parameters["a"], Value::String("x=y".into()));
        let list = vec![Value::Integer(1), Value::Float(2.5), Value::Null];
        assert_eq!(parameters["b"], Value::List(Arc::new(list)));
        let row = |cells: &[(&str, &str)]| {
            let cell = |(name, text): &(&str, &str)| ((*name).into(), Value::String((*text).into()));
            Value::Map(Arc::new(cells.iter().map(cell).collect()))
        };
        let rows = vec![row(&[("id", "1"), ("name", "a;b")]), row(&[("id", "2")])];
        assert_eq!(parameters["rows"], Value::List(Arc::new(rows)));
        for (name, text) in [("rows.json", r#"[{"id": "2"}]"#), ("rows.jsonl", r#"{"id": "2"}"#)] {
            let file = directory.path().join(name);
            std::fs::write(&file, text).expect("it can be written");
            let parameters = read(&[format!("rows=@{}", file.display())], None).expect("it can be read");
            assert_eq!(parameters["rows"], Value::List(Arc::new(vec![row(&[("id", "2")])])));
        }
        for wrong in ["a", "=1", "a:=x", "a=@/nowhere.csv"] {
            assert!(read(&[wrong.to_owned()], None).is_err(), "{wrong}");
        }
    }
}
