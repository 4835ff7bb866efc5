//! Lists the fields and variants of a type without having a value of it.
//!
//! `Deserialize` tells its deserialiser what it expects next. A [`Probe`] leads it along one path into the type, notes what it
//! asks for there, and fails. So a part that validates its input hides only what follows it in the same tuple or map entry.

use std::{any::type_name, cell::Cell, collections::VecDeque};

use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Error as _, IntoDeserializer, VariantAccess,
    Visitor,
    value::{Error, MapDeserializer, SeqDeserializer, StrDeserializer},
};

use super::{Machine, MachineError};

/// Types that contain one another have very many paths. Only the shortest ones are listed.
const PATHS_MAX: usize = 10_000;
/// The deepest nesting of a path, and of a placeholder for a recursive type.
const DEPTH_MAX: usize = 32;

/// A line for each part of a machine's types, such as `state.accounts.value: u64`.
pub(super) fn of<M: Machine>() -> Result<String, MachineError> {
    Ok([
        list::<M>("state")?,
        list::<M::Command>("command")?,
        list::<M::Query>("query")?,
        list::<M::Reply>("reply")?,
    ]
    .concat())
}

fn list<T: DeserializeOwned>(root: &str) -> Result<String, MachineError> {
    let mut lines = Vec::new();
    let mut open = VecDeque::from([(root.to_owned(), Vec::new(), Vec::new())]);
    while let Some((name, path, mut ancestors)) = open.pop_front().filter(|_| lines.len() < PATHS_MAX) {
        let found = Cell::new(None);
        let _ = T::deserialize(Probe { path: Some(&path), depth: 0, found: &found });
        let Some(Part { kind, value, visitor, children }) = found.take() else { continue };
        if let Some(hashed) = ["Map", "Set"].iter().find(|hashed| value.contains(&format!("::Hash{hashed}<")))
        {
            return Err(MachineError(format!(
                "`{name}` has a Hash{hashed}, whose order differs between replicas; use a BTree{hashed}"
            )));
        }
        lines.push(format!("{name}: {kind}\n"));
        if !ancestors.contains(&visitor) {
            ancestors.push(visitor);
            for (index, child) in children.iter().enumerate() {
                open.push_back((
                    format!("{name}.{child}"),
                    [&path[..], &[index]].concat(),
                    ancestors.clone(),
                ));
            }
        }
    }
    Ok(lines.concat())
}

/// What a type has asked for at the end of a path.
struct Part {
    kind: &'static str,
    /// The names of the Rust types, which another compiler may spell differently.
    value: &'static str,
    visitor: &'static str,
    children: Vec<String>,
}

#[derive(Clone, Copy)]
struct Probe<'a> {
    /// The child to enter at each level. Without a path, it yields a placeholder, such as the key before a map's value.
    path: Option<&'a [usize]>,
    depth: usize,
    found: &'a Cell<Option<Part>>,
}

const NO_CHILDREN: [&str; 0] = [];

impl Probe<'_> {
    /// Returns the child on the path and its probe, or ends the descent.
    fn enter<'de, V: Visitor<'de>>(
        self,
        kind: &'static str,
        children: impl IntoIterator<Item: ToString>,
    ) -> Result<(Option<usize>, Self), Error> {
        match self.path {
            _ if self.depth > DEPTH_MAX => Err(Error::custom("too deep")),
            None => Ok((None, self.placeholder())),
            Some([child, rest @ ..]) => Ok((Some(*child), Self { path: Some(rest), ..self.placeholder() })),
            Some([]) => {
                let children = children.into_iter().map(|child| child.to_string()).collect();
                self.found.set(Some(Part {
                    kind,
                    value: type_name::<V::Value>(),
                    visitor: type_name::<V>(),
                    children,
                }));
                Err(Error::custom("found"))
            }
        }
    }

    fn placeholder(self) -> Self {
        Self { path: None, depth: self.depth + 1, ..self }
    }
}

macro_rules! leaves {
    ($($method:ident $kind:literal $visit:ident($($placeholder:expr)?),)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.enter::<V>($kind, NO_CHILDREN)?;
            visitor.$visit($($placeholder)?)
        }
    )*};
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Error;

    // A `NonZero` accepts these numbers, and a UUID these bytes.
    leaves! {
        deserialize_any "any" visit_u8(1),
        deserialize_ignored_any "any" visit_unit(),
        deserialize_unit "unit" visit_unit(),
        deserialize_bool "bool" visit_bool(false),
        deserialize_u8 "u8" visit_u8(1),
        deserialize_u16 "u16" visit_u16(1),
        deserialize_u32 "u32" visit_u32(1),
        deserialize_u64 "u64" visit_u64(1),
        deserialize_u128 "u128" visit_u128(1),
        deserialize_i8 "i8" visit_i8(1),
        deserialize_i16 "i16" visit_i16(1),
        deserialize_i32 "i32" visit_i32(1),
        deserialize_i64 "i64" visit_i64(1),
        deserialize_i128 "i128" visit_i128(1),
        deserialize_f32 "f32" visit_f32(1.0),
        deserialize_f64 "f64" visit_f64(1.0),
        deserialize_char "char" visit_char('1'),
        deserialize_str "text" visit_str("1"),
        deserialize_string "text" visit_str("1"),
        deserialize_identifier "text" visit_str("1"),
        deserialize_bytes "bytes" visit_bytes(&[0; 16]),
        deserialize_byte_buf "bytes" visit_bytes(&[0; 16]),
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.enter::<V>("option", ["Some"])? {
            (Some(_), inner) => visitor.visit_some(inner),
            (None, _) => visitor.visit_none(),
        }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self.enter::<V>("newtype", [0])?.1)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let (child, inner) = self.enter::<V>("list", ["item"])?;
        visitor.visit_seq(SeqDeserializer::new(child.map(|_| inner).into_iter()))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        let (child, inner) = self.enter::<V>("tuple", 0..length)?;
        let items = (0..length).map(|index| if child == Some(index) { inner } else { self.placeholder() });
        visitor.visit_seq(SeqDeserializer::new(items))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let (child, inner) = self.enter::<V>("map", ["key", "value"])?;
        let entry = child.map(|child| (if child == 0 { inner } else { self.placeholder() }, inner));
        visitor.visit_map(MapDeserializer::new(entry.into_iter()))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        fields: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.enter::<V>("struct", fields)? {
            (Some(child), inner) => {
                visitor.visit_map(MapDeserializer::new([(fields[child], inner)].into_iter()))
            }
            (None, _) => self.deserialize_tuple(fields.len(), visitor),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        variants: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let (child, inner) = self.enter::<V>("enum", variants)?;
        visitor.visit_enum(Variant(variants.get(child.unwrap_or(0)).unwrap_or(&""), inner))
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

impl IntoDeserializer<'_> for Probe<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

struct Variant<'a>(&'a str, Probe<'a>);

impl<'de, 'a> EnumAccess<'de> for Variant<'a> {
    type Error = Error;
    type Variant = Probe<'a>;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Probe<'a>), Error> {
        Ok((seed.deserialize(StrDeserializer::<Error>::new(self.0))?, self.1))
    }
}

impl<'de> VariantAccess<'de> for Probe<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        serde::Deserialize::deserialize(self)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_tuple(length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_struct("", fields, visitor)
    }
}

#[cfg(test)]
#[expect(dead_code, reason = "only the types matter")]
mod tests {
    use std::collections::{BTreeMap, HashMap, HashSet};

    use serde::Deserialize;

    use super::*;

    #[derive(Deserialize)]
    enum Tree<T> {
        Pair(Box<Self>, u8),
        Leaf { value: T },
        Empty,
    }

    #[derive(Deserialize)]
    struct Account {
        tags: Option<HashSet<u8>>,
    }

    /// Replicas store these lines, and refuse a build that has others.
    #[test]
    fn each_field_and_variant_has_a_line() {
        let expected = "t: map\nt.key: tuple\nt.value: enum\nt.key.0: text\nt.key.1: u8\nt.value.Pair: tuple\n\
                        t.value.Leaf: struct\nt.value.Empty: unit\nt.value.Pair.0: enum\nt.value.Leaf.value: list\n\
                        t.value.Leaf.value.item: i64\n";
        assert_eq!(list::<BTreeMap<(String, u8), Tree<Vec<i64>>>>("t").unwrap(), expected);
    }

    #[test]
    fn a_hashed_collection_is_named_wherever_it_is() {
        let check = |listed: Result<String, MachineError>, start: &str| {
            assert!(listed.as_ref().is_err_and(|error| error.0.starts_with(start)), "{listed:?}");
        };
        check(list::<HashMap<u8, u8>>("t"), "`t` has a HashMap");
        check(list::<BTreeMap<String, Account>>("t"), "`t.value.tags` has a HashSet");
        check(list::<(u8, Vec<Tree<Account>>)>("t"), "`t.1.item.Leaf.value.tags` has a HashSet");
    }
}
