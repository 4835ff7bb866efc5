//! A binary encoding in which each value has exactly one form, so that replicas can compare it and sign it.
//!
//! Numbers are big-endian. Bytes, texts and lists begin with their length as `u32`, an option with 0 or 1, and a variant
//! with its number. The fields of a struct follow one another. [`encoded!`](crate::encoded) declares a type together with
//! its encoding.

use bytes::{Buf, BufMut, Bytes};

/// A type with such an encoding.
pub trait Encoded: Sized {
    /// Appends the value.
    fn write(&self, to: &mut Vec<u8>);

    /// Takes a value from the start of the bytes.
    fn read(from: &mut Bytes) -> Option<Self>;

    /// The value's bytes.
    fn to_bytes(&self) -> Bytes {
        let mut to = Vec::with_capacity(256);
        self.write(&mut to);
        to.into()
    }

    /// The value that these bytes are, without a rest. It shares their memory.
    fn from_bytes(mut bytes: Bytes) -> Option<Self> {
        Self::read(&mut bytes).filter(|_| bytes.is_empty())
    }

    /// The same for bytes that have to be copied.
    fn from_slice(bytes: &[u8]) -> Option<Self> {
        Self::from_bytes(Bytes::copy_from_slice(bytes))
    }
}

/// Declares a struct or an enum, and encodes it in the order of its fields. Each variant has a number and at most one value.
#[macro_export]
macro_rules! encoded {
    ($(#[$about:meta])* $scope:vis struct $name:ident {
        $($(#[$of_field:meta])* $field_scope:vis $field:ident: $kind:ty,)*
    }) => {
        $(#[$about])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        $scope struct $name { $($(#[$of_field])* $field_scope $field: $kind,)* }
        $crate::encoded!(struct $name: $($field)*);
    };
    ($(#[$about:meta])* $scope:vis enum $name:ident {
        $($(#[$of_variant:meta])* $variant:ident $(($value:ident: $kind:ty))? = $number:literal,)*
    }) => {
        $(#[$about])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        $scope enum $name { $($(#[$of_variant])* $variant $(($kind))?,)* }
        $crate::encoded!(enum $name: $($variant $(($value))? = $number)*);
    };
    (struct $name:ident: $($field:ident)*) => {
        impl $crate::encoding::Encoded for $name {
            fn write(&self, to: &mut Vec<u8>) {
                $($crate::encoding::Encoded::write(&self.$field, to);)*
            }

            fn read(from: &mut ::bytes::Bytes) -> Option<Self> {
                Some(Self { $($field: $crate::encoding::Encoded::read(from)?,)* })
            }
        }
    };
    (enum $name:ident: $($variant:ident $(($value:ident))? = $number:literal)*) => {
        impl $crate::encoding::Encoded for $name {
            fn write(&self, to: &mut Vec<u8>) {
                match self {
                    $(Self::$variant $(($value))? => {
                        to.push($number);
                        $($crate::encoding::Encoded::write($value, to);)?
                    })*
                }
            }

            fn read(from: &mut ::bytes::Bytes) -> Option<Self> {
                match ::bytes::Buf::try_get_u8(from).ok()? {
                    $($number => {
                        $(let $value = $crate::encoding::Encoded::read(from)?;)?
                        Some(Self::$variant $(($value))?)
                    })*
                    _ => None,
                }
            }
        }
    };
}

impl<T: Encoded> Encoded for Box<T> {
    fn write(&self, to: &mut Vec<u8>) {
        T::write(self, to);
    }

    fn read(from: &mut Bytes) -> Option<Self> {
        T::read(from).map(Self::new)
    }
}

impl<const N: usize> Encoded for [u8; N] {
    fn write(&self, to: &mut Vec<u8>) {
        to.put_slice(self);
    }

    fn read(from: &mut Bytes) -> Option<Self> {
        let mut array = [0; N];
        from.try_copy_to_slice(&mut array).ok().map(|()| array)
    }
}

impl Encoded for u8 {
    fn write(&self, to: &mut Vec<u8>) {
        to.put_u8(*self);
    }

    fn read(from: &mut Bytes) -> Option<Self> {
        from.try_get_u8().ok()
    }
}

impl Encoded for u32 {
    fn write(&self, to: &mut Vec<u8>) {
        to.put_u32(*self);
    }

    fn read(from: &mut Bytes) -> Option<Self> {
        from.try_get_u32().ok()
    }
}

impl Encoded for u64 {
    fn write(&self, to: &mut Vec<u8>) {
        to.put_u64(*self);
    }

    fn read(from: &mut Bytes) -> Option<Self> {
        from.try_get_u64().ok()
    }
}

impl Encoded for bool {
    fn write(&self, to: &mut Vec<u8>) {
        to.put_u8((*self).into());
    }

    fn read(from: &mut Bytes) -> Option<Self> {
        from.try_get_u8().ok().filter(|byte| *byte <= 1).map(|byte| byte == 1)
    }
}

fn write_length(length: usize, to: &mut Vec<u8>) {
    to.put_u32(u32::try_from(length).expect("operations and answers are far shorter than 4 GiB"));
}

impl Encoded for Bytes {
    fn write(&self, to: &mut Vec<u8>) {
        write_length(self.len(), to);
        to.put_slice(self);
    }

    fn read(from: &mut Bytes) -> Option<Self> {
        let length = usize::try_from(u32::read(from)?).ok()?;
        (length <= from.len()).then(|| from.split_to(length))
    }
}

impl Encoded for String {
    fn write(&self, to: &mut Vec<u8>) {
        write_length(self.len(), to);
        to.put_slice(self.as_bytes());
    }

    fn read(from: &mut Bytes) -> Option<Self> {
        Self::from_utf8(Bytes::read(from)?.into()).ok()
    }
}

impl<T: Encoded> Encoded for Option<T> {
    fn write(&self, to: &mut Vec<u8>) {
        self.is_some().write(to);
        self.iter().for_each(|value| value.write(to));
    }

    fn read(from: &mut Bytes) -> Option<Self> {
        if bool::read(from)? { T::read(from).map(Some) } else { Some(None) }
    }
}

impl<T: Encoded> Encoded for Vec<T> {
    fn write(&self, to: &mut Vec<u8>) {
        write_length(self.len(), to);
        self.iter().for_each(|item| item.write(to));
    }

    fn read(from: &mut Bytes) -> Option<Self> {
        (0..u32::read(from)?).map(|_| T::read(from)).collect()
    }
}

impl<A: Encoded, B: Encoded> Encoded for (A, B) {
    fn write(&self, to: &mut Vec<u8>) {
        self.0.write(to);
        self.1.write(to);
    }

    fn read(from: &mut Bytes) -> Option<Self> {
        Some((A::read(from)?, B::read(from)?))
    }
}
