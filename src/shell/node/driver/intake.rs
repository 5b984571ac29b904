//! What the driver loop waits for, and in which order it is served: no kind of work keeps another one waiting for ever.

use std::{future::poll_fn, time::Duration};

use kotoba_base::limits::STREAM_IN_FLIGHT_MAX;
use kotoba_runtime::{sleep_until, tasks::Batching};
use tokio::{
    sync::mpsc,
    time::{Instant, Interval, MissedTickBehavior, interval},
};

use super::Event;
use crate::handle::Command;

/// Commands, and completions, of one turn.
const PER_TURN: usize = STREAM_IN_FLIGHT_MAX;

/// What arrives for a driver.
#[derive(Debug)]
pub(crate) struct Intake {
    commands: mpsc::Receiver<Command>,
    pub(super) events: mpsc::UnboundedReceiver<Event>,
    housekeeping: Interval,
    /// What there is to do in this turn.
    pub(super) arrived: Vec<Command>,
    pub(super) happened: Vec<Event>,
}

/// Why a turn begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    /// Housekeeping is due.
    KeepHouse,
    /// Something arrived, or the deadline did.
    Work,
    /// Nobody is left to send anything.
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

    /// Waits until there is something to do, and takes what waits already with it.
    pub(super) async fn next_turn(&mut self, deadline: Option<Instant>) -> Turn {
        let Self { commands, events, housekeeping, arrived, happened } = self;
        // What is due seldom comes first: under load the others are always ready.
        let turn = tokio::select! {
            biased;
            _ = housekeeping.tick() => Turn::KeepHouse,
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
            kept += u32::from(intake.next_turn(Some(begin)).await == Turn::KeepHouse);
            handled += intake.arrived.drain(..).len();
            assert_eq!(intake.happened.drain(..).len(), 1, "nor does it keep them waiting");
        }
        assert!(handled >= 10);
    }
}
