//! A state machine of one's own under every fault there is: a bank.
//!
//! Money moves between accounts, and no account may send more than a limit in one day. The total never changes, nobody
//! overdraws.
//!
//! ```text
//! cargo run --release -p kotoba-sim --example bank -- run --seeds 0..300
//! cargo run --release -p kotoba-sim --example bank -- --help
//! ```
//!
//! To see a bug found, write `#[serde(skip)]` above `sent`, and run it again: then the bank keeps what was sent today in
//! memory only, and out of its snapshots. One copy never errs. A replica that fell behind and is sent a snapshot forgets
//! the figure, and grants what the others refuse.

use std::{collections::BTreeMap, process::ExitCode};

use kotoba_sim::{
    choice::{Chooser, Topic},
    machine::Machine,
};
use serde::{Deserialize, Serialize};

const ACCOUNTS: u64 = 6;
const FIRST_BALANCE: i64 = 100;
const DAILY_LIMIT: i64 = 60;

fn main() -> ExitCode {
    kotoba_sim::main::<Bank>()
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Bank {
    balances: BTreeMap<u64, i64>,
    /// What each account sent since the day began.
    sent: BTreeMap<u64, i64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Order {
    Transfer { from: u64, to: u64, amount: i64 },
    BeginDay,
    Balances,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Reply {
    Done { left: i64 },
    Overdrawn { left: i64 },
    OverTheLimit { sent: i64 },
    DayBegun,
    Balances(BTreeMap<u64, i64>),
}

impl Default for Bank {
    fn default() -> Self {
        let balances = (0..ACCOUNTS).map(|account| (account, FIRST_BALANCE)).collect();
        Self { balances, sent: BTreeMap::new() }
    }
}

impl Machine for Bank {
    type Operation = Order;
    type Answer = Reply;

    fn draw(choices: &mut Chooser, client: u32, _: u64) -> Order {
        let mut below = |bound| choices.below(Topic::Client, client, bound);
        match below(16) {
            0..12 => {
                let (from, to) = (below(ACCOUNTS), below(ACCOUNTS));
                Order::Transfer { from, to, amount: 1 + below(30) as i64 }
            }
            12 => Order::BeginDay,
            _ => Order::Balances,
        }
    }

    fn is_read(order: &Order) -> bool {
        matches!(order, Order::Balances)
    }

    fn apply(&mut self, order: &Order) -> Reply {
        match *order {
            Order::Transfer { from, to, amount } => self.transfer(from, to, amount),
            Order::BeginDay => {
                self.sent.clear();
                Reply::DayBegun
            }
            Order::Balances => self.read(order),
        }
    }

    fn read(&self, _: &Order) -> Reply {
        Reply::Balances(self.balances.clone())
    }

    fn invariant(&self) -> Result<(), String> {
        let total: i64 = self.balances.values().sum();
        if total != FIRST_BALANCE * ACCOUNTS as i64 {
            return Err(format!("the accounts hold {total} together: {:?}", self.balances));
        }
        match self.balances.iter().find(|(_, balance)| **balance < 0) {
            Some((account, balance)) => Err(format!("account {account} holds {balance}")),
            None => Ok(()),
        }
    }

    /// Transfers concern two accounts, so that the bank can only be judged as a whole.
    fn key(_: &Order) -> u64 {
        0
    }
}

impl Bank {
    fn transfer(&mut self, from: u64, to: u64, amount: i64) -> Reply {
        let (left, sent) = (self.balances[&from], self.sent.entry(from).or_default());
        if *sent + amount > DAILY_LIMIT {
            return Reply::OverTheLimit { sent: *sent };
        }
        if left < amount {
            return Reply::Overdrawn { left };
        }
        *sent += amount;
        *self.balances.entry(from).or_default() -= amount;
        *self.balances.entry(to).or_default() += amount;
        Reply::Done { left: self.balances[&from] }
    }
}

#[cfg(test)]
mod tests {
    use kotoba_sim::{check::Check, machine::ExactlyOnce, profile::Scale, runner};

    use super::*;

    /// The bug that the head of this file tells of.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[serde(from = "BTreeMap<u64, i64>", into = "BTreeMap<u64, i64>")]
    struct Forgetful(Bank);

    impl From<BTreeMap<u64, i64>> for Forgetful {
        fn from(balances: BTreeMap<u64, i64>) -> Self {
            Self(Bank { balances, sent: BTreeMap::new() })
        }
    }

    impl From<Forgetful> for BTreeMap<u64, i64> {
        fn from(bank: Forgetful) -> Self {
            bank.0.balances
        }
    }

    impl Machine for Forgetful {
        type Operation = Order;
        type Answer = Reply;

        fn draw(choices: &mut Chooser, client: u32, serial: u64) -> Order {
            Bank::draw(choices, client, serial)
        }

        fn is_read(order: &Order) -> bool {
            Bank::is_read(order)
        }

        fn apply(&mut self, order: &Order) -> Reply {
            self.0.apply(order)
        }

        fn read(&self, order: &Order) -> Reply {
            self.0.read(order)
        }

        fn key(order: &Order) -> u64 {
            Bank::key(order)
        }

        fn digest(&self) -> u64 {
            self.0.digest()
        }
    }

    #[test]
    fn the_bank_passes() {
        for seed in 0..12 {
            let outcome = runner::run_seed::<ExactlyOnce<Bank>>(seed, Scale::Drawn);
            assert_eq!(outcome.violation, None, "seed {seed}");
        }
    }

    #[test]
    fn a_figure_that_snapshots_forget_is_found_and_shown() {
        let run = |seed| runner::run_seed::<ExactlyOnce<Forgetful>>(seed, Scale::Drawn).violation;
        let told = (0..60).filter_map(run).find(|violation| violation.check == Check::StateMachineSafety);
        let message = told.expect("it shows in the first sixty runs").message;
        assert!(message.contains("only the log gives: Bank sent "), "{message}");
    }
}
