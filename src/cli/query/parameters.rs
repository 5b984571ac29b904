//! What the `$names` of a statement stand for: texts, JSON, and the rows of CSV files.

use std::{path::Path, sync::Arc};

use serde_json::Value as Json;

use super::{
    super::{files::text, output},
    sheet,
};
use crate::{
    error::{ClusterError, ErrorCode},
    query::{Map, Value},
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

fn usage(what: String) -> ClusterError {
    ClusterError::new(ErrorCode::Usage, what)
}

fn json(text: &str) -> Result<Value, serde_json::Error> {
    serde_json::from_str(text).map(of_json)
}

fn of_json(json: Json) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::Bool(truth) => Value::Boolean(truth),
        Json::Number(number) => match number.as_i64() {
            Some(number) => Value::Integer(number),
            None => Value::Float(number.as_f64().unwrap_or(f64::NAN)),
        },
        Json::String(text) => Value::String(text.into()),
        Json::Array(items) => Value::List(Arc::new(items.into_iter().map(of_json).collect())),
        Json::Object(entries) => {
            let entry = |(name, value): (String, Json)| (name.into(), of_json(value));
            Value::Map(Arc::new(entries.into_iter().map(entry).collect()))
        }
    }
}

/// The rows of a CSV file with a header, each a map of texts. What is blank is not there.
fn rows(path: &Path, encoding: Option<&str>) -> Result<Value, ClusterError> {
    let sheet = sheet::read(&text::read(path, encoding)?);
    let sheet = sheet.map_err(|why| usage(format!("cannot read {} as CSV: {why}", path.display())))?;
    if let Some(line) = sheet.below_titles {
        output::message(&format!(
            "{}: line {line} is the header, and what is above it is left out",
            path.display()
        ));
    }
    Ok(Value::List(Arc::new(sheet.rows)))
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
        for wrong in ["a", "=1", "a:=x", "a=@/nowhere.csv"] {
            assert!(read(&[wrong.to_owned()], None).is_err(), "{wrong}");
        }
    }
}
