//! Sends CHECKPOINTs for nonexistent states to one half of the replicas. The other half receives correct
//! ones, but every second one only after the next, and after many for batches far away. It tells only that half that
//! its build can take early checkpoints, and as primary it asks for one with every batch.

use std::collections::BTreeMap;

use super::{Lie, Outgoing, Voice};
use crate::crypto::{Digest, Principal};
use crate::group::Sequence;
use crate::message::wire::added::{Standing, Support};
use crate::message::{Batch, Checkpoint, Message, PrePrepare, wire};

#[derive(Debug, Default)]
pub(super) struct WrongCheckpoints {
    /// The delayed CHECKPOINT for each replica.
    kept: BTreeMap<Principal, Checkpoint>,
}

impl Lie for WrongCheckpoints {
    fn says(&mut self, to: Principal, message: &Message, voice: &mut Voice<'_>) -> Outgoing {
        let checkpoint = match message {
            Message::Checkpoint(checkpoint) => checkpoint,
            Message::Status(_) => {
                let support = if voice.plot.half(to) == 1 { Support::Nobody } else { Support::All };
                return Outgoing::Standing(Standing { support, ..Standing::default() });
            }
            &Message::PrePrepare(PrePrepare { view, sequence, ref batch }) if batch.version == 0 => {
                let batch =
                    wire::batch_of_version(Batch::CHECKPOINT, batch.time, batch.seal, batch.requests.clone());
                voice.plot.tell((view, sequence), [&batch, &batch]);
                return Outgoing::Lie(Box::new(Message::PrePrepare(PrePrepare { view, sequence, batch })));
            }
            _ => return voice.as_told(to, message),
        };
        if voice.plot.half(to) == 1 {
            let mut checkpoint = checkpoint.clone();
            checkpoint.state.0[0] ^= 1;
            return Outgoing::Lie(Box::new(Message::Checkpoint(checkpoint)));
        }
        let Some(kept) = self.kept.remove(&to) else {
            self.kept.insert(to, checkpoint.clone());
            return Outgoing::Nothing;
        };
        voice.say(to, message.clone());
        let limits = &voice.setup.configuration.limits;
        let (window, period) = (limits.window, limits.checkpoint_period);
        for far in 0..=window / period {
            let sequence = Sequence(checkpoint.sequence.0 + window + far * period);
            let state = Digest([0xee; 32]);
            voice.say(to, Message::Checkpoint(Checkpoint { sequence, state, ..checkpoint.clone() }));
        }
        voice.say(to, Message::Checkpoint(kept));
        Outgoing::Nothing
    }
}
