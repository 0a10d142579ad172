//! The accounts as one sequential object, and the statements that use them.

use crate::transactions::linearizability::Model;

pub(super) const ACCOUNTS: usize = 5;
/// The accounts from this index on share a partition.
pub(super) const SHARING_A_PARTITION: usize = 3;
/// A transfer leaves at least this balance. Accounts are opened with 0, so all balances add up to 0.
const BALANCE_MIN: i64 = -20;

/// For each account: its balance, and the number of the last request that has marked it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Accounts([(Option<i64>, Option<i64>); ACCOUNTS]);

#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    /// Gives the first account a balance, unless it has one.
    Open,
    /// Moves an amount from the first account to the second.
    Transfer(i64),
    /// Moves the whole balance, and deletes the first account.
    Close,
    /// Marks the second account if both have a balance. The first is only read, which would allow write skew.
    Approve,
    /// A plain write that marks the first account.
    Mark,
    /// A conditional write that does so if the account exists.
    MarkIfExists,
    /// A batch that marks both.
    MarkBoth,
    /// A serial read of the first account.
    Read,
    /// A transaction that reads all accounts.
    Audit,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Operation {
    pub kind: Kind,
    /// Two different accounts.
    pub accounts: [usize; 2],
    pub number: i64,
}

/// The cells of the result, and whether the operation writes.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Answer(pub Vec<Option<i64>>, bool);

/// The table of an account, and its WHERE clause.
pub(super) fn place(account: usize) -> (&'static str, String) {
    match account {
        0 | 1 => ("sim.accounts", format!("k = {account}")),
        _ => ("sim.savings", format!("k = {} AND c = {account}", account.min(SHARING_A_PARTITION))),
    }
}

impl Operation {
    pub fn writes(&self) -> bool {
        !matches!(self.kind, Kind::Read | Kind::Audit)
    }

    /// The accounts whose values are the result.
    fn shown(&self) -> Vec<usize> {
        match self.kind {
            Kind::Mark | Kind::MarkIfExists | Kind::MarkBoth => Vec::new(),
            Kind::Open | Kind::Read => vec![self.accounts[0]],
            Kind::Transfer(_) | Kind::Close | Kind::Approve => self.accounts.to_vec(),
            Kind::Audit => (0..ACCOUNTS).collect(),
        }
    }

    /// The answer that has these cells.
    pub fn answer(&self, mut cells: Vec<Option<i64>>) -> Answer {
        if matches!(self.kind, Kind::Read) {
            cells.resize(2, None);
        }
        let is_applied = match (self.kind, &cells[..]) {
            (Kind::Open, [balance, _]) => balance.is_none(),
            (Kind::Transfer(amount), [Some(balance), _, Some(_), _]) => balance - amount >= BALANCE_MIN,
            (Kind::Close | Kind::Approve, [Some(_), _, Some(_), _]) | (Kind::Mark | Kind::MarkBoth, []) => true,
            (Kind::MarkIfExists, [Some(is_applied)]) => *is_applied == 1,
            _ => false,
        };
        Answer(cells, is_applied)
    }

    pub fn statement(&self) -> String {
        let (number, [(table, row), (other_table, other_row)]) = (self.number, self.accounts.map(place));
        let first = |set: &str| format!("UPDATE {table} SET {set}w = {number} WHERE {row}");
        let second = |set: &str| format!("UPDATE {other_table} SET {set}w = {number} WHERE {other_row}");
        let both = "r0.n IS NOT NULL AND r1.n IS NOT NULL";
        let body = match self.kind {
            Kind::Mark => return first(""),
            Kind::MarkIfExists => return first("") + " IF EXISTS",
            Kind::MarkBoth => return format!("BEGIN UNLOGGED BATCH {}; {}; APPLY BATCH", first(""), second("")),
            Kind::Read => return format!("SELECT n, w FROM {table} WHERE {row}"),
            Kind::Audit => String::new(),
            Kind::Open => format!("IF r0.n IS NULL THEN {}; END IF", first("n = 0, ")),
            Kind::Approve => format!("IF {both} THEN {}; END IF", second("")),
            Kind::Close => format!("IF {both} THEN DELETE FROM {table} WHERE {row}; {}; END IF", second("n += r0.n, ")),
            Kind::Transfer(amount) => {
                let (less, more) = (first(&format!("n -= {amount}, ")), second(&format!("n += {amount}, ")));
                format!("IF r0.n >= {} AND r1.n IS NOT NULL THEN {less}; {more}; END IF", BALANCE_MIN + amount)
            }
        };
        let rows = self.shown().into_iter().map(place).enumerate();
        let lets: String =
            rows.map(|(at, (table, row))| format!("LET r{at} = (SELECT n, w FROM {table} WHERE {row}); ")).collect();
        let selected = Vec::from_iter((0..self.shown().len()).map(|at| format!("r{at}.n, r{at}.w")));
        format!("BEGIN TRANSACTION {lets}SELECT {}; {body} COMMIT TRANSACTION", selected.join(", "))
    }
}

impl Model for Accounts {
    type Operation = Operation;
    type Answer = Answer;

    fn answer(&self, operation: &Operation) -> Answer {
        if matches!(operation.kind, Kind::MarkIfExists) {
            return operation.answer(vec![Some((self.0[operation.accounts[0]] != (None, None)).into())]);
        }
        operation.answer(operation.shown().into_iter().flat_map(|account| <[_; 2]>::from(self.0[account])).collect())
    }

    fn is_applied(answer: &Answer) -> bool {
        answer.1
    }

    fn apply(&mut self, Operation { kind, accounts: [first, second], number }: &Operation) {
        let ([(from, first_mark), (to, second_mark)], mark) = ([self.0[*first], self.0[*second]], Some(*number));
        let add = |balance: Option<i64>, amount: i64| balance.map(|balance| balance + amount);
        (self.0[*first], self.0[*second]) = match kind {
            Kind::Open => ((Some(0), mark), (to, second_mark)),
            Kind::Transfer(amount) => ((add(from, -amount), mark), (add(to, *amount), mark)),
            Kind::Close => ((None, None), (add(to, from.unwrap_or(0)), mark)),
            Kind::Approve => ((from, first_mark), (to, mark)),
            Kind::Mark | Kind::MarkIfExists => ((from, mark), (to, second_mark)),
            Kind::MarkBoth => ((from, mark), (to, mark)),
            Kind::Read | Kind::Audit => return,
        };
    }
}
