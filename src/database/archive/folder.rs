//! Reads and writes the objects of one database.

use std::{fmt::Display, sync::Arc};

use kotoba_error::ClusterError;
use kotoba_placement::database::DatabaseId;
use serde::{Deserialize, Serialize};

use crate::{
    Checkpoint, Pending, Segment, Store,
    format::{self, Head},
    unusable,
};

/// The name of the [`Checkpoint`]. It is never encrypted, because a node has no key to read it with.
pub const CHECKPOINT: &str = "checkpoint.json";
/// In a store that writes by renaming, this follows an object's name while it is being written. A crash leaves such objects behind.
pub const UNFINISHED: char = '#';

#[derive(Clone, Debug)]
pub struct Folder {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) path: String,
    pub database: DatabaseId,
    offload: Offload,
}

/// Runs the compression of an object, which takes milliseconds.
pub type Offload = fn(Box<dyn FnOnce() -> Vec<u8> + Send>) -> Pending<'static, Vec<u8>>;

#[derive(Serialize, Deserialize)]
struct CheckpointFile {
    checkpoint: Checkpoint,
    checksum: String,
}

impl Folder {
    pub fn new(store: Arc<dyn Store>, cluster: &str, database: DatabaseId) -> Self {
        Self {
            store,
            path: format!("{cluster}/{}", database.0),
            database,
            offload: |work| Box::pin(async { Ok(work()) }),
        }
    }

    /// By default the caller's task compresses.
    #[must_use]
    pub fn with_offload(self, offload: Offload) -> Self {
        Self { offload, ..self }
    }

    /// That of another database of the cluster.
    #[must_use]
    pub fn sibling(&self, database: DatabaseId) -> Self {
        Self::new(Arc::clone(&self.store), self.cluster(), database).with_offload(self.offload)
    }

    /// The databases of the cluster that have a folder.
    pub(crate) async fn siblings(&self) -> Result<Vec<DatabaseId>, ClusterError> {
        let names = self.store.folders(self.cluster()).await?;
        Ok(names.iter().filter_map(|name| name.parse().ok()).map(DatabaseId).collect())
    }

    fn cluster(&self) -> &str {
        self.path.split('/').next().unwrap_or_default()
    }

    /// The inner error: it is missing or damaged.
    pub async fn checkpoint(&self) -> Result<Result<Checkpoint, ClusterError>, ClusterError> {
        let Some(json) = self.store.get(&self.key(CHECKPOINT)).await? else {
            return Ok(Err(self.missing(CHECKPOINT)));
        };
        let file = serde_json::from_slice::<CheckpointFile>(&json)
            .ok()
            .filter(|file| file.checksum == self.checksum(&file.checkpoint));
        Ok(file.map(|file| file.checkpoint).ok_or_else(|| self.damaged(CHECKPOINT)))
    }

    pub(crate) async fn write_checkpoint(&self, checkpoint: Checkpoint) -> Result<(), ClusterError> {
        let file = CheckpointFile { checksum: self.checksum(&checkpoint), checkpoint };
        self.store
            .put(&self.key(CHECKPOINT), serde_json::to_vec_pretty(&file).expect("plain data always encodes"))
            .await
    }

    /// Returns the size of the object.
    pub(crate) async fn write(&self, name: impl Display, payload: Vec<u8>) -> Result<u64, ClusterError> {
        let key = self.key(name);
        let name = key.clone();
        let object = (self.offload)(Box::new(move || format::pack(&name, &payload))).await?;
        let bytes = object.len() as u64;
        self.store.put(&key, object).await.map(|()| bytes)
    }

    pub(crate) async fn write_head(&self, segment: Segment, head: &Head) -> Result<u64, ClusterError> {
        self.write(
            segment,
            postcard::to_vec(&(head, &head.metadata.branches)).expect("plain data always encodes"),
        )
        .await
    }

    pub(crate) async fn read(&self, name: impl Display + Copy) -> Result<Vec<u8>, ClusterError> {
        let key = self.key(name);
        let object = self.store.get(&key).await?.ok_or_else(|| self.missing(name))?;
        format::unpack(&key, &object).ok_or_else(|| self.damaged(name))
    }

    pub(crate) async fn head(&self, segment: Segment) -> Result<Head, ClusterError> {
        let bytes = self.read(segment).await?;
        let (mut head, rest) =
            postcard::take_from_bytes::<Head>(&bytes).map_err(|_| self.damaged(segment))?;
        // The heads of c3c9cbcd end here.
        if !rest.is_empty() {
            head.metadata.branches = postcard::from_bytes(rest).map_err(|_| self.damaged(segment))?;
        }
        Ok(head)
    }

    pub(crate) fn key(&self, name: impl Display) -> String {
        format!("{}/{name}", self.path)
    }

    pub(crate) fn missing(&self, name: impl Display) -> ClusterError {
        unusable(format!("the archive's object {} is missing", self.key(name)))
    }

    pub(crate) fn damaged(&self, name: impl Display) -> ClusterError {
        unusable(format!("the archive's object {} is damaged, or of a later version", self.key(name)))
    }

    fn checksum(&self, checkpoint: &Checkpoint) -> String {
        format::checksum(&self.path, &postcard::to_vec(checkpoint).expect("plain data always encodes"))
            .to_string()
    }
}
