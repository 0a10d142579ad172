//! The positions of a consumer group that is new or is rewound.

use uuid::Uuid;

use super::cursor::{Cursor, Head, Position, tokens};
use super::group::Group;
use super::tables::{Tables, quorum, quoted};
use super::{ChangeError, Settings};
use crate::{Row, Session, Value};

const DEFAULT_TTL_S: i64 = 86_400;
const REWIND_MARGIN_MS: i64 = 600_000;
/// A time may be this far ahead of the cluster's clock, in milliseconds.
const CLOCK_SKEW_MS: i64 = 5_000;

/// Where a consumer begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// With the oldest change that the stream still has. A rewind does not repeat the changes that expire within ten minutes, or
    /// within half of the stream's `ttl` if that is shorter.
    Oldest,
    /// With all rows of the table, and then with the changes since.
    Scan,
    /// With the changes from now on. Some changes of the last seconds may come too.
    Now,
    /// With the changes from this time on, in milliseconds since 1970. Some earlier changes may come too.
    Time(i64),
}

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

/// The position of each shard at the start that the settings name.
pub(super) async fn first_positions(tables: &Tables, settings: &Settings) -> Result<Vec<Position>, ChangeError> {
    let (heads, start) = (all_heads(tables).await?, settings.start);
    let at_head = |head: &Head| Position {
        sequence: head.last_sequence,
        started_at: head.started_at,
        began_with: match start {
            Start::Oldest if head.last_sequence > 0 => head.started_at,
            Start::Time(at_ms) => at_ms.max(head.started_at + 1),
            _ => head.complete_until.unwrap_or(head.started_at),
        },
        scan_from: (start == Start::Scan).then(|| tokens(head.shard, head.shards).0),
        truncations: head.truncations,
        ..Position::default()
    };
    if matches!(start, Start::Scan | Start::Now) {
        return Ok(heads.iter().map(at_head).collect());
    }
    let (mut found, mut sequences) = (Vec::new(), Vec::new());
    for head in &heads {
        found.push(truncations(tables, head).await?);
        sequences.push(match start {
            Start::Time(at_ms) => before_time(tables, settings, head, at_ms).await?,
            _ => before_oldest(tables, head).await?,
        });
    }
    let delivered = align_truncations(&mut sequences, &found);
    let position = |(head, sequence): (&Head, i64)| Position {
        sequence,
        truncations: head.truncations - delivered as i32,
        ..at_head(head)
    };
    Ok(heads.iter().zip(sequences).map(position).collect())
}

/// Moves the sequence numbers so that the same truncations follow in all shards, and returns the number of those truncations.
/// A truncation that has expired in some shard is not delivered. The other shards begin after it.
fn align_truncations(sequences: &mut [i64], found: &[Vec<i64>]) -> usize {
    let wanted = sequences.iter().zip(found).map(|(sequence, found)| found.iter().filter(|at| *at > sequence).count());
    let delivered = wanted.max().min(found.iter().map(Vec::len).min()).unwrap_or(0);
    for (sequence, found) in sequences.iter_mut().zip(found) {
        let (earlier, later) = found.split_at(found.len() - delivered);
        *sequence =
            (*sequence).clamp(earlier.last().copied().unwrap_or(0), later.first().map_or(i64::MAX, |at| at - 1));
    }
    delivered
}

async fn before_oldest(tables: &Tables, head: &Head) -> Result<i64, ChangeError> {
    // A shard without changes has a row with only its static columns.
    let oldest = tables.oldest_changes(head.shard, 1).await?;
    Ok(oldest.first().and_then(|row| row.value("sequence")?.as_i64()).map_or(head.last_sequence, |oldest| oldest - 1))
}

/// The sequence number before a shard's first change from a time on. Changes are not sorted by time, so the node reads all earlier ones.
async fn before_time(tables: &Tables, settings: &Settings, head: &Head, at_ms: i64) -> Result<i64, ChangeError> {
    let filter = "shard = ? AND sequence <= ? AND issued_at >= ? LIMIT 1 ALLOW FILTERING";
    let select = format!("SELECT sequence FROM {} WHERE {filter}", tables.changes_name);
    let values = (head.shard as i32, head.last_sequence, Value::Timestamp(at_ms));
    let first: Vec<(i64,)> = tables.session.cql(&select, values).options(quorum()).all().await?;
    let sequence = first.first().map_or(head.last_sequence, |(first,)| first - 1);
    let (age_ms, follows_expired) =
        (tables.now_ms().await?.saturating_sub(at_ms), (1..=before_oldest(tables, head).await?).contains(&sequence));
    let reason = match () {
        () if age_ms < -CLOCK_SKEW_MS => "it is in the future",
        () if at_ms < head.started_at => "capture began later. Begin with the oldest change, or with an initial scan",
        // Changes expire at whole seconds.
        () if follows_expired && age_ms > 1_000 * (ttl_s(tables, settings).await? - 1) => {
            "it is older than the stream's ttl. Begin with the oldest change, or with an initial scan"
        }
        () => return Ok(sequence),
    };
    Err(ChangeError::Refused(format!("the stream of {} cannot be read from that time: {reason}", tables.name)))
}

/// How long the stream keeps a change, in seconds. Only DESCRIBE shows that.
async fn ttl_s(tables: &Tables, Settings { keyspace, table, .. }: &Settings) -> Result<i64, ChangeError> {
    let rows: Vec<Row> =
        tables.session.cql(&format!("DESCRIBE TABLE {}.{}", quoted(keyspace), quoted(table)), ()).all().await?;
    let statement: String = rows.first().map(|row| row.get("create_statement")).transpose()?.unwrap_or_default();
    let ttl_s = || statement.split_once(" cdc = {")?.1.split_once("'ttl': '")?.1.split('\'').next()?.parse().ok();
    Ok(ttl_s().unwrap_or(DEFAULT_TTL_S))
}

/// The positions after the changes that would expire before a consumer gets to them. `None` unless the start is the oldest change of
/// a stream that is that old.
async fn oldest_with_margin(
    tables: &Tables,
    settings: &Settings,
    now_ms: i64,
) -> Result<Option<Vec<Position>>, ChangeError> {
    if settings.start != Start::Oldest {
        return Ok(None);
    }
    let ttl_ms = 1_000 * ttl_s(tables, settings).await?;
    let start = Start::Time(now_ms - ttl_ms + REWIND_MARGIN_MS.min(ttl_ms / 2));
    match first_positions(tables, &Settings { start, ..settings.clone() }).await {
        Err(ChangeError::Refused(_)) => Ok(None),
        positions => positions.map(Some),
    }
}

/// Gives a group new positions. The higher fencing tokens make the owners of the shards read their cursors again. A scan begins a new
/// copy, so it also forgets the owners, whose ids have the [form of the keys](super::key_form).
pub(super) async fn rewind(session: &Session, settings: &Settings) -> Result<(), ChangeError> {
    let name =
        settings.group.as_ref().ok_or_else(|| ChangeError::Refused("only a consumer group can be rewound".into()))?;
    let (tables, group) = (Tables::prepare(session, settings).await?, Group::new(session, settings, name, Uuid::nil()));
    let (positions, now_ms) = (first_positions(&tables, settings).await?, tables.now_ms().await?);
    let with_margin = oldest_with_margin(&tables, settings, now_ms).await?;
    loop {
        let cursors = group.read().await?.1;
        let skips_nothing =
            |new: &&Vec<Position>| new.iter().zip(&cursors).all(|(new, old)| new.sequence <= old.position.sequence);
        let positions = with_margin.as_ref().filter(skips_nothing).unwrap_or(&positions);
        if cursors.is_empty() {
            return Err(ChangeError::Refused(format!("{} has no consumer group {name}", tables.name)));
        } else if cursors.len() != positions.len() {
            return Err(ChangeError::CursorLost(format!(
                "The group {name} has another number of shards than the stream of {}",
                tables.name
            )));
        }
        let moved = |(shard, old): (usize, &Cursor)| {
            let position =
                Position { scan_from: positions[shard].scan_from.or(old.position.scan_from), ..positions[shard] };
            let owner = old.owner.filter(|_| settings.start != Start::Scan);
            (
                shard,
                Some(old.fencing_token),
                Cursor { owner, fencing_token: now_ms.max(old.fencing_token + 1), position },
            )
        };
        if group.write(&Vec::from_iter(cursors.iter().enumerate().map(moved))).await? {
            return Ok(());
        }
    }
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

#[test]
fn the_same_truncations_follow_in_all_shards() {
    let aligned =
        |mut sequences: [i64; 2], found: [Vec<i64>; 2]| (align_truncations(&mut sequences, &found), sequences);
    assert_eq!(aligned([3, 9], [vec![2, 5], vec![1, 7]]), (1, [3, 6]));
    assert_eq!(aligned([0, 4], [vec![2, 5], vec![7]]), (1, [2, 4]));
    assert_eq!(aligned([6, 9], [vec![2, 5], vec![1, 7]]), (0, [6, 9]));
}
