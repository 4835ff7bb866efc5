//! Executes each message of another function once, and in the order of its lane.
//!
//! * *upon a batch of a recovered sender*: say how far its forgotten messages have got, and execute nothing.
//! * *upon a batch for another peer*: say who this is, and execute nothing. The sender decides what follows from that.
//! * *upon a message above its sender's mark*: execute it, raise the mark and keep the reply, also if it is a refusal.
//! * *upon any other one*: repeat its reply. If that is gone, the sender was restored, and the outcome is unknown.

use super::{
    mail::Way,
    round::{Envelope, Round},
};
use crate::call::{numbers_in, reason};
use bytes::Bytes;
use quorate_formats::{
    state::{
        MIGRATE,
        outbox::{Batch, Message, News, Outcome, Peer, Place, Response},
    },
    target::Target,
};
use quorate_wasm::{CallError, Handler, Input, MESSAGE_BYTES_MAX, Output, Signature};
use uuid::Uuid;

/// Once the replies to a batch are this long, its other messages wait for the next one.
const REPLY_BYTES: usize = 256 << 10;

impl Round<'_> {
    pub(super) fn deliver(
        &mut self,
        Batch { sender, epoch, peer, answered, remembered, messages }: &Batch,
    ) -> News {
        if let Some(remembered) = remembered {
            let marks = self.mail.marks(Way::In, self.state).into_iter();
            let since =
                marks.filter(|((name, its), _)| name == sender && (remembered.epoch..*epoch).contains(its));
            return News::Forgotten(
                since.map(|((_, epoch), mark)| Place { epoch, number: mark.last }).collect(),
            );
        }
        let birth = self.mail.birth(self.state).unwrap_or(self.lineage.id);
        let me = Peer { birth, epoch: self.lineage.epoch };
        let Some((first, _)) = messages.first().filter(|_| *peer == Some(me)) else { return News::Moved(me) };
        let mut mark = self.mail.mark(Way::In, (sender, first.epoch), self.state);
        mark.replies.retain(|(number, _)| *number >= first.number);
        if answered.epoch == first.epoch && answered.number > mark.last {
            // This state has gone back behind messages that have ended.
            let unreported = answered.number.saturating_sub(mark.last.max(mark.undone));
            self.mail.change_lost(sender, self.state, |lost| lost.received += unreported);
            mark.last = answered.number;
        }
        let (mut responses, mut bytes) = (Vec::new(), 0);
        for (place, message) in messages {
            if self.is_over() || bytes >= REPLY_BYTES {
                break;
            }
            if place.number > mark.last {
                mark.last = place.number;
                mark.replies.push((place.number, self.execute(sender, message)));
                if place.number <= mark.undone {
                    self.mail.change_lost(sender, self.state, |lost| {
                        lost.received = lost.received.saturating_sub(1)
                    });
                }
            }
            let response = match mark.replies.binary_search_by_key(&place.number, |(number, _)| *number) {
                Ok(kept) => mark.replies[kept].1.clone(),
                Err(_) => Response::new(
                    Outcome::Unknown,
                    "the message had ended before this function was restored, and its reply is gone",
                ),
            };
            bytes += response.body.len();
            responses.push((*place, response));
        }
        self.mail.set_mark(Way::In, (sender, first.epoch), &mark, self.state);
        News::Responses(responses)
    }

    fn execute(&mut self, sender: &str, message: &Message) -> Response {
        let response = match self.output_of(sender, message) {
            Ok(Output::Bytes(bytes)) => Response::new(Outcome::Ok, bytes),
            Ok(Output::Number(number)) => Response::new(Outcome::Ok, number.to_string()),
            Err(error) => {
                self.step();
                let ((kind, detail), id) = (reason(&error), Uuid::from_bytes(message.id));
                let line = format!(
                    "refused the message {id} from {sender} to {}: {detail} ({kind})\n",
                    message.target
                );
                self.write(&message.cause, line.as_bytes());
                Response::new(Outcome::Refused, detail)
            }
        };
        response.within(MESSAGE_BYTES_MAX)
    }

    fn output_of(&mut self, sender: &str, message: &Message) -> Result<Output, Bytes> {
        let (module, target) = (self.module.clone(), Target::parse(&message.target));
        let export = match &target {
            Ok(Target::Function { export, .. }) if export != MIGRATE => module.export(export),
            _ => None,
        };
        let (export, signature) = export.ok_or_else(|| CallError::UnknownFunction.to_bytes())?;
        let numbers;
        let input = if let Signature::Numbers { operands, .. } = signature {
            numbers = numbers_in(&message.body, operands.len()).map_err(|error| error.to_bytes())?;
            Input::Numbers(&numbers)
        } else {
            Input::Bytes(&message.body)
        };
        let caller = format!("function:{sender}");
        let envelope =
            Envelope { cause: &message.cause, caller, request: Some(message.id), reply: Vec::new() };
        self.call(Handler::Export(export, input), envelope)
    }
}
