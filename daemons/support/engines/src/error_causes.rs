//! The causes of errors: the outermost error of a client library often says little.

use std::{error::Error, iter::successors};

/// An error's causes, the direct one first.
pub fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    successors(error.source(), |&error| error.source())
}

/// A message followed by those of its causes that add something.
pub fn with_causes<'a>(words: String, causes: impl Iterator<Item = &'a (dyn Error + 'static)>) -> String {
    causes.map(ToString::to_string).fold(words, |words, more| {
        if words.is_empty() {
            more
        } else if words.contains(&more) {
            words
        } else {
            format!("{words}: {more}")
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("{0}")]
    struct Failed(&'static str, #[source] Option<Box<Failed>>);

    #[test]
    fn each_cause_is_printed_once_after_its_effect() {
        let error = Failed(
            "request failed",
            Some(Box::new(Failed("failed", Some(Box::new(Failed("no route", None)))))),
        );
        assert_eq!(with_causes(error.to_string(), causes(&error)), "request failed: no route");
        assert_eq!(with_causes(String::new(), causes(&error)), "failed: no route");
    }
}
