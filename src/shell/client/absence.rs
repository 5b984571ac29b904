//! The list of members with their absence marks.

use kotoba_db_cluster_proto::v1;
use kotoba_rpc::{error::ClusterError, wire::absence};

use super::{channels::Service, connection::Client};

impl Client {
    /// [`Client::members`], and the names of the absent ones.
    #[doc(hidden)]
    pub async fn members_and_absent(&self) -> Result<(v1::ListMembersResponse, Vec<String>), ClusterError> {
        let call = |mut service: Service| async move {
            let answer = service.list_members(v1::ListMembersRequest {}).await?;
            let absent = absence::names(answer.metadata());
            Ok(answer.map(|members| (members, absent)))
        };
        self.call_read(None, call).await
    }
}
