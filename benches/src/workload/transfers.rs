//! Transactions that move an amount from one account to another.

use anyhow::Result;
use scylla::client::session::Session;
use scylla::errors::ExecutionError;
use scylla::response::query_result::QueryResult;
use scylla::statement::prepared::PreparedStatement;

use super::conditional::NOT_APPLIED;
use super::{Data, Found, Outcome, TableLoad, Workload, message, written};
use crate::args::BenchArgs;
use crate::connection;
use crate::keys::{self, KeyChooser};

const TABLE: &str = "$.accounts (key bigint PRIMARY KEY, balance bigint) WITH transactional_mode = 'full'";
const INSERT: &str = "INSERT INTO $.accounts (key, balance) VALUES (?, ?)";
const TRANSFER: &str = "BEGIN TRANSACTION
    LET payer = (SELECT balance FROM $.accounts WHERE key = ?);
    SELECT payer.balance;
    IF payer.balance >= 1 THEN
        UPDATE $.accounts SET balance -= 1 WHERE key = ?;
        UPDATE $.accounts SET balance += 1 WHERE key = ?;
    END IF
COMMIT TRANSACTION";

/// No run empties an account that begins with so much.
const FIRST_BALANCE: i64 = 1_000_000_000_000;

/// The statements, and the choice of accounts.
pub struct Transfers {
    session: Session,
    insert: PreparedStatement,
    transfer: PreparedStatement,
    chooser: KeyChooser,
    accounts: u64,
    data: Data,
}

impl Transfers {
    /// Creates the table if it is missing, and prepares the statements.
    ///
    /// # Errors
    /// A statement is refused.
    pub async fn open(session: Session, args: &BenchArgs) -> Result<Transfers> {
        connection::create_tables(&session, args.replication_factor, &[TABLE]).await?;
        Ok(Transfers {
            insert: connection::prepare(&session, INSERT).await?,
            transfer: connection::prepare(&session, TRANSFER).await?,
            session,
            chooser: KeyChooser::new(args.distribution, args.keys, args.zipf_exponent),
            accounts: args.keys,
            data: Data { value_bytes: None, ..Data::of(args) },
        })
    }
}

impl Workload for Transfers {
    fn shares(&self) -> Vec<(String, u64)> {
        vec![("transfer".into(), 1)]
    }

    fn data(&self) -> Data {
        self.data
    }

    fn tables(&self) -> Vec<TableLoad> {
        vec![TableLoad { name: "accounts".into(), rows: self.accounts }]
    }

    async fn write_row(&self, _: usize, row: u64) -> Outcome {
        let result = self.session.execute_unpaged(&self.insert, (row as i64, FIRST_BALANCE)).await;
        Outcome { kind: 0, result: written(result) }
    }

    async fn run(&self, seed: u64, index: u64) -> Outcome {
        let random = keys::random(seed, index);
        let payer = self.chooser.choose(random);
        let payee = (payer + 1 + keys::below(keys::random(random, 0), self.accounts - 1)) % self.accounts;
        let result = self.session.execute_unpaged(&self.transfer, (payer as i64, payer as i64, payee as i64)).await;
        Outcome { kind: 0, result: paid(result) }
    }

    fn session(&self) -> &Session {
        &self.session
    }
}

/// The result of a transfer whose payer should have had enough.
fn paid(result: Result<QueryResult, ExecutionError>) -> Result<Found, String> {
    let rows = result.map_err(message)?.into_rows_result().map_err(message)?;
    let (balance,) = rows.first_row::<(Option<i64>,)>().map_err(message)?;
    if balance >= Some(1) { Ok(Found::All) } else { Err(NOT_APPLIED.to_owned()) }
}
