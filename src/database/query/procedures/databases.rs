//! The rows of `SHOW DATABASES`, `SHOW DROPPED DATABASES` and `SHOW USER PRIVILEGES`.

use super::{text, texts};
use crate::{
    Context, Error,
    graph::DynGraph,
    model::{
        databases::{DatabaseInfo, RoleGrant},
        value::Value,
    },
};

/// Neo4j's actions, each with its resource and segment. A reader has the first three, and an editor the first seven.
const ACTIONS: [[&str; 3]; 9] = [
    ["access", "database", "database"],
    ["match", "all_properties", "NODE(*)"],
    ["match", "all_properties", "RELATIONSHIP(*)"],
    ["write", "graph", "NODE(*)"],
    ["write", "graph", "RELATIONSHIP(*)"],
    ["index", "database", "database"],
    ["constraint", "database", "database"],
    ["transaction_management", "database", "USER(*)"],
    ["dbms_actions", "database", "database"],
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Listing {
    Databases,
    Dropped,
    Privileges,
}

impl Listing {
    /// `name` is that of a database or a user, or null. The empty name stands for the default database.
    pub(super) async fn rows(
        self,
        name: &Value,
        context: &Context,
        graph: &mut dyn DynGraph,
    ) -> Result<Vec<Vec<Value>>, Error> {
        let name = if let Value::String(name) = name { Some(&**name) } else { None };
        if self == Self::Privileges {
            return Ok(graph.role_grants(name).await?.iter().flat_map(privilege_rows).collect());
        }
        let only = || DatabaseInfo {
            name: context.database.clone(),
            status: "online",
            is_default: true,
            ..DatabaseInfo::default()
        };
        let is_named = |info: &DatabaseInfo| {
            name.is_none_or(|name| info.name.eq_ignore_ascii_case(name) || name.is_empty() && info.is_default)
        };
        let named = graph.databases().await?.unwrap_or_else(|| vec![only()]).into_iter().filter(is_named);
        Ok(named.filter_map(if self == Self::Dropped { dropped_row } else { database_row }).collect())
    }
}

fn number(number: Option<u32>) -> Value {
    number.map_or(Value::Null, |number| Value::Integer(number.into()))
}

fn database_row(info: DatabaseInfo) -> Option<Vec<Value>> {
    let DatabaseInfo {
        name,
        id,
        status,
        message,
        quota_mib,
        branch_of,
        is_default,
        partitions,
        has_automatic_partitions,
        nodes,
        kept_until,
    } = info;
    let kind = if name == "system" { "system" } else { "standard" };
    let requested = if status == "stopping" { "offline" } else { "online" };
    let (none, is_default) = (|| Value::List([].to_vec().into()), || Value::Boolean(is_default));
    kept_until.is_none().then(|| {
        let mut row = vec![
            text(&name),
            text(kind),
            text("read-write"),
            Value::Boolean(true),
            text(requested),
            text(status),
        ];
        row.extend([
            is_default(),
            is_default(),
            Value::Null,
            text("primary"),
            none(),
            none(),
            text(&message),
        ]);
        row.extend([number(id), number(partitions), texts(&nodes)]);
        row.push(quota_mib.map_or(Value::Null, |quota| Value::Integer(quota.cast_signed())));
        row.push(branch_of.map_or(Value::Null, |name| text(&name)));
        row.push(has_automatic_partitions.map_or(Value::Null, Value::Boolean));
        row
    })
}

fn dropped_row(info: DatabaseInfo) -> Option<Vec<Value>> {
    Some(vec![text(&info.name), number(info.id), Value::DateTime(info.kept_until?), number(info.partitions)])
}

fn privilege_rows(RoleGrant { user, role, database }: &RoleGrant) -> impl Iterator<Item = Vec<Value>> {
    let count = match role.as_str() {
        "reader" => 3,
        "editor" => 7,
        _ => ACTIONS.len(),
    };
    ACTIONS[..count].iter().map(move |&[action, resource, segment]| {
        let texts = ["GRANTED", action, resource, database, segment, role].map(text);
        texts.into_iter().chain([Value::Boolean(false), text(user)]).collect()
    })
}
