//! DESCRIBE, in cqlsh's layout.

use starling_cql_advice::describe::briefly;
use starling_driver::Row;

use super::{FETCH_ROWS, Shell};
use crate::error_text::Failure;
use crate::language::highlight::highlight;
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
        self.show_text(&(shown + "\n"))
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
