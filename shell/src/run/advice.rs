//! Says what to write in place of a statement that has failed.

use starling_cql_advice::filtering::{self, Columns};
use starling_driver::Value;

use super::Shell;
use crate::language::schema::all_rows;
use crate::language::suggest::Mistake;
use crate::language::{sql, table_of, words};

impl Shell {
    /// `message` is the server's, and `mistake` is the place of a syntax error.
    pub(super) async fn advice(&mut self, statement: &str, message: &str, mistake: Option<&Mistake>) -> Option<String> {
        match mistake {
            Some(mistake) => sql::for_syntax_error(statement, mistake.offset).map(str::to_owned),
            None if filtering::is_refusal(message) => self.filtering_advice(statement).await,
            None => sql::for_refusal(message),
        }
    }

    async fn filtering_advice(&mut self, statement: &str) -> Option<String> {
        let words = words(statement);
        let (keyspace, table) = table_of(&words, 1)?;
        let keyspace = keyspace.or_else(|| self.session.keyspace().map(str::to_owned))?;
        let [in_keyspace, of_table] = [&keyspace, &table].map(|name| Value::Text(name.clone()).to_literal());
        let query = format!(
            "SELECT position, kind, column_name FROM system_schema.columns WHERE keyspace_name = {in_keyspace} AND table_name = {of_table}"
        );
        let mut columns: Vec<(i32, String, String)> = all_rows(&mut self.session, &query).await.ok()?;
        columns.sort();
        let names = |kinds: &[&str]| -> Vec<String> {
            columns
                .iter()
                .filter(|(_, kind, _)| kinds.contains(&kind.as_str()))
                .map(|(.., name)| name.clone())
                .collect()
        };
        let (partition_key, clustering) = (names(&["partition_key"]), names(&["clustering"]));
        let columns = Columns { partition_key, clustering, others: names(&["regular", "static"]) };
        (!columns.partition_key.is_empty()).then(|| filtering::advice(&words, &keyspace, &table, &columns))
    }
}
