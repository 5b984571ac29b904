//! Polls the driver loop's inputs in a fair order, so that no kind of work starves another.

use std::{future::poll_fn, time::Duration};

use kotoba_base::limits::STREAM_IN_FLIGHT_MAX;
use kotoba_runtime::{sleep_until, tasks::Batching};
use tokio::{
    sync::mpsc,
    time::{Instant, Interval, MissedTickBehavior, interval},
};

use super::Event;
use crate::handle::Command;

/// The maximum number of commands, and of completions, in one turn.
const PER_TURN: usize = STREAM_IN_FLIGHT_MAX;

/// The driver's input queues.
#[derive(Debug)]
pub(crate) struct Intake {
    commands: mpsc::Receiver<Command>,
    pub(super) events: mpsc::UnboundedReceiver<Event>,
    housekeeping: Interval,
    /// The commands and events of this turn.
    pub(super) arrived: Vec<Command>,
    pub(super) happened: Vec<Event>,
}

/// Why the loop woke up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    Housekeeping,
    /// An input arrived, or the deadline passed.
    Work,
    /// All senders are gone.
    End,
}

impl Intake {
    pub(crate) fn new(
        commands: mpsc::Receiver<Command>,
        events: mpsc::UnboundedReceiver<Event>,
        housekeeping_interval: Duration,
    ) -> Self {
        let mut housekeeping = interval(housekeeping_interval);
        housekeeping.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (arrived, happened) = (Vec::with_capacity(PER_TURN), Vec::with_capacity(PER_TURN));
        Self { commands, events, housekeeping, arrived, happened }
    }

    /// Waits for work, and also drains what is already queued.
    pub(super) async fn next_turn(&mut self, deadline: Option<Instant>) -> Turn {
        let Self { commands, events, housekeeping, arrived, happened } = self;
        // Poll the rare work first: under load the other branches are always ready.
        let turn = tokio::select! {
            biased;
            _ = housekeeping.tick() => Turn::Housekeeping,
            count = events.recv_many(happened, PER_TURN) => if count == 0 { Turn::End } else { Turn::Work },
            () = sleep_until(deadline) => Turn::Work,
            count = commands.recv_many(arrived, PER_TURN) => if count == 0 { Turn::End } else { Turn::Work },
        };
        let mut batching = Batching::default();
        poll_fn(|context| batching.poll(context)).await;
        while happened.len() < PER_TURN
            && let Ok(event) = events.try_recv()
        {
            happened.push(event);
        }
        while arrived.len() < PER_TURN
            && let Ok(command) = commands.try_recv()
        {
            arrived.push(command);
        }
        turn
    }
}

#[cfg(test)]
mod tests {
    use kotoba_consensus::raft::PeerId;

    use super::*;

    /// Far longer than a machine under load needs for a few turns.
    const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

    #[tokio::test]
    async fn housekeeping_is_not_kept_waiting_by_commands_that_never_stop() {
        let (commands, arriving) = mpsc::channel(1);
        let (events, completions) = mpsc::unbounded_channel();
        let mut intake = Intake::new(arriving, completions, Duration::from_millis(5));
        let begin = Instant::now();
        let (mut kept, mut handled) = (0, 0);
        while kept < 10 {
            assert!(begin.elapsed() < WAIT_TIMEOUT, "housekeeping {kept} times beside {handled} commands");
            commands.try_send(Command::PeerClosed(PeerId(1))).expect("every turn takes all of them");
            events.send(Event::ThreadDied("none")).expect("it is open");
            kept += u32::from(intake.next_turn(Some(begin)).await == Turn::Housekeeping);
            handled += intake.arrived.drain(..).len();
            assert_eq!(intake.happened.drain(..).len(), 1, "nor does it keep them waiting");
        }
        assert!(handled >= 10);
    }
}
