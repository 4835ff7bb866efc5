use crate::decision::{Decision, Reason};
use crate::window::Recent;

/// The number of former recommendations that are compared with a lower one: 300 s with one every 15 s
/// (`--horizontal-pod-autoscaler-downscale-stabilization`).
const RECOMMENDATIONS: usize = 20;

/// The stabilisation of Kubernetes' horizontal pod autoscaler without `behavior`: a recommendation below the
/// current number is replaced by the largest one of the last 300 s, but at most the current number. A higher
/// one is limited to `max(4, 2·cur)` (`calculateScaleUpLimit` in its `horizontal.go`).
#[derive(Clone, Debug, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(transparent))]
pub(super) struct Stabilised(Recent<u32>);

impl Stabilised {
    pub(super) fn new() -> Self {
        Self(Recent::new(RECOMMENDATIONS))
    }

    pub(super) fn decide(&mut self, recommended: u32, current: u32, reason: Reason, decision: &mut Decision) {
        self.0.push(recommended, RECOMMENDATIONS);
        decision.replace(recommended, reason);
        if recommended < current {
            let largest = self.0.iter().max().unwrap_or(recommended);
            decision.replace(largest.min(current), Reason::Hold);
        }
        let most = current.saturating_mul(2).max(4);
        decision.replace(decision.desired.min(most), Reason::StepUp);
    }

    pub(super) fn fit(&mut self) {
        self.0.fit(RECOMMENDATIONS);
    }
}
