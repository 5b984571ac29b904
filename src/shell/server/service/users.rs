//! The gRPC service that lists and changes users. Roles are managed by statements: only the first user that it adds has one.

use kotoba_db_cluster_proto::v1::{
    self, change_user_request::Change as Asked, user_service_server::UserService,
};
use kotoba_node::users::Change;
use kotoba_query::IfExists;
use kotoba_rpc::wire::errors;
use tonic::{Request, Response, Status};

use super::{Services, access::Permit, answer, audit::CallDetails};

#[tonic::async_trait]
impl UserService for Services {
    async fn list_users(
        &self,
        request: Request<v1::ListUsersRequest>,
    ) -> Result<Response<v1::ListUsersResponse>, Status> {
        let login = Permit::of(&request).login;
        let users = async { self.serving()?.transactions.list_users(&login).await }.await;
        answer(
            users.map(|users| v1::ListUsersResponse {
                names: users.into_iter().map(|user| user.name).collect(),
            }),
        )
    }

    async fn change_user(
        &self,
        request: Request<v1::ChangeUserRequest>,
    ) -> Result<Response<v1::ChangeUserResponse>, Status> {
        let login = Permit::of(&request).login;
        let details = CallDetails::of(&request);
        let v1::ChangeUserRequest { name, change } = request.into_inner();
        let action = match change {
            Some(Asked::AddWithPassword(_)) => "add",
            Some(Asked::Remove(_)) => "remove",
            _ => "set the password of",
        };
        if let Some(details) = details {
            _ = details.subject.set(format!("{action} {name:.100}"));
        }
        let change = match change {
            Some(Asked::AddWithPassword(password)) => {
                Change::Add { name, password, if_exists: IfExists::Fail }
            }
            Some(Asked::SetPassword(password)) => {
                Change::Alter { name, password: Some(password), if_exists: false }
            }
            Some(Asked::Remove(v1::RemoveUser { even_the_last })) => {
                Change::Remove { name, if_exists: false, even_the_last }
            }
            None => return answer(Err(errors::malformed("a change of a user is empty"))),
        };
        let changed = async { self.serving()?.transactions.change_users(&login, change).await }.await;
        answer(changed.map(|()| v1::ChangeUserResponse {}))
    }
}
