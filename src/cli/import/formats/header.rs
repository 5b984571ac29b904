//! Finding the header of a table, and what its columns mean.

use std::borrow::Cow;

use super::{Options, Shape, cells::Type};
use crate::{
    cli::files::{
        formula,
        rows::{Row, Rows, SEPARATORS},
        wrong,
    },
    error::ClusterError,
};

/// A header is among so many rows: titles and notes may stand above it.
const ROWS: usize = 20;

#[derive(Clone, Debug)]
pub(super) struct Header {
    pub(super) line: u64,
    pub(super) separator: u8,
    pub(super) columns: Vec<Column>,
    /// It is one of Neo4j's import: a column without a type holds texts, and `""` is one.
    pub(super) is_typed: bool,
    /// `export` wrote it: a `'` stands before texts that a spreadsheet would run.
    pub(super) is_guarded: bool,
    /// Blanks stand around its names, so those around cells are layout too.
    pub(super) is_padded: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) role: Role,
    /// Without it the cells tell.
    pub(super) holds: Option<Type>,
    /// That of its keys.
    pub(super) space: Option<String>,
    /// What stands in braces: names in small letters, and values.
    options: Vec<(String, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Property,
    Key,
    Labels,
    From,
    To,
    Type,
    EdgeKey,
    Ignored,
}

impl Header {
    /// The first row that names a key or two ends, by the separator that gives it most columns.
    pub(super) fn find(head: &str, options: &Options) -> Option<Result<Self, ClusterError>> {
        let by = |separator| {
            Rows::new(head.as_bytes(), separator)
                .map_while(Result::ok)
                .take(ROWS)
                .find_map(|row| Self::of(&row, separator, options))
        };
        let header = SEPARATORS
            .into_iter()
            .filter_map(by)
            .max_by_key(|header| (u64::MAX - header.line, header.columns.len()))?;
        let is_unknown = |column: &&Column| {
            header.is_typed
                && column.role == Role::Property
                && column.holds.is_none()
                && column.name.contains(':')
        };
        if let Some((column, option)) =
            header.columns.iter().find_map(|column| Some((column, column.unknown_option()?)))
        {
            return Some(Err(wrong(format!(
                "line {}: column {:?} cannot have the option {option}: remove it, or write what it says into the cells",
                header.line, column.name
            ))));
        }
        Some(match header.columns.iter().find(is_unknown) {
            Some(column) => Err(wrong(format!(
                "line {}: the type of column {:?} is unknown: write :string behind it for a text",
                header.line, column.name
            ))),
            None => Ok(header),
        })
    }

    /// Whether what was found in the file behind this header, which has no rows, is a header too and no row with a cell like `ID`.
    pub(super) fn gives_way_to(&self, found: &Self) -> bool {
        let key = |header: &Self| header.columns.iter().position(|column| column.role == Role::Key);
        // No row names two ends, has `id` for its key, or has other columns.
        found.is_typed
            || key(found).is_none()
            || key(found) == key(self)
            || found.columns.len() != self.columns.len()
    }

    fn of(row: &Row, separator: u8, options: &Options) -> Option<Self> {
        let is_guarded = row.cells.iter().any(|cell| cell.text == ":KEY");
        let column = |text: &str| {
            Column::of(&if is_guarded { formula::unguard(text) } else { text.trim().to_owned() })
        };
        let mut columns: Vec<Column> = row.cells.iter().map(|cell| column(&cell.text)).collect();
        let has = |role| columns.iter().any(|column| column.role == role);
        let is_typed = has(Role::Key) || (has(Role::From) && has(Role::To));
        if !is_typed {
            match options.shape(&columns.iter().map(|column| column.name.as_str()).collect::<Vec<_>>())? {
                Shape::Node { key } => columns[key].role = Role::Key,
                Shape::Edge { from, to, kind } => {
                    (columns[from].role, columns[to].role) = (Role::From, Role::To);
                    if let Some(kind) = kind {
                        columns[kind].role = Role::Type;
                    }
                }
            }
        }
        let is_padded = row.cells.iter().any(|cell| cell.padded.is_some());
        Some(Self { line: row.line, separator, columns, is_typed, is_guarded, is_padded })
    }
}

impl Column {
    /// `name`, `name:type`, `name:ID(space)`, with options in braces.
    fn of(text: &str) -> Self {
        let plain = Self {
            name: text.to_owned(),
            role: Role::Property,
            holds: None,
            space: None,
            options: Vec::new(),
        };
        let (text, options) =
            text.strip_suffix('}').and_then(|text| text.rsplit_once('{')).unwrap_or((text, ""));
        let option = |option: &str| {
            let (name, value) = option.split_once(':').unwrap_or((option, ""));
            (name.trim().to_lowercase(), value.trim().trim_matches(['\'', '"']).to_owned())
        };
        let options: Vec<_> = options.split_terminator(',').map(option).collect();
        let text = match text {
            // APOC and Gremlin.
            "_id" => ":ID",
            "_labels" | "~label" => ":LABEL",
            "_start" => ":START_ID",
            "_end" => ":END_ID",
            "_type" => ":TYPE",
            _ => text,
        };
        let spaced = text.strip_suffix(')').and_then(|text| text.rsplit_once('('));
        let (text, space) = spaced.map_or((text, None), |(text, space)| (text, Some(space.to_owned())));
        let Some((name, kind)) = text.rsplit_once(':') else { return plain };
        let (role, holds) = match kind.to_lowercase().as_str() {
            "id" => {
                let named = options.iter().find(|(name, _)| name == "id-type");
                (Role::Key, named.and_then(|(_, kind)| Type::named(&kind.to_lowercase())))
            }
            "label" => return Self { role: Role::Labels, ..plain },
            "start_id" => (Role::From, None),
            "end_id" => (Role::To, None),
            "type" => (Role::Type, None),
            "key" if name.is_empty() => (Role::EdgeKey, None),
            "ignore" => (Role::Ignored, None),
            "json" => (Role::Property, Some(Type::Json(space.clone()))),
            kind if let Some(holds) = Type::named(kind) => (Role::Property, Some(holds)),
            _ => return plain,
        };
        Self { name: name.to_owned(), role, holds, space, options }
    }

    pub(super) fn option(&self, wanted: &str) -> Option<&str> {
        self.options.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str())
    }

    /// One that would be left out without a word.
    fn unknown_option(&self) -> Option<&str> {
        let is_known = |name: &&str| match (*name, &self.holds) {
            ("label", _) | ("id-type", Some(_)) => matches!(self.role, Role::Key | Role::From | Role::To),
            ("id-type", None) => matches!(self.role, Role::From | Role::To),
            ("crs", Some(Type::Point)) | ("timezone", Some(Type::Temporal("datetime" | "time"))) => true,
            _ => false,
        };
        self.options.iter().map(|(name, _)| name.as_str()).find(|name| !is_known(name))
    }

    /// A cell with the zone or the system of the header, where it names none itself.
    pub(super) fn completed<'t>(&self, text: &'t str) -> Cow<'t, str> {
        if let Some(zone) = self.option("timezone") {
            let time = text.trim().split_once(['T', ' ']).map_or(text, |(_, time)| time);
            return match zone.starts_with(['+', '-']) || zone == "Z" {
                _ if time.contains(['Z', '+', '-', '[']) => text.into(),
                true => format!("{}{zone}", text.trim()).into(),
                false => format!("{}[{zone}]", text.trim()).into(),
            };
        }
        match (self.option("crs"), text.trim_end().strip_suffix('}')) {
            (Some(system), Some(members)) if !["crs", "srid"].iter().any(|name| members.contains(name)) => {
                format!("{members}, crs: {system}}}").into()
            }
            _ => text.into(),
        }
    }
}
