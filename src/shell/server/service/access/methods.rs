//! Who may call each gRPC method.

use kotoba_rpc::types::Role::{self, Admin, Editor, Reader};

/// What a method requires of its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Requirement {
    /// Nothing: health checks, reflection and plain HTTP.
    Public,
    /// A user with this role, if there are users. `None`: any user, or the method decides by its request.
    User(Option<Role>),
    /// Peer authentication, and a member or an admin.
    Member,
    /// Peer authentication alone: the method is served before the node knows members or users, and checks its caller's `Hello`.
    Peer,
    /// `JoinCluster`, which depends on its request: a node joins by itself, or an admin announces one.
    Join,
}

impl Requirement {
    /// A method of ours that is not classified is for admins.
    pub(super) fn of(path: &str) -> Self {
        if path.starts_with("/kotoba.") {
            classify(path).unwrap_or(Self::User(Some(Admin)))
        } else {
            Self::Public
        }
    }
}

fn classify(path: &str) -> Option<Requirement> {
    use Requirement::{Join, Member, Peer, User};
    Some(match path.strip_prefix("/kotoba.cluster.v1.")?.split_once('/')? {
        // Clients find their nodes by the first two.
        ("ClusterService", "GetClusterConfig" | "ListMembers")
        | ("TransactionService", "Transact")
        | ("UserService", "ChangeUser") => User(None),
        (
            "ClusterService",
            "GetEntity" | "GetEntityStream" | "GetBlock" | "Neighbors" | "History" | "Query" | "Scan"
            | "Status",
        )
        | ("HistoryService", "Changes" | "GetHistory" | "GetAnchors") => User(Some(Reader)),
        ("ClusterService", "ExecuteOperation" | "ExecuteStream" | "ListRefused" | "SettleRefused")
        | ("CopyService", "ImportBatch") => User(Some(Editor)),
        (
            "ClusterService",
            "LeaveCluster" | "AssignDuty" | "RepairReplica" | "StartVerify" | "VerifyDigest" | "VerifyScan"
            | "BackupPartition",
        )
        | ("TransactionService", "BeginBackup")
        | ("CopyService", "BeginLoad" | "WriteLoad" | "FinishLoad")
        | ("UserService", "ListUsers") => User(Some(Admin)),
        ("ClusterService", "RequestVote" | "AppendEntries" | "Heartbeat")
        | ("TransactionService", "Draw" | "SetRegister" | "Look")
        | ("CopyService", "FetchState")
        | ("ReadService", "Confirm" | "Lookup")
        | ("ReplicationService", "GetLag" | "MarkAbsent") => Member,
        ("PeerService", "Handshake" | "PeerStream" | "SnapshotStream") | ("RelayService", "Tunnel") => Peer,
        ("ClusterService", "JoinCluster") => Join,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_method_is_classified() {
        let file =
            concat!(env!("CARGO_MANIFEST_DIR"), "/../../../proto/proto/kotoba/cluster/v1/cluster.proto");
        let (text, mut service, mut paths) = (std::fs::read_to_string(file).unwrap(), "", Vec::new());
        for line in text.lines() {
            match Vec::from_iter(line.split([' ', '(']).filter(|word| !word.is_empty()))[..] {
                ["service", name, ..] => service = name,
                ["rpc", method, ..] => paths.push(format!("/kotoba.cluster.v1.{service}/{method}")),
                _ => {}
            }
        }
        assert!(paths.len() > 30, "{paths:?}");
        paths.retain(|path| classify(path).is_none());
        assert!(paths.is_empty(), "add these to `classify`: {paths:?}");
    }

    #[test]
    fn an_unknown_method_is_for_admins() {
        for path in ["/kotoba.cluster.v1.PeerService/New", "/kotoba.cluster.v2.ClusterService/Status"] {
            assert_eq!(Requirement::of(path), Requirement::User(Some(Admin)), "{path}");
        }
    }
}
