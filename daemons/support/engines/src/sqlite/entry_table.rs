//! The tables of the store: entries, changes and leases.

use super::transaction::Tx;
use crate::store::{Change, Entry, LeaseId, Revision};
use bytes::Bytes;
use rusqlite::{Connection, Row, params};

/// The store's revision, which is that of the newest change.
pub(super) fn newest_revision(connection: &Connection) -> rusqlite::Result<Revision> {
    let newest: Option<i64> =
        connection.prepare_cached("SELECT max(revision) FROM changes")?.query_row([], |row| row.get(0))?;
    Ok(revision(newest.unwrap_or(0)))
}

/// The revision of the oldest stored change; 0 if there is none.
pub(super) fn oldest_revision(connection: &Connection) -> rusqlite::Result<Revision> {
    let oldest: Option<i64> =
        connection.prepare_cached("SELECT min(revision) FROM changes")?.query_row([], |row| row.get(0))?;
    // Before the first change there is nothing to miss.
    Ok(revision(oldest.filter(|oldest| *oldest > 1).unwrap_or(0)))
}

/// The stored changes from a revision on.
pub(super) fn changes_from(connection: &Connection, from: Revision) -> rusqlite::Result<Vec<Change>> {
    connection
        .prepare_cached("SELECT key, value, revision FROM changes WHERE revision >= ?1 ORDER BY revision")?
        .query_map([i64::try_from(from.0).unwrap_or(i64::MAX)], |row| {
            let (key, revision) = (key(row, 0)?, revision(row.get(2)?));
            Ok(match row.get_ref(1)?.as_blob_or_null()? {
                Some(value) => Change::Put(Entry { key, value: Bytes::copy_from_slice(value), revision }),
                None => Change::Deleted { key, revision },
            })
        })?
        .collect()
}

/// When the next lease ends.
pub(super) fn next_lease_ms(connection: &Connection) -> rusqlite::Result<Option<i64>> {
    connection.prepare_cached("SELECT min(expires_ms) FROM leases")?.query_row([], |row| row.get(0))
}

/// Ends the expired leases and removes their keys.
pub(super) fn end_leases(tx: &mut Tx<'_>) -> rusqlite::Result<()> {
    let over: Vec<i64> = tx
        .connection
        .prepare_cached("SELECT id FROM leases WHERE expires_ms <= ?1 ORDER BY expires_ms")?
        .query_map([tx.now_ms], |row| row.get(0))?
        .collect::<rusqlite::Result<_>>()?;
    over.into_iter().try_for_each(|lease| end_lease(tx, lease))
}

pub(super) fn end_lease(tx: &mut Tx<'_>, lease: i64) -> rusqlite::Result<()> {
    let keys: Vec<String> = tx
        .connection
        .prepare_cached("SELECT key FROM entries WHERE lease = ?1 ORDER BY key")?
        .query_map([lease], |row| key(row, 0))?
        .collect::<rusqlite::Result<_>>()?;
    for key in keys {
        remove(tx, &key)?;
    }
    tx.connection.prepare_cached("DELETE FROM leases WHERE id = ?1")?.execute([lease])?;
    tx.effects.leases = true;
    Ok(())
}

/// The ID of the lease if it has ended.
pub(super) fn gone_lease(tx: &Tx<'_>, lease: Option<LeaseId>) -> rusqlite::Result<Option<LeaseId>> {
    let Some(lease) = lease else { return Ok(None) };
    let lives = tx
        .connection
        .prepare_cached("SELECT 1 FROM leases WHERE id = ?1 AND expires_ms > ?2")?
        .exists([signed(lease), tx.now_ms])?;
    Ok((!lives).then_some(lease))
}

pub(super) fn put(
    tx: &mut Tx<'_>,
    key: &str,
    value: &Bytes,
    lease: Option<LeaseId>,
) -> rusqlite::Result<Revision> {
    let revision = change(tx, key, Some(value))?;
    tx.connection
        .prepare_cached(
            "INSERT OR REPLACE INTO entries (key, value, revision, lease) VALUES (?1, ?2, ?3, ?4)",
        )?
        .execute(params![key.as_bytes(), &value[..], signed_revision(revision), lease.map(signed)])?;
    let entry = Entry { key: key.into(), value: value.clone(), revision };
    tx.effects.changes.push(Change::Put(entry));
    Ok(revision)
}

/// Removes a key, if it is there.
pub(super) fn remove(tx: &mut Tx<'_>, key: &str) -> rusqlite::Result<Option<Revision>> {
    let removed =
        tx.connection.prepare_cached("DELETE FROM entries WHERE key = ?1")?.execute([key.as_bytes()])?;
    if removed == 0 {
        return Ok(None);
    }
    let revision = change(tx, key, None)?;
    tx.effects.changes.push(Change::Deleted { key: key.into(), revision });
    Ok(Some(revision))
}

/// Larger values count towards [`HISTORY_BYTES_MAX`]. Smaller ones are limited by the number of changes.
const SMALL_BYTES: usize = 16 << 10;
/// The size of the values in the history, apart from the newest one.
const HISTORY_BYTES_MAX: i64 = 16 << 20;

/// Adds a change to the history and removes the oldest ones beyond the limits. The newest change is always
/// kept, because it defines the store's revision.
pub(super) fn change(tx: &Tx<'_>, key: &str, value: Option<&Bytes>) -> rusqlite::Result<Revision> {
    let revision = newest_revision(tx.connection)?.next();
    let number = signed_revision(revision);
    tx.connection
        .prepare_cached("INSERT INTO changes (revision, key, value) VALUES (?1, ?2, ?3)")?
        .execute(params![number, key.as_bytes(), value.map(|value| &value[..])])?;
    tx.connection
        .prepare_cached("DELETE FROM changes WHERE revision <= ?1")?
        .execute([number - i64::from(tx.options.changes_kept.max(1))])?;
    if value.is_some_and(|value| value.len() > SMALL_BYTES) {
        tx.connection
            .prepare_cached(
                "DELETE FROM changes WHERE revision < ?1 AND revision <= (SELECT max(revision) FROM
                     (SELECT revision, sum(length(value)) OVER (ORDER BY revision DESC) AS bytes FROM changes)
                     WHERE bytes > ?2)",
            )?
            .execute([number, HISTORY_BYTES_MAX])?;
    }
    Ok(revision)
}

pub(super) fn entry(row: &Row<'_>) -> rusqlite::Result<Entry> {
    Ok(Entry {
        key: key(row, 0)?,
        value: Bytes::copy_from_slice(row.get_ref(1)?.as_blob()?),
        revision: revision(row.get(2)?),
    })
}

pub(super) fn key(row: &Row<'_>, column: usize) -> rusqlite::Result<String> {
    let bytes = row.get_ref(column)?.as_blob()?;
    std::str::from_utf8(bytes).map(str::to_owned).map_err(|error| rusqlite::Error::Utf8Error(column, error))
}

/// The first possible key after all keys with the prefix, if there is one.
pub(super) fn after_all(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(end)
}

pub(super) fn revision(number: i64) -> Revision {
    Revision(unsigned(number))
}

pub(super) fn signed_revision(revision: Revision) -> i64 {
    i64::try_from(revision.0).expect("revisions count up from 1, one a change")
}

pub(super) fn signed(lease: LeaseId) -> i64 {
    // IDs that this engine never issued match no lease.
    i64::try_from(lease.0).unwrap_or(-1)
}

pub(super) fn unsigned(number: i64) -> u64 {
    u64::try_from(number).unwrap_or(0)
}
