//! How calls, bookmarks and cursors name their database.

use std::fmt;

use kotoba_error::{ClusterError, ErrorCode};
use kotoba_placement::database::{DatabaseId, SYSTEM_NAME, normalize_name};

/// The gRPC header with a [`DatabaseRef`]. Without it a call is for the default database.
pub const HEADER: &str = "kotoba-database";

/// The gRPC header with the partition count that the client assumes.
pub const PARTITIONS_HEADER: &str = "kotoba-partitions";

/// The error of a scan or backup whose partitions are gone.
pub fn repartitioned() -> ClusterError {
    ClusterError::new(
        ErrorCode::Usage,
        "the database was repartitioned meanwhile: connect again, and read it from the beginning",
    )
}

/// A name, or `#` and an id. A retry must use the id: the name may belong to another database by then.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DatabaseRef {
    /// In lower case.
    Name(String),
    Id(DatabaseId),
}

impl DatabaseRef {
    pub fn name(name: &str) -> Self {
        Self::Name(normalize_name(name))
    }

    pub fn parse(header: &str) -> Self {
        let id = header.strip_prefix('#').and_then(|id| id.parse().ok());
        id.map_or_else(|| Self::name(header), |id| Self::Id(DatabaseId(id)))
    }

    /// Refuses `system`, which only drivers and `USE` can name.
    pub fn with_data(self) -> Result<Self, ClusterError> {
        let what = "the database system has no data, and its commands run in any other: name none";
        if self == Self::name(SYSTEM_NAME) {
            Err(ClusterError::new(ErrorCode::Usage, what))
        } else {
            Ok(self)
        }
    }

    pub fn not_found(&self) -> ClusterError {
        let what = match self {
            Self::Name(name) => {
                format!("database '{name:.100}' does not exist, or the user has no role in it")
            }
            Self::Id(_) => "this client's database was dropped, or the user has no role in it".to_owned(),
        };
        ClusterError::new(ErrorCode::DatabaseNotFound, what)
    }
}

impl fmt::Display for DatabaseRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(name) => f.write_str(name),
            Self::Id(id) => write!(f, "#{id}"),
        }
    }
}

/// A globally unique database id: `CLUSTER.ID`, or `CLUSTER` for the default database.
pub fn qualified_id(cluster: impl fmt::Display, database: DatabaseId) -> String {
    if database.is_default() { cluster.to_string() } else { format!("{cluster}.{database}") }
}

/// The parts of a [`qualified_id`].
pub fn split_id(qualified: &str) -> (&str, DatabaseId) {
    let parts =
        qualified.split_once('.').and_then(|(cluster, id)| Some((cluster, DatabaseId(id.parse().ok()?))));
    parts.unwrap_or((qualified, DatabaseId::DEFAULT))
}
