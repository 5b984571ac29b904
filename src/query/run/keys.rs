//! Keys of the hash tables for grouping and DISTINCT.
//!
//! A collected list is often carried along as a key by every row. Hashing it for each would be quadratic, so large lists and
//! maps are interned: a key has only their number.

use super::super::{
    error::Error,
    eval::Same,
    meter::{Meter, container_address},
    value::Value,
};
use crate::hashed::HashMap;

/// The cost from which a value is interned. Equal values have equal costs.
const INTERNED_COST: usize = 256;
/// Values that are recognised by their address, which keeps them alive.
const RECENT_MAX: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum KeyPart {
    Value(Same),
    Interned(usize),
}

/// A row's origin, and the values that it is grouped by.
pub(super) type RowKey = (usize, Vec<KeyPart>);

/// Every value that it keeps is in a new key, which the operator charges.
#[derive(Debug, Default)]
pub(super) struct Interner {
    numbers: HashMap<Same, usize>,
    /// The addresses of the values in `numbers`.
    kept: HashMap<usize, usize>,
    /// Equal copies of those, by address.
    recent: HashMap<usize, (Value, usize)>,
}

impl Interner {
    #[inline]
    pub(super) fn key_part(&mut self, value: &Value, meter: &Meter) -> Result<KeyPart, Error> {
        let cost = meter.cost(value);
        let Some(address) = container_address(value).filter(|_| cost >= INTERNED_COST) else {
            return meter.tick(cost).map(|()| KeyPart::Value(Same(value.clone())));
        };
        if let Some(number) =
            self.kept.get(&address).or_else(|| self.recent.get(&address).map(|(_, number)| number))
        {
            return Ok(KeyPart::Interned(*number));
        }
        meter.tick(cost)?;
        let count = self.numbers.len();
        let number = *self.numbers.entry(Same(value.clone())).or_insert(count);
        if number == count {
            self.kept.insert(address, number);
        } else {
            if self.recent.len() == RECENT_MAX || meter.is_under_pressure() {
                self.recent.clear();
            }
            self.recent.insert(address, (value.clone(), number));
        }
        Ok(KeyPart::Interned(number))
    }
}
