//! The messages between the daemons and pods, generated from `proto/quorate/v1/quorate.proto`, and limits
//! that both ends use.

use bytes::Bytes;
use std::time::Duration;

#[allow(missing_docs, clippy::all, unreachable_pub, reason = "generated code")]
mod generated {
    include!("proto/quorate.v1.rs");
}

pub use generated::*;

/// The largest size of a message with several operations or outcomes. A single one may be larger.
pub const BATCH_BYTES: usize = 1 << 20;

/// The largest accepted message. The limits of digits and of deployed functions bound its values, and
/// [`BATCH_BYTES`] its batches.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// Splits a batch into messages of at most [`BATCH_BYTES`].
pub fn split<T>(batch: Vec<T>, bytes: impl Fn(&T) -> usize) -> impl Iterator<Item = Vec<T>> {
    let mut rest = batch.into_iter().peekable();
    std::iter::from_fn(move || {
        let first = rest.next()?;
        let mut left = BATCH_BYTES.saturating_sub(bytes(&first));
        let mut message = vec![first];
        while let Some(next) = rest.next_if(|next| match left.checked_sub(bytes(next)) {
            Some(now) => {
                left = now;
                true
            }
            None => false,
        }) {
            message.push(next);
        }
        Some(message)
    })
}

impl Operation {
    /// The bytes of its operands.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let operands: usize = self.operands.iter().map(Bytes::len).sum();
        self.left.len() + self.right.len() + operands + self.state_call.len()
    }
}

impl Outcome {
    /// The bytes of its value, its receipt and its log.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let value = match &self.result {
            Some(outcome::Result::Value(value)) => value.len(),
            _ => 0,
        };
        value + self.receipt.len() + self.chain.len() + self.log.len()
    }
}

impl Usage {
    /// The length of the steps in a [`UsageResponse`].
    pub const STEP_MS: u64 = 10_000;

    /// The same calls, each of which took this time.
    #[must_use]
    pub fn after(self, latency: Duration) -> Self {
        let latency_max_us = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        Self { latency_us: latency_max_us.saturating_mul(self.calls), latency_max_us, ..self }
    }

    /// Adds other calls.
    pub fn include(&mut self, other: Self) {
        *self = Self {
            calls: self.calls.saturating_add(other.calls),
            errors: self.errors.saturating_add(other.errors),
            fuel: self.fuel.saturating_add(other.fuel),
            fuel_max: self.fuel_max.max(other.fuel_max),
            latency_us: self.latency_us.saturating_add(other.latency_us),
            latency_max_us: self.latency_max_us.max(other.latency_max_us),
        };
    }
}

/// The length of the intervals for which a [`FunctionSample`] reports expected operations.
pub const AHEAD_WIDTH: Duration = Duration::from_millis(250);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_split_by_its_bytes_and_nothing_is_lost() {
        let operation = |(tag, bytes): (u64, usize)| Operation {
            tag,
            operands: vec![vec![0; bytes].into()],
            ..Operation::default()
        };
        let sizes = [10, BATCH_BYTES - 20, 20, BATCH_BYTES * 2, 1, 1];
        let batch: Vec<_> = (0..).zip(sizes).map(operation).collect();
        let tags: Vec<Vec<u64>> =
            split(batch, Operation::bytes).map(|message| message.iter().map(|o| o.tag).collect()).collect();
        assert_eq!(tags, [vec![0, 1], vec![2], vec![3], vec![4, 5]]);
    }
}
