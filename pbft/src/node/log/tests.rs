//! The log against a model, through holes, restarts and damage.

use std::collections::BTreeSet;

use super::*;
use crate::{
    group::{ClientId, Sequence, splitmix},
    message::Ending,
    service::Context,
};

pub(in crate::node) fn entry(position: u64) -> Entry {
    Entry {
        position,
        context: Context {
            client: ClientId(3),
            time: 7 * position,
            sequence: Sequence(position / 2),
            version: 1,
        },
        is_reconfiguration: false,
        operation: vec![9; (position * 37 % 200) as usize].into(),
        ending: Ending::Done,
        result: position.to_string().into(),
    }
}

fn insert(log: &Log, positions: Range<u64>) {
    log.insert(&positions.map(entry).collect::<Vec<_>>()).unwrap();
}

/// The positions that a reader gets, each with the right entry.
fn held(log: &Log) -> BTreeSet<u64> {
    let mut held = BTreeSet::new();
    let mut position = 0;
    loop {
        match log.read(position, Cursor(None)).unwrap().0 {
            Found::End(_) => return held,
            Found::Hole { end, .. } => position = end,
            Found::Entries { entries, .. } => {
                for found in entries {
                    assert_eq!(found, entry(position));
                    held.insert(position);
                    position += 1;
                }
            }
        }
    }
}

#[test]
fn the_format_of_a_record_stays() {
    let mut bytes = Vec::new();
    record::put(&mut bytes, &Entry { operation: "op".into(), ..entry(2) });
    let body =
        b"\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x0e\0\0\0\x01\0\0\0\x03\0\0\0\0\0\x02op2";
    assert_eq!(bytes, [&[0, 0, 0, 42], &crc32fast::hash(body).to_be_bytes(), &body[..]].concat());
}

#[test]
fn it_holds_what_was_inserted_in_any_order_and_not_discarded() {
    for seed in 0..12 {
        let mut state = seed;
        let mut below = |bound| splitmix(&mut state) % bound;
        let folder = tempfile::tempdir().unwrap();
        let open = || Log::open(folder.path().into(), 64 << 10).unwrap();
        let mut log = open();
        let mut model = BTreeSet::new();
        for _ in 0..40 {
            let start = below(200);
            match below(10) {
                0 => log = open(),
                1 => log.sync().unwrap(),
                2 if locked(&log.index).diverged_from != Some(start) => {
                    log.discard_from(start).unwrap();
                    model.split_off(&start);
                }
                _ => {
                    let positions = start..start + below(60);
                    insert(&log, positions.clone());
                    model.extend(positions);
                }
            }
            assert_eq!(held(&log), model, "seed {seed}");
        }
    }
}

#[test]
fn it_keeps_the_latest_entries_within_its_limit() {
    let folder = tempfile::tempdir().unwrap();
    let log = Log::open(folder.path().into(), 16 << 10).unwrap();
    insert(&log, 0..1000);
    let bytes: u64 = fs::read_dir(&folder).unwrap().map(|file| file.unwrap().metadata().unwrap().len()).sum();
    assert!((13 << 10..=16 << 10).contains(&bytes), "{bytes}");
    for log in [log, Log::open(folder.path().into(), 16 << 10).unwrap()] {
        let first = held(&log).pop_first().unwrap();
        assert_eq!(held(&log), (first..1000).collect());
        assert_eq!(log.read(0, Cursor(None)).unwrap().0, Found::Hole { end: first, lost_before: first });
        assert!(log.is_whole());
    }
}

#[test]
fn any_damage_becomes_a_hole_that_can_be_filled() {
    let damages: [fn(&mut Vec<u8>); 4] =
        [Vec::clear, |bytes| _ = bytes.pop(), |bytes| bytes[0] ^= 1, |bytes| bytes[100] ^= 1];
    for (damage, victim) in
        damages.into_iter().flat_map(|damage| [0, 100, 199].map(|victim| (damage, victim)))
    {
        let folder = tempfile::tempdir().unwrap();
        let log = Log::open(folder.path().into(), 64 << 10).unwrap();
        insert(&log, 0..200);
        log.sync().unwrap();
        let path = log.path(&locked(&log.index).holding(victim).unwrap());
        let mut bytes = fs::read(&path).unwrap();
        damage(&mut bytes);
        fs::write(path, bytes).unwrap();
        fs::write(folder.path().join("._1.open"), "a stray file").unwrap();

        let log = Log::open(folder.path().into(), 64 << 10).unwrap();
        log.record(&[], 200).unwrap();
        assert!(held(&log).len() < 200);
        insert(&log, log.hole(0).unwrap());
        assert_eq!(held(&log), (0..200).collect());
    }
}

#[test]
fn the_last_batches_are_found_across_segments_but_not_beyond_a_hole() {
    let folder = tempfile::tempdir().unwrap();
    let log = Log::open(folder.path().into(), 64 << 10).unwrap();
    insert(&log, 0..10);
    insert(&log, 20..200);
    for (position, batches, start) in
        [(200, 1, 198), (200, 80, 40), (101, 2, 98), (200, 99, 20), (15, 9, 15), (10, 9, 0)]
    {
        assert_eq!(log.back_from(position, batches).unwrap(), start);
    }
}
