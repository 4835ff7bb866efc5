//! An ordinary process, in which functions are tried and tested.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    env,
    io::{stdin, stdout, Read, Write},
    ops::Bound,
    time::{Duration, SystemTime},
};

thread_local! {
    static STATE: RefCell<BTreeMap<Vec<u8>, Vec<u8>>> = RefCell::default();
}

pub(crate) fn input() -> Vec<u8> {
    let mut bytes = Vec::new();
    stdin().lock().read_to_end(&mut bytes).expect("standard input can be read");
    bytes
}

pub(crate) fn output(bytes: &[u8]) {
    stdout().write_all(bytes).expect("standard output can be written");
}

#[track_caller]
pub(crate) fn fail(message: &str) -> ! {
    panic!("{message}")
}

pub(crate) fn log(message: &str) {
    eprintln!("{message}");
}

pub(crate) fn get(key: &[u8]) -> Option<Vec<u8>> {
    STATE.with(|state| state.borrow().get(key).cloned())
}

pub(crate) fn next(key: &[u8]) -> Option<Vec<u8>> {
    let behind = (Bound::Excluded(key), Bound::Unbounded);
    STATE.with(|state| state.borrow().range::<[u8], _>(behind).next().map(|(key, _)| key.clone()))
}

pub(crate) fn set(key: &[u8], value: &[u8]) {
    STATE.with(|state| state.borrow_mut().insert(key.to_vec(), value.to_vec()));
}

pub(crate) fn delete(key: &[u8]) -> bool {
    STATE.with(|state| state.borrow_mut().remove(key).is_some())
}

pub(crate) fn now() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

pub(crate) fn caller() -> Vec<u8> {
    env::var("CALLER").unwrap_or_default().into_bytes()
}

pub(crate) fn request() -> Vec<u8> {
    env::var("REQUEST").unwrap_or_default().into_bytes()
}

/// The process already prints the messages of panics.
pub(crate) fn report_panics() {}
