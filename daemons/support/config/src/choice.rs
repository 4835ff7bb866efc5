//! Settings whose value is one of several words.

/// A setting whose value is one of several words.
pub(super) trait Choice {
    /// The valid words, for error messages.
    fn expected(&self) -> String {
        listed(self.words())
    }
    /// The valid words.
    fn words(&self) -> &'static [&'static str];
    /// The current word.
    fn word(&self) -> &'static str;
    /// Sets the value; returns `false` for an unknown word.
    fn choose(&mut self, word: &str) -> bool;
}

/// Words as in `"auto", "open" or "tokens"`.
pub(super) fn listed(words: &[&str]) -> String {
    let all = format!("\"{}\"", words.join("\", \""));
    all.rsplit_once(", ").map(|(others, last)| format!("{others} or {last}")).unwrap_or(all)
}

macro_rules! choice {
    ($of:ty, $($word:literal => $value:path),+) => {
        impl Choice for $of {
            fn words(&self) -> &'static [&'static str] {
                &[$($word),+]
            }
            fn word(&self) -> &'static str {
                match self {
                    $($value => $word,)+
                }
            }
            fn choose(&mut self, word: &str) -> bool {
                match word {
                    $($word => *self = $value,)+
                    _ => return false,
                }
                true
            }
        }
    };
}

choice!(super::Access, "auto" => super::Access::Auto, "open" => super::Access::Open, "tokens" => super::Access::Tokens);
choice!(super::PodBackend, "process" => super::PodBackend::Process, "kubernetes" => super::PodBackend::Kubernetes);
choice!(super::InternalTls, "on" => super::InternalTls::On, "off" => super::InternalTls::Off);
choice!(super::Scaling, "on" => super::Scaling::On, "paused" => super::Scaling::Paused);
choice!(super::Sleep, "on" => super::Sleep::On, "off" => super::Sleep::Off);
choice!(super::Spread, "hard" => super::Spread::Hard, "soft" => super::Spread::Soft);
choice!(super::Upgrades, "final" => super::Upgrades::Final, "reversible" => super::Upgrades::Reversible);
choice!(super::Durability, "disk" => super::Durability::Disk, "process" => super::Durability::Process);

impl Choice for quorate_scaler::policy::Name {
    fn expected(&self) -> String {
        "a scaling policy (balanced, lean, strict, threshold>4, hpa-80, hpa-50, keda-5, keda-1, kpa, tt, dc2-mm1 or \
         dc2-mmk)".into()
    }

    fn words(&self) -> &'static [&'static str] {
        Self::WORDS
    }

    fn word(&self) -> &'static str {
        self.as_str()
    }

    fn choose(&mut self, word: &str) -> bool {
        word.parse().map(|name| *self = name).is_ok()
    }
}
