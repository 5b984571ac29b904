//! A hash of any serialisable value that ignores the order within sequences and maps.
//!
//! Equal hash maps and hash sets serialise in different orders, and serde does not tell a set from a list. To miss a permuted list is
//! better than to stop a healthy replica. Names of fields and variants are not hashed, just as they are not encoded.

use core::fmt::Error;

use serde::{Serialize, Serializer, ser};
use xxhash_rust::xxh3::xxh3_64;

/// Zero if the value fails to serialise.
pub(crate) fn unordered_hash(value: &impl Serialize) -> u64 {
    value.serialize(Hasher).unwrap_or_default()
}

/// Extends a hash by a value, with the finaliser of SplitMix64.
#[inline]
pub(crate) fn combine(hash: u64, value: u64) -> u64 {
    let mut bits = (hash.rotate_left(23) ^ value).wrapping_add(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ bits >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ bits >> 31
}

struct Hasher;

/// The parts of a tuple or a struct.
struct Ordered(u64);

/// The elements of a sequence or a map.
#[derive(Default)]
struct Unordered {
    sum: u64,
    key: u64,
}

macro_rules! scalars {
    ($($method:ident($type:ty) |$value:ident| $bits:expr;)*) => {$(
        #[inline]
        fn $method(self, $value: $type) -> Result<u64, Error> {
            Ok($bits)
        }
    )*};
}

impl Serializer for Hasher {
    type Ok = u64;
    type Error = Error;
    type SerializeSeq = Unordered;
    type SerializeMap = Unordered;
    type SerializeTuple = Ordered;
    type SerializeTupleStruct = Ordered;
    type SerializeTupleVariant = Ordered;
    type SerializeStruct = Ordered;
    type SerializeStructVariant = Ordered;

    scalars! {
        serialize_bool(bool) |value| value.into();
        serialize_char(char) |value| value.into();
        serialize_u8(u8) |value| value.into();
        serialize_u16(u16) |value| value.into();
        serialize_u32(u32) |value| value.into();
        serialize_u64(u64) |value| value;
        serialize_u128(u128) |value| xxh3_64(&value.to_le_bytes());
        serialize_i8(i8) |value| i64::from(value).cast_unsigned();
        serialize_i16(i16) |value| i64::from(value).cast_unsigned();
        serialize_i32(i32) |value| i64::from(value).cast_unsigned();
        serialize_i64(i64) |value| value.cast_unsigned();
        serialize_i128(i128) |value| xxh3_64(&value.to_le_bytes());
        // Processors produce different bits for NaN.
        serialize_f32(f32) |value| if value.is_nan() { u64::MAX } else { value.to_bits().into() };
        serialize_f64(f64) |value| if value.is_nan() { u64::MAX } else { value.to_bits() };
        serialize_str(&str) |value| xxh3_64(value.as_bytes());
        serialize_bytes(&[u8]) |value| xxh3_64(value);
        serialize_unit_struct(&'static str) |_name| 0;
    }

    fn serialize_unit(self) -> Result<u64, Error> {
        Ok(0)
    }

    fn serialize_none(self) -> Result<u64, Error> {
        Ok(0)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<u64, Error> {
        Ok(combine(1, value.serialize(self)?))
    }

    fn serialize_unit_variant(self, _: &'static str, variant: u32, _: &'static str) -> Result<u64, Error> {
        Ok(variant.into())
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<u64, Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        variant: u32,
        _: &'static str,
        value: &T,
    ) -> Result<u64, Error> {
        Ok(combine(variant.into(), value.serialize(self)?))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Unordered, Error> {
        Ok(Unordered::default())
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Unordered, Error> {
        Ok(Unordered::default())
    }

    fn serialize_tuple(self, _: usize) -> Result<Ordered, Error> {
        Ok(Ordered(0))
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Ordered, Error> {
        Ok(Ordered(0))
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Ordered, Error> {
        Ok(Ordered(0))
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        variant: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Ordered, Error> {
        Ok(Ordered(variant.into()))
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        variant: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Ordered, Error> {
        Ok(Ordered(variant.into()))
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

macro_rules! ordered {
    ($($name:ident::$method:ident($($key:ty)?);)*) => {$(
        impl ser::$name for Ordered {
            type Ok = u64;
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $(_: $key,)? value: &T) -> Result<(), Error> {
                self.0 = combine(self.0, value.serialize(Hasher)?);
                Ok(())
            }

            fn end(self) -> Result<u64, Error> {
                Ok(self.0)
            }
        }
    )*};
}

ordered! {
    SerializeTuple::serialize_element();
    SerializeTupleStruct::serialize_field();
    SerializeTupleVariant::serialize_field();
    SerializeStruct::serialize_field(&'static str);
    SerializeStructVariant::serialize_field(&'static str);
}

impl ser::SerializeSeq for Unordered {
    type Ok = u64;
    type Error = Error;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.sum = self.sum.wrapping_add(combine(self.key, value.serialize(Hasher)?));
        Ok(())
    }

    fn end(self) -> Result<u64, Error> {
        Ok(self.sum)
    }
}

impl ser::SerializeMap for Unordered {
    type Ok = u64;
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        self.key = key.serialize(Hasher)?;
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        ser::SerializeSeq::serialize_element(self, value)
    }

    fn end(self) -> Result<u64, Error> {
        Ok(self.sum)
    }
}

#[cfg(test)]
mod tests {
    use alloc::{collections::BTreeMap, vec};

    use super::*;

    #[test]
    fn only_the_order_of_sequences_and_maps_is_ignored() {
        assert_eq!(unordered_hash(&vec!["a", "b"]), unordered_hash(&vec!["b", "a"]));
        let different = [
            unordered_hash(&vec![1, 2]),
            unordered_hash(&vec![0, 3]),
            unordered_hash(&vec![1, 2, 2]),
            unordered_hash(&(1, 2)),
            unordered_hash(&(2, 1)),
            unordered_hash(&BTreeMap::from([(1, 2), (3, 4)])),
            unordered_hash(&BTreeMap::from([(1, 4), (3, 2)])),
            unordered_hash(&Ok::<_, u8>(7)),
            unordered_hash(&Err::<u8, _>(7)),
            unordered_hash(&Some(0)),
            unordered_hash(&None::<u8>),
        ];
        assert!(
            different.iter().enumerate().all(|(at, hash)| !different[..at].contains(hash)),
            "{different:?}"
        );
    }
}
