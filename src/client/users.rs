//! Who may use the cluster.

use kotoba_db_cluster_proto::v1::{self, change_user_request::Change};
use tokio::time::timeout;

use super::{Credentials, connection::Client, failure::Purpose};
use crate::error::ClusterError;

impl Client {
    /// The names of all users, in order.
    ///
    /// # Errors
    /// No answer within the deadline.
    pub async fn users(&self) -> Result<Vec<String>, ClusterError> {
        let address = self.serving_node().await?;
        let mut service = self.shared.channels.users(&address)?;
        let answer = self.once(Purpose::Read, &address, service.list_users(v1::ListUsersRequest {})).await?;
        Ok(answer.names)
    }

    /// Adds a user. From the first one on the cluster serves users only.
    ///
    /// # Errors
    /// Where the name is taken, or name or password cannot be used.
    pub async fn add_user(&self, new: Credentials) -> Result<(), ClusterError> {
        self.change_user(new.user, Change::AddWithPassword(new.password)).await
    }

    /// Gives a user another password. Connections that logged on with the old one are served no longer.
    ///
    /// # Errors
    /// Where there is no such user, or the password cannot be used.
    pub async fn set_password(&self, new: Credentials) -> Result<(), ClusterError> {
        self.change_user(new.user, Change::SetPassword(new.password)).await
    }

    /// Removes a user.
    ///
    /// # Errors
    /// Where there is no such user, or it is the last one.
    pub async fn remove_user(&self, name: &str) -> Result<(), ClusterError> {
        self.change_user(name.to_owned(), Change::Remove(v1::RemoveUser { even_the_last: false })).await
    }

    /// Removes a user, even the last one: then the cluster asks nobody for a password.
    ///
    /// # Errors
    /// Where there is no such user.
    pub async fn remove_last_user(&self, name: &str) -> Result<(), ClusterError> {
        self.change_user(name.to_owned(), Change::Remove(v1::RemoveUser { even_the_last: true })).await
    }

    /// Not repeated: the change may have ended this client's own right to ask.
    async fn change_user(&self, name: String, change: Change) -> Result<(), ClusterError> {
        let address = self.serving_node().await?;
        let mut service = self.shared.channels.users(&address)?;
        let call = service.change_user(v1::ChangeUserRequest { name, change: Some(change) });
        self.once(Purpose::Write, &address, call).await.map(drop)
    }

    async fn serving_node(&self) -> Result<String, ClusterError> {
        // Calls stay with the node that has answered last.
        self.members().await?;
        Ok(self.target(None))
    }

    async fn once<T>(
        &self,
        purpose: Purpose,
        address: &str,
        call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    ) -> Result<T, ClusterError> {
        // A little longer than the node tries, which can say why.
        let patience = self.shared.options.deadline.saturating_add(self.shared.options.attempt_timeout);
        let answer = timeout(patience, call).await.map_err(|_| purpose.no_answer(address))?;
        answer.map(tonic::Response::into_inner).map_err(|status| purpose.failure(&status, address))
    }
}
