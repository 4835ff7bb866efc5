//! What the connections of a replica ask it and tell it.

use std::rc::Rc;

use bytes::Bytes;

use super::Shared;
use crate::{
    crypto::{NewKey, Principal},
    group::ReplicaId,
    message::{Message, Unverified},
    replica::Input,
    runtime::{
        TransportSettings,
        connection::ConnectionWriter,
        dial::{Dialler, same_group},
        frame::{self, Challenge, Hello, Refusal},
    },
    service::Service,
};

impl<S: Service> Dialler for Shared<S> {
    fn transport(&self) -> &TransportSettings {
        &self.transport
    }

    fn frame_bytes_max(&self) -> usize {
        self.transport.frame_bytes_max(self.inner.borrow().replica.configuration())
    }

    fn seed(&self) -> [u8; 32] {
        self.inner.borrow_mut().rng.next_seed()
    }

    fn hello(&self) -> Bytes {
        let replica = &self.inner.borrow().replica;
        frame::hello(replica.configuration(), &self.genesis.0, replica.keychain().announcement())
    }

    fn check_hello(&self, hello: &Hello) -> Result<(), Refusal> {
        same_group(hello, self.inner.borrow().replica.configuration())
    }

    fn on_hello(
        &self,
        peer: ReplicaId,
        outgoing: &Rc<ConnectionWriter>,
        challenge: Challenge,
        new_key: NewKey,
    ) -> Result<(), Refusal> {
        self.on_new_key(new_key)?;
        let inner = &mut *self.inner.borrow_mut();
        let join = frame::join(inner.replica.keychain(), Principal::Replica(peer), &challenge, None);
        outgoing.put_bytes(&join.expect("keys are renewed before anybody is dialled"));
        outgoing.flush();
        inner.routes.make(Principal::Replica(peer)).dialled = Some(Rc::clone(outgoing));
        Ok(())
    }

    fn on_new_key(&self, new_key: NewKey) -> Result<(), Refusal> {
        self.inner.borrow_mut().accept_key(&new_key).map(drop)
    }

    fn on_former_key(&self, _: Option<ReplicaId>, former: &NewKey) {
        let inner = &mut *self.inner.borrow_mut();
        if let Some(epoch) = inner.replica.keychain().epoch_after(former) {
            tracing::warn!(replica = %inner.replica.id(), "the clock was set back since an earlier start");
            inner.renew_key(epoch);
        }
    }

    fn on_message(&self, message: Unverified<Message>) -> bool {
        let inner = &mut *self.inner.borrow_mut();
        let before = inner.replica.wasted();
        inner.feed(&self.clock, Input::Message(message));
        inner.replica.wasted() == before
    }

    fn on_part(&self, from: Principal) {
        self.inner.borrow_mut().replica.handle(self.clock.now(), Input::Arriving(from));
    }

    fn on_unknown(&self) {
        self.inner.borrow_mut().unknown += 1;
    }

    fn configuration(&self) -> u64 {
        self.inner.borrow().replica.configuration().number
    }

    fn configured(&self) -> Option<Unverified<Message>> {
        let replica = &self.inner.borrow().replica;
        replica.configuration().operator.is_some().then(|| replica.configured())
    }

    fn on_read(&self, restrained: bool) {
        self.inner.borrow_mut().restrained += u64::from(restrained);
        self.fed.notify_one();
    }

    fn on_end(&self, peer: ReplicaId, outgoing: &Rc<ConnectionWriter>, refusal: Option<&Refusal>) {
        let inner = &mut *self.inner.borrow_mut();
        inner.refuse(refusal);
        inner.routes.leave(Principal::Replica(peer), outgoing);
        self.fed.notify_one();
    }
}
