//! Abandons operations that are never answered, so that they do not block the client's window.

use super::{Client, RequestId};
use crate::time::Instant;

impl Client {
    /// The oldest ordered operation without an outcome, or else the oldest read. When the window is full, it has
    /// to finish or be [abandoned](Self::abandon) before the client accepts another one. When later results exceed
    /// `reply_bytes_max`, the client accepts ordered operations, but sends them only after that.
    #[must_use]
    pub fn oldest(&self) -> Option<RequestId> {
        self.window.iter().next().map(|(_, operation)| operation.id)
    }

    /// Abandons an operation, which will then have no outcome. The group may or may not execute it, but no
    /// longer after it has executed a later operation of this client. Returns whether the operation was
    /// unfinished.
    pub fn abandon(&mut self, now: Instant, request: RequestId) -> bool {
        self.now = now;
        let Some(timestamp) = self.window.find(request) else { return false };
        // An operation that was not sent yet is not in a bundle.
        self.unsent.retain(|unsent| *unsent != timestamp);
        self.close(timestamp);
        true
    }
}

#[cfg(test)]
#[cfg(feature = "sim")]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::client::{ClientAction, ClientSettings, Options, SubmitRefused};
    use crate::crypto::{Keychain, Principal};
    use crate::group::{ClientId, Configuration, Incarnation, Timestamp};
    use crate::message::Message;

    /// A client with a window of two operations.
    fn client() -> Client {
        let mut configuration = Configuration::fixture(1, 1);
        configuration.limits.client_window = 2;
        configuration.limits.operation_bytes_max = 1 << 20;
        let (me, keys) = (Principal::Client(ClientId(0)), configuration.public_keys());
        let keychain = Keychain::fast(configuration.scope(), keys, me);
        let settings = ClientSettings::default();
        Client::new(configuration, ClientId(0), Incarnation(1), keychain, settings)
    }

    /// The number of messages that a client sends at this time, in milliseconds.
    #[cfg(feature = "runtime")]
    fn sent_at(client: &mut Client, millis: u64) -> usize {
        let now = Instant(0) + std::time::Duration::from_millis(millis);
        client.handle_timeout(now);
        std::iter::from_fn(|| client.poll_action(now)).count()
    }

    #[test]
    #[cfg(feature = "runtime")]
    fn a_late_read_is_blocked_until_the_oldest_operation_is_given_up() {
        let mut client = client();
        let [write, _] = [false, true].map(|read_only| {
            client
                .submit(Instant(0), Bytes::new(), Options { read_only, receipt: false })
                .expect("there is room")
        });
        assert_eq!((sent_at(&mut client, 0), client.is_blocked()), (2, false));
        assert_eq!((sent_at(&mut client, 100), client.is_blocked()), (0, true));
        assert!(client.abandon(client.now, write));
        assert_eq!((sent_at(&mut client, 100), client.is_blocked()), (1, false));
    }

    #[test]
    #[cfg(feature = "runtime")]
    fn a_copy_in_transit_is_given_up_with_the_connection_to_the_primary() {
        let mut client = client();
        client.submit(Instant(0), vec![0; 1 << 20].into(), Options::default()).expect("there is room");
        assert_eq!(sent_at(&mut client, 0), 1);
        client.on_connected(crate::group::ReplicaId(1));
        assert_eq!(sent_at(&mut client, 200), 0);
        client.on_connected(client.primary());
        assert_eq!(sent_at(&mut client, 400), 1);
    }

    #[test]
    fn window_opens_when_the_oldest_operation_is_given_up() {
        let mut client = client();
        let now = Instant(1);
        let submit =
            |client: &mut Client| client.submit(now, Bytes::from_static(b"12345678"), Options::default());
        assert_eq!(client.oldest(), None);
        let first = submit(&mut client).expect("the window is open");
        while client.poll_action(now).is_some() {}
        submit(&mut client).expect("there is room for two");
        assert!(matches!(submit(&mut client), Err(SubmitRefused::WindowFull { in_flight: 2, limit: 2 })));
        assert_eq!(client.oldest(), Some(first));
        assert!(client.abandon(now, first));
        assert!(!client.abandon(now, first), "it is given up already");
        submit(&mut client).expect("there is room again");
        assert_eq!(client.in_flight(), 2);
        // Later requests tell the group that the client no longer waits for the first one.
        let floors = std::iter::from_fn(|| client.poll_action(now)).filter_map(|action| match action {
            ClientAction::Send { message, .. } => match message.body {
                Message::Request(request) => Some(request.floor),
                _ => None,
            },
            _ => None,
        });
        assert_eq!(floors.collect::<Vec<_>>(), [Timestamp(2)]);
    }
}
