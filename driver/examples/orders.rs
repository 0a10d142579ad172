//! Writes an order and reads it back: `cargo run -p starling-driver --example orders -- 127.0.0.1`
#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use starling_driver::{Decimal, FromRow, Session, Values};

const SCHEMA: [&str; 2] = [
    "CREATE KEYSPACE IF NOT EXISTS shop
     WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 3}",
    "CREATE TABLE IF NOT EXISTS shop.orders (customer text, id timeuuid, total decimal, PRIMARY KEY (customer, id))",
];

#[derive(FromRow, Values)]
struct Order {
    customer: String,
    total: Decimal,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let host = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1".to_owned());
    println!("ada's last order came to {}", order(&host).await?);
    Ok(())
}

/// Writes an order, and returns the total of the customer's last order.
pub async fn order(host: &str) -> Result<Decimal, Box<dyn std::error::Error>> {
    let session = Session::builder([host]).connect().await?;
    for statement in SCHEMA {
        session.cql(statement, ()).run().await?;
    }

    let order = Order { customer: "ada".to_owned(), total: "12.50".parse()? };
    let insert = "INSERT INTO shop.orders (customer, id, total) VALUES (:customer, now(), :total)";
    session.cql(insert, &order).run().await?;

    let select = "SELECT * FROM shop.orders WHERE customer = ? ORDER BY id DESC LIMIT 1";
    let last: Order = session.cql(select, ("ada",)).one().await?;
    Ok(last.total)
}
