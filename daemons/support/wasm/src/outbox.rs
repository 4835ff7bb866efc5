//! The imports through which a function sends messages, reads their replies, and emits events.
//!
//! They only collect what a call wants to leave it. The caller of [`Module::handle`](crate::Module::handle) decides what
//! targets and options mean.

use crate::{
    correspondence::Sent,
    error::CallError,
    host::{Guest, GuestMemory, Host, Parameters, Stop},
    rule::Work,
    state::{NONE, count_written},
};
use sha2::{Digest as _, Sha256};

/// The longest body of a message, and the longest data of an event.
pub const MESSAGE_BYTES_MAX: usize = 64 << 10;
/// The most messages and events of one call.
const ITEMS_MAX: usize = 256;
const TARGET_BYTES_MAX: u64 = 2048;
const OPTIONS_BYTES_MAX: u64 = 8192;
const TOPIC_BYTES_MAX: usize = 200;

/// Whether events can have this topic. Browsers and the gateway have their own events with the reserved names.
#[must_use]
pub fn is_topic(topic: &str) -> bool {
    (1..=TOPIC_BYTES_MAX).contains(&topic.len())
        && !topic.contains(|letter: char| letter.is_whitespace() || letter.is_control() || letter == ',')
        && !matches!(topic, "*" | "error" | "open" | "reset")
}

fn refusal(message: impl Into<String>) -> Stop {
    CallError::Failed(message.into()).into()
}

/// Pays for a message or an event with a `body` and some `more` bytes.
fn admit(host: &mut Host, body: u64, more: u64) -> Result<(), Stop> {
    if host.correspondence.is_none() {
        return Err(refusal("`migrate` and `_snapshot` can neither send messages nor emit events"));
    }
    if body > MESSAGE_BYTES_MAX as u64 {
        return Err(refusal(format!(
            "a message or an event has at most {MESSAGE_BYTES_MAX} bytes, not {body}"
        )));
    }
    if host.outgoing.messages.len() + host.outgoing.events.len() >= ITEMS_MAX {
        return Err(refusal(format!("a call sends and emits at most {ITEMS_MAX} times")));
    }
    host.charge(Work::Send { head: more, body })?;
    count_written(host, usize::try_from(body + more).unwrap_or(usize::MAX / 2))
}

fn text_at(memory: &mut GuestMemory<'_>, from: u64, length: u64) -> Result<Option<String>, Stop> {
    Ok(str::from_utf8(memory.at(from, length)?).ok().map(str::to_owned))
}

/// Pairs of texts, each of which begins with its length.
fn options_in(mut bytes: &[u8]) -> Option<Vec<(String, String)>> {
    fn text(bytes: &mut &[u8]) -> Option<String> {
        let (length, rest) = bytes.split_first_chunk()?;
        let (text, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        *bytes = rest;
        str::from_utf8(text).ok().map(str::to_owned)
    }
    let mut options = Vec::new();
    while !bytes.is_empty() {
        options.push((text(&mut bytes)?, text(&mut bytes)?));
    }
    Some(options)
}

/// A UUID of version 8, as bytes and as text.
fn id_of(seed: &[u8; 32], index: usize) -> ([u8; 16], String) {
    let digest = Sha256::new_with_prefix(b"message").chain_update(seed);
    let digest = digest.chain_update((index as u64).to_be_bytes()).finalize();
    let mut id: [u8; 16] = *digest.first_chunk().expect("a digest is longer");
    (id[6], id[8]) = (id[6] & 0x0f | 0x80, id[8] & 0x3f | 0x80);
    let mut text = format!("{:032x}", u128::from_be_bytes(id));
    [20, 16, 12, 8].into_iter().for_each(|at| text.insert(at, '-'));
    (id, text)
}

pub(crate) fn send(
    Guest { memory, host }: &mut Guest<'_>,
    [target, target_length, body, length, options, options_length, id_to, ..]: Parameters,
) -> Result<i32, Stop> {
    if target_length > TARGET_BYTES_MAX || options_length > OPTIONS_BYTES_MAX {
        return Err(refusal(format!(
            "the target of a message has at most {TARGET_BYTES_MAX} bytes, and its options at most {OPTIONS_BYTES_MAX}"
        )));
    }
    admit(host, length, target_length + options_length)?;
    let (target, options) = text_at(memory, target, target_length)?
        .zip(options_in(memory.at(options, options_length)?))
        .ok_or_else(|| refusal("the target and the options of a message are texts in UTF-8"))?;
    let body = memory.at(body, length)?.to_vec();
    let (id, text) = id_of(&host.world.seed, host.outgoing.messages.len());
    memory.put(id_to, text.as_bytes())?;
    host.outgoing.messages.push(Sent { id, target, options, body });
    Ok(0)
}

pub(crate) fn reply(
    Guest { memory, host }: &mut Guest<'_>,
    [name, length, to, capacity, ..]: Parameters,
) -> Result<i32, Stop> {
    host.charge(Work::Scan(length))?;
    let (name, mut fields) = (memory.at(name, length)?, host.correspondence.iter().flat_map(|it| &it.reply));
    let Some((_, value)) = fields.find(|(known, _)| known.as_bytes().eq_ignore_ascii_case(name)) else {
        return Ok(NONE);
    };
    let found = Work::Found(value.len() as u64);
    let length = memory.put_some(to, capacity, value.as_bytes())?;
    host.charge(found).map(|()| length)
}

pub(crate) fn emit(
    Guest { memory, host }: &mut Guest<'_>,
    [topic, topic_length, data, length, ..]: Parameters,
) -> Result<i32, Stop> {
    let topic = text_at(memory, topic, topic_length.min(TOPIC_BYTES_MAX as u64 + 1))?;
    let topic = topic.filter(|topic| is_topic(topic)).ok_or_else(|| {
        refusal(format!(
            "a topic has 1 to {TOPIC_BYTES_MAX} bytes without spaces and commas, and is not `*`, `error`, `open` or `reset`"
        ))
    })?;
    admit(host, length, topic_length)?;
    // Server-sent events turn a carriage return into a line feed.
    let data = text_at(memory, data, length)?.filter(|data| !data.contains('\r'));
    let data = data.ok_or_else(|| refusal("the data of an event is UTF-8 without carriage returns"))?;
    host.outgoing.events.push((topic, data));
    Ok(0)
}

pub(crate) fn cursor(
    Guest { memory, host }: &mut Guest<'_>,
    [to, capacity, ..]: Parameters,
) -> Result<i32, Stop> {
    host.charge(Work::Copy(0))?;
    let (epoch, last) = host.correspondence.as_ref().map(|it| it.cursor).unwrap_or_default();
    let text = format!("{epoch}-{}", last + host.outgoing.events.len() as u64);
    Ok(memory.put_some(to, capacity, text.as_bytes())?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{prelude::*, test_runner::RngSeed};

    fn written(options: &[(String, String)]) -> Vec<u8> {
        let texts = options.iter().flat_map(|(name, value)| [name, value]);
        let length = |text: &String| u32::try_from(text.len()).expect("it is short").to_le_bytes();
        texts.flat_map(|text| [&length(text), text.as_bytes()].concat()).collect()
    }

    #[test]
    fn ids_are_frozen() {
        assert_eq!(id_of(&[1; 32], 2).1, "34d5e091-29bd-8310-8238-afc8703c531e");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn options_have_one_encoding(options: Vec<(String, String)>, at: usize, byte: u8) {
            let mut bytes = written(&options);
            prop_assert_eq!(options_in(&bytes), Some(options));
            bytes.insert(at % (bytes.len() + 1), byte);
            prop_assert!(options_in(&bytes).is_none_or(|other| written(&other) == bytes));
        }
    }
}
