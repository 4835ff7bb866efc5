//! The settings in which two versions of a function differ, so that none changes in silence.

use crate::api::{FunctionLimits, SettingChange, Settings};
use quorate_formats::state::{STATE_BYTES_MAX, outbox::REQUESTS_AT_ONCE_MAX};
use quorate_records::deployed::{NewVersion, Version};

fn listed(names: &[String]) -> String {
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}

/// What a version has besides its module.
pub(super) struct Described<'a> {
    settings: &'a Settings,
    limits: FunctionLimits,
    /// The digest of the variables, and their names.
    variables: Option<(&'a str, &'a [String])>,
}

impl<'a> Described<'a> {
    pub(super) fn of(version: &'a Version) -> Self {
        let variables = version.environment.as_ref().map(|stored| (&*stored.digest, &*stored.variables));
        Self { settings: &version.settings, limits: version.limits, variables }
    }

    pub(super) fn of_new(version: &'a NewVersion<'_>) -> Self {
        let variables =
            version.environment.sealed.as_ref().map(|sealed| (&*sealed.digest, &*sealed.variables));
        Self { settings: &version.settings, limits: version.limits, variables }
    }

    /// Each setting with its value.
    fn values(&self) -> [(&'static str, String); 11] {
        let Settings { content_type, public, answers_mib: _, state_mib, send_to, requests_at_once, undo_5xx } =
            self.settings;
        let FunctionLimits { fuel, memory, input, output } = self.limits;
        [
            ("public", public.to_string()),
            ("content_type", content_type.as_deref().unwrap_or("none").to_owned()),
            ("answers_mib", (self.settings.answer_bytes_max() >> 20).to_string()),
            ("state_mib", state_mib.map_or(STATE_BYTES_MAX >> 20, u64::from).to_string()),
            ("send_to", listed(send_to)),
            ("requests_at_once", requests_at_once.unwrap_or(REQUESTS_AT_ONCE_MAX).to_string()),
            ("undo_5xx", undo_5xx.to_string()),
            ("fuel", fuel.to_string()),
            ("memory", memory.to_string()),
            ("input", input.to_string()),
            ("output", output.to_string()),
        ]
    }

    fn names(&self) -> &[String] {
        self.variables.map_or(&[], |(_, names)| names)
    }

    /// `is_kept` tells which variables certainly have the same value.
    pub(super) fn changes(&self, next: &Self, is_kept: impl Fn(&str) -> bool) -> Vec<SettingChange> {
        let change =
            |setting: &str, from, to| SettingChange { setting: setting.into(), from, to, values: Vec::new() };
        let pairs = self.values().into_iter().zip(next.values()).filter(|(from, to)| from != to);
        let mut changes: Vec<_> = pairs.map(|((setting, from), (_, to))| change(setting, from, to)).collect();
        if self.variables != next.variables {
            let values = self
                .names()
                .iter()
                .filter(|name| next.names().contains(name) && !is_kept(name))
                .cloned()
                .collect();
            changes.push(SettingChange {
                values,
                ..change("variables", listed(self.names()), listed(next.names()))
            });
        }
        changes
    }
}
