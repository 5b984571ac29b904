//! One member of the cluster. The same command line serves every start, also after the directory was lost.

use std::{
    env,
    fs::{self, File},
    path::Path,
};

use kotoba_db_cluster::service::*;
use kotoba_etcd::{Etcd, Member};
use redb::backends::FileBackend;

const USAGE: &str = "usage: kotoba-etcd ID DIRECTORY CLIENT_IP:PORT PEER_1,PEER_2,PEER_3";
/// A larger overlay makes writes cheaper, but restarts and the pause of a flush longer.
const FLUSH_BYTES: usize = 8 << 20;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

// One thread for the network saves handing each request between threads. The engine applies and writes on others.
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), ApplyError> {
    let [_, id, directory, address, peers] = &Vec::from_iter(env::args())[..] else {
        return Err(USAGE.into());
    };
    let (id, directory, address) = (ReplicaId(id.parse()?), Path::new(directory), address.parse()?);
    let settings = Settings::new("etcd", id, (1..).map(ReplicaId).zip(peers.split(',').map(String::from)));

    fs::create_dir_all(directory)?;
    let path = directory.join("state.redb");
    let file = File::options().read(true).write(true).create(true).truncate(false).open(path)?;
    // The file's name must survive a power failure, because the log is compacted once the file has the state.
    File::open(directory)?.sync_all()?;
    let machine = Etcd::open(FileBackend::new(file), FLUSH_BYTES)?;

    let member = Member::start(ServerConfig::new(settings, directory.join("raft")), machine).await?;
    tokio::select! {
        result = member.clone().serve(address) => Ok(result?),
        error = member.server.failure() => Err(error.into()),
    }
}
