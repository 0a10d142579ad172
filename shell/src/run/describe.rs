//! DESCRIBE, in cqlsh's layout, and the lists of materialized views and change streams.

use starling_cql_advice::describe::briefly;
use starling_driver::{Row, Value};

use super::outcome::full_name;
use super::{FETCH_ROWS, Shell};
use crate::error_text::Failure;
use crate::language::highlight::highlight;
use crate::language::schema::{self, CHANGES_SUFFIX};
use crate::language::{quoted, words};
use crate::render::Format;
use crate::render::names::in_columns;
use crate::terminal::Viewer;

fn text(row: &Row, column: &str) -> String {
    row.get(column).unwrap_or_default()
}

impl Shell {
    pub(super) async fn describe(&mut self, statement: &str, is_brief: bool) -> Result<(), Failure> {
        if self.settings.format != Format::Table {
            return self.run_query(statement, Viewer::new(None)).await;
        }
        let (mut options, mut rows) = (self.options().page_size(FETCH_ROWS), Vec::new());
        loop {
            let page = self.fetch(statement, &options).await?;
            rows.extend_from_slice(page.rows());
            match page.paging_state() {
                Some(state) => options = options.paging_state(state.clone()),
                None => break,
            }
        }
        let screen = self.screen();
        let has = |column| rows.first().is_some_and(|row| row.value(column).is_some());
        let shown = if has("create_statement") {
            let statements = rows.iter().map(|row| text(row, "create_statement"));
            let shorten =
                |statement: String| if is_brief && screen.is_some() { briefly(&statement) } else { statement };
            let shown: String = statements.map(|statement| format!("\n{}\n", shorten(statement))).collect();
            // Comments and names are users' text, which must not be able to control the terminal.
            let safe = || shown.replace(|c: char| c.is_control() && c != '\n' && c != '\t', "?");
            screen.map_or(shown.clone(), |screen| if screen.has_colors { highlight(&safe()) } else { safe() })
        } else if has("cluster") {
            cluster(&rows[0])
        } else {
            let is_keyspaces = words(statement).get(1).is_some_and(|word| word.is("keyspaces"));
            let keyspace = self.session.keyspace();
            let width = screen.map_or(79, |screen| screen.width - 1);
            names(&rows, keyspace.filter(|_| !is_keyspaces), is_keyspaces || keyspace.is_some(), width)
        };
        // Scripts get cqlsh's list, which has only tables.
        let lists_tables = screen.is_some() && matches!(words(statement)[..], [_, word] if word.is("tables"));
        let derived = if lists_tables { self.views_and_streams().await } else { String::new() };
        self.show_text(&format!("{shown}{derived}\n"))
    }

    /// The views and the change streams of the current keyspace, or of all keyspaces if none is in use.
    async fn views_and_streams(&mut self) -> String {
        let views = schema::views(&mut self.session).await.unwrap_or_default();
        let captured = schema::captured_tables(&mut self.session).await.unwrap_or_default();
        let streams =
            captured.into_iter().map(|(keyspace, table)| (keyspace, format!("{table}{CHANGES_SUFFIX}"), table));
        let current = self.session.keyspace();
        let line = |(keyspace, name, table): (String, String, String)| {
            let name = full_name(current.is_none().then_some(keyspace.as_str()), &name);
            current.is_none_or(|current| current == keyspace).then(|| format!("{name} (of {})\n", quoted(&table)))
        };
        let mut shown = String::new();
        for (title, all) in [("Materialized views", views), ("Change streams", streams.collect())] {
            let lines: String = all.into_iter().filter_map(line).collect();
            if !lines.is_empty() {
                shown += &format!("\n{title}\n{}\n{lines}", "-".repeat(title.len()));
            }
        }
        shown
    }

    pub(super) async fn show_views(&mut self) -> Result<(), Failure> {
        self.show_in_keyspace(schema::VIEWS, "WHERE").await
    }

    pub(super) async fn show_streams(&mut self) -> Result<(), Failure> {
        self.show_in_keyspace(schema::CAPTURED_TABLES, "AND").await
    }

    /// Runs a query of a system table, only for the current keyspace if there is one. `keyword` begins that condition.
    async fn show_in_keyspace(&mut self, query: &str, keyword: &str) -> Result<(), Failure> {
        let keyspace = self.session.keyspace().map(|name| Value::Text(name.to_owned()).to_literal());
        let condition = keyspace.map(|name| format!(" {keyword} keyspace_name = {name}")).unwrap_or_default();
        self.run_query(&format!("{query}{condition} ALLOW FILTERING"), self.viewer()).await
    }
}

fn cluster(row: &Row) -> String {
    let (name, partitioner, snitch) = (text(row, "cluster"), text(row, "partitioner"), text(row, "snitch"));
    let mut shown = format!("\nCluster: {name}\nPartitioner: {partitioner}\nSnitch: {snitch}\n");
    if let Ok(ownership) = row.get::<std::collections::BTreeMap<String, Vec<String>>>("range_ownership") {
        shown += "\nRange ownership:\n";
        shown.extend(ownership.iter().map(|(token, nodes)| format!(" {token:>39}  [{}]\n", nodes.join(", "))));
    }
    shown
}

/// Lists the names in columns: those of one keyspace, if one is given; under a title for each keyspace, unless `is_flat`.
fn names(rows: &[Row], only: Option<&str>, is_flat: bool, width: usize) -> String {
    let keyspace_of = |row: &Row| text(row, "keyspace_name");
    // The server has quoted the names that need it.
    let is_listed = |row: &&Row| only.is_none_or(|only| [only, &quoted(only)].contains(&keyspace_of(row).as_str()));
    let rows: Vec<&Row> = rows.iter().filter(is_listed).collect();
    let mut shown = String::new();
    for group in rows.chunk_by(|a, b| is_flat || keyspace_of(a) == keyspace_of(b)) {
        let title = format!("Keyspace {}", keyspace_of(group[0]));
        shown += &if is_flat { "\n".to_owned() } else { format!("\n{title}\n{}\n", "-".repeat(title.len())) };
        shown += &in_columns(&group.iter().map(|row| text(row, "name")).collect::<Vec<_>>(), width);
    }
    shown
}
