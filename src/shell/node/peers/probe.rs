//! Probes of the direct path to a peer.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use kotoba_db_cluster_proto::v1::{Hello, peer_service_client::PeerServiceClient};
use kotoba_placement::health::Probe;
use kotoba_rpc::net::credentials::Signed;
use kotoba_runtime::MutexExt as _;
use tokio::{
    sync::mpsc,
    time::{Instant, timeout},
};

use super::{Peers, inbound::HELLO_TIMEOUT, outbound::connect};

/// How long the connection stays open without a probe.
const IDLE_MAX: Duration = Duration::from_secs(5);
/// Added in both directions while the link is relayed. A throttled link would answer small probes promptly once it is unused.
const PADDING_BYTES: usize = 8 << 10;

/// Calls one address on a connection of its own, one call at a time.
#[derive(Debug)]
pub(crate) struct Prober {
    requests: mpsc::Sender<()>,
    round_trip: Arc<Mutex<Option<Duration>>>,
    is_waiting: bool,
}

impl Prober {
    pub(crate) fn start(peers: Peers, address: String) -> Self {
        let (requests, mut requested) = mpsc::channel(1);
        let round_trip = Arc::new(Mutex::new(None));
        let result = Arc::clone(&round_trip);
        kotoba_runtime::spawn(async move {
            while requested.recv().await.is_some() {
                let Ok(mut client) = connect(&peers, &address, None).await else { continue };
                while let Some(took) = call(&peers, &address, &mut client).await {
                    *result.locked() = Some(took);
                    // That answer also serves a request made meanwhile.
                    let _ = requested.try_recv();
                    let Ok(Some(())) = timeout(IDLE_MAX, requested.recv()).await else { break };
                }
            }
        });
        Self { requests, round_trip, is_waiting: false }
    }

    /// Sends a probe, unless one is in flight.
    pub(crate) fn send(&mut self) {
        self.is_waiting = true;
        let _ = self.requests.try_send(());
    }

    /// The result of [`Self::send`] since the last call.
    pub(crate) fn take_outcome(&mut self) -> Probe {
        let round_trip = self.round_trip.locked().take();
        if std::mem::take(&mut self.is_waiting) {
            round_trip.map_or(Probe::Unanswered, Probe::Answered)
        } else {
            Probe::NotSent
        }
    }
}

async fn call(peers: &Peers, address: &str, client: &mut PeerServiceClient<Signed>) -> Option<Duration> {
    let mut hello = peers.0.config.hello.brief();
    if peers.tunnel_at(address).is_some() {
        hello.peers = vec![" ".repeat(PADDING_BYTES)];
    }
    let sent = Instant::now();
    timeout(HELLO_TIMEOUT, client.handshake(hello)).await.ok()?.ok()?;
    Some(sent.elapsed())
}

/// Pads the answer to a padded probe. No address is that long.
pub(super) fn echo_padding(probe: Hello, answer: &mut Hello) {
    if matches!(&probe.peers[..], [padding] if padding.len() == PADDING_BYTES) {
        answer.peers = probe.peers;
    }
}
