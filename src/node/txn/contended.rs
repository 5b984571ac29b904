//! Statements that met others take turns. What they met is nearly always the same statement of other clients.

use std::time::Duration;

use tokio::{
    sync::{Mutex, MutexGuard},
    time::Instant,
};
use xxhash_rust::xxh3::xxh3_64;

use crate::query::Map;

/// For so long after a conflict the very same statement waits for its turn at once. Else each new one would overtake those
/// that wait, and make them fail again.
const CROWDED: Duration = Duration::from_secs(1);

/// Queues, by the texts of statements.
#[derive(Debug)]
pub(super) struct Contended([Queue; 64]);

#[derive(Debug, Default)]
pub(super) struct Queue {
    turn: Mutex<()>,
    /// The latest conflict: when, and of which text and parameters.
    met: std::sync::Mutex<Option<(Instant, u64)>>,
}

impl Default for Contended {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Queue::default()))
    }
}

impl Contended {
    pub(super) fn queue(&self, text: &str) -> &Queue {
        &self.0[(xxh3_64(text.as_bytes()) % self.0.len() as u64) as usize]
    }
}

impl Queue {
    pub(super) async fn turn(&self) -> MutexGuard<'_, ()> {
        self.turn.lock().await
    }

    /// A statement has met another transaction.
    pub(super) fn note(&self, text: &str, parameters: &Map) {
        *self.met.lock().expect("no holder of this lock panics") =
            Some((Instant::now(), print(text, parameters)));
    }

    /// Whether this very statement has, a moment ago.
    pub(super) fn is_crowded(&self, text: &str, parameters: &Map) -> bool {
        let met = *self.met.lock().expect("no holder of this lock panics");
        met.is_some_and(|(at, of)| at.elapsed() < CROWDED && of == print(text, parameters))
    }
}

/// Of large parameters the beginning is enough: a mistake only makes somebody wait.
fn print(text: &str, parameters: &Map) -> u64 {
    let mut beginning = [0; 1024];
    // It fails when that is full.
    let _ = std::io::Write::write_fmt(&mut &mut beginning[..], format_args!("{parameters:?}"));
    xxh3_64(text.as_bytes()) ^ xxh3_64(&beginning)
}
