//! Says what to write in place of a statement that has failed.

use starling_driver::Value;

use super::Shell;
use crate::language::schema::all_rows;
use crate::language::suggest::Mistake;
use crate::language::{Word, quoted, sql, table_of, words};

impl Shell {
    /// `message` is the server's, and `mistake` is the place of a syntax error.
    pub(super) async fn advice(&mut self, statement: &str, message: &str, mistake: Option<&Mistake>) -> Option<String> {
        match mistake {
            Some(mistake) => sql::for_syntax_error(statement, mistake.offset).map(str::to_owned),
            None if message.contains("might involve data filtering") => self.filtering_advice(statement).await,
            None => sql::for_refusal(message),
        }
    }

    /// Names the table's primary key, and a column outside it that the statement restricts.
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
        let names = |wanted: &str| -> Vec<String> {
            columns.iter().filter(|(_, kind, _)| kind == wanted).map(|(.., name)| quoted(name)).collect()
        };
        let (key, clustering) = (names("partition_key"), names("clustering"));
        let then =
            if clustering.is_empty() { String::new() } else { format!(", and then by {}", clustering.join(", ")) };
        let mut advice = format!("The table finds rows by {}{then}.", (!key.is_empty()).then(|| key.join(" and "))?);
        let restricted: Vec<String> = words
            .iter()
            .skip_while(|word| !word.is("where"))
            .filter_map(Word::name)
            .map(|name| quoted(&name))
            .collect();
        let others = [names("regular"), names("static"), clustering].concat();
        advice.extend(others.iter().find(|name| restricted.contains(name)).map(|name| {
            format!(
                " To search by {name} without a scan: CREATE INDEX ON {}.{} ({name});",
                quoted(&keyspace),
                quoted(&table)
            )
        }));
        Some(advice)
    }
}
