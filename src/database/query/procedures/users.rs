//! The rows of `SHOW USERS`, `SHOW CURRENT USER` and `SHOW ROLES`.

use super::{text, texts};
use crate::{Error, Privilege, UserInfo, Value, graph::DynGraph};

#[derive(Clone, Copy, Debug)]
pub(super) enum Listing {
    CurrentUser,
    /// The current user, in the columns of `dbms.showCurrentUser()`.
    CurrentUserWithFlags,
    Users,
    Roles,
    RoleMembers,
}

impl Listing {
    pub(super) fn privilege(self) -> Privilege {
        match self {
            Self::CurrentUser | Self::CurrentUserWithFlags => Privilege::OwnAccount,
            Self::Users | Self::Roles | Self::RoleMembers => Privilege::Administration,
        }
    }

    pub(super) async fn rows(self, graph: &mut dyn DynGraph) -> Result<Vec<Vec<Value>>, Error> {
        Ok(match self {
            Self::CurrentUser => vec![user_row(graph.current_user()?)],
            Self::CurrentUserWithFlags => {
                let UserInfo { name, roles } = graph.current_user()?;
                vec![vec![text(&name), texts(roles), Value::List(Vec::new().into())]]
            }
            Self::Users => graph.users().await?.into_iter().map(user_row).collect(),
            Self::Roles => graph.roles().iter().map(|role| vec![text(role)]).collect(),
            Self::RoleMembers => {
                let users = graph.users().await?;
                graph.roles().iter().flat_map(|role| member_rows(role, &users)).collect()
            }
        })
    }
}

/// No user has to change a password, is suspended, or has a home database.
fn user_row(UserInfo { name, roles }: UserInfo) -> Vec<Value> {
    vec![text(&name), texts(roles), Value::Boolean(false), Value::Boolean(false), Value::Null]
}

/// A role without members has one row, with null.
fn member_rows(role: &String, users: &[UserInfo]) -> Vec<Vec<Value>> {
    let members = users.iter().filter(|user| user.roles.contains(role));
    let rows = Vec::from_iter(members.map(|user| vec![text(role), text(&user.name)]));
    if rows.is_empty() { vec![vec![text(role), Value::Null]] } else { rows }
}
