//! User and role administration.

use std::collections::BTreeMap;

use kotoba_db_cluster_proto::v1::{self, change_user_request::Change};
use kotoba_query::{Map, Value};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::Role,
};
use tokio::time::timeout;

use super::{Credentials, connection::Client, failure::CallKind};

const CREATE_USER: &str = "CREATE USER $user SET PASSWORD $password";

impl Client {
    /// The names of all users, in order.
    ///
    /// # Errors
    /// No answer within the deadline.
    pub async fn users(&self) -> Result<Vec<String>, ClusterError> {
        let address = self.serving_node().await?;
        let mut service = self.shared.channels.users(&address)?;
        let answer =
            self.call_once(CallKind::Read, &address, service.list_users(v1::ListUsersRequest {})).await?;
        Ok(answer.names)
    }

    /// The roles of all users, by name.
    ///
    /// # Errors
    /// No answer within the deadline.
    pub async fn user_roles(&self) -> Result<BTreeMap<String, Vec<Role>>, ClusterError> {
        let statement = "CALL dbms.users() YIELD user, roles RETURN user, roles";
        let rows = match self.cypher(statement, &Map::new()).await {
            // A node that lacks the procedure knows only admins.
            Err(error) if error.code() == ErrorCode::Statement => {
                return Ok(self.users().await?.into_iter().map(|name| (name, vec![Role::Admin])).collect());
            }
            records => records?.rows,
        };
        let role = |role: &Value| if let Value::String(name) = role { name.parse().ok() } else { None };
        let user = |row: &Vec<Value>| match &row[..] {
            [Value::String(name), Value::List(roles)] => {
                Some((name.to_string(), roles.iter().map(role).collect::<Option<_>>()?))
            }
            _ => None,
        };
        rows.iter().map(user).collect::<Option<_>>().ok_or_else(|| {
            ClusterError::new(
                ErrorCode::ProtocolVersion,
                "the cluster has roles that this client does not know",
            )
        })
    }

    /// A user's roles in single databases, by database.
    ///
    /// # Errors
    /// If there is no such user.
    pub async fn database_roles(&self, name: &str) -> Result<BTreeMap<String, Vec<Role>>, ClusterError> {
        let statement =
            "SHOW USER $user PRIVILEGES YIELD graph, role WHERE graph <> '*' RETURN DISTINCT graph, role";
        let mut roles = BTreeMap::<_, Vec<_>>::new();
        for row in self.cypher(statement, &texts([("user", name)])).await?.rows {
            let [Value::String(database), Value::String(role)] = &row[..] else {
                return Err(ClusterError::new(
                    ErrorCode::ProtocolVersion,
                    "the privileges of a user cannot be read",
                ));
            };
            roles.entry(database.to_string()).or_default().push(role.parse()?);
        }
        Ok(roles)
    }

    /// Adds a user with a role, in one transaction.
    ///
    /// # Errors
    /// Like [`Client::add_user`], and if the first user would not be an admin.
    pub async fn add_user_with_role(&self, new: Credentials, role: Role) -> Result<(), ClusterError> {
        if role == Role::Admin && self.shared.database.get().is_some() {
            let what =
                "the role admin holds for the whole cluster: name no database, or the role reader or editor";
            return Err(ClusterError::new(ErrorCode::UsersRefused, what));
        }
        if self.users().await?.is_empty() {
            if role != Role::Admin {
                return Err(ClusterError::new(ErrorCode::UsersRefused, "the first user has to be an admin"));
            }
            return self.change_user(new.user, Change::AddWithPassword(new.password)).await;
        }
        let parameters = texts([("user", &new.user), ("password", &new.password), ("role", role.name())]);
        let mut node = self.statements().await?;
        node.begin().await?;
        node.query(CREATE_USER, &parameters).await?;
        node.query(&format!("GRANT ROLE $role {}TO $user", self.scope()), &parameters).await?;
        node.commit().await
    }

    /// Grants a user an additional role.
    ///
    /// # Errors
    /// If there is no such user.
    pub async fn grant_role(&self, name: &str, role: Role) -> Result<(), ClusterError> {
        self.run_command(
            &format!("GRANT ROLE $role {}TO $user", self.scope()),
            [("user", name), ("role", role.name())],
        )
        .await
    }

    /// Revokes a role, also on the user's open connections: in this client's database if it was opened for one, and otherwise in all.
    ///
    /// # Errors
    /// Like [`Client::grant_role`], if no admin would be left, and if the user would keep the role because it has it in all databases.
    pub async fn revoke_role(&self, name: &str, role: Role) -> Result<(), ClusterError> {
        self.run_command(
            &format!("REVOKE ROLE $role {}FROM $user", self.scope()),
            [("user", name), ("role", role.name())],
        )
        .await
    }

    /// A database name has no backtick, so it needs no escaping.
    fn scope(&self) -> String {
        self.shared.database.get().map(|name| format!("ON DATABASE `{name}` ")).unwrap_or_default()
    }

    async fn run_command(&self, statement: &str, parameters: [(&str, &str); 2]) -> Result<(), ClusterError> {
        self.cypher(statement, &texts(parameters)).await.map(drop)
    }

    /// Adds a user without a role. The first user is an admin, and from then on the cluster serves users only.
    ///
    /// # Errors
    /// If the name is taken, or name or password cannot be used.
    pub async fn add_user(&self, new: Credentials) -> Result<(), ClusterError> {
        if self.users().await?.is_empty() {
            return self.add_user_with_role(new, Role::Admin).await;
        }
        self.run_command(CREATE_USER, [("user", &new.user), ("password", &new.password)]).await
    }

    /// Changes a user's password. Connections that logged on with the old one are no longer served.
    ///
    /// # Errors
    /// If there is no such user, or the password cannot be used.
    pub async fn set_password(&self, new: Credentials) -> Result<(), ClusterError> {
        self.change_user(new.user, Change::SetPassword(new.password)).await
    }

    /// Removes a user.
    ///
    /// # Errors
    /// If there is no such user, or it is the last user or the last admin.
    pub async fn remove_user(&self, name: &str) -> Result<(), ClusterError> {
        self.change_user(name.to_owned(), Change::Remove(v1::RemoveUser { even_the_last: false })).await
    }

    /// Removes a user, even the last one, which turns authentication off.
    ///
    /// # Errors
    /// If there is no such user.
    pub async fn remove_last_user(&self, name: &str) -> Result<(), ClusterError> {
        self.change_user(name.to_owned(), Change::Remove(v1::RemoveUser { even_the_last: true })).await
    }

    /// Not retried: the change may have revoked this client's own access.
    async fn change_user(&self, name: String, change: Change) -> Result<(), ClusterError> {
        let address = self.serving_node().await?;
        let mut service = self.shared.channels.users(&address)?;
        let call = service.change_user(v1::ChangeUserRequest { name, change: Some(change) });
        self.call_once(CallKind::Write, &address, call).await.map(drop)
    }

    pub(super) async fn serving_node(&self) -> Result<String, ClusterError> {
        // Calls stick to the node that responded last.
        self.members().await?;
        Ok(self.target(None))
    }

    pub(super) async fn call_once<T>(
        &self,
        call_kind: CallKind,
        address: &str,
        call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    ) -> Result<T, ClusterError> {
        // Wait a little longer than the node does, since its error gives the reason.
        let time_limit = self.shared.options.deadline.saturating_add(self.shared.options.attempt_timeout);
        let answer = timeout(time_limit, call).await.map_err(|_| call_kind.timeout_error(address))?;
        answer.map(tonic::Response::into_inner).map_err(|status| call_kind.failure(&status, address))
    }
}

fn texts<const N: usize>(parameters: [(&str, &str); N]) -> Map {
    Map::from(parameters.map(|(name, text)| (name.into(), Value::String(text.into()))))
}
