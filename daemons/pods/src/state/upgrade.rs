//! Changes a state of version 0 of the service into one of version 1.

use super::{
    books::{Books, PAST, name_of},
    first::{Totals, installed, take_answer},
};
use quorate_formats::{
    encoding::Encoded,
    function::Answer,
    state::{Code, Fate, Kept, Release},
};
use quorate_pbft::State;
use quorate_request::Settings;
use quorate_wasm::Rule;

impl Books {
    /// Takes over a state of version 0.
    pub(super) fn of_first(state: &mut State) -> Self {
        let (totals, mut books) = (Totals::of(state), Self::of(&State::default()));
        let Some(installed) = installed(state) else { return books };
        let (version, keep_s) = (installed.version, installed.keep_s.into());
        let code = Code { module: installed.module, environment: None, limits: installed.limits };
        let answer_bytes_max = Settings::default().answer_bytes_max();
        (books.release, books.position) =
            (Some(Release { version, code, rule: Rule::First.number(), keep_s, answer_bytes_max }), None);
        (books.live.entries, books.live.bytes) = (totals.entries, totals.bytes);
        (books.time_ms, books.changed_ms) = (totals.time / 1_000_000, totals.time / 1_000_000);
        while let Some((id, answer)) = take_answer(state) {
            // It kept the answers of calls with changes, which failed only if the state was full.
            let is_full = matches!(Answer::from_bytes(&answer), Ok(Answer::Failed(_)));
            let (fate, accepted_ms) = (if is_full { Fate::Refused } else { Fate::Changed }, books.time_ms);
            let kept =
                Kept { accepted_ms, fate, position: 0, content: None, code: [0; 8], answer: Some(answer) };
            books.live.keep(id, kept, (0, answer_bytes_max), state);
        }
        PAST.insert(state, &name_of(&code), &code.to_bytes());
        books
    }
}
