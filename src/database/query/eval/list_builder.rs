//! A list that is charged to the statement while it grows.

use std::sync::Arc;

use crate::model::{
    error::Error,
    meter::{BYTES_PER_UNIT, Meter, ScopedReservation, Size, VALUE_BYTES},
    value::Value,
};

pub(crate) struct ListBuilder<'a> {
    meter: &'a Meter,
    /// The expression that an error names.
    maker: &'a str,
    items: Vec<Value>,
    size: Size,
    reservation: ScopedReservation<'a>,
}

impl<'a> ListBuilder<'a> {
    pub(crate) fn new(capacity: usize, maker: &'a str, meter: &'a Meter) -> Result<Self, Error> {
        let reservation = ScopedReservation::new(meter, maker);
        let mut builder = Self { meter, maker, items: Vec::new(), size: Size::container(0), reservation };
        builder.grow(capacity)?;
        Ok(builder)
    }

    /// Begins with the items of a list, to which `more` will be added. A large list that nothing else refers to is not copied.
    pub(crate) fn from_list(
        list: Arc<Vec<Value>>,
        more: usize,
        maker: &'a str,
        meter: &'a Meter,
    ) -> Result<Self, Error> {
        let Some(size) = meter.withdraw(&list) else {
            let mut builder = Self::new(list.len() + more, maker, meter)?;
            builder.extend(list.iter().cloned())?;
            return Ok(builder);
        };
        let mut reservation = ScopedReservation::new(meter, maker);
        reservation.grow(size.bytes)?;
        Ok(Self { meter, maker, items: Arc::unwrap_or_clone(list), size, reservation })
    }

    /// The list of some items.
    pub(crate) fn collect(
        items: impl Iterator<Item = Value>,
        maker: &'a str,
        meter: &'a Meter,
    ) -> Result<Value, Error> {
        let mut builder = Self::new(items.size_hint().0, maker, meter)?;
        builder.extend(items)?;
        builder.finish()
    }

    pub(crate) fn extend(&mut self, mut items: impl Iterator<Item = Value>) -> Result<(), Error> {
        items.try_for_each(|item| self.push(item))
    }

    #[inline]
    pub(crate) fn push(&mut self, item: Value) -> Result<(), Error> {
        if self.items.len() == self.items.capacity() {
            self.grow(self.items.len() / 2 + 4)?;
        }
        let size = self.meter.size(&item);
        self.meter.tick(1)?;
        self.reservation.grow(size.bytes)?;
        self.size.include(size);
        self.items.push(item);
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<Value, Error> {
        drop(self.reservation);
        self.meter.adopt_measured(Value::List(Arc::new(self.items)), self.size, self.maker)
    }

    fn grow(&mut self, more: usize) -> Result<(), Error> {
        let bytes = more.saturating_mul(VALUE_BYTES);
        self.reservation.grow(bytes)?;
        self.meter.tick(bytes / BYTES_PER_UNIT)?;
        // The old buffer lives until it is copied.
        let _old = self.meter.reserve(size_of_val(&self.items[..]), self.maker)?;
        self.size.bytes += bytes;
        self.items.try_reserve_exact(more).map_err(|_| {
            let message =
                format!("{} needs more memory than the system has: make rows of its items", self.maker);
            Error::run(Error::MEMORY, "", message)
        })
    }
}
