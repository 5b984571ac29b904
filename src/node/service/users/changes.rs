//! The gRPC service that lists and changes users.

use futures_util::future::join_all;
use kotoba_db_cluster_proto::v1::{self, change_user_request::Change, user_service_server::UserService};
use tokio::time::timeout;
use tonic::{Request, Response, Status};

use super::{Pass, list::List, nameless};
use crate::{
    error::ClusterError,
    node::service::{Services, answer, status::NODE_TIMEOUT},
    placement::Register,
    wire::errors,
};

#[tonic::async_trait]
impl UserService for Services {
    async fn list_users(
        &self,
        _request: Request<v1::ListUsersRequest>,
    ) -> Result<Response<v1::ListUsersResponse>, Status> {
        answer(self.do_list_users().await)
    }

    async fn change_user(
        &self,
        request: Request<v1::ChangeUserRequest>,
    ) -> Result<Response<v1::ChangeUserResponse>, Status> {
        answer(self.do_change_user(Pass::of(&request), request.into_inner()).await)
    }
}

impl Services {
    async fn do_list_users(&self) -> Result<v1::ListUsersResponse, ClusterError> {
        let serving = self.serving()?;
        serving.transactions.latest_registers().await?;
        Ok(v1::ListUsersResponse { names: serving.users.list()?.names() })
    }

    async fn do_change_user(
        &self,
        pass: Pass,
        request: v1::ChangeUserRequest,
    ) -> Result<v1::ChangeUserResponse, ClusterError> {
        let serving = self.serving()?;
        let mut change = request.change.ok_or_else(|| errors::malformed("a change of a user is empty"))?;
        if let Change::AddWithPassword(password) | Change::SetPassword(password) = &mut change {
            *password = serving.users.hash(std::mem::take(password)).await?;
        }
        let changed = |stored: &[u8]| {
            // This node knows the latest users now. It may not have when it let the call in.
            if !serving.users.still_admit(&pass) {
                return Err(nameless());
            }
            Ok(Some(List::decode(stored)?.with(&request.name, &change)?.encode()))
        };
        serving.transactions.change_register(Register::Users, changed).await?;
        // Who lists the users learns the latest: so the change holds at every node that answers before it is acknowledged.
        let (coordinator, meta) = (&serving.coordinator, serving.coordinator.routing.meta());
        let mut telling = Vec::new();
        for (_, member) in meta.active() {
            if let Ok(mut client) = coordinator.channels.users(&member.address) {
                telling.push(async move { client.list_users(v1::ListUsersRequest {}).await });
            }
        }
        let _ = timeout(NODE_TIMEOUT, join_all(telling)).await;
        Ok(v1::ChangeUserResponse {})
    }
}
