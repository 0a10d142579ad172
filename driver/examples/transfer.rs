//! Moves money in a transaction: `cargo run -p starling-driver --example transfer -- 127.0.0.1`
#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use starling_driver::{DriverError, RequestId, Session, TransactionOutcome, Values};

const SETUP: [&str; 4] = [
    "CREATE KEYSPACE IF NOT EXISTS driver_examples
     WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 3}",
    "CREATE TABLE IF NOT EXISTS driver_examples.accounts (name text PRIMARY KEY, balance bigint)
     WITH transactional_mode = 'full'",
    "INSERT INTO driver_examples.accounts (name, balance) VALUES ('ada', 100)",
    "INSERT INTO driver_examples.accounts (name, balance) VALUES ('bob', 0)",
];

const TRANSFER: &str = "BEGIN TRANSACTION
    LET payer = (SELECT balance FROM driver_examples.accounts WHERE name = :payer);
    LET payee = (SELECT balance FROM driver_examples.accounts WHERE name = :payee);
    SELECT payer.balance, payee.balance;
    IF payer.balance >= :amount AND payee.balance IS NOT NULL THEN
        UPDATE driver_examples.accounts SET balance -= :amount WHERE name = :payer;
        UPDATE driver_examples.accounts SET balance += :amount WHERE name = :payee;
    END IF
COMMIT TRANSACTION";

/// The values of the bind markers, by name.
#[derive(Values)]
pub struct Transfer<'a> {
    /// The account that pays.
    pub payer: &'a str,
    /// The account that is paid.
    pub payee: &'a str,
    /// The amount, which must be positive.
    pub amount: i64,
}

#[tokio::main]
async fn main() -> Result<(), DriverError> {
    let host = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1".to_owned());
    let session = Session::builder([host]).connect().await?;
    open_accounts(&session).await?;
    for _ in 0..2 {
        let payment = Transfer { payer: "ada", payee: "bob", amount: 70 };
        println!("{}", transfer(&session, RequestId::random(), &payment).await?);
    }
    Ok(())
}

/// Gives ada 100, and bob nothing.
pub async fn open_accounts(session: &Session) -> Result<(), DriverError> {
    for statement in SETUP {
        session.cql(statement, ()).run().await?;
    }
    Ok(())
}

/// Pays at most once for each id. `session.cql(...)` would draw an id by itself, which only the driver's own retries know.
pub async fn transfer(session: &Session, id: RequestId, payment: &Transfer<'_>) -> Result<String, DriverError> {
    Ok(match session.with_request_id(id).cql(TRANSFER, payment).transaction().await? {
        TransactionOutcome::Applied(_) => format!("paid {}", payment.amount),
        TransactionOutcome::NotApplied(found) => {
            let balances = found.rows_as::<(Option<i64>, Option<i64>)>()?.collect::<Result<Vec<_>, _>>()?;
            format!("not paid: the balances are {balances:?}")
        }
        TransactionOutcome::Unknown(error) => format!("unknown: repeat it with the same id ({error})"),
        other => format!("the server does not say whether it was paid: {other:?}"),
    })
}
