//! Says what to write in place of a statement that has failed.

use starling_cql_advice::filtering::{self, Columns};
use starling_cql_advice::sql::refusal;
use starling_driver::Value;

use super::Shell;
use crate::language::schema::all_rows;
use crate::language::suggest::Mistake;
use crate::language::{quoted, sql, table_of, words};

impl Shell {
    /// `message` is the server's, and `mistake` is the place of a syntax error.
    pub(super) async fn advice(&mut self, statement: &str, message: &str, mistake: Option<&Mistake>) -> Option<String> {
        match mistake {
            Some(mistake) => Some(self.fit_to_cluster(sql::for_syntax_error(statement, mistake.offset)?).await),
            None if filtering::is_refusal(message) => self.filtering_advice(statement).await,
            None if refusal::is_about_datacenter(message) => self.datacenter_advice(message).await,
            None if refusal::lacks_values(message) => refusal::for_markers(statement),
            None => sql::for_refusal(message),
        }
    }

    async fn datacenter_advice(&mut self, message: &str) -> Option<String> {
        let mut nodes: Vec<(String,)> =
            all_rows(&mut self.session, "SELECT data_center FROM system.local").await.ok()?;
        nodes.extend(all_rows(&mut self.session, "SELECT data_center FROM system.peers").await.ok()?);
        let advice = refusal::for_datacenter(message, nodes.iter().map(|(name,)| name.as_str()));
        Some(self.fit_to_cluster(&advice).await)
    }

    /// A keyspace with three replicas on one node would refuse QUORUM, conditional writes and reads of change streams.
    async fn fit_to_cluster(&mut self, advice: &str) -> String {
        let Some((before, after)) = advice.split_once("'replication_factor': 3") else { return advice.to_owned() };
        format!("{before}'replication_factor': {}{after}", self.fitting_replication_factor().await.unwrap_or(3))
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
        let describe = format!("DESCRIBE KEYSPACE {}", quoted(&keyspace));
        let rows: Vec<(String, String, String, String)> =
            all_rows(&mut self.session, &describe).await.unwrap_or_default();
        let described: Vec<String> = rows.into_iter().map(|(.., statement)| statement).collect();
        (!columns.partition_key.is_empty())
            .then(|| filtering::advice_in_keyspace(&words, &keyspace, &table, &columns, &described))
    }
}
