//! The first positions of a new consumer group.

use super::ChangeError;
use super::cursor::{Head, Position, tokens};
use super::tables::{Tables, quorum};

/// Reads the heads of all shards, which must have started and agree on the truncations.
pub(super) async fn all_heads(tables: &Tables) -> Result<Vec<Head>, ChangeError> {
    let shards = tables.heads(&[0]).await?.first().map_or(0, |head| head.shards);
    let mut heads = tables.heads(&Vec::from_iter(0..shards.max(1))).await?;
    heads.sort_unstable_by_key(|head| head.shard);
    let is_ready = |head: &Head| head.complete_until.is_some() && head.truncations == heads[0].truncations;
    if shards > 0 && heads.len() == shards && heads.iter().all(is_ready) {
        Ok(heads)
    } else {
        Err(ChangeError::NotStarted(tables.name.clone()))
    }
}

/// The positions before an initial scan, or else at the oldest changes.
pub(super) async fn first_positions(tables: &Tables, scans: bool) -> Result<Vec<Position>, ChangeError> {
    let heads = all_heads(tables).await?;
    let at_head = |head: &Head| Position {
        sequence: head.last_sequence,
        started_at: head.started_at,
        began_with: head.complete_until.filter(|_| scans || head.last_sequence == 0).unwrap_or(head.started_at),
        scan_from: scans.then(|| tokens(head.shard, head.shards).0),
        truncations: head.truncations,
        ..Position::default()
    };
    if scans {
        return Ok(heads.iter().map(at_head).collect());
    }
    let mut found = Vec::new();
    for head in &heads {
        found.push(truncations(tables, head).await?);
    }
    // A truncation that has expired in some shard is not delivered. The other shards begin after it.
    let delivered = found.iter().map(Vec::len).min().unwrap_or(0);
    let mut positions = Vec::new();
    for (head, found) in heads.iter().zip(found) {
        // A shard without changes has a row with only its static columns.
        let oldest = tables.oldest_changes(head.shard, 1).await?;
        let oldest = oldest.first().and_then(|row| row.value("sequence")?.as_i64());
        let before_oldest = oldest.map_or(head.last_sequence, |oldest| oldest - 1);
        let sequence = found.iter().rev().nth(delivered).copied().unwrap_or(before_oldest);
        positions.push(Position { sequence, truncations: head.truncations - delivered as i32, ..at_head(head) });
    }
    Ok(positions)
}

/// The sequence numbers of the truncations that a shard still has, up to its head.
async fn truncations(tables: &Tables, head: &Head) -> Result<Vec<i64>, ChangeError> {
    if head.truncations == 0 {
        return Ok(Vec::new());
    }
    let filter = "shard = ? AND sequence <= ? AND operation = 'truncate' ALLOW FILTERING";
    let select = format!("SELECT sequence FROM {} WHERE {filter}", tables.changes_name);
    let rows: Vec<(i64,)> =
        tables.session.cql(&select, (head.shard as i32, head.last_sequence)).options(quorum()).all().await?;
    Ok(rows.into_iter().map(|(sequence,)| sequence).collect())
}
