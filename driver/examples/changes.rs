//! Follows the changes of a table: `cargo run -p starling-driver --example changes -- 127.0.0.1`
#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use std::error::Error;

use starling_driver::changes::{Change, ChangeError, Consumer};
use starling_driver::{FromRow, Session};

const SCHEMA: [&str; 2] = [
    "CREATE KEYSPACE IF NOT EXISTS driver_examples
     WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 3}",
    "CREATE TABLE IF NOT EXISTS driver_examples.prices (product text PRIMARY KEY, cents int) WITH cdc = true",
];

#[derive(FromRow)]
struct Price {
    product: String,
    cents: i32,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let host = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1".to_owned());
    println!("{}", follow(&host).await?.join("\n"));
    Ok(())
}

/// Writes a row and deletes it, and returns what a consumer has seen of that.
pub async fn follow(host: &str) -> Result<Vec<String>, Box<dyn Error>> {
    let session = Session::builder([host]).connect().await?;
    for statement in SCHEMA {
        session.cql(statement, ()).run().await?;
    }

    // The cluster stores a group's position, so the next run continues where this run ends.
    let mut consumer = session.changes::<Price>("driver_examples", "prices").group("printer").start().await?;
    session.cql("UPDATE driver_examples.prices SET cents = ? WHERE product = ?", (350, "tea")).run().await?;
    let mut seen = next_changes(&mut consumer).await?;
    session.cql("DELETE FROM driver_examples.prices WHERE product = ?", ("tea",)).run().await?;
    seen.extend(next_changes(&mut consumer).await?);
    consumer.close().await?;
    Ok(seen)
}

/// Waits for changes. Asking for a batch commits the batch before it.
async fn next_changes(consumer: &mut Consumer<Price>) -> Result<Vec<String>, ChangeError> {
    let mut lines = Vec::new();
    while lines.is_empty() {
        for event in consumer.next_batch().await? {
            lines.push(match event.change {
                Change::Upserted { row, .. } => format!("{} costs {} cents", row.product, row.cents),
                Change::Deleted { key } => format!("{} is gone", key.get::<String>("product")?),
                Change::Truncated => "all prices are gone".to_owned(),
            });
        }
    }
    Ok(lines)
}
