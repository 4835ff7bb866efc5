//! Refuses unknown fields at any depth. A former version must not execute a command without the condition that a new field adds.
//!
//! Serde skips such a field with `deserialize_ignored_any`. The crate `serde_ignored` notices that in the same way, but it fails on
//! a map whose keys are tuples, arrays or structs.

use std::{cell::RefCell, fmt};

use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, EnumAccess, Error, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};

/// How much of a field's name an error has.
const NAME_BYTES_MAX: usize = 64;

/// A value without unknown fields.
pub(super) struct Exact<T>(pub(super) T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Exact<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::deserialize(Strict(deserializer, &RefCell::default())).map(Self)
    }
}

/// Any part of a deserialisation, with the latest text. When a field is skipped, that text is its name.
struct Strict<'a, T>(T, &'a RefCell<String>);

type Names = &'static [&'static str];

macro_rules! pass_visitor {
    ($($method:ident($($argument:ident: $type:ty),*))*) => {
        $(fn $method<V: Visitor<'de>>(self, $($argument: $type,)* visitor: V) -> Result<V::Value, Self::Error> {
            self.0.$method($($argument,)* Strict(visitor, self.1))
        })*
    };
}

macro_rules! pass_value {
    ($($method:ident($($value:ident: $type:ty)?))*) => {
        $(fn $method<E: Error>(self, $($value: $type)?) -> Result<Self::Value, E> {
            self.0.$method($($value)?)
        })*
    };
}

macro_rules! pass_access {
    ($($method:ident($access:ident))*) => {
        $(fn $method<A: $access<'de>>(self, access: A) -> Result<Self::Value, A::Error> {
            self.0.$method(Strict(access, self.1))
        })*
    };
}

impl<'de, T: Deserializer<'de>> Deserializer<'de> for Strict<'_, T> {
    type Error = T::Error;

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, T::Error> {
        self.0.deserialize_ignored_any(visitor)?;
        Err(Error::custom(format_args!("unknown field `{}`", self.1.borrow())))
    }

    fn is_human_readable(&self) -> bool {
        self.0.is_human_readable()
    }

    pass_visitor! {
        deserialize_any() deserialize_bool() deserialize_f32() deserialize_f64() deserialize_char()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
        deserialize_str() deserialize_string() deserialize_bytes() deserialize_byte_buf() deserialize_identifier()
        deserialize_option() deserialize_unit() deserialize_seq() deserialize_map()
        deserialize_unit_struct(name: &'static str)
        deserialize_newtype_struct(name: &'static str)
        deserialize_tuple(length: usize)
        deserialize_tuple_struct(name: &'static str, length: usize)
        deserialize_struct(name: &'static str, fields: Names)
        deserialize_enum(name: &'static str, variants: Names)
    }
}

/// It has the methods that `ciborium` calls. The others lead to these by default.
impl<'de, T: Visitor<'de>> Visitor<'de> for Strict<'_, T> {
    type Value = T::Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(formatter)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<T::Value, E> {
        text[..text.floor_char_boundary(NAME_BYTES_MAX)].clone_into(&mut self.1.borrow_mut());
        self.0.visit_str(text)
    }

    pass_value! {
        visit_none() visit_unit() visit_bool(value: bool) visit_f64(value: f64) visit_char(value: char)
        visit_i64(value: i64) visit_i128(value: i128) visit_u64(value: u64) visit_u128(value: u128)
        visit_string(value: String) visit_bytes(value: &[u8]) visit_byte_buf(value: Vec<u8>)
    }

    pass_access! {
        visit_some(Deserializer) visit_newtype_struct(Deserializer)
        visit_seq(SeqAccess) visit_map(MapAccess) visit_enum(EnumAccess)
    }
}

impl<'de, T: DeserializeSeed<'de>> DeserializeSeed<'de> for Strict<'_, T> {
    type Value = T::Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<T::Value, D::Error> {
        self.0.deserialize(Strict(deserializer, self.1))
    }
}

impl<'de, T: SeqAccess<'de>> SeqAccess<'de> for Strict<'_, T> {
    type Error = T::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, T::Error> {
        self.0.next_element_seed(Strict(seed, self.1))
    }

    fn size_hint(&self) -> Option<usize> {
        self.0.size_hint()
    }
}

impl<'de, T: MapAccess<'de>> MapAccess<'de> for Strict<'_, T> {
    type Error = T::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, T::Error> {
        self.0.next_key_seed(Strict(seed, self.1))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, T::Error> {
        self.0.next_value_seed(Strict(seed, self.1))
    }

    fn size_hint(&self) -> Option<usize> {
        self.0.size_hint()
    }
}

impl<'de, 'a, T: EnumAccess<'de>> EnumAccess<'de> for Strict<'a, T> {
    type Error = T::Error;
    type Variant = Strict<'a, T::Variant>;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self::Variant), T::Error> {
        self.0.variant_seed(seed).map(|(name, variant)| (name, Strict(variant, self.1)))
    }
}

impl<'de, T: VariantAccess<'de>> VariantAccess<'de> for Strict<'_, T> {
    type Error = T::Error;

    fn unit_variant(self) -> Result<(), T::Error> {
        self.0.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, T::Error> {
        self.0.newtype_variant_seed(Strict(seed, self.1))
    }

    pass_visitor! { tuple_variant(length: usize) struct_variant(fields: Names) }
}
