//! A client from a group file.

use std::{fmt, marker::PhantomData, path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use tokio::{sync::Mutex, time::timeout};

use super::{Error, Follower, GroupFile, backup, blocking, directory::Directory, seat::Seat};
use crate::{
    backup::Backup,
    crypto::SeedRng,
    machine::{Machine, Replicated},
    runtime::{self, Call, ClientFailed, ClientSetup, Response},
};

/// How long a call waits for a seat, including the attempts of the calls before it.
const SEATING_MAX: Duration = Duration::from_secs(15);

/// A client of a group that runs the machine `M`. For a [`Service`](crate::Service) of your own, use `Client<()>`.
///
/// Connect once in each process. Clones share the connections, and up to 1024 calls may be in flight.
pub struct Client<M> {
    pub(super) directory: Arc<Directory>,
    seated: Arc<Mutex<Option<Arc<Seated>>>>,
    machine: PhantomData<fn() -> M>,
}

struct Seated {
    client: runtime::Client,
    _seat: Seat,
}

impl<M> Client<M> {
    /// Connects with the key in a folder.
    ///
    /// # Errors
    /// When the key is no client's, all its seats are taken, or 2f + 1 replicas do not answer within ten seconds.
    pub async fn connect(group_file: impl AsRef<Path>, folder: impl AsRef<Path>) -> Result<Self, Error> {
        Self::connect_to(Directory::open(group_file.as_ref(), folder.as_ref())?).await
    }

    pub(super) async fn connect_to(directory: Arc<Directory>) -> Result<Self, Error> {
        let client = Self { directory, seated: Arc::default(), machine: PhantomData };
        client.seated().await?;
        Ok(client)
    }

    async fn seated(&self) -> Result<Arc<Seated>, Error> {
        let mut seated = self.seated.lock().await;
        if let Some(seated) = &*seated {
            return Ok(Arc::clone(seated));
        }
        let seat = Seat::take(&self.directory).await?;
        let mut setup = ClientSetup::new(
            self.directory.file().chain.latest().clone(),
            seat.id,
            self.directory.identity.clone(),
            seat.incarnation,
            self.directory.addresses.subscribe(),
            SeedRng::from_os().next_seed(),
        );
        setup.transport.protection = self.directory.protection();
        let client = runtime::Client::connect(setup)?;
        Ok(Arc::clone(seated.insert(Arc::new(Seated { client, _seat: seat }))))
    }

    /// Submits something. If another process has taken the seat of a shared key, it goes on with another seat.
    pub(super) async fn attempt<T, F>(&self, submit: impl Fn(runtime::Client) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, ClientFailed>>,
    {
        loop {
            let seated = timeout(SEATING_MAX, self.seated())
                .await
                .map_err(|_| Error::Unreachable("this process has no seat".into()))??;
            if self.group().chain.latest().clients[seated.client.id().index()]
                != *self.directory.identity.public_key()
            {
                return Err(Error::Removed);
            }
            let outcome = submit(seated.client.clone()).await;
            if let Some(superseded) = outcome.as_ref().err().and_then(ClientFailed::superseded)
                && self.directory.file().seats(self.directory.identity.public_key()).len() > 1
            {
                self.seated.lock().await.take_if(|current| Arc::ptr_eq(current, &seated));
                if !superseded.is_in_doubt {
                    continue;
                }
            }
            return Ok(outcome?);
        }
    }

    /// Submits the bytes of an operation, with options such as a deadline or a receipt. [`Replicated::command`] encodes a command.
    ///
    /// # Errors
    /// As [`runtime::Client::call`].
    pub async fn submit(&self, call: impl Into<Call>) -> Result<Response, Error> {
        let call = &call.into();
        self.attempt(|client| async move { client.call(call.clone()).await }).await
    }

    /// Follows [the log](super#the-log) from a position on. The first entry has position 0.
    #[must_use]
    pub fn follow(&self, position: u64) -> Follower {
        Follower::of_group(&self.directory, position)
    }

    /// The state with every command that any client has had answered, signed by 2f + 1 replicas.
    ///
    /// # Errors
    /// When this client may not [follow](super::Role::following), or the group does not answer.
    pub async fn backup(&self) -> Result<Backup, Error> {
        backup::fetch(&self.directory, self.attempt(|client| async move { client.barrier().await }).await?)
            .await
    }

    /// The group as this client knows it now.
    #[must_use]
    pub fn group(&self) -> Arc<GroupFile> {
        self.directory.file()
    }
}

impl<M: Machine> Client<M> {
    /// Has the group apply a command exactly once, and returns the reply on which 2f + 1 replicas agree.
    ///
    /// # Errors
    /// When the group refuses the command, or has not answered within 30 seconds. [`Error::is_in_doubt`] tells whether it may be applied
    /// nevertheless.
    pub async fn call(&self, command: M::Command) -> Result<M::Reply, Error> {
        self.reply_to(Replicated::<M>::command(&command)?, Call::new).await
    }

    /// Answers a query from a state with every command that any client has had answered.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub async fn query(&self, query: M::Query) -> Result<M::Reply, Error> {
        self.reply_to(Replicated::<M>::query(&query)?, |query| Call::new(query).read_only()).await
    }

    async fn reply_to(&self, operation: Bytes, call: fn(Bytes) -> Call) -> Result<M::Reply, Error> {
        let Response { result, remark, .. } = self.submit(call(operation)).await?;
        Ok(Replicated::<M>::reply(&result, &remark)??)
    }

    /// A verified copy of the machine, and the position in the log at which it goes on.
    ///
    /// # Errors
    /// As [`backup`](Self::backup), or when this build lacks the group's version.
    pub async fn snapshot(&self) -> Result<(M, u64), Error> {
        let backup = self.backup().await?;
        let position = backup.position().expect("one without it is not accepted");
        Ok((blocking(|| Replicated::load(&backup.into_state())).await?, position))
    }
}

impl<M> Clone for Client<M> {
    fn clone(&self) -> Self {
        Self {
            directory: Arc::clone(&self.directory),
            seated: Arc::clone(&self.seated),
            machine: PhantomData,
        }
    }
}

impl<M> fmt::Debug for Client<M> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Client").field("group_file", &self.directory.path).finish_non_exhaustive()
    }
}
