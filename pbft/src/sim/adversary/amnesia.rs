//! Sometimes loses its disk and memory, and starts again with its old key as if it had never sent anything.
//! Crashes delete its disk, too. It tells the others that they have forgotten records.

use super::{Incoming, Lie, Voice};
use crate::crypto::Principal;
use crate::message::wire::added::{self, Rewound, Standing};
use crate::message::{Message, Unverified, Versions};

#[derive(Debug)]
pub(super) struct Amnesia;

impl Lie for Amnesia {
    fn hears(&mut self, message: &Unverified<Message>, voice: &mut Voice<'_>) -> Incoming {
        if let (Principal::Replica(replica), Message::Status(_)) = (message.sender, &message.body)
            && let Some(Standing { began, .. }) = added::standing_in_status(&message.bytes)
        {
            let versions = Versions { newest: 0 };
            let bytes = added::encode_rewound(&versions, Rewound { replica, began });
            let lie = Message::Versions(versions).proven_as(bytes, voice.plot.keys(voice.me), message.sender);
            voice.pass_on(message.sender, lie);
        }
        voice.forgets = voice.random.chance(5);
        Incoming::Truth
    }
}
