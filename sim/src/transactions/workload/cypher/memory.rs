//! Refuses drawn memory reservations. A transaction then fails with a memory error, or goes on in a slower way with the same result.

use std::{future::poll_fn, pin::pin};

use kotoba_db_cluster::bounds;

use super::Client;
use crate::{choice::Topic, situations::Situation};

/// More than a statement of these runs usually makes.
const RESERVATIONS: u64 = 8;

/// Runs a step of a transaction, and perhaps refuses one of its reservations, two in a row, or all from one on.
pub(super) async fn with_refusals<T>(client: &Client, step: impl Future<Output = T>) -> T {
    let drawn = client.sim.with(|world| match world.fault(Topic::Memory, world.profile.refusals) {
        true => {
            world.choices.one_of(Topic::Memory, 1, &[1, 0b11, u64::MAX])
                << world.choices.below(Topic::Memory, 2, RESERVATIONS)
        }
        false => 0,
    });
    let (mut step, mut left) = (pin!(step), drawn);
    let result = poll_fn(|context| {
        // Other clients run on this thread between the polls.
        bounds::refuse(left);
        let poll = step.as_mut().poll(context);
        left = bounds::refuse(0);
        poll
    })
    .await;
    if left.count_ones() < drawn.count_ones() {
        client.sim.with(|world| world.situations.count(Situation::MemoryRefused));
    }
    result
}
