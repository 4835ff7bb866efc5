use std::fmt;
use std::str::FromStr;

use super::Policy;
use super::conditions::Conditions;
use super::dc2::{Dc2, QueueModel};
use super::hpa::Hpa;
use super::keda::Keda;
use super::kpa::Kpa;
use super::predictive::{Predictive, PredictiveSettings};
use super::target_tracking::TargetTracking;
use super::threshold::{Threshold, ThresholdSettings};
use crate::decision::Decision;
use crate::observation::Observation;

macro_rules! names {
    ($($(#[$doc:meta])* $name:ident = $text:literal,)* ; $($old:ident = $old_text:literal => $same:ident,)*) => {
        /// The name of a policy with its constants, for tables, configurations and commands.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
        #[non_exhaustive]
        pub enum Name {
            $($(#[$doc])* #[cfg_attr(feature = "serde", serde(rename = $text))] $name,)*
            $(
                #[doc = concat!("The former name of an earlier `", stringify!($same), "`, and now the same.")]
                #[cfg_attr(feature = "serde", serde(rename = $old_text))]
                $old,
            )*
        }

        impl Name {
            /// All policies in the order of the tables.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// All names as text, in the same order.
            pub const WORDS: &[&str] = &[$($text,)*];

            /// The name as text.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$name => $text,)* $(Self::$old => $old_text,)* }
            }

            const FORMER: &[Self] = &[$(Self::$old,)*];
        }
    };
}

names! {
    /// [`Threshold`] with a threshold of 4.
    Threshold = "threshold>4",
    /// [`Hpa`] at 80 %.
    Hpa80 = "hpa-80",
    /// [`Hpa`] at 50 %.
    Hpa50 = "hpa-50",
    /// [`Keda`] with 5 messages per slot.
    Keda5 = "keda-5",
    /// [`Keda`] with 1 message per slot.
    Keda1 = "keda-1",
    /// [`Kpa`].
    Kpa = "kpa",
    /// [`TargetTracking`].
    TargetTracking = "tt",
    /// [`Dc2`] with a queue at each pod.
    Dc2PerPod = "dc2-mm1",
    /// [`Dc2`] with one queue.
    Dc2Pooled = "dc2-mmk",
    /// [`Predictive`] with few pods and longer waiting times.
    Lean = "lean",
    /// [`Predictive`], the default of the platform.
    Balanced = "balanced",
    /// [`Predictive`] with short waiting times and more pods.
    Strict = "strict",
    ;
    CandidateLean = "candidate-lean" => Lean,
    CandidateBalanced = "candidate-balanced" => Balanced,
    CandidateStrict = "candidate-strict" => Strict,
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// No policy has this name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown policy {0:?}; the policies are {names}", names = names())]
pub struct UnknownName(pub String);

fn names() -> String {
    Name::WORDS.join(", ")
}

impl FromStr for Name {
    type Err = UnknownName;

    fn from_str(text: &str) -> Result<Self, UnknownName> {
        let mut known = Self::ALL.iter().chain(Self::FORMER).copied();
        known.find(|name| name.as_str() == text).ok_or_else(|| UnknownName(text.into()))
    }
}

macro_rules! any {
    ($($(#[$doc:meta])* $kind:ident,)*) => {
        /// One of the policies of this crate, chosen at run time.
        #[derive(Clone, Debug)]
        #[expect(clippy::large_enum_variant, reason = "there is one a layer, and it must not be behind a pointer")]
        #[non_exhaustive]
        pub enum AnyPolicy { $($(#[$doc])* $kind($kind),)* }

        /// The state of an [`AnyPolicy`] between ticks.
        #[derive(Clone, Debug, PartialEq)]
        #[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(rename_all = "snake_case"))]
        #[expect(clippy::large_enum_variant, reason = "as the policy is")]
        #[non_exhaustive]
        pub enum AnyState { $($(#[$doc])* $kind(<$kind as Policy>::State),)* }

        impl Policy for AnyPolicy {
            type State = AnyState;

            fn decide(&mut self, observation: &Observation) -> Decision {
                match self { $(Self::$kind(policy) => policy.decide(observation),)* }
            }

            /// Ignores the state of another policy.
            fn restore(&mut self, state: AnyState) {
                match (self, state) {
                    $((Self::$kind(policy), AnyState::$kind(state)) => policy.restore(state),)*
                    _ => {}
                }
            }

            fn state(&self) -> AnyState {
                match self { $(Self::$kind(policy) => AnyState::$kind(policy.state()),)* }
            }
        }
    };
}

any! {
    /// A fixed threshold.
    Threshold,
    /// The policy of Kubernetes.
    Hpa,
    /// The policy of KEDA.
    Keda,
    /// The policy of Knative.
    Kpa,
    /// The policy of AWS.
    TargetTracking,
    /// A policy with a queueing model.
    Dc2,
    /// The project's own policy.
    Predictive,
}

impl AnyPolicy {
    /// Creates the policy with this name, without any observations.
    #[must_use]
    pub fn new(name: Name, conditions: &Conditions) -> Self {
        let predictive = |settings| Self::Predictive(Predictive::new(settings, conditions));
        match name {
            Name::Threshold => Self::Threshold(Threshold::new(ThresholdSettings {
                tick: conditions.tick,
                pods_min: conditions.pods_min,
                ..ThresholdSettings::default()
            })),
            Name::Hpa80 => Self::Hpa(Hpa::new(0.8, conditions)),
            Name::Hpa50 => Self::Hpa(Hpa::new(0.5, conditions)),
            Name::Keda5 => Self::Keda(Keda::new(5, conditions)),
            Name::Keda1 => Self::Keda(Keda::new(1, conditions)),
            Name::Kpa => Self::Kpa(Kpa::new(conditions)),
            Name::TargetTracking => Self::TargetTracking(TargetTracking::new(conditions)),
            Name::Dc2PerPod => Self::Dc2(Dc2::new(QueueModel::PerPod, conditions)),
            Name::Dc2Pooled => Self::Dc2(Dc2::new(QueueModel::Pooled, conditions)),
            Name::Lean | Name::CandidateLean => predictive(PredictiveSettings::LEAN),
            Name::Balanced | Name::CandidateBalanced => predictive(PredictiveSettings::BALANCED),
            Name::Strict | Name::CandidateStrict => predictive(PredictiveSettings::STRICT),
        }
    }
}
