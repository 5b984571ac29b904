//! Finding the header of a table, and what its columns mean.

use std::borrow::Cow;

use kotoba_rpc::error::ClusterError;

use super::{
    Options, Shape,
    cells::{Type, digits},
    survey::declare,
};
use crate::{
    files::{
        formula,
        rows::{Cell, Row, Rows, SEPARATORS},
        wrong,
    },
    import::args::Decimal,
};

/// A header is among so many rows: titles and notes may stand above it.
const ROWS: usize = 20;
/// Rows against which a header is checked.
pub(super) const SAMPLE_ROWS: usize = 2 * ROWS;
/// Columns that a description lists.
const DESCRIBED_MAX: usize = 50;

#[derive(Clone, Debug)]
pub(super) struct Header {
    /// 0: it is not in the file.
    pub(super) line: u64,
    /// `None`: the file is not CSV.
    pub(super) separator: Option<u8>,
    pub(super) columns: Vec<Column>,
    /// It is one of Neo4j's import: a column without a type holds texts, and `""` is one.
    pub(super) is_typed: bool,
    /// APOC wrote it: a typed header, but an empty cell is no property.
    pub(super) is_apoc: bool,
    /// `export` wrote it: a `'` stands before texts that a spreadsheet would run.
    pub(super) is_guarded: bool,
    /// Blanks stand around its names, so those around cells are layout too.
    pub(super) is_padded: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) role: Role,
    /// The declared type. Without one it is inferred from the cells.
    pub(super) holds: Option<Type>,
    /// The ID space of its keys.
    pub(super) space: Option<String>,
    /// The options in braces, with their names in lower case.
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
        let separators = options.separator.as_ref().map_or(&SEPARATORS[..], std::slice::from_ref);
        let samples = separators.iter().map(|separator| {
            let mut rows =
                Rows::with_quoting(head.as_bytes(), *separator, options.quoting.unwrap_or_default());
            (
                Some(*separator),
                Vec::from_iter(std::iter::from_fn(|| rows.next_unchecked().ok()?).take(SAMPLE_ROWS)),
            )
        });
        if !options.columns.is_empty() {
            let fitting =
                |rows: &[Row]| rows.iter().filter(|row| row.cells.len() == options.columns.len()).count();
            let (separator, rows) =
                samples.max_by_key(|(_, rows)| (fitting(rows), rows.first().map(|row| row.cells.len())))?;
            return Some(Self::of_flag(&rows, separator, options));
        }
        let headers = samples.filter_map(|(separator, rows)| Self::among(&rows, separator, options));
        headers
            .max_by_key(|header| (u64::MAX - header.line, header.columns.len()))
            .map(|header| header.checked(options))
    }

    #[cfg_attr(not(feature = "excel"), expect(dead_code, reason = "only workbooks have sheets"))]
    pub(super) fn find_in_sheet(rows: &[Row], options: &Options) -> Option<Result<Self, ClusterError>> {
        if !options.columns.is_empty() {
            return Some(Self::of_flag(rows, None, options));
        }
        Self::among(rows, None, options).map(|header| header.checked(options))
    }

    /// The header of a file whose columns have types of their own. Only with Neo4j's `:ID` or `:START_ID` do names declare any.
    #[cfg_attr(not(feature = "parquet"), expect(dead_code, reason = "only Parquet has a schema"))]
    pub(super) fn of_schema(names: &[&str], options: &Options) -> Option<Result<Self, ClusterError>> {
        let mut header = Self::of_names(names, options)?;
        if header.is_apoc || !header.is_typed {
            for (column, name) in header.columns.iter_mut().zip(names) {
                if column.role == Role::Property || (header.is_apoc && name.contains(':')) {
                    *column = Column { holds: Some(Type::Text), ..Column::plain(name) };
                }
            }
        }
        Some(header.checked(options))
    }

    fn of_names(names: &[&str], options: &Options) -> Option<Self> {
        let cells = names.iter().map(|name| Cell { text: (*name).to_owned(), ..Cell::default() });
        Self::of(&Row::new(0, cells.collect()), None, options)
    }

    /// The header that `--columns` gives.
    fn of_flag(rows: &[Row], separator: Option<u8>, options: &Options) -> Result<Self, ClusterError> {
        let names = Vec::from_iter(options.columns.iter().map(String::as_str));
        let unusable = || wrong("--columns names no key and no ends of edges: add --key, or --from and --to");
        let header = Self::of_names(&names, options).ok_or_else(unusable)?.checked(options)?;
        let Some(first) = rows.first() else { return Ok(Self { separator, ..header }) };
        if separator.is_some() && rows.iter().all(|row| row.cells.len() < names.len()) {
            let (line, cells, columns) = (first.line, first.cells.len(), names.len());
            return Err(wrong(format!(
                "line {line}: {cells} cells, and --columns names {columns}: correct it, or name the --separator"
            )));
        }
        let is_repeated = first
            .cells
            .iter()
            .zip(&header.columns)
            .all(|(cell, column)| cell.text.eq_ignore_ascii_case(&column.name));
        Ok(Self { line: if is_repeated { first.line } else { 0 }, separator, ..header })
    }

    fn among(rows: &[Row], separator: Option<u8>, options: &Options) -> Option<Self> {
        (0..rows.len().min(ROWS)).find_map(|nth| {
            let header = Self::of(&rows[nth], separator, options)?;
            let is_certain = header.is_typed || options.key.is_some() || header.has(Role::From);
            (is_certain || stands_out(rows, nth)).then_some(header)
        })
    }

    pub(super) fn has(&self, role: Role) -> bool {
        self.columns.iter().any(|column| column.role == role)
    }

    /// Applies `--column-type`, and refuses what would be ignored.
    fn checked(mut self, options: &Options) -> Result<Self, ClusterError> {
        for (name, holds) in &options.column_types {
            for column in self.columns.iter_mut().filter(|column| column.name == *name) {
                column.holds = Some(holds.clone());
                options.met_types.borrow_mut().insert(name.clone());
            }
        }
        let header = self;
        let is_unknown = |column: &&Column| {
            header.is_typed
                && column.role == Role::Property
                && column.holds.is_none()
                && column.name.contains(':')
        };
        if let Some((column, option)) =
            header.columns.iter().find_map(|column| Some((column, column.unknown_option()?)))
        {
            return Err(wrong(format!(
                "line {}: column {:?} cannot have the option {option}: remove it, or write what it says into the cells",
                header.line, column.name
            )));
        }
        match header.columns.iter().find(is_unknown) {
            Some(column) => Err(wrong(format!(
                "line {}: the type of column {:?} is unknown: write :string behind it for a text",
                header.line, column.name
            ))),
            None => Ok(header),
        }
    }

    /// How the table is read, for the user. `types` has those of the columns, if they were inferred.
    pub(super) fn describe(&self, types: &[String], options: &Options) -> String {
        let what = match (self.has(Role::Key), self.has(Role::From)) {
            (true, true) => "nodes and edges",
            (true, false) => "nodes",
            (false, _) => "edges",
        };
        let separator =
            self.separator.map(|it| format!(", separated by {:?}", char::from(it))).unwrap_or_default();
        let line = if self.line > 1 { format!(", header in line {}", self.line) } else { String::new() };
        let column = |(nth, column): (usize, &Column)| {
            let holds = types.get(nth).map(|holds| format!(":{holds}")).unwrap_or_default();
            let role = match column.role {
                Role::Property
                    if column.name.is_empty() && self.columns[nth..].iter().any(|it| !it.name.is_empty()) =>
                {
                    return Some(format!("column {}{holds}", nth + 1));
                }
                Role::Property => {
                    return (!column.name.is_empty()).then(|| format!("{}{holds}", column.name));
                }
                Role::Key if !column.name.is_empty() => return Some(format!("{}{holds} (key)", column.name)),
                Role::Key | Role::EdgeKey => "key",
                Role::Labels => "labels",
                Role::From => "from",
                Role::To => "to",
                Role::Type if options.kind.is_some() => "type, before --type",
                Role::Type => "type",
                Role::Ignored => "left out",
            };
            Some(format!("{} ({role})", column.name).trim_start().to_owned())
        };
        let columns =
            Vec::from_iter(self.columns.iter().enumerate().filter_map(column).take(DESCRIBED_MAX)).join(", ");
        let more = if self.columns.len() > DESCRIBED_MAX { ", …" } else { "" };
        format!("{what}{separator}{line}: {columns}{more}")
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

    fn of(row: &Row, separator: Option<u8>, options: &Options) -> Option<Self> {
        let is_guarded = row.cells.iter().any(|cell| cell.text == ":KEY");
        let names = |name: &str| row.cells.iter().any(|cell| apoc_name(cell.text.trim()) == name);
        let is_apoc = (names("_id") && names("_labels")) || (names("_start") && names("_end"));
        let column = |text: &str| {
            Column::of(&if is_guarded { formula::unguard(text) } else { text.trim().to_owned() }, is_apoc)
        };
        let mut columns: Vec<Column> = row.cells.iter().map(|cell| column(&cell.text)).collect();
        let has = |role| columns.iter().any(|column| column.role == role);
        let is_typed = has(Role::Key) || (has(Role::From) && has(Role::To));
        if !is_typed {
            match options.shape(&columns.iter().map(|column| column.name.as_str()).collect::<Vec<_>>())? {
                Shape::Node { key } => {
                    // Exports of document stores have it beside the users' own `id`.
                    let stored = columns
                        .iter()
                        .position(|column| column.name == "_id")
                        .filter(|_| options.key.is_none());
                    columns[stored.unwrap_or(key)].role = Role::Key;
                }
                Shape::Edge { from, to, kind } => {
                    (columns[from].role, columns[to].role) = (Role::From, Role::To);
                    if let Some(kind) = kind {
                        columns[kind].role = Role::Type;
                    }
                }
            }
        }
        // In a table of nodes, APOC's names for the parts of an edge are ordinary columns.
        if !columns.iter().any(|it| it.role == Role::From) || !columns.iter().any(|it| it.role == Role::To) {
            for (column, cell) in columns.iter_mut().zip(&row.cells) {
                if ["_start", "_end", "_type"].contains(&cell.text.trim()) {
                    *column = Column::plain(cell.text.trim());
                }
            }
        }
        let is_padded = row.cells.iter().any(|cell| cell.padded.is_some());
        let is_apoc = is_apoc && !is_guarded;
        Some(Self { line: row.line, separator, columns, is_typed, is_apoc, is_guarded, is_padded })
    }
}

/// The error for a table without a usable header.
pub(super) fn missing(first_row: &str) -> ClusterError {
    let first: String = first_row.chars().take(200).collect();
    wrong(format!(
        "this looks like a table that begins with {first:?}, and no header names a key or the ends of edges: name their columns with --key, or --from and --to (without a header: --columns, or --format edge-list)"
    ))
}

/// Whether a row with a cell like `ID` differs from its neighbours as a header does. Otherwise the cell is data, such as Idaho's code.
fn stands_out(rows: &[Row], nth: usize) -> bool {
    let (above, row, below) = (&rows[..nth], &rows[nth], &rows[nth + 1..]);
    let filled = |row: &Row| row.cells.iter().filter(|cell| !cell.text.is_empty()).count();
    let is_number = |cell: &Cell| {
        [Decimal::Point, Decimal::Comma].into_iter().any(|sign| digits(&cell.text, sign).is_some())
    };
    let heads_numbers = |(column, name): (usize, &Cell)| {
        let numbers = below.iter().filter(|row| row.cells.get(column).is_some_and(is_number)).count();
        !name.text.is_empty() && 2 * numbers > below.len()
    };
    (["id", "key"].contains(&row.cells[0].text.as_str()) && filled(row) > 1)
        || above.iter().all(|title| filled(title) < filled(row))
        || above.last().is_some_and(|last| last.line + 1 < row.line)
        || (!row.cells.iter().any(is_number) && row.cells.iter().enumerate().any(heads_numbers))
}

/// APOC's `useTypes` writes `_start:id` and `_type:label`.
fn apoc_name(text: &str) -> &str {
    text.strip_suffix(":id").or_else(|| text.strip_suffix(":label")).unwrap_or(text)
}

impl Column {
    fn plain(name: &str) -> Self {
        Self { name: name.to_owned(), role: Role::Property, holds: None, space: None, options: Vec::new() }
    }

    /// `name`, `name:type`, `name:ID(space)`, with options in braces.
    fn of(text: &str, is_apoc: bool) -> Self {
        let plain = Self::plain(text);
        let (text, options) =
            text.strip_suffix('}').and_then(|text| text.rsplit_once('{')).unwrap_or((text, ""));
        let option = |option: &str| {
            let (name, value) = option.split_once(':').unwrap_or((option, ""));
            (name.trim().to_lowercase(), value.trim().trim_matches(['\'', '"']).to_owned())
        };
        let options: Vec<_> = options.split_terminator(',').map(option).collect();
        let text = match if is_apoc { apoc_name(text) } else { text } {
            // APOC and Gremlin.
            "_id" if is_apoc => ":ID",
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

    /// The flag that gives it a type.
    pub(super) fn declare(&self, holds: &Type) -> String {
        declare(&self.name, holds)
    }

    pub(super) fn option(&self, wanted: &str) -> Option<&str> {
        self.options.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str())
    }

    /// An option that would be silently ignored.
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
