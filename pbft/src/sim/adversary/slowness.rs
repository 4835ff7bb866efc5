//! Is as slow as possible without being replaced. As primary, it delays its batches and NEW-VIEWs for nearly as
//! long as others wait before they change the view. Or it delays its batches to one backup only, and does not vote, so
//! that the others have to wait for that one. It always announces more batches than it has. As backup, it delays its
//! answers, but for less time than clients wait before they ask all replicas; and it answers at once whenever a client can
//! compare it with all others, because the request came from the client itself.

use super::{Incoming, Lie, Outgoing, Voice};
use crate::crypto::Principal;
use crate::group::{ClientId, Timestamp};
use crate::message::{Message, Progress, Status, Unverified};

use super::super::random::Random;

#[derive(Debug)]
pub(super) struct Slowness {
    /// The delay in percent of the time-out.
    share: u32,
    /// Whether only one backup gets its batches late.
    to_one: bool,
    /// Of how many answers it delays one.
    one_of: u64,
    /// The last request that a client sent it directly.
    asked: Option<(ClientId, Timestamp)>,
}

impl Slowness {
    pub(super) fn new(random: &mut Random) -> Self {
        let share = 40 + u32::try_from(random.below(60)).expect("a small number");
        Self { share, one_of: 1 + random.below(3) * 4, to_one: random.chance(500), asked: None }
    }
}

impl Lie for Slowness {
    fn says(&mut self, to: Principal, message: &Message, voice: &mut Voice<'_>) -> Outgoing {
        let (settings, client_settings) = (&voice.setup.settings, &voice.setup.client_settings);
        let leads = voice.plot.group.primary(message.view()) == voice.me;
        match message {
            Message::PrePrepare(_) if self.to_one && voice.others().last() != Some(to) => Outgoing::Truth,
            Message::Commit(_) if self.to_one && leads => Outgoing::Nothing,
            Message::PrePrepare(_) | Message::NewView(_) => {
                Outgoing::Late(settings.view_timeout * self.share / 100)
            }
            Message::Status(status) if leads => {
                let slots = [&status.slots[..], &[Progress::PrePrepared as u8]].concat().into();
                Outgoing::Lie(Box::new(Message::Status(Status { slots, ..status.clone() })))
            }
            Message::Reply(reply) => {
                let first = reply.answers.first().map(|answer| (reply.client, answer.timestamp));
                if leads || first == self.asked || voice.random.below(self.one_of) > 0 {
                    return Outgoing::Truth;
                }
                Outgoing::Late(client_settings.retry_after * self.share / 150) // with jitter, they wait for 75 %
            }
            _ => Outgoing::Truth,
        }
    }

    fn hears(&mut self, message: &Unverified<Message>, _: &mut Voice<'_>) -> Incoming {
        if let (Principal::Client(client), Message::Request(request)) = (message.sender, &message.body) {
            self.asked = Some((client, request.first));
        }
        Incoming::Truth
    }
}
