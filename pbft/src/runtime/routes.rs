//! The connections to each principal.

use std::rc::Rc;

use super::{connection::ConnectionWriter, frame};
use crate::{
    bandwidth::is_large,
    crypto::Principal,
    group::{Incarnation, ReplicaId},
    message::{Message, Unverified},
};

/// The most incoming connections of a principal. The oldest is closed first.
const CONNECTIONS_PER_PEER: usize = 2;

/// The connections to each principal.
pub(super) struct Routes {
    /// The replica whose connections these are.
    pub(super) me: ReplicaId,
    /// By index: the outgoing connection, if there is one, and the incoming ones.
    pub(super) replicas: Vec<Route>,
    /// By index.
    pub(super) clients: Vec<Route>,
    /// Connections with something to flush.
    pub(super) dirty: Vec<Rc<ConnectionWriter>>,
}

#[derive(Default)]
pub(super) struct Route {
    pub(super) dialled: Option<Rc<ConnectionWriter>>,
    /// The incoming connections, latest first. This is an array without an allocation, because with many
    /// clients it is not in the cache.
    pub(super) came_in: [Option<Rc<ConnectionWriter>>; CONNECTIONS_PER_PEER],
    /// What the JOIN on the latest of them has named, while that connection lasts.
    pub(super) incarnation: Option<Incarnation>,
}

impl Route {
    pub(super) fn is_connected(&self) -> bool {
        self.all().next().is_some()
    }

    /// All connections.
    pub(super) fn all(&self) -> impl Iterator<Item = &Rc<ConnectionWriter>> {
        self.dialled.iter().chain(self.came_in.iter().flatten())
    }
}

impl Routes {
    fn get_mut(&mut self, principal: Principal) -> Option<&mut Route> {
        match principal {
            Principal::Replica(id) => self.replicas.get_mut(id.index()),
            Principal::Client(id) => self.clients.get_mut(id.index()),
        }
    }

    /// The route to a principal that the keychain has accepted. It may have been added since the start.
    pub(super) fn make(&mut self, principal: Principal) -> &mut Route {
        let (routes, index) = match principal {
            Principal::Replica(id) => (&mut self.replicas, id.index()),
            Principal::Client(id) => (&mut self.clients, id.index()),
        };
        routes.resize_with(routes.len().max(index + 1), Route::default);
        &mut routes[index]
    }

    /// The incoming connections of a principal, except for one.
    pub(super) fn beside(
        &mut self,
        principal: Principal,
        this: &Rc<ConnectionWriter>,
    ) -> Vec<Rc<ConnectionWriter>> {
        let all = self.get_mut(principal).into_iter().flat_map(|route| route.came_in.iter().flatten());
        all.filter(|other| !Rc::ptr_eq(other, this)).cloned().collect()
    }

    /// Whether a higher incarnation of a client is connected.
    pub(super) fn has_higher(&self, principal: Principal, incarnation: Option<Incarnation>) -> bool {
        let Principal::Client(id) = principal else { return false };
        incarnation.is_some()
            && self.clients.get(id.index()).is_some_and(|route| route.incarnation > incarnation)
    }

    /// Makes a connection the latest incoming one of a principal.
    pub(super) fn join(
        &mut self,
        principal: Principal,
        incarnation: Option<Incarnation>,
        outgoing: &Rc<ConnectionWriter>,
    ) {
        self.leave(principal, outgoing);
        let route = self.make(principal);
        route.incarnation = incarnation;
        route.came_in.rotate_right(1);
        if let Some(oldest) = route.came_in[0].replace(Rc::clone(outgoing)) {
            oldest.close(); // limits the connections of each principal
        }
    }

    /// Closes the outgoing connection to a replica that has joined with a new key, because the replica has
    /// restarted. If its machine had crashed, the old connection would be dead, and TCP would need minutes to
    /// notice.
    pub(super) fn forget_dialled(&mut self, principal: Principal) {
        if let Some(dead) = self.get_mut(principal).and_then(|route| route.dialled.take()) {
            dead.close();
        }
    }

    pub(super) fn leave(&mut self, principal: Principal, outgoing: &Rc<ConnectionWriter>) {
        let Some(route) = self.get_mut(principal) else { return };
        if route.came_in[0].as_ref().is_some_and(|latest| Rc::ptr_eq(latest, outgoing)) {
            route.incarnation = None;
        }
        for slot in &mut route.came_in {
            slot.take_if(|known| Rc::ptr_eq(known, outgoing));
        }
        route.came_in.sort_by_key(Option::is_none); // keeps the order of the others
        if route.dialled.as_ref().is_some_and(|known| Rc::ptr_eq(known, outgoing)) {
            route.dialled = None;
        }
    }

    /// The connection for a message to a principal.
    fn best(&mut self, to: Principal, is_large: bool) -> Option<Rc<ConnectionWriter>> {
        // Two replicas dial each other. Both use what the lower one dialled: then TCP acknowledges a message
        // with the next one in the other direction, and needs no packet for that. Large messages take the other
        // connection, so that no vote waits behind them.
        let answers = matches!(to, Principal::Replica(id) if (id < self.me) != is_large);
        let Route { dialled, came_in: [latest, _], .. } = self.get_mut(to)?;
        let (first, second) = if answers { (latest, dialled) } else { (dialled, latest) };
        first.as_ref().or(second.as_ref()).cloned()
    }

    pub(super) fn send(&mut self, to: Principal, message: &Unverified<Message>) {
        let Some(outgoing) = self.best(to, is_large(message.bytes.len() + message.body.beside_bytes()))
        else {
            return; // not connected: it will be sent again
        };
        outgoing.put(|out| frame::put_message(out, message));
        outgoing.note(&mut self.dirty);
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    #[tokio::test]
    async fn replica_in_another_life_is_answered_where_it_came_in() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let connect = || TcpStream::connect(listener.local_addr().unwrap());
        let (dialled, came_in) = (connect().await.unwrap(), connect().await.unwrap());
        let ((dialled, _), (came_in, _)) =
            (ConnectionWriter::new(dialled, None, 1), ConnectionWriter::new(came_in, None, 1));
        let peer = Principal::Replica(ReplicaId(1));
        let route = Route { dialled: Some(Rc::clone(&dialled)), ..Route::default() };
        let (replicas, clients, dirty) = (vec![Route::default(), route], Vec::new(), Vec::new());
        let mut routes = Routes { me: ReplicaId(0), replicas, clients, dirty };
        routes.forget_dialled(peer);
        routes.join(peer, None, &came_in);
        assert!(dialled.is_closed(), "its task dials again");
        assert!(routes.best(peer, false).is_some_and(|best| Rc::ptr_eq(&best, &came_in)));
        assert!(!came_in.is_closed());

        // With both connections, large messages take the other one.
        routes.make(peer).dialled = Some(Rc::clone(&dialled));
        for me in [0, 2] {
            routes.me = ReplicaId(me);
            assert!(!Rc::ptr_eq(&routes.best(peer, false).unwrap(), &routes.best(peer, true).unwrap()));
        }
    }
}
