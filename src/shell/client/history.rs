//! The change feed, and history statistics.

use std::time::Duration;

use bytes::Bytes;
use kotoba_db_cluster_proto::v1;
use kotoba_query::Map;
use kotoba_rpc::{
    error::ClusterError,
    wire::{errors, json::write_line, statements::values},
};
use tokio::time::{Instant, sleep, timeout};
use tonic::Streaming;

use super::{connection::Client, failure::CallKind};

/// A node sends a response every second, unless it waits for a partition's leader.
const SILENCE_MAX: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(100);

/// A stream of changes in commit order. After a node fails it resumes on another, without gaps or duplicates.
#[derive(Debug)]
pub struct Changes {
    client: Client,
    cursor: String,
    follows: bool,
    wants_json: bool,
    is_finished: bool,
    /// With its node's address.
    stream: Option<(String, Streaming<v1::ChangesResponse>)>,
}

impl Client {
    /// Opens the change feed at a cursor, a timestamp, a bookmark or an ISO 8601 time. `None` starts at the earliest retained change.
    /// Unless it `follows`, it ends at the present.
    #[must_use]
    pub fn changes(&self, from: Option<&str>, follows: bool) -> Changes {
        Changes {
            client: self.clone(),
            cursor: from.unwrap_or_default().to_owned(),
            follows,
            wants_json: false,
            is_finished: false,
            stream: None,
        }
    }

    /// The retention, and what history occupies at the node at `address`.
    #[cfg(not(madsim))]
    #[doc(hidden)]
    pub async fn history_of_node(&self, address: &str) -> Result<v1::GetHistoryResponse, ClusterError> {
        let mut service = self.shared.channels.history(address)?;
        self.call_once(CallKind::Read, address, service.get_history(v1::GetHistoryRequest {})).await
    }

    #[doc(hidden)]
    pub async fn anchors(&self) -> Result<kotoba_placement::TimeAnchors, ClusterError> {
        let address = self.serving_node().await?;
        let mut service = self.shared.channels.history(&address)?;
        let anchors = self
            .call_once(CallKind::Read, &address, service.get_anchors(v1::GetAnchorsRequest {}))
            .await?
            .anchors;
        let anchor = |v1::TimeAnchor { timestamp, unix_micros }| kotoba_placement::TimeAnchor {
            timestamp,
            unix_micros,
        };
        Ok(anchors.into_iter().map(anchor).collect())
    }
}

impl Changes {
    /// The position after the changes returned so far. Store it together with their effects.
    #[must_use]
    pub fn cursor(&self) -> &str {
        &self.cursor
    }

    /// The next changes, each with the columns of `db.changes`. There may be none, with a later cursor. `None`: the feed has ended.
    ///
    /// # Errors
    /// [`ErrorCode::Expired`](kotoba_rpc::error::ErrorCode::Expired) if changes after the cursor were garbage-collected. Other errors if no
    /// node served the feed within the client's deadline; the call may then be retried.
    pub async fn next(&mut self) -> Result<Option<Vec<Map>>, ClusterError> {
        Ok(self.next_page(false).await?.map(|(changes, _)| changes))
    }

    /// Like [`Self::next`], with a line of JSON for each change. That is much cheaper for a consumer that only passes them on.
    ///
    /// # Errors
    /// Like [`Self::next`].
    pub async fn next_json(&mut self) -> Result<Option<Vec<u8>>, ClusterError> {
        let Some((changes, lines)) = self.next_page(true).await? else { return Ok(None) };
        let mut lines = Vec::from(lines);
        // A node that is not upgraded yet sends maps.
        for change in &changes {
            write_line(&mut lines, change.iter().map(|(name, value)| (&**name, value)));
        }
        Ok(Some(lines))
    }

    async fn next_page(&mut self, wants_json: bool) -> Result<Option<(Vec<Map>, Bytes)>, ClusterError> {
        if std::mem::replace(&mut self.wants_json, wants_json) != wants_json {
            self.stream = None;
        }
        let mut failing_since = None;
        while !self.is_finished {
            match self.receive().await {
                Ok(v1::ChangesResponse { changes, json_lines, cursor, caught_up }) => {
                    let changes =
                        changes.into_iter().map(|change| values(change.entries)).collect::<Result<_, _>>()?;
                    (self.cursor, self.is_finished) = (cursor, caught_up && !self.follows);
                    return Ok(Some((changes, json_lines)));
                }
                Err(error) => {
                    self.stream = None;
                    let failing = failing_since.get_or_insert_with(Instant::now).elapsed();
                    if !errors::is_transient(&error) || failing >= self.client.shared.options.deadline {
                        return Err(error);
                    }
                    sleep(PAUSE).await;
                }
            }
        }
        Ok(None)
    }

    async fn receive(&mut self) -> Result<v1::ChangesResponse, ClusterError> {
        let (address, stream) = match &mut self.stream {
            Some(stream) => stream,
            none => {
                let (client, address) = (&self.client, self.client.serving_node().await?);
                let request = v1::ChangesRequest {
                    from: self.cursor.clone(),
                    follow: self.follows,
                    json: self.wants_json,
                };
                let mut service = client.shared.channels.history(&address)?;
                let stream = client.call_once(CallKind::Read, &address, service.changes(request)).await?;
                none.insert((address, stream))
            }
        };
        let response = timeout(SILENCE_MAX, stream.message()).await.unwrap_or(Ok(None));
        response
            .map_err(|status| CallKind::Read.failure(&status, address))?
            .ok_or_else(|| CallKind::Read.timeout_error(address))
    }
}
