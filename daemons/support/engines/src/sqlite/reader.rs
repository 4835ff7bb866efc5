//! The reader threads.

use super::{
    error::OpenError,
    mailbox::{AbandonOnExit, Mailbox},
    options::Options,
    schema,
};
use rusqlite::Connection;
use std::{path::Path, sync::Arc, thread::JoinHandle};

/// A read that sends its own answer.
pub(super) type Read = Box<dyn FnOnce(&Connection) + Send>;

pub(super) fn spawn(
    path: &Path,
    options: &Options,
    mailbox: &Arc<Mailbox<Read>>,
) -> Result<JoinHandle<()>, OpenError> {
    let connection = schema::open_reader(path, options)?;
    let mailbox = Arc::clone(mailbox);
    let reads = move || {
        let mailbox = AbandonOnExit(mailbox);
        while let Some(read) = mailbox.0.take() {
            (read.item)(&connection);
        }
    };
    std::thread::Builder::new().name("sqlite-read".into()).spawn(reads).map_err(OpenError::Thread)
}
