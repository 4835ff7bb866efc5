//! The private decoders, and what it takes to get past their checks, for the repository's fuzz targets. Nothing here is stable.

use bytes::Bytes;

#[cfg(feature = "node")]
pub use crate::node::fuzz as node;
use crate::{
    backup::Backup,
    crypto::{Digest, Scope},
    entry::Entry,
    group::{Configuration, Limits, Sequence},
    membership::{self, Chain, Reconfigure, Succession},
    message::{Certificate, Ending, state_digest, wire::added},
    replica::{
        RecoveryFailed, client_record,
        salvage::{Remains, Salvage, salvage_by},
    },
    service::{self, Context, Service, State},
    sim::keys,
    summary::Summary,
};

/// Takes the first frame of a connection, if it is complete.
///
/// # Errors
/// The kind of the refusal.
#[cfg(feature = "runtime")]
pub fn frame(
    read: &mut bytes::BytesMut,
    limit: usize,
) -> Result<Option<impl std::fmt::Debug + use<>>, &'static str> {
    crate::runtime::frame::take(read, limit).map_err(|refusal| refusal.kind())
}

/// Reads the fields that the types of the messages lack.
#[must_use]
pub fn added_fields(body: &Bytes) -> impl Sized + use<> {
    (
        (added::standing_in_status(body), added::timing_in_status(body)),
        (added::remark_in_reply(body), added::reading_in_reply(body)),
        (added::checkpoint_in_reply(body), added::superseded_in_reply(body)),
        (added::reached_in_versions(body), added::rewound_in_versions(body)),
        (added::pin_in_request(body), added::overdue_in_request(body), added::source_in_want(body)),
    )
}

/// Reads the first of the protocol's pages. The result encodes it again.
#[must_use]
pub fn summary(page: &[u8]) -> Option<impl Fn() -> Vec<u8> + use<>> {
    Summary::from_bytes(page).map(|summary| move || summary.to_bytes())
}

/// Reads a client's part of the protocol's pages. The result encodes it again.
#[must_use]
pub fn client_table(pages: &[u8]) -> Option<impl Fn() -> Vec<u8> + use<>> {
    client_record(pages, &Limits::default())
}

/// The digest of a page.
#[must_use]
pub fn page_digest(scope: &Scope, page: &[u8]) -> Digest {
    service::page_digest(scope, page)
}

/// What the operator signs.
#[must_use]
pub fn order_statement(former: &Configuration, order: &Reconfigure) -> Vec<u8> {
    former.scope().operator_statement(membership::DOMAIN, &order.signed_bytes())
}

/// What the former members sign.
#[must_use]
pub fn boundary(former: &Configuration, succession: &Succession) -> Certificate {
    succession.certificate(&succession.reconfigure.apply(former, succession.start))
}

/// A backup of any state. `certify` signs its digest.
///
/// # Panics
/// When the protocol's first page is empty.
pub fn backup(
    configuration: &Configuration,
    spaces: [State; 2],
    certify: impl FnOnce(Sequence, Digest) -> Certificate,
) -> Backup {
    let (scope, summary) = (configuration.scope(), Summary::from_bytes(spaces[0].page(0)));
    let [protocol, service] = spaces.map(|mut state| state.snapshot(&scope));
    let next = summary.as_ref().and_then(|summary| summary.next(configuration));
    let state = state_digest(&scope, &protocol.1, &service.1, next.as_ref());
    let certificate = certify(summary.map_or(Sequence(0), |summary| summary.executed), state);
    Backup::new(configuration.number, certificate, &protocol.0, service.0)
}

/// A salvage of a group with fast keys.
///
/// # Errors
/// As [`salvage`](crate::salvage::salvage).
pub fn salvage(
    chain: &Chain,
    journals: &[Remains],
    service: impl Service,
) -> Result<Salvage, RecoveryFailed> {
    salvage_by(chain, journals, service, |configuration| keys::silent(false, configuration))
}

/// The entry of an operation in the log.
#[must_use]
pub fn entry(context: Context, operation: Bytes, result: Bytes) -> Entry {
    Entry { position: 0, context, is_reconfiguration: false, operation, ending: Ending::Done, result }
}
