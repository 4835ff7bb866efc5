//! Tells a function's log how far a migration in steps has come.

use super::alarms::Bell;
use std::time::{Duration, Instant};
use uuid::Uuid;

/// The pause between two lines.
const PAUSE: Duration = Duration::from_secs(5);

/// The lines about one migration. If there were any, a last one follows when this is dropped.
pub(super) struct Progress<'a> {
    bell: &'a Bell,
    /// The subject of each line.
    what: &'static str,
    version: u32,
    id: Uuid,
    told: Option<Instant>,
    end: String,
}

impl<'a> Progress<'a> {
    pub(super) fn new(bell: &'a Bell, what: &'static str, version: u32) -> Self {
        Self { bell, what, version, id: Uuid::now_v7(), told: None, end: "was interrupted".into() }
    }

    pub(super) fn note(&mut self, steps: u32) {
        if self.told.is_none_or(|told| told.elapsed() >= PAUSE) {
            self.tell(&if steps == 0 {
                "is copying the state".into()
            } else {
                format!("has finished step {steps}")
            });
            self.told = Some(Instant::now());
        }
    }

    /// `refusal` is empty if the migration has succeeded.
    pub(super) fn end(mut self, refusal: &str) {
        self.end = if refusal.is_empty() { "has ended".into() } else { format!("has failed: {refusal}") };
    }

    fn tell(&self, news: &str) {
        self.bell.offer(self.id, self.version, format!("{} {news}\n", self.what));
    }
}

impl Drop for Progress<'_> {
    fn drop(&mut self) {
        if self.told.is_some() {
            self.tell(&self.end);
        }
    }
}
