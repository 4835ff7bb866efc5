//! Executes each message of another function once, and in the order of its lane.
//!
//! * *upon a batch of a recovered sender*: say how far its forgotten messages have got, and execute nothing.
//! * *upon a batch for another peer*: say who this is, and execute nothing. The sender decides what follows from that.
//! * *upon a message above its sender's mark*: execute it, raise the mark and keep the reply, also if it is a refusal.
//! * *upon such a message whose call has no room*: end the batch before it, so that it comes again.
//! * *upon any other one*: repeat its reply. If that is gone, the sender was restored, and the outcome is unknown.

use super::{
    budget::Source,
    mail::Way,
    round::{Envelope, NotCalled, Round},
    sending::Halt,
};
use crate::call::numbers_in;
use quorate_formats::{
    state::{
        MIGRATE, RULES_OF_OUTCOMES,
        outbox::{Batch, Message, News, Outcome, Peer, Place, Response, kind},
    },
    target::Target,
};
use quorate_wasm::{CallError, Handler, Input, MESSAGE_BYTES_MAX, Output, Signature};
use uuid::Uuid;

/// Once the replies to a batch are this long, its other messages wait for the next one.
const REPLY_BYTES: usize = 256 << 10;

/// An exit status is how a program refuses its input. Any other export has `fail` for that.
fn has_crashed(halt: &Halt, export: Option<&str>) -> bool {
    export != Some("_start") && CallError::from_bytes(&halt.error).is_some_and(|error| error.is_exit())
}

impl Round<'_> {
    /// `fill` says how full the batch's lane is.
    pub(super) fn deliver(
        &mut self,
        Batch { sender, epoch, peer, answered, unsure_from, messages }: &Batch,
        fill: u64,
    ) -> News {
        if let Some(from) = *unsure_from {
            let marks = self.mail.marks(Way::In, self.state).into_iter();
            let since = marks.filter(|((name, its), _)| name == sender && (from..*epoch).contains(its));
            return News::Forgotten(
                since.map(|((_, epoch), mark)| Place { epoch, number: mark.highest() }).collect(),
            );
        }
        let birth = self.mail.birth(self.state).unwrap_or(self.lineage.id);
        let me = Peer { birth, epoch: self.lineage.epoch };
        let Some((first, _)) = messages.first().filter(|_| *peer == Some(me)) else { return News::Moved(me) };
        // A recovered state learns only here that it has gone back behind messages that have ended.
        self.mail.note_reached(Way::In, sender, *answered, self.state);
        let source = (sender.as_str(), first.epoch);
        let mut mark = self.mail.mark(Way::In, source, self.state);
        let mut replies = self.mail.replies(source, self.state);
        replies.retain(|(number, _)| *number >= first.number);
        let (mut responses, mut bytes) = (Vec::new(), 0);
        for (place, message) in messages {
            if self.is_over() || bytes >= REPLY_BYTES {
                break;
            }
            if place.number > mark.last {
                let response = match self.execute(sender, message, fill) {
                    Ok(response) => response,
                    Err(why) if responses.is_empty() => return News::Wait(why),
                    Err(_) => break,
                };
                mark.raise(place.number);
                replies.push((place.number, response));
            }
            let response = match replies.binary_search_by_key(&place.number, |(number, _)| *number) {
                Ok(kept) => replies[kept].1.clone(),
                Err(_) => Response::new(
                    Outcome::Unknown,
                    "the message had ended before this function was restored, and its reply is gone",
                ),
            };
            bytes += response.body.len();
            responses.push((*place, response));
        }
        self.mail.set_mark(Way::In, source, &mark, self.state);
        self.mail.set_replies(source, &replies, self.state);
        News::Responses(responses)
    }

    /// The reply to a message, or why it has to wait.
    fn execute(&mut self, sender: &str, message: &Message, fill: u64) -> Result<Response, String> {
        let has_kinds = self.rules() >= RULES_OF_OUTCOMES;
        if has_kinds && message.deadline_ms().is_some_and(|deadline_ms| deadline_ms <= self.books.time_ms) {
            self.step();
            let late = Response::new(Outcome::Refused, "the deadline had passed when the message arrived");
            return Ok(late.of_kind(Some(kind::DEADLINE)));
        }
        let target = Target::parse(&message.target);
        let export = match &target {
            Ok(Target::Function { export, .. }) if export != MIGRATE => Some(&**export),
            _ => None,
        };
        let response = match self.output_of(sender, message, export, fill) {
            Ok(Output::Bytes(bytes)) => Response::new(Outcome::Ok, bytes),
            Ok(Output::Number(number)) => Response::new(Outcome::Ok, number.to_string()),
            Err(NotCalled::Waits(why)) => return Err(why),
            Err(NotCalled::Failed(halt)) => {
                self.step();
                let ((kind, detail), id) = (halt.reason(), Uuid::from_bytes(message.id));
                let kind = if has_kinds && has_crashed(&halt, export) { kind::EXIT.into() } else { kind };
                let line = format!(
                    "refused the message {id} from {sender} to {}: {detail} ({kind})\n",
                    message.target
                );
                self.write(&message.cause, line.as_bytes());
                Response::new(Outcome::Refused, detail).of_kind(has_kinds.then_some(&kind))
            }
        };
        Ok(response.within(MESSAGE_BYTES_MAX))
    }

    fn output_of(
        &mut self,
        sender: &str,
        message: &Message,
        export: Option<&str>,
        fill: u64,
    ) -> Result<Output, NotCalled> {
        let failed = |error: CallError| NotCalled::Failed(error.into());
        let module = self.module.clone();
        let export = export.and_then(|name| module.export(name));
        let (export, signature) = export.ok_or_else(|| failed(CallError::UnknownFunction))?;
        let numbers;
        let input = if let Signature::Numbers { operands, .. } = signature {
            numbers = numbers_in(&message.body, operands.len()).map_err(failed)?;
            Input::Numbers(&numbers)
        } else {
            Input::Bytes(&message.body)
        };
        let caller = format!("function:{sender}");
        // A function knows better than its batch how full its lane to itself is.
        let source = if sender == self.lineage.name { Source::Own(sender) } else { Source::Foreign(fill) };
        let envelope = Envelope {
            message,
            source,
            can_wait: true,
            caller,
            request: Some(message.id),
            reply: Vec::new(),
        };
        self.call(Handler::Export(export, input), envelope)
    }
}
