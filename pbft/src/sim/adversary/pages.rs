//! Sends wrong pages in state transfers, or wrong digests to one half of the replicas, and wrong batches to
//! replicas that request one. It calls these batches committed, and offers its latest state to replicas that fetch another one.

use bytes::Bytes;

use super::{Incoming, Lie, Outgoing, Voice};
use crate::crypto::Principal;
use crate::message::{Body, Certificate, Committed, Message, Space, Unverified, wire};

#[derive(Debug, Default)]
pub(super) struct WrongPages {
    /// The last certificate that it has sent.
    latest: Option<Certificate>,
}

impl Lie for WrongPages {
    fn says(&mut self, to: Principal, message: &Message, voice: &mut Voice<'_>) -> Outgoing {
        match message {
            Message::MetaData(meta_data) if voice.plot.half(to) == 1 => {
                let mut meta_data = meta_data.clone();
                for (_, branch) in &mut meta_data.partitions {
                    branch.children.iter_mut().for_each(|(_, digest)| digest.0[0] ^= 1);
                }
                Outgoing::Lie(Box::new(Message::MetaData(meta_data)))
            }
            Message::Data(data) => {
                let mut data = data.clone();
                // A wrong last page is noticed latest.
                let mut pages = data.pages.iter_mut().rev();
                if let Some(page) = pages.find(|page| page.at.space == Space::Service) {
                    page.bytes = Bytes::from_static(b"never written");
                }
                Outgoing::Lie(Box::new(Message::Data(data)))
            }
            Message::Body(Body { sequence, .. }) => {
                let batch = wire::batch(7, false, [].into());
                let digest = voice.plot.digest(&batch);
                voice.say(to, Message::Committed(Committed { sequence: *sequence, digest }));
                Outgoing::Lie(Box::new(Message::Body(Body { sequence: *sequence, batch })))
            }
            Message::Stable(certificate) => {
                self.latest = Some(certificate.clone());
                Outgoing::Truth
            }
            _ => Outgoing::Truth,
        }
    }

    fn hears(&mut self, message: &Unverified<Message>, voice: &mut Voice<'_>) -> Incoming {
        if let (Message::Fetch(fetch), Some(latest)) = (&message.body, &self.latest)
            && latest.sequence > fetch.sequence
        {
            voice.say(message.sender, Message::Stable(latest.clone()));
        }
        Incoming::Truth
    }
}
