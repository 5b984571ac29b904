//! The hash table of grouping, `DISTINCT` and joins. It numbers distinct keys, each a row of some columns.
//!
//! A key is a few fixed-size codes. A value that fits no code is interned. A collected list is often carried along as a key by every
//! row, and hashing it for each would be quadratic, so large lists and maps are also recognised by their address.

use std::hash::Hasher as _;

use hashbrown::HashTable;
use kotoba_base::hashed::{Fixed, HashMap};

use super::batch::Column;
use crate::{
    model::{
        compare::{hash_value, order},
        error::Error,
        meter::{MemoryReservation, Meter, VALUE_BYTES, container_address},
        text::truncate,
        value::Value,
    },
    projection::NO_ID,
};

/// The cost from which a value is recognised by its address. Equal values have equal costs.
const ADDRESSED_COST: usize = 256;
/// Copies of interned values that are recognised by their address, which keeps them alive.
const RECENT_MAX: usize = 16;

/// The number of a key that a frozen table lacks.
pub(super) const ABSENT: u32 = u32::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Code(Class, u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    Null,
    Boolean,
    Integer,
    Float,
    Entity,
    Interned,
    /// A value that a frozen table has not interned.
    Unknown,
}

#[derive(Debug, Default)]
pub(super) struct KeyTable {
    /// The codes of all keys, one key after the other.
    codes: Vec<Code>,
    numbers: HashTable<u32>,
    /// It takes no further keys.
    pub(super) is_frozen: bool,
    values: HashTable<(Value, u32)>,
    /// The addresses of large interned values.
    kept: HashMap<usize, u32>,
    /// Equal copies of those, by address.
    recent: HashMap<usize, (Value, u32)>,
    pub(super) memory: MemoryReservation,
}

fn hash_of(codes: &[Code]) -> u64 {
    let mut hasher = Fixed::default();
    codes.iter().for_each(|Code(class, bits)| hasher.write_u64(bits.wrapping_add((*class as u64) << 59)));
    hasher.finish()
}

impl KeyTable {
    pub(super) fn len(&self) -> usize {
        self.numbers.len()
    }

    /// The number of each row's key, which includes its origin. New keys get the next numbers.
    pub(super) fn assign(
        &mut self,
        origins: &[u32],
        keys: &[Column],
        operator: &str,
        meter: &Meter,
    ) -> Result<Vec<u32>, Error> {
        let (width, before) = (1 + keys.len(), self.len());
        let mut codes = vec![Code(Class::Null, 0); origins.len() * width];
        codes.iter_mut().step_by(width).zip(origins).for_each(|(code, origin)| code.1 = u64::from(*origin));
        for (place, column) in keys.iter().enumerate() {
            self.encode(column, codes.iter_mut().skip(1 + place).step_by(width), operator, meter)?;
        }
        meter.tick(2 * codes.len())?;
        if !self.is_frozen {
            self.reserve(origins.len(), width);
        }
        let mut last: (&[Code], u32) = (&[], ABSENT);
        let numbers = codes.chunks(width).map(|key| {
            if last.0 != key {
                last = (key, self.number(key));
            }
            last.1
        });
        let numbers = numbers.collect();
        // Both tables grow by doubling, and the old one lives until it is copied.
        self.memory.add(
            (self.len() - before) * 2 * (width * size_of::<Code>() + size_of::<u64>()),
            operator,
            meter,
        )?;
        Ok(numbers)
    }

    /// Makes room for more keys. A large table grows in the order of its codes: by itself it would read them at random.
    fn reserve(&mut self, more: usize, width: usize) {
        if self.len() < more || self.numbers.capacity() - self.len() >= more {
            return;
        }
        self.numbers = HashTable::with_capacity(self.numbers.capacity() + more);
        let codes = &self.codes;
        for (number, key) in (0..).zip(codes.chunks(width)) {
            self.numbers.insert_unique(hash_of(key), number, |number| {
                hash_of(&codes[*number as usize * width..][..width])
            });
        }
    }

    #[inline]
    fn number(&mut self, key: &[Code]) -> u32 {
        let (hash, codes) = (hash_of(key), &self.codes);
        let key_of = |number: &u32| &codes[*number as usize * key.len()..][..key.len()];
        match self.numbers.find(hash, |number| key_of(number) == key) {
            Some(number) => *number,
            None if self.is_frozen => ABSENT,
            None => {
                let number = self.numbers.len() as u32;
                self.numbers.insert_unique(hash, number, |number| hash_of(key_of(number)));
                self.codes.extend_from_slice(key);
                number
            }
        }
    }

    fn encode<'c>(
        &mut self,
        column: &Column,
        codes: impl Iterator<Item = &'c mut Code>,
        operator: &str,
        meter: &Meter,
    ) -> Result<(), Error> {
        match column {
            Column::Constant(value) => {
                let own = self.code(value, operator, meter)?;
                codes.for_each(|code| *code = own);
            }
            Column::Entities(_, ids) => {
                codes
                    .zip(ids)
                    .filter(|(_, id)| **id != NO_ID)
                    .for_each(|(code, id)| *code = Code(Class::Entity, u64::from(*id)));
            }
            Column::Integers(numbers) => {
                codes
                    .zip(numbers)
                    .for_each(|(code, number)| *code = Code(Class::Integer, number.cast_unsigned()));
            }
            Column::Values(values) => {
                for (code, value) in codes.zip(values) {
                    *code = self.code(value, operator, meter)?;
                }
            }
        }
        Ok(())
    }

    fn code(&mut self, value: &Value, operator: &str, meter: &Meter) -> Result<Code, Error> {
        Ok(match *value {
            Value::Null => Code(Class::Null, 0),
            Value::Boolean(truth) => Code(Class::Boolean, truth.into()),
            Value::Integer(number) => Code(Class::Integer, number.cast_unsigned()),
            Value::Float(number) => match truncate(number).filter(|_| number.fract() == 0.0) {
                Some(whole) => Code(Class::Integer, whole.cast_unsigned()),
                None => Code(Class::Float, if number.is_nan() { 0 } else { number.to_bits() }),
            },
            _ => self
                .intern(value, operator, meter)?
                .map_or(Code(Class::Unknown, 0), |number| Code(Class::Interned, number.into())),
        })
    }

    fn intern(&mut self, value: &Value, operator: &str, meter: &Meter) -> Result<Option<u32>, Error> {
        let cost = meter.cost(value);
        let address = container_address(value).filter(|_| cost >= ADDRESSED_COST);
        let addressed =
            |address| self.kept.get(&address).or_else(|| self.recent.get(&address).map(|(_, number)| number));
        if let Some(number) = address.and_then(addressed) {
            return Ok(Some(*number));
        }
        meter.tick(cost)?;
        let hash = hash_value(value);
        if let Some((_, number)) = self.values.find(hash, |(known, _)| order(known, value).is_eq()) {
            if address.is_some() && (self.recent.len() == RECENT_MAX || meter.is_under_pressure()) {
                self.recent.clear();
            }
            self.recent.extend(address.map(|address| (address, (value.clone(), *number))));
            return Ok(Some(*number));
        }
        if self.is_frozen {
            return Ok(None);
        }
        self.memory.retain([value], 2 * VALUE_BYTES, operator, meter)?;
        let number = self.values.len() as u32;
        self.values.insert_unique(hash, (value.clone(), number), |(known, _)| hash_value(known));
        self.kept.extend(address.map(|address| (address, number)));
        Ok(Some(number))
    }

    /// Frees all keys.
    pub(super) fn clear(&mut self, meter: &Meter) {
        std::mem::take(self).memory.release(meter);
    }
}

/// The rows that have got new numbers, where a table had so many keys before.
pub(super) fn first_rows(numbers: &[u32], mut known: u32) -> Vec<u32> {
    let is_first = |(_, number): &(u32, &u32)| {
        let is_first = **number == known;
        known += u32::from(is_first);
        is_first
    };
    (0..).zip(numbers).filter(is_first).map(|(row, _)| row).collect()
}

pub(super) fn absent_rows(numbers: &[u32]) -> Vec<u32> {
    (0..).zip(numbers).filter(|(_, number)| **number == ABSENT).map(|(row, _)| row).collect()
}
