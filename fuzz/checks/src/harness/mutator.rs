//! Changes one field of a protobuf message, however deep it is, and keeps the lengths around it right. With changes of bytes
//! alone, a fuzzer hardly ever makes a nested number longer.

use fastrand::Rng;
use prost::encoding::{decode_varint, encode_varint};

use super::input::{SEPARATOR, parts};

/// How many bytes of a part may come before its message.
const HEAD_MAX: usize = 2;

#[derive(Clone)]
enum Value {
    Number(u64),
    Bytes(Vec<u8>),
}

type Fields = Vec<(u64, Value)>;

fn decode(mut bytes: &[u8]) -> Option<Fields> {
    let mut fields = Vec::new();
    while !bytes.is_empty() {
        let key = decode_varint(&mut bytes).ok().filter(|key| (8..128).contains(key))?;
        let number = decode_varint(&mut bytes).ok()?;
        let value = match key & 7 {
            0 => Value::Number(number),
            2 => Value::Bytes(bytes.split_off(..usize::try_from(number).ok()?)?.into()),
            _ => return None,
        };
        fields.push((key >> 3, value));
    }
    Some(fields)
}

fn encode(fields: &Fields) -> Vec<u8> {
    let mut out = Vec::new();
    for (field, value) in fields {
        let (form, number, bytes) = match value {
            Value::Number(number) => (0, *number, &[][..]),
            Value::Bytes(bytes) => (2, bytes.len() as u64, &bytes[..]),
        };
        encode_varint(field << 3 | form, &mut out);
        encode_varint(number, &mut out);
        out.extend(bytes);
    }
    out
}

/// A number next to the former one, to zero or to a power of two.
pub(crate) fn near(former: u64, random: &mut Rng) -> u64 {
    let base = [former, 0, 1 << 32, 1 << random.u32(..64)][random.usize(..4)];
    base.wrapping_add_signed(random.i64(-2..=3))
}

fn change(mut fields: Fields, random: &mut Rng, plainly: fn(&mut Vec<u8>)) -> Vec<u8> {
    let at = random.usize(..fields.len().max(1));
    match (fields.get_mut(at), random.u8(..16)) {
        (None, _) | (_, 0 | 1) => fields.push((random.u64(1..13), Value::Number(near(0, random)))),
        (_, 2) => fields.push((random.u64(1..13), Value::Bytes(vec![0; [0, 1, 32][random.usize(..3)]]))),
        (_, 3) => drop(fields.remove(at)),
        (Some(field), 4) => {
            let copies = vec![field.clone(); if random.bool() { 1 } else { 1 << random.u8(..8) }];
            fields.splice(at..at, copies);
        }
        (Some((_, Value::Number(number))), _) => *number = near(*number, random),
        (Some((_, Value::Bytes(bytes))), choice) => match decode(bytes).filter(|_| choice > 5) {
            Some(inner) => *bytes = change(inner, random, plainly),
            None => plainly(bytes),
        },
    }
    encode(&fields)
}

/// Changes one field of a message without a fuzzer's help.
pub(crate) fn distort(message: &[u8], random: &mut Rng) -> Option<Vec<u8>> {
    let ways: [fn(&mut Vec<u8>); 3] =
        [|bytes| bytes.reverse(), |bytes| _ = bytes.pop(), |bytes| bytes.push(1)];
    let plainly = random.choice(ways)?;
    Some(change(decode(message)?, random, plainly))
}

/// Changes an input. `plainly` is the fuzzer's own way of changing bytes.
pub fn mutate(input: &[u8], seed: u32, plainly: fn(&mut Vec<u8>)) -> Vec<u8> {
    let random = &mut Rng::with_seed(seed.into());
    let mut all: Vec<_> = parts(input).map(<[u8]>::to_vec).collect();
    // Most of the short parts only say how to go on.
    let at = std::cmp::max_by_key(random.usize(..all.len()), random.usize(..all.len()), |at| {
        all[*at].len() > HEAD_MAX
    });
    let message = (0..=HEAD_MAX).find_map(|head| Some((head, decode(all[at].get(head..)?)?)));
    match (message, random.u8(..16)) {
        (_, 0) if all.len() > 1 => drop(all.remove(at)),
        (_, 1) if all.len() > 1 => all.insert(random.usize(1..=all.len()), all[at].clone()),
        (Some((head, fields)), 6..) => drop(all[at].splice(head.., change(fields, random, plainly))),
        (_, 2) => {
            all = vec![input.to_vec()];
            plainly(&mut all[0]);
        }
        _ => plainly(&mut all[at]),
    }
    all.join(SEPARATOR)
}
