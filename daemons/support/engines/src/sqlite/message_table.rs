//! The tables of messages and dead letters.

use super::{
    options::ms,
    transaction::{MessageId, ReceivedMessage, Tx},
};
use crate::queue::{Depth, Handle};
use bytes::Bytes;
use rusqlite::{Connection, OptionalExtension, params};
use std::time::Duration;

/// Decodes a handle: a message's ID and its number of receives.
pub(super) fn receipt(handle: &Handle) -> Option<(MessageId, u32)> {
    let (id, receives) = handle.0.split_once('-')?;
    let receives = receives.parse().ok().filter(|receives| *receives > 0)?; // 0: it was never received
    Some((id.parse().ok()?, receives))
}

/// Decodes handles and ignores those that this engine never issued.
pub(super) fn receipts(handles: &[Handle]) -> Vec<(MessageId, u32)> {
    handles.iter().filter_map(receipt).collect()
}

pub(super) fn queue_id(tx: &Tx<'_>, name: &str) -> rusqlite::Result<i64> {
    let mut known = tx.connection.prepare_cached("SELECT id FROM queues WHERE name = ?1")?;
    if let Some(id) = known.query_row([name], |row| row.get(0)).optional()? {
        return Ok(id);
    }
    tx.connection.execute("INSERT INTO queues (name) VALUES (?1)", [name])?;
    Ok(tx.connection.last_insert_rowid())
}

/// Removes a queue with everything on it, if it exists.
pub(super) fn remove_queue(tx: &mut Tx<'_>, name: &str) -> rusqlite::Result<()> {
    for table in ["messages", "dead_letters"] {
        let sql = format!("DELETE FROM {table} WHERE queue = (SELECT id FROM queues WHERE name = ?1)");
        tx.connection.execute(&sql, [name])?;
    }
    tx.connection.execute("DELETE FROM queues WHERE name = ?1", [name]).map(drop)
}

/// Puts a message on a queue. If it is next in turn for a waiting receiver, it is written with its lease.
pub(super) fn put_message(tx: &mut Tx<'_>, queue: i64, body: &Bytes) -> rusqlite::Result<()> {
    let delivery = tx.effects.deliveries.iter_mut().find(|delivery| delivery.queue == queue);
    let delivery = delivery.filter(|to| to.taken.len() < to.max && !tx.effects.queues.contains(&queue));
    let (lease_ms, receives) = delivery.as_ref().map_or((0, 0), |to| (to.lease_ms, 1));
    let id = tx
        .connection
        .prepare_cached(
            "INSERT INTO messages (queue, visible_ms, lease_ms, receives, sent_ms, body)
             VALUES (?1, ?2, ?3, ?4, ?5, ?6)",
        )?
        .insert(params![
            queue,
            tx.now_ms.saturating_add(lease_ms),
            lease_ms,
            receives,
            tx.now_ms,
            &body[..]
        ])?;
    match delivery {
        Some(to) => to.taken.push(ReceivedMessage { id, receives, body: body.clone() }),
        None => _ = tx.effects.queues.insert(queue),
    }
    Ok(())
}

/// Deletes a message if the handle is from its latest receive.
pub(super) fn remove_message(tx: &mut Tx<'_>, queue: i64, handle: &Handle) -> rusqlite::Result<()> {
    let Some((id, receives)) = receipt(handle) else { return Ok(()) };
    tx.connection
        .prepare_cached("DELETE FROM messages WHERE id = ?1 AND receives = ?2 AND queue = ?3")?
        .execute(params![id, receives, queue])?;
    Ok(())
}

/// Receives up to `max` messages under a lease, in order of availability, and moves those that were received
/// too often to the dead letters.
pub(super) fn take_messages(
    tx: &mut Tx<'_>,
    queue: i64,
    max: usize,
    lease_ms: i64,
) -> rusqlite::Result<Vec<ReceivedMessage>> {
    let mut taken = Vec::new();
    while taken.len() < max {
        let wanted = max - taken.len();
        let next = next_messages(tx, queue, wanted)?;
        let are_last = next.len() < wanted;
        for mut message in next {
            if message.receives >= tx.options.max_receives {
                put_aside(tx, message.id)?;
                continue;
            }
            message.receives += 1;
            tx.connection
                .prepare_cached(
                    "UPDATE messages SET visible_ms = ?1, lease_ms = ?2, receives = ?3 WHERE id = ?4",
                )?
                .execute(params![
                    tx.now_ms.saturating_add(lease_ms),
                    lease_ms,
                    message.receives,
                    message.id
                ])?;
            taken.push(message);
        }
        // Without a lease, they can be received again already.
        if are_last || lease_ms == 0 {
            break;
        }
    }
    Ok(taken)
}

pub(super) fn next_messages(tx: &Tx<'_>, queue: i64, max: usize) -> rusqlite::Result<Vec<ReceivedMessage>> {
    tx.connection
        .prepare_cached(
            "SELECT id, receives, body FROM messages WHERE queue = ?1 AND visible_ms <= ?2
             ORDER BY visible_ms, id LIMIT ?3",
        )?
        .query_map([queue, tx.now_ms, rows(max)], |row| {
            Ok(ReceivedMessage {
                id: row.get(0)?,
                receives: row.get(1)?,
                body: Bytes::copy_from_slice(row.get_ref(2)?.as_blob()?),
            })
        })?
        .collect()
}

pub(super) fn put_aside(tx: &Tx<'_>, id: MessageId) -> rusqlite::Result<()> {
    tx.connection
        .prepare_cached(
            "INSERT INTO dead_letters (queue, receives, sent_ms, body)
             SELECT queue, receives, sent_ms, body FROM messages WHERE id = ?1",
        )?
        .execute([id])?;
    tx.connection.prepare_cached("DELETE FROM messages WHERE id = ?1")?.execute([id])?;
    Ok(())
}

/// Undoes the receipt of messages that reached no receiver.
pub(super) fn give_back(tx: &mut Tx<'_>, queue: i64, receipts: &[(MessageId, u32)]) -> rusqlite::Result<()> {
    for &(id, receives) in receipts {
        tx.connection
            .prepare_cached(
                "UPDATE messages SET visible_ms = sent_ms, lease_ms = 0, receives = receives - 1
                 WHERE id = ?1 AND receives = ?2 AND queue = ?3",
            )?
            .execute(params![id, receives, queue])?;
    }
    tx.effects.queues.insert(queue);
    Ok(())
}

/// When the next message of a queue becomes available.
pub(super) fn due_ms(connection: &Connection, queue: i64) -> rusqlite::Result<Option<i64>> {
    connection
        .prepare_cached("SELECT min(visible_ms) FROM messages WHERE queue = ?1")?
        .query_row([queue], |row| row.get(0))
}

/// Removes messages past their retention, such as those on the outbound queues of removed gateways.
pub(super) fn sweep_messages(tx: &mut Tx<'_>) -> rusqlite::Result<()> {
    let before = |retention| tx.now_ms.saturating_sub(ms(retention));
    let (messages, letters) =
        (before(tx.options.message_retention), before(tx.options.dead_letter_retention));
    // The IDs of messages ascend with the time, so this reads only those that it removes.
    tx.connection.execute(
        "DELETE FROM messages WHERE id < ifnull(
             (SELECT id FROM messages WHERE sent_ms >= ?1 ORDER BY id LIMIT 1), 9223372036854775807)",
        [messages],
    )?;
    tx.connection.execute("DELETE FROM dead_letters WHERE sent_ms < ?1", [letters])?;
    Ok(())
}

pub(super) fn depth(connection: &Connection, queue: i64, now_ms: i64) -> rusqlite::Result<Depth> {
    let count = |sql: &str, now_ms: Option<i64>| -> rusqlite::Result<u64> {
        let mut count = connection.prepare_cached(sql)?;
        let count: i64 = match now_ms {
            Some(now_ms) => count.query_row([queue, now_ms], |row| row.get(0))?,
            None => count.query_row([queue], |row| row.get(0))?,
        };
        Ok(u64::try_from(count).unwrap_or(0))
    };
    let oldest = connection
        .prepare_cached(
            "SELECT sent_ms FROM messages WHERE queue = ?1 AND visible_ms <= ?2 ORDER BY visible_ms LIMIT 1",
        )?
        .query_row([queue, now_ms], |row| row.get(0))
        .optional()?;
    Ok(Depth {
        waiting: count("SELECT count(*) FROM messages WHERE queue = ?1 AND visible_ms <= ?2", Some(now_ms))?,
        in_flight: count("SELECT count(*) FROM messages WHERE queue = ?1 AND visible_ms > ?2", Some(now_ms))?,
        oldest: Some(oldest.map_or(Duration::ZERO, |sent_ms| since(sent_ms, now_ms))),
        dead: count("SELECT count(*) FROM dead_letters WHERE queue = ?1", None)?,
    })
}

pub(super) fn since(then_ms: i64, now_ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(now_ms - then_ms).unwrap_or(0))
}

pub(super) fn rows(max: usize) -> i64 {
    i64::try_from(max).unwrap_or(i64::MAX)
}
