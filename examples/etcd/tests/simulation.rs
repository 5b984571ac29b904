//! The state machine and its redb file in the simulator, under crashes, power failures and lost disks.

use bytes::Bytes;
use kotoba_db_cluster::service::ServiceError;
use kotoba_etcd::{Etcd, Query, proto::*};
use kotoba_sim::{Actor, Disk};
use prost::Message as _;
use redb::{BackendError, StorageBackend};

#[derive(Debug)]
struct Backend(Disk);

impl StorageBackend for Backend {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.length())
    }

    fn read(&self, offset: u64, into: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.0.read(offset, into)?)
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        self.0.set_length(length);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.0.sync();
        Ok(())
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), BackendError> {
        self.0.write(offset, bytes);
        Ok(())
    }
}

/// The revision of an acknowledged put.
#[derive(Clone, Debug)]
struct Revision(i64);

/// Writes this client's key, perhaps with a lease, and reads it back. Sometimes it compacts the history.
async fn put_and_get(client: &Actor<Etcd>) -> Result<(), ServiceError> {
    let propose = async |command| client.propose(LogEntry { command: Some(command) }.encode_to_vec()).await;
    let (key, value) = (Bytes::from(client.id().to_string()), Bytes::from(format!("{:?}", client.now())));
    let (began, mut lease) = (client.now(), 0);
    if client.below(3) == 1 {
        let granted = propose(Command::Grant(LeaseGrantRequest { ttl: 2, id: 0 })).await?.value.unwrap();
        lease = LeaseResponse::decode(granted).unwrap().id;
    }
    let put = PutRequest { key: key.clone(), value, lease, ..PutRequest::default() };
    let put = propose(Command::Put(put)).await?.value;
    let range = Query::Range(RangeRequest { key, ..RangeRequest::default() });
    let found = RangeResponse::decode(client.read(range).await?.value.unwrap()).unwrap();
    if lease != 0 && (client.now() - began).as_secs() >= 2 {
        return Ok(());
    }
    let revision = PutResponse::decode(put.unwrap()).unwrap().header.revision;
    client.record(Revision(revision));
    // An earlier put whose outcome was unknown may still have replaced this one.
    assert!(found.header.revision >= revision && found.kvs[0].mod_revision >= revision, "{found:?}");
    if client.below(4) == 3 {
        _ = propose(Command::Compact(CompactionRequest { revision, physical: false })).await?;
    }
    Ok(())
}

#[test]
fn puts_survive_faults_and_have_revisions_of_their_own() {
    kotoba_sim::service_with(|disk| Etcd::open(Backend(disk), 2_000).unwrap())
        .clients(2, put_and_get)
        .check(|history: &[Revision]| {
            let revisions = std::collections::BTreeSet::from_iter(history.iter().map(|it| it.0));
            assert_eq!(revisions.len(), history.len());
        })
        .run();
}
