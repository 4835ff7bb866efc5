//! The simulator's schedules, and the operations and answers of its key-value store, survive being written again.

use quorate_pbft::sim::{
    kv::{Answer, Operation},
    schedule::{Course, Schedule},
};

/// Checks one input.
pub fn check(input: &[u8]) {
    if let Ok(operation) = Operation::from_bytes(input) {
        assert_eq!(Operation::from_bytes(&operation.to_bytes()), Ok(operation));
    }
    if let Ok(answer) = Answer::from_bytes(input) {
        assert_eq!(Answer::from_bytes(&answer.to_bytes()), Ok(answer));
    }
    let Ok(text) = str::from_utf8(input) else { return };
    let Ok(course) = text.parse::<Course>() else { return };
    assert!(text.parse::<Schedule>().ok().is_none_or(|schedule| Course::from(schedule) == course));
    assert_eq!(course.to_string().parse(), Ok(course));
}
