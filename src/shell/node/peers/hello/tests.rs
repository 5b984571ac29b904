use super::*;

fn identity(dir: &tempfile::TempDir, name: &str) -> Identity {
    Identity::open(&dir.path().join(name), &NodeId::from(name)).expect("begins")
}

fn hello_of(identity: &Identity) -> LocalHello {
    let addresses = vec!["127.0.0.1:1".into(), "127.0.0.1:2".into()];
    LocalHello::new(
        identity,
        crate::data_dir::node_key::NodeKey::of_seed(&[1; 32]).unwrap(),
        "127.0.0.1:1".into(),
        addresses,
        8,
        3,
    )
}

fn found(identity: &mut Identity) {
    let member = GenesisMember {
        node_id: identity.node_id().clone(),
        address: "127.0.0.1:1".into(),
        incarnation: identity.incarnation(),
    };
    identity
        .found(Genesis {
            members: vec![member],
            partition_count: 4,
            has_automatic_partitions: false,
            replication_factor: 1,
            level: FeatureLevel::FIRST,
        })
        .expect("founds");
}

#[test]
fn a_hello_parses_before_and_after_bootstrap() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut identity = identity(&dir, "n1");
    let local = hello_of(&identity);
    let before = PeerHello::parse(local.current()).expect("is understood");
    assert_eq!(before.node_id, NodeId::from("n1"));
    assert_eq!((before.partition_count, before.replication_factor), (8, 3));
    assert_eq!(before.addresses.len(), 2);
    assert_eq!(before.cluster, None);

    found(&mut identity);
    local.update(&identity);
    let membership = identity.membership().expect("a cluster");
    let cluster = PeerHello::parse(local.current()).expect("is understood").cluster.expect("a cluster");
    assert_eq!((cluster.cluster_id, cluster.peer), (membership.cluster_id, membership.peer));
    assert_eq!(cluster.genesis, membership.genesis);
}

#[test]
fn a_malformed_hello_is_refused() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut identity = identity(&dir, "n1");
    found(&mut identity);
    let good = hello_of(&identity).current();
    type Change = fn(&mut v1::Hello);
    let cases: [(Change, HelloError); 7] = [
        (|h| h.protocol_version = PROTOCOL_VERSION + 1, HelloError::Version { theirs: PROTOCOL_VERSION + 1 }),
        (|h| h.node_id = String::new(), HelloError::Malformed("node id")),
        (|h| h.incarnation = Bytes::from_static(b"short"), HelloError::Malformed("incarnation")),
        (|h| h.cluster_id = "x".into(), HelloError::Malformed("cluster id")),
        (|h| h.peer = 0, HelloError::Malformed("peer number")),
        (|h| h.genesis.clear(), HelloError::Malformed("first members")),
        (|h| h.genesis[0].node_id = "n2".into(), HelloError::Malformed("first members of another cluster")),
    ];
    for (change, error) in cases {
        let mut hello = good.clone();
        change(&mut hello);
        assert_eq!(PeerHello::parse(hello), Err(error));
    }
}

#[test]
fn only_registered_members_are_recognised() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut identity = identity(&dir, "n1");
    let local = hello_of(&identity);
    let unfounded = local.brief();
    found(&mut identity);
    local.update(&identity);
    let good = local.brief();
    let cluster_id = identity.membership().expect("a cluster").cluster_id;
    let record = PeerRecord {
        peer: PeerId(1),
        node_id: NodeId::from("n1"),
        address: "127.0.0.1:1".into(),
        incarnation: identity.incarnation(),
    };
    let known = |peer| match peer {
        PeerId(1) => Known::Member(&record),
        PeerId(2) => Known::Gone(Gone { incarnation: record.incarnation, reason: GoneReason::Replaced }),
        PeerId(3) => Known::Gone(Gone { incarnation: Incarnation([7; 16]), reason: GoneReason::Replaced }),
        PeerId(5) => Known::Gone(Gone { incarnation: record.incarnation, reason: GoneReason::Removed }),
        _ => Known::Nothing,
    };
    let at = |level, hello: &v1::Hello| recognise(hello, cluster_id, level, known).map_err(|r| r.code);
    let refused = |hello: &v1::Hello| at(FeatureLevel::FIRST, hello);
    assert_eq!(refused(&good), Ok(&record));
    assert_eq!(refused(&unfounded), Err(ErrorCode::Unavailable));
    type Change = fn(&mut v1::Hello);
    let cases: [(Change, ErrorCode); 8] = [
        (|h| h.protocol_version = 9, ErrorCode::ProtocolVersion),
        (|h| h.cluster_id = ClusterId([1; 16]).to_string(), ErrorCode::PeerOfOtherCluster),
        (|h| h.peer = 2, ErrorCode::Superseded),
        (|h| h.peer = 3, ErrorCode::NodeIdMismatch),
        (|h| h.peer = 4, ErrorCode::Unavailable),
        (|h| h.peer = 5, ErrorCode::Removed),
        (|h| h.node_id = "n2".into(), ErrorCode::NodeIdMismatch),
        (|h| h.incarnation = Bytes::from_static(&[0; 16]), ErrorCode::NodeIdMismatch),
    ];
    for (change, code) in cases {
        let mut hello = good.clone();
        change(&mut hello);
        assert_eq!(refused(&hello), Err(code));
    }
    for (feature_level, is_admitted) in [(0, false), (9, false), (10, true)] {
        let older = v1::Hello { feature_level, ..good.clone() };
        assert_eq!(refused(&older), if is_admitted { Ok(&record) } else { Err(ErrorCode::ProtocolVersion) });
        assert_eq!(at(FeatureLevel::CURRENT, &older), Err(ErrorCode::ProtocolVersion));
        assert_eq!(check_caller(&good, &older).is_ok(), is_admitted);
        assert!(check_caller(&v1::Hello { founding_level: 11, ..good.clone() }, &older).is_err());
    }
    assert_eq!(at(FeatureLevel::CURRENT, &good), Ok(&record));
}

#[test]
fn a_refusal_says_what_where_and_what_next() {
    let status = HelloRefusal::new(ErrorCode::ProtocolVersion, "node n1 at a:1 is refused: too old").status();
    assert_eq!(status.code(), Code::FailedPrecondition);
    assert_eq!(
        status.metadata().get(ERROR_CODE_METADATA).map(|code| code.as_bytes()),
        Some(&b"KDB-0030"[..])
    );
    assert!(status.message().starts_with("node n1 at a:1 is refused: too old; next: "), "{status}");
}
